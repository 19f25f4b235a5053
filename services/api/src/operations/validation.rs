//! Validates each interface of a node without contacting the machine. Shared by the gRPC and REST
//! APIs.

use std::collections::HashSet;

use bessemer_domain::State;
use bessemer_domain::machine::rules::identity::check_bmc;
use bessemer_domain::model::node::{
    DeployInterface, DeploymentSpec, HardwareType, Node, NodeSpec, glance_image, key_problems,
};
use bessemer_domain::model::order::ImageRequest;
use bessemer_domain::queries::access::{View, check_granted};
use bessemer_domain::queries::readiness;
use bessemer_hardware::HardwareError;
use bessemer_proto::v1;
use bessemer_runtime::deadline;
use bessemer_secrets::KeyRing;
use bessemer_wire::{deployment, redact};

use crate::operations::api::Api;
use crate::operations::caller::Requester;
use crate::operations::deployment::pipeline::{Checked, Purpose};

use crate::operations::instance_info::{described_deployment, describes_deployment};

/// An interface and its validation result.
pub(crate) type Verdict = (&'static str, Result<(), String>);

impl Api {
    /// Validates every applicable interface. Uses the given deployment, else that of
    /// `instance_info`, else the node's current one.
    pub(crate) async fn verdicts(
        &self,
        requester: &Requester,
        state: &State,
        node: &Node,
        given: Option<&v1::DeploymentSpec>,
    ) -> Vec<Verdict> {
        let view = View::new(requester.who.project(), state, node);
        let node = &*view.node_with_settings();
        let deploy = match requested(self.keys.as_ref(), node, given) {
            None => {
                Err("no deployment is given, nor does instance_info describe one (image_source, …)"
                    .to_owned())
            }
            Some(Err(problem)) => Err(problem),
            Some(Ok(spec)) => self.check_requested(requester, state, node, spec).await,
        };
        let keys = key_problems(&node.spec);
        let boots_nothing =
            given.is_some_and(|given| given.deploy_interface == DeployInterface::Fake.as_str());
        let verdict = |interface: &'static str, results: &[Result<(), String>]| {
            let keys = keys
                .iter()
                .filter(|problem| problem.interface == interface)
                .map(|problem| problem.message.as_str());
            let failures = results.iter().filter_map(|it| it.as_ref().err()).map(String::as_str);
            let mut reasons: Vec<&str> = keys.chain(failures).collect();
            reasons.dedup();
            (interface, if reasons.is_empty() { Ok(()) } else { Err(reasons.join("; ")) })
        };
        let mut verdicts = vec![
            verdict(
                "boot",
                &[driven(state, node)
                    .and_then(|()| if boots_nothing { Ok(()) } else { self.agent(state, node) })],
            ),
            verdict("deploy", &[settings(node, given), deploy]),
            verdict("inspect", &[driven(state, node)]),
            verdict("management", &[driven(state, node)]),
            verdict("power", &[own_bmc(state, node), power(node, requester.expects_ironic)]),
        ];
        if node.spec.network_backend().is_some() {
            let hidden =
                || Err("the node has an earlier tenant's system; undeploy it first".to_owned());
            let checked = if view.hides_system() { hidden() } else { network(state, node) };
            verdicts.insert(4, verdict("network", &[checked]));
        }
        verdicts
    }

    /// The errors in a node's settings. Unlike [`Self::verdicts`], ignores setup that is merely
    /// incomplete.
    pub(crate) fn problems(&self, state: &State, node: &Node) -> Vec<String> {
        let described =
            describes_deployment(node).then(|| described_deployment(self.keys.as_ref(), node));
        let deploy = described.map(|given| {
            let given = without_glance_layout(given?);
            // A list of all nodes does not query the caches.

            if given.image.as_ref().is_some_and(|it| ImageRequest::is_prepared(&it.source)) {
                return Ok(());
            }
            let spec = self
                .check_resolved(state, Purpose::Deploy(node), &given)
                .map_err(|it| it.to_string())?;
            check_accepted(state, node, &spec)?;
            self.preflight(state, node, &spec, None).map_err(|problem| problem.message)
        });
        let results = [
            own_bmc(state, node),
            self.agent(state, node),
            network(state, node),
            settings(node, None),
            deploy.unwrap_or(Ok(())),
        ];
        let keys = key_problems(&node.spec).into_iter().map(|problem| problem.message);
        let mut seen = HashSet::new();
        keys.chain(results.into_iter().filter_map(Result::err))
            .filter(|problem| seen.insert(problem.clone()))
            .map(|problem| redact::text(&problem))
            .collect()
    }

    async fn check_requested(
        &self,
        requester: &Requester,
        state: &State,
        node: &Node,
        given: v1::DeploymentSpec,
    ) -> Result<(), String> {
        let checked = self.check_request(requester, state, Purpose::Deploy(node), given);
        let checked = deadline::scope(deadline::BRIEF, checked).await;
        let Checked { spec, image, .. } = checked.map_err(|it| it.to_string())?;
        check_accepted(state, node, &spec)?;
        let project = requester.who.project();
        check_granted(project, state, node, &spec).map_err(|it| it.to_string())?;
        let image = match image {
            Some(image) => Some(image),
            // The image may have been fetched with a login that the project may not use.
            None if project.is_some() => None,
            None => self.find_prepared(&spec).await.filter(|image| image.boot.is_some()),
        };
        match self.preflight(state, node, &spec, image.as_ref()).map_err(|it| it.message) {
            // Reported for the boot interface.
            failed if failed == self.agent(state, node) => Ok(()),
            checked => checked,
        }
    }

    /// Whether the machine has a ramdisk to boot, and its agent could be identified.
    fn agent(&self, state: &State, node: &Node) -> Result<(), String> {
        readiness::check_agent(state, node, self.ramdisks(state, node))
            .map_err(|problem| problem.message)
    }
}

