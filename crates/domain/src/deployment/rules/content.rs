//! The content of deployments and rollouts.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::deployment::{Deployment, ResolvedImage};
use crate::machine::{Event, RecordedBinding, State, Subject};
use crate::model::ids::RolloutId;
use crate::node::Node;
use crate::order::Content;
use crate::rollout::Rollout;

impl State {
    /// The content of the node's deployment.
    #[must_use]
    pub fn content_of(&self, node: &Node) -> Content {
        let own = node.deployment.as_deref();
        own.map(|deployment| self.content_of_deployment(node, deployment)).unwrap_or_default()
    }

    /// The content of the node's deployment, or of an earlier one.
    #[must_use]
    pub fn content_of_deployment(&self, node: &Node, deployment: &Deployment) -> Content {
        Content {
            container: deployment.container.clone(),
            checksum: self.storage(node.id).source_checksum(node, deployment.id).cloned(),
            ..Content::of_image(deployment.image.clone())
        }
    }

    /// The ids of the images that a rebuild would write again.
    #[must_use]
    pub fn deployed_images(&self) -> BTreeSet<&str> {
        self.nodes()
            .filter_map(|node| Some(&*node.deployment.as_ref()?.image.as_ref()?.id))
            .collect()
    }

    /// The id and digest algorithm of each image that a deployment or rollout has without its
    /// digest.
    #[must_use]
    pub fn images_without_digest(&self) -> BTreeSet<(String, String)> {
        let deployed = self.nodes().filter_map(|node| node.deployment.as_ref()?.image.as_ref());
        let orders = self.rollouts().filter_map(|rollout| rollout.spec.order());
        let pinned = orders.flat_map(|order| order.content.images.values());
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
        for rollout in self.rollouts() {
            let mut terms = Box::new(RecordedBinding::of(&rollout.spec));
            if terms.content.images.values().any(waits) {
                for image in terms.content.images.values_mut().filter(|image| waits(image)) {
                    digest.clone_into(&mut image.raw_hash_value);
                }
                events.push((Subject::Rollout(rollout.id), Event::RolloutTermsRecorded { terms }));
            }
        }
        events
    }

    /// The rollout that is deploying the node.
    pub(crate) fn rollout_of(&self, node: &Node) -> Option<&Rollout> {
        let first = (node.id, RolloutId::new(Uuid::nil()));
        let (_, id) = self.indexes.rolling.range(first..).next().filter(|it| it.0 == node.id)?;
        self.rollout(*id)
    }
}
