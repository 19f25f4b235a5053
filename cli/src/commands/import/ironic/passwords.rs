//! Fills in the secrets that Ironic masks, from `--passwords`.

use bessemer_domain::node::rules::observe_only;
use bessemer_proto::v1;
use serde_json::Value;

use super::run::Run;
use crate::commands::import::item::{has_mask, text};
use crate::commands::import::skip::Skip;
use crate::commands::import::takeover;
use crate::commands::node::state;
use crate::files::inventory::node::message;

impl Run<'_> {
    /// Gives a node whose login may be wrong the secrets of this run.
    pub(super) async fn correct_passwords(
        &self,
        item: &Value,
        node: &v1::Node,
    ) -> Result<(), Skip> {
        let mut unmasked = item.clone();
        let has_failed = state(node) == "enroll"
            && node.status.as_ref().is_some_and(|status| !status.last_error.is_empty());
        // An `available` node is imported without a verification.
        let is_unread = |it: &v1::NodeStatus| it.power_state == 0 || !it.fault.is_empty();
        let is_unread = self.observe_only && node.status.as_ref().is_some_and(is_unread);
        if self.dry_run
            || !(has_failed || is_unread)
            || !has_mask(&item["driver_info"])
            || self.unmask(&mut unmasked).is_err()
        {
            return Ok(());
        }
        let masked = item["driver_info"]
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(key, value)| has_mask(value) || self.may_replace_user(key));
        let update_mask = Some(prost_types::FieldMask {
            paths: masked.map(|(key, _)| format!("spec.driver_info.{key}")).collect(),
        });
        let request = v1::UpdateNodeRequest {
            node: text(item, "uuid"),
            spec: Some(message(&unmasked, &["driver_info"])?),
            update_mask,
            ..Default::default()
        };
        self.session.client.update_node(request).await.map(drop).map_err(Skip::from)
    }

    fn may_replace_user(&self, key: &str) -> bool {
        let is_site_observed =
            self.settings.iter().any(|it| it.key == observe_only::KEY && it.value == "true");
        (self.observe_only || self.take_over || is_site_observed) && key.ends_with("_username")
    }

    pub(super) fn unmask(&self, node: &mut Value) -> Result<(), Skip> {
        let given: Vec<_> = [text(node, "uuid"), text(node, "name"), "*".to_owned()]
            .iter()
            .filter_map(|key| self.passwords.get(key))
            .collect();
        if let Some(level) = given.iter().find_map(|entry| entry.get(takeover::PRIVILEGE_LEVEL))
            && node["driver"] == "ipmi"
            && self.may_replace_user("ipmi_username")
        {
            node["driver_info"][takeover::PRIVILEGE_LEVEL] = level.clone();
        }
        for (key, value) in node["driver_info"].as_object_mut().into_iter().flatten() {
            let name = given.iter().find_map(|entry| entry.get(key));
            if let Some(name) = name.filter(|_| self.may_replace_user(key)) {
                value.clone_from(name);
            }
        }
        for (key, value) in node["driver_info"]
            .as_object_mut()
            .into_iter()
            .flatten()
            .filter(|(_, value)| has_mask(value))
        {
            let secret = given.iter().find_map(|entry| {
                if entry.is_object() {
                    entry.get(key)
                } else {
                    key.ends_with("_password").then_some(*entry)
                }
            });
            *value = match secret
                .filter(|secret| !secret.is_null())
                .ok_or_else(|| Skip::MaskedSecret { key: key.to_string() })?
            {
                scalar @ (Value::Number(_) | Value::Bool(_)) => scalar.to_string().into(),
                other => other.clone(),
            };
        }
        Ok(())
    }
}
