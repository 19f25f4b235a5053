//! The bytes that an image's source meant when it was resolved.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Facts;
use super::terms::Terms;
use crate::State;
use crate::event::{Event, Subject};
use crate::ids::RolloutId;
use crate::node::{
    DeployInterface, Deployment, DeploymentSpec, ImageChecksum, ImageDownloadSource, Node,
    PinnedContainer, ResolvedImage, StepResult,
};

/// What a source was resolved to.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct Content {
    /// The prepared image under the empty key or, for a tag in a registry, one for each `cpu_arch`.
    images: BTreeMap<String, ResolvedImage>,
    /// The container.
    container: Option<PinnedContainer>,
    /// The digest of the source.
    pub checksum: Option<ImageChecksum>,
}

fn variant<'a>(node: &'a Node, spec: &DeploymentSpec) -> &'a str {
    let is_in_registry = spec.image.as_ref().is_some_and(|it| it.source.starts_with("oci://"));
    let architecture = node.spec.properties.get("cpu_arch").and_then(|it| it.as_str());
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

    fn image_for(&self, node: &Node, spec: &DeploymentSpec) -> Option<&ResolvedImage> {
        self.images.get("").or_else(|| self.images.get(variant(node, spec)))
    }

    /// Makes a new deployment one of this content.
    pub(crate) fn pin(&self, node: &Node, deployment: &mut Deployment) -> Option<Event> {
        let spec = &mut deployment.spec;
        if let (Some(image), Some(checksum)) = (&mut spec.image, &self.checksum) {
            if spec.deploy_interface == DeployInterface::Direct
                && spec.image_download_source == ImageDownloadSource::Http
            {
                // The agent verifies only after the write, so the checksum file is read again
                // before.
                return Some(Event::SourceResolved { checksum: checksum.clone() });
            }
            image.checksum = Some(checksum.clone());
        }
        if spec.deploy_interface == DeployInterface::Bootc {
            deployment.container.clone_from(&self.container);
        } else if [DeployInterface::Direct, DeployInterface::Ansible]
            .contains(&spec.deploy_interface)
            && spec.image_download_source == ImageDownloadSource::Local
        {
            deployment.image = self.image_for(node, spec).cloned();
        }
        None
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

impl State {
    /// The warning that each node of the rollout gets.
    #[must_use]
    pub fn rollout_warning(&self, id: RolloutId) -> Option<&str> {
        self.rollout_terms.get(&id)?.first_boot_warning.as_deref()
    }

    /// The content of the node's deployment.
    #[must_use]
    pub fn content_of(&self, node: &Node) -> Content {
        let Some(deployment) = &node.deployment else { return Content::default() };
        Content {
            container: deployment.container.clone(),
            checksum: self.facts(node.id).source_checksum.clone(),
            ..Content::of_image(deployment.image.clone())
        }
    }

    /// The id and digest algorithm of each image that a deployment or rollout has without its
    /// digest.
    #[must_use]
    pub fn images_without_digest(&self) -> BTreeSet<(String, String)> {
        let deployed = self.nodes().filter_map(|node| node.deployment.as_ref()?.image.as_ref());
        let pinned = self.rollout_terms.values().flat_map(|terms| terms.content.images.values());
        let lacking = deployed.chain(pinned).filter(|image| image.lacks_digest());
        let keys: BTreeSet<_> = lacking.map(|image| (&image.id, &image.raw_hash_algo)).collect();
        keys.into_iter().map(|(id, algorithm)| (id.clone(), algorithm.clone())).collect()
    }

    /// The events that add a digest wherever it is missing. A recorded digest never changes.
    pub(crate) fn record_image_digest(
        &self,
        id: &str,
        algorithm: &str,
        digest: &str,
    ) -> Vec<(Subject, Event)> {
        let waits =
            |it: &ResolvedImage| it.lacks_digest() && it.id == id && it.raw_hash_algo == algorithm;
        let mut events = Vec::new();
        for node in self.nodes() {
            if node.deployment.as_ref().and_then(|it| it.image.as_ref()).is_some_and(waits) {
                let event = Event::ImageDigestRecorded { digest: digest.to_owned() };
                events.push((Subject::Node(node.id), event));
            }
        }
        for (rollout, known) in &self.rollout_terms {
            let mut terms = Box::new(known.clone());
            for image in terms.content.images.values_mut().filter(|it| waits(it)) {
                digest.clone_into(&mut image.raw_hash_value);
            }
            if *terms != *known {
                events.push((Subject::Rollout(*rollout), Event::RolloutTermsRecorded { terms }));
            }
        }
        events
    }

    /// The rollout that is deploying the node, and its terms.
    pub(crate) fn rollout_of(&self, node: &Node) -> Option<(RolloutId, Terms)> {
        let first = (node.id, RolloutId::new(Uuid::nil()));
        let (_, id) = self.indexes.rolling.range(first..).next().filter(|it| it.0 == node.id)?;
        Some((*id, self.rollout_terms.get(id).cloned().unwrap_or_default()))
    }
}

impl Facts {
    pub(super) fn fold_content(&mut self, node: &mut Node, event: &Event) {
        if let Event::ImageDigestRecorded { digest } = event {
            if let Some(image) = node.deployment.as_mut().and_then(|it| it.image.as_mut()) {
                image.raw_hash_value.clone_from(digest);
            }
        } else if let Event::SourceResolved { checksum } = event {
            self.source_checksum = Some(checksum.clone());
        } else if matches!(event, Event::DeploymentRequested { .. } | Event::DeploymentCleared {}) {
            self.source_checksum = None;
        }
    }
}
