//! The bytes that an image's source meant when it was resolved.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::deployment::{DeploymentSpec, ImageChecksum, PinnedContainer, ResolvedImage};
use crate::identity::Architecture;
use crate::node::Node;
use crate::plan::StepResult;

/// What a source was resolved to.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Content {
    /// The prepared image under the empty key or, for a tag in a registry, one for each `cpu_arch`.
    pub(crate) images: BTreeMap<String, ResolvedImage>,
    /// The container.
    pub(crate) container: Option<PinnedContainer>,
    /// The digest of the source.
    pub checksum: Option<ImageChecksum>,
}

fn variant<'a>(node: &'a Node, spec: &DeploymentSpec) -> &'a str {
    let is_in_registry = spec.image.as_ref().is_some_and(|it| it.source.starts_with("oci://"));
    let architecture = Some(node.image_architecture()).filter(|it| !it.is_empty());
    if is_in_registry { architecture.unwrap_or("unset") } else { "" }
}

impl ResolvedImage {
    /// Whether both are known to be the same raw image. Two packs of one image can differ in their
    /// ids, which only the digests reveal.
    #[must_use]
    pub fn has_same_content(&self, other: &Self) -> bool {
        if self.lacks_digest() || other.lacks_digest() || self.raw_hash_algo != other.raw_hash_algo
        {
            return self.id == other.id;
        }
        self.raw_hash_value == other.raw_hash_value
    }

    /// Whether its raw digest is still being computed.
    #[must_use]
    pub const fn lacks_digest(&self) -> bool {
        self.raw_hash_value.is_empty()
    }
}

impl Content {
    /// That of a prepared image, if there is one.
    #[must_use]
    pub fn of_image(image: Option<ResolvedImage>) -> Self {
        Self {
            images: image.into_iter().map(|it| (String::new(), it)).collect(),
            ..Self::default()
        }
    }

    pub(crate) fn image_for(&self, node: &Node, spec: &DeploymentSpec) -> Option<&ResolvedImage> {
        let variant = variant(node, spec);
        self.images.get("").or_else(|| self.images.get(variant)).or_else(|| {
            // An architecture has several names.
            let own = Architecture::named(variant)?;
            self.images.iter().find(|it| Architecture::named(it.0) == Some(own)).map(|it| it.1)
        })
    }

    /// Adds what a step has resolved. Returns false if other content is known already.
    pub(crate) fn learn(&mut self, node: &Node, result: &StepResult) -> bool {
        if let (StepResult::Image(image), Some(deployment)) = (result, &node.deployment) {
            if let Some(known) = self.image_for(node, &deployment.spec) {
                return known.has_same_content(image);
            }
            self.images.insert(variant(node, &deployment.spec).to_owned(), image.clone());
        } else if let StepResult::Pinned(container) = result {
            return self.container.get_or_insert_with(|| container.clone()) == container;
        }
        true
    }
}
