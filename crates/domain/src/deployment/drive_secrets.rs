//! The parts of a config drive that a site can seal.
//!
//! Each part is sealed separately, so that a rebuild can merge two drives without a key. The names
//! of files and of the meta data's keys stay readable, and so do the public keys.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{ChangeText, ConfigDrive, DeploymentSpec};
use crate::model::ids::{NodeId, RolloutId};
use crate::model::json::JsonMap;
use crate::model::secret::{Private, SEALED_PREFIX};

/// The only key of a sealed JSON document.
const SEALED_DOCUMENT: &str = "sealed";

/// One of the deployments that are recorded for a node. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum DriveSlot {
    /// The node's deployment.
    Current,
    /// That of the intact system, while an order replaces it.
    System,
    /// That from which a rebuild inherits, once its system is overwritten.
    Earlier,
}

/// The parts of a recorded deployment or a rollout that can have sealed values. The names are stored.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StoredRequest {
    /// The request.
    pub spec: DeploymentSpec,
    /// The kickstart template that a conductor has loaded for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ks_template: Option<String>,
    /// The URL of a rollout's health check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health_url: Option<String>,
    /// The secret of the URLs from which the machine fetches the deployment's files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url_secret: Option<String>,
}

impl StoredRequest {
    /// Visits its private texts.
    pub fn change_private(&mut self, change: ChangeText<'_>) {
        self.spec.change_private(change);
        self.ks_template.iter_mut().for_each(|it| change(Private::Kickstart, it));
        self.health_url.iter_mut().for_each(|it| change(Private::Url, it));
        self.url_secret.iter_mut().for_each(|it| change(Private::Whole, it));
    }
}

/// The place of a recorded request. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DriveHolder {
    /// A deployment of a node.
    Node(NodeId, DriveSlot),
    /// The request of a rollout.
    Rollout(RolloutId),
}

fn is_sealed(part: &Value) -> bool {
    part.as_str().is_some_and(|it| it.starts_with(SEALED_PREFIX))
}

impl ConfigDrive {
    /// Calls `change` with the name and the value of each private part. A sealed one is a string.
    pub fn change_private_parts(&mut self, mut change: impl FnMut(&str, &mut Value)) {
        for (_, value) in self.meta_data.iter_mut().filter(|(key, _)| *key != "public_keys") {
            change("meta_data", value);
        }
        for (name, document) in
            [("network_data", &mut self.network_data), ("vendor_data", &mut self.vendor_data)]
        {
            let Some(document) = document.as_mut().filter(|it| !it.is_empty()) else { continue };
            let sealed = document.get(SEALED_DOCUMENT).filter(|it| is_sealed(it)).cloned();
            let mut value = sealed.unwrap_or_else(|| std::mem::take(document).into());
            change(name, &mut value);
            *document = if let Value::Object(plain) = value {
                plain
            } else {
                JsonMap::from_iter([(SEALED_DOCUMENT.to_owned(), value)])
            };
        }
        let files = self.files.iter_mut().map(|it| ("files", &mut it.file_content));
        for (name, text) in self.user_data.iter_mut().map(|it| ("user_data", it)).chain(files) {
            let mut value = std::mem::take(text).into();
            change(name, &mut value);
            if let Value::String(changed) = value {
                *text = changed;
            }
        }
    }

    /// Whether any part is sealed.
    #[must_use]
    pub fn has_sealed_parts(&self) -> bool {
        let documents = [&self.network_data, &self.vendor_data].into_iter().flatten();
        let documents = documents.filter_map(|it| it.get(SEALED_DOCUMENT));
        let mut texts = self.user_data.iter().chain(self.files.iter().map(|it| &it.file_content));
        self.meta_data.values().chain(documents).any(is_sealed)
            || texts.any(|it| it.starts_with(SEALED_PREFIX))
    }

    /// Whether any private part is not sealed.
    #[must_use]
    pub fn has_unsealed_parts(&self) -> bool {
        let mut is_found = false;
        self.clone().change_private_parts(|_, part| is_found |= !is_sealed(part));
        is_found
    }
}
