//! The Secrets among the manifests, by namespace and name.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::manifest::{Manifest, texts};
use crate::failure::Failure;

/// The values of one Secret.
pub(super) type Values = BTreeMap<String, Vec<u8>>;

/// Keyed by name, then by namespace, which is empty if the Secret has none.
#[derive(Debug, Default)]
pub(super) struct Secrets(BTreeMap<String, BTreeMap<String, Values>>);

impl Secrets {
    pub(super) fn read(manifests: &[Manifest]) -> Result<Self, Failure> {
        let mut secrets = Self::default();
        for manifest in manifests.iter().filter(|manifest| manifest.kind == "Secret") {
            let values = values(manifest)?;
            let namespaces = secrets.0.entry(manifest.name.clone()).or_default();
            if *namespaces.entry(manifest.namespace.clone()).or_insert_with(|| values.clone())
                != values
            {
                return Err(manifest
                    .refused("another Secret has the same namespace and name, and other data"));
            }
        }
        Ok(secrets)
    }

    /// The first release's rule: the last Secret of a name applies in every namespace.
    pub(super) fn without_namespaces(manifests: &[Manifest]) -> Self {
        let entry = |manifest: &Manifest| {
            Some((manifest.name.clone(), [(String::new(), values(manifest).ok()?)].into()))
        };
        Self(manifests.iter().filter(|it| it.kind == "Secret").filter_map(entry).collect())
    }

    /// The Secret that `field` of a manifest names. An empty `namespace` means the manifest's own.
    pub(super) fn find(
        &self,
        manifest: &Manifest,
        field: &str,
        namespace: &str,
        name: &str,
    ) -> Result<&Values, Failure> {
        let refuse =
            |reason: &str| manifest.refused(&format!("{field} names secret `{name}`, {reason}"));
        let namespaces =
            self.0.get(name).ok_or_else(|| refuse("which is not among the manifests"))?;
        let namespace = if namespace.is_empty() { &manifest.namespace } else { namespace };
        // `kubectl` may apply a manifest without a namespace to any namespace, so it matches any as
        // long as that is unambiguous.
        let only = namespaces
            .first_key_value()
            .filter(|(own, _)| namespaces.len() == 1 && (own.is_empty() || namespace.is_empty()));
        namespaces.get(namespace).or_else(|| only.map(|(_, values)| values)).ok_or_else(|| {
            let others =
                namespaces.keys().map(|other| format!("`{other}`")).collect::<Vec<_>>().join(", ");
            refuse(&format!(
                "which is not in namespace `{namespace}` but in {others}; set metadata.namespace"
            ))
        })
    }
}

fn values(manifest: &Manifest) -> Result<Values, Failure> {
    let part = |key: &str| {
        texts(manifest.body.get(key).unwrap_or(&serde_json::Value::Null)).map_err(|error| {
            manifest.refused(&format!("{key}: {}", crate::files::input::without_value(&error)))
        })
    };
    let mut values: Values =
        part("stringData")?.into_iter().map(|(key, text)| (key, text.into_bytes())).collect();
    for (key, value) in part("data")? {
        let bytes = STANDARD.decode(value.split_whitespace().collect::<String>());
        let bytes = bytes.map_err(|_| manifest.refused(&format!("data.{key} is not base64")))?;
        values.entry(key).or_insert(bytes);
    }
    Ok(values)
}
