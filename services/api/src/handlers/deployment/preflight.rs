//! Finds what would fail a deployment, from what the cluster knows without touching the machine.
//!
//! The conductor repeats these checks when the work starts, with the image prepared.

use bessemer_domain::deployment::{DeploymentSpec, ImageChecksum};
use bessemer_domain::disk::queries::Destination;
use bessemer_domain::model::Problem;
use bessemer_domain::model::ids::PlanId;
use bessemer_domain::node::{HardwareType, Node};
use bessemer_domain::order::queries::readiness::{self, Ramdisks};
use bessemer_domain::plan::{Plan, PlanKind};
use bessemer_domain::{Details, Invalid, Reason, RequestError, State, network};
use bessemer_proto::v1;
use bessemer_wire::deployment::image_spec_to_proto;
use bessemer_wire::machine::{image_boot_from_proto, ramdisks_from_proto};
use bessemer_wire::{boot_report, redact};
use tokio::time::Instant;
use uuid::Uuid;

use crate::handlers::api::Api;

impl Api {
    /// `image` is the prepared image, if it is known.
    pub(crate) fn preflight(
        &self,
        state: &State,
        node: &Node,
        spec: &DeploymentSpec,
        image: Option<&v1::Image>,
    ) -> Result<(), Problem> {
        let image = image.map(|it| (it, &Destination::Inventory));
        self.preflight_for(state, node, spec, PlanKind::Deploy, image)
    }

    /// [`Self::preflight`] for a deployment or a staging, with the disk that the image goes to.
    pub(crate) fn preflight_for(
        &self,
        state: &State,
        node: &Node,
        spec: &DeploymentSpec,
        kind: PlanKind,
        image: Option<(&v1::Image, &Destination)>,
    ) -> Result<(), Problem> {
        if let Some((image, destination)) = image {
            let size_bytes = image.resolved.as_ref().map_or(0, |it| it.raw_size_bytes);
            let boot = image.boot.clone().map(image_boot_from_proto);
            readiness::image::check_for(node, destination, spec, size_bytes, boot)?;
        }
        readiness::live_image::check_request(spec)?;

        let ramdisks = self.ramdisks(state, node);
        check_boot_report(state, node, spec, image.and_then(|it| it.0.boot.as_ref()), ramdisks)?;
        check_networks(state, node, spec, kind)?;
        unless_unidentified(readiness::check_request(state, node, spec, ramdisks))
    }

    /// [`Self::preflight`] as the refusal of a request.
    pub(crate) fn require_ready(
        &self,
        state: &State,
        node: &Node,
        spec: &DeploymentSpec,
        image: Option<&v1::Image>,
    ) -> Result<(), RequestError> {
        self.preflight(state, node, spec, image).map_err(|problem| refusal(node, &problem))
    }

    /// The image that a cache has prepared from the deployment's source. Lists every cache.
    pub(crate) async fn find_prepared(&self, spec: &DeploymentSpec) -> Option<v1::Image> {
        let image = spec.image.as_ref()?;
        let wanted = image_spec_to_proto(image);
        let held = self.image_caches().held().await;
        let mut images = held.into_iter().filter_map(|cache| cache.images.ok()).flatten();
        let is_same = |spec: &v1::ImageSpec| {
            // A cache keeps the digest in the field in which it was given.
            let in_checksum = spec.os_hash_value.is_empty() && !wanted.os_hash_value.is_empty();
            let digest = if in_checksum { &spec.checksum } else { &spec.os_hash_value };
            spec.source == wanted.source && digest.eq_ignore_ascii_case(&wanted.os_hash_value)
        };
        let mut found = images.find(|image| image.spec.as_ref().is_some_and(is_same))?;
        // Without a digest, the source may have been repaired since.
        if !matches!(image.checksum, Some(ImageChecksum::Digest { .. })) {
            found.boot = None;
        }
        Some(found)
    }

    /// The deploy ramdisks of the node's conductor, if it has reported them.
    pub(crate) fn ramdisks(&self, state: &State, node: &Node) -> Option<Ramdisks> {
        let conditions = self.conditions.lock();
        let condition = conditions.of(&state.owner(node)?.to_string(), Instant::now())?;
        condition.ramdisks.map(ramdisks_from_proto)
    }
}

/// Staging uses only the service and idle networks, so the node needs no tenant's yet.
pub(crate) fn check_networks(
    state: &State,
    node: &Node,
    spec: &DeploymentSpec,
    kind: PlanKind,
) -> Result<(), Problem> {
    if kind == PlanKind::Stage {
        network::rules::check_plan(state, node, &Plan::stage(PlanId::new(Uuid::nil())))
    } else {
        network::rules::check_deployment(state, node, spec)
    }
}

/// The conductor asks a Redfish BMC whether it reports the boot, before it touches the machine.
fn check_boot_report(
    state: &State,
    node: &Node,
    spec: &DeploymentSpec,
    image: Option<&v1::ImageBoot>,
    ramdisks: Option<Ramdisks>,
) -> Result<(), Problem> {
    if spec.boot_timeout_seconds.is_none() {
        return Ok(());
    }
    let url = state.owner(node).and_then(|owner| state.http_url(owner));
    let is_unreachable = ramdisks.is_some_and(|it| !it.serves_files)
        || url.is_some_and(|it| !it.starts_with("http://"));
    let (reason, cause) = if is_unreachable {
        (Reason::NotServed, "its conductor has no [http] that serves plain HTTP")
    } else if let Some(cause) = boot_report::obstacle(spec, image)
        .filter(|_| !node.spec.hardware_type().is_some_and(HardwareType::is_redfish))
    {
        (Reason::NoBootReport, cause)
    } else {
        return Ok(());
    };
    let message =
        format!("the system cannot report in: {cause}; deploy without the wait for its boot");
    Err(Problem::new(reason, message))
}

/// Accepts a node that cannot be identified yet: its conductor first asks the BMC for a system
/// UUID.
pub(crate) fn unless_unidentified(checked: Result<(), Problem>) -> Result<(), Problem> {
    checked.or_else(|it| if it.reason == Reason::NodeNotIdentifiable { Ok(()) } else { Err(it) })
}

pub(crate) fn refusal(node: &Node, Problem { reason, message, .. }: &Problem) -> RequestError {
    let predicate = format!("would fail with {}: {}", reason.as_str(), redact::text(message));
    let details = Details::from(*reason).with("node", node.label());
    RequestError::from(Invalid::new("node", &node.label(), predicate)).because(details)
}