/// Whether the ledger would accept the deployment, were the node available.
fn check_accepted(state: &State, node: &Node, spec: &DeploymentSpec) -> Result<(), String> {
    let checked = state.with_hints(node, spec).and_then(|it| node.check_deployment(&it));
    checked.map_err(|invalid| invalid.under("deployment").to_string())
}

/// The node's own boot settings, disk policy and root device hints, unless a given deployment has
/// hints instead.
fn settings(node: &Node, given: Option<&v1::DeploymentSpec>) -> Result<(), String> {
    let has_own_hints = given.is_some_and(|given| !given.root_device.is_empty());
    let deployment = if has_own_hints { Ok(()) } else { readiness::check_deployment(node, None) };
    deployment.and_then(|()| readiness::check_disks(node)).map_err(|problem| problem.message)
}

fn network(state: &State, node: &Node) -> Result<(), String> {
    bessemer_domain::queries::network::check_node(state, node).map_err(|problem| problem.message)
}

fn own_bmc(state: &State, node: &Node) -> Result<(), String> {
    check_bmc(state, node).map_err(|problem| problem.message)
}

/// Checks that an online conductor can drive the node.
fn driven(state: &State, node: &Node) -> Result<(), String> {
    match state.owner(node) {
        Some(_) => Ok(()),
        None => Err("no conductor that can drive it is online".to_owned()),
    }
}

/// The deployment to validate; `None` if there is none.
fn requested(
    keys: Option<&KeyRing>,
    node: &Node,
    given: Option<&v1::DeploymentSpec>,
) -> Option<Result<v1::DeploymentSpec, String>> {
    match (given, &node.deployment) {
        (Some(given), _) => Some(Ok(given.clone())),
        (None, Some(held)) if !describes_deployment(node) => {
            Some(Ok(deployment::spec_to_proto(&held.asked())))
        }
        (None, None) if node.spec.instance_info.is_empty() => None,
        (None, _) => Some(described_deployment(keys, node)),
    }
}

/// Only Glance knows whether one of its images takes a partition layout, and a list of all nodes
/// does not ask it.
fn without_glance_layout(mut spec: v1::DeploymentSpec) -> v1::DeploymentSpec {
    if spec
        .image
        .as_ref()
        .is_some_and(|image| image.image_type.is_empty() && glance_image(&image.source).is_some())
    {
        spec.partitions = None;
    }
    spec
}

/// Whether the power was ever read. Ironic only checks the keys of a new node.
fn power(node: &Node, expects_ironic: bool) -> Result<(), String> {
    if node.power.state.is_some() {
        return Ok(());
    }
    if let Some(error) = &node.last_error {
        return Err(error.clone());
    }
    check_address(&node.spec).map_err(|error| error.to_string())?;
    if expects_ironic {
        Ok(())
    } else {
        Err("its power has not been seen yet; `manage` reads it".to_owned())
    }
}

/// Parses the BMC's keys as a conductor does.
pub(crate) fn check_address(spec: &NodeSpec) -> Result<(), HardwareError> {
    let prefix = spec.hardware_type().and_then(HardwareType::key_prefix);
    prefix.map_or(Ok(()), |prefix| bessemer_hardware::check_address(prefix, &spec.driver_info))
}
