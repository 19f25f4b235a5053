//! The Secrets among the manifests, by namespace and name.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::manifest::Manifest;
use crate::failure::Failure;

/// The texts of one Secret.
type Texts = BTreeMap<String, String>;

/// By name, then by namespace, which is empty where a Secret names none.
#[derive(Debug, Default)]
pub(super) struct Secrets(BTreeMap<String, BTreeMap<String, Texts>>);

impl Secrets {
    pub(super) fn read(manifests: &[Manifest]) -> Result<Self, Failure> {
        let mut secrets = Self::default();
        for manifest in manifests.iter().filter(|manifest| manifest.kind == "Secret") {
            let texts = texts(manifest)?;
            let namespaces = secrets.0.entry(manifest.name.clone()).or_default();
            if *namespaces.entry(manifest.namespace.clone()).or_insert_with(|| texts.clone())
                != texts
            {
                return Err(manifest
                    .refused("another Secret has the same namespace and name, and other data"));
            }
        }
        Ok(secrets)
    }

    /// The Secret that `field` of a manifest names. An empty `namespace` means the manifest's own.
    pub(super) fn find(
        &self,
        manifest: &Manifest,
        field: &str,
        namespace: &str,
        name: &str,
    ) -> Result<&Texts, Failure> {
        let refuse =
            |reason: &str| manifest.refused(&format!("{field} names secret `{name}`, {reason}"));
        let namespaces =
            self.0.get(name).ok_or_else(|| refuse("which is not among the manifests"))?;
        let namespace = if namespace.is_empty() { &manifest.namespace } else { namespace };
        // A manifest without a namespace is in whichever `kubectl` is given, so it goes with any other if there is no choice.
        let only = namespaces
            .first_key_value()
            .filter(|(own, _)| namespaces.len() == 1 && (own.is_empty() || namespace.is_empty()));
        namespaces.get(namespace).or_else(|| only.map(|(_, texts)| texts)).ok_or_else(|| {
            let others =
                namespaces.keys().map(|other| format!("`{other}`")).collect::<Vec<_>>().join(", ");
            refuse(&format!(
                "which is not in namespace `{namespace}` but in {others}; set metadata.namespace"
            ))
        })
    }
}

fn texts(manifest: &Manifest) -> Result<Texts, Failure> {
    let mut texts: Texts = manifest.part("stringData")?;
    for (key, value) in manifest.part::<Texts>("data")? {
        let bytes = STANDARD.decode(value.split_whitespace().collect::<String>()).ok();
        let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        texts.entry(key.clone()).or_insert(
            text.ok_or_else(|| manifest.refused(&format!("data.{key} is no base64 text")))?,
        );
    }
    Ok(texts)
}
