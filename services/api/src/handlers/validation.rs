//! Validates each interface of a node without contacting the machine. Shared by the gRPC and REST
//! APIs.

use std::collections::HashSet;
use std::fmt;

use bessemer_domain::deployment::{DeployInterface, DeploymentSpec, ImageInput, glance_image};
use bessemer_domain::identity::rules::check_bmc;
use bessemer_domain::model::Problem;
use bessemer_domain::node::{HardwareType, Node, NodeSpec, key_problems};
use bessemer_domain::order::queries::readiness;
use bessemer_domain::order::{DeploymentInput, Origin};
use bessemer_domain::tenant::queries::{View, check_granted};
use bessemer_domain::{Invalid, Reason, RequestError, State, disk};
use bessemer_hardware::HardwareError;
use bessemer_runtime::deadline;
use bessemer_secrets::{KeyRing, opened_drive};
use bessemer_wire::redact;

use crate::handlers::api::Api;
use crate::handlers::caller::Requester;
use crate::handlers::deployment::facts::Found;
use crate::handlers::instance_info::{Malformed, described_deployment};

/// An interface and its validation result.
pub(crate) type Verdict = (&'static str, Result<(), Obstacles>);

/// What keeps an interface of a node from working.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error(transparent)]
    Address(#[from] bessemer_hardware::HardwareError),
    #[error("no deployment is given, nor does instance_info describe one (image_source, …)")]
    NoDeployment,
    #[error("the node has an earlier tenant's system; undeploy it first")]
    EarlierSystem,
    #[error("no conductor that can drive it is online")]
    NoConductor,
    #[error("its power has not been seen yet; `manage` reads it")]
    PowerUnknown,
    #[error(transparent)]
    Invalid(#[from] Invalid),
    #[error(transparent)]
    InstanceInfo(#[from] Malformed),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("{}", .0.message)]
    Problem(Problem),
    /// The node's stored error.
    #[error("{0}")]
    LastError(String),
}

/// All obstacles of one interface.
#[derive(Debug)]
pub(crate) struct Obstacles(Vec<Obstacle>);

impl Obstacles {
    /// Only those in the node's settings, which is all that Ironic checks of a new node.
    pub(crate) fn of_settings(mut self) -> Result<(), Self> {
        self.0.retain(|obstacle| !matches!(obstacle, Obstacle::PowerUnknown));
        if self.0.is_empty() { Ok(()) } else { Err(self) }
    }
}

impl fmt::Display for Obstacles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut texts: Vec<_> = self.0.iter().map(Obstacle::to_string).collect();
        texts.dedup();
        f.write_str(&texts.join("; "))
    }
}

impl Api {
    /// Validates every applicable interface. Uses the given deployment, else that of
    /// `instance_info`, else the node's current one.
    pub(crate) async fn verdicts(
        &self,
        requester: &Requester,
        state: &State,
        node: &Node,
        parsed: Option<Result<DeploymentInput, Invalid>>,
    ) -> Vec<Verdict> {
        let given = parsed.as_ref().and_then(|parsed| parsed.as_ref().ok());
        let view = View::new(requester.who.project(), state, node);
        let node = &*view.node_with_settings();
        let deploy = match requested(self.keys.as_ref(), node, parsed.clone()) {
            None => Err(Obstacle::NoDeployment),
            Some(Err(problem)) => Err(problem),
            Some(Ok((input, origin))) => {
                self.check_requested(requester, state, node, &input, origin).await
            }
        };
        let keys = key_problems(&node.spec);
        let boots_nothing =
            given.is_some_and(|given| given.interface == Some(DeployInterface::Fake));
        let verdict = |interface: &'static str, results: Vec<Result<(), Obstacle>>| {
            let keys = keys.iter().filter(|it| it.interface == interface);
            let keys =
                keys.map(|it| Obstacle::Problem(Problem::new(Reason::UnsupportedKey, &it.message)));
            let all: Vec<_> = keys.chain(results.into_iter().filter_map(Result::err)).collect();
            (interface, if all.is_empty() { Ok(()) } else { Err(Obstacles(all)) })
        };
        let mut verdicts =
            vec![
                verdict(
                    "boot",
                    vec![driven(state, node).and_then(|()| {
                        if boots_nothing { Ok(()) } else { self.agent(state, node) }
                    })],
                ),
                verdict("deploy", vec![settings(node, given), deploy]),
                verdict("inspect", vec![driven(state, node)]),
                verdict("management", vec![driven(state, node)]),
                verdict("power", vec![own_bmc(state, node), power(node)]),
            ];
        if node.spec.network_backend().is_some() {
            let hidden = || Err(Obstacle::EarlierSystem);
            let checked = if view.hides_system() { hidden() } else { network(state, node) };
            verdicts.insert(4, verdict("network", vec![checked]));
        }
        verdicts
    }

    /// The errors in a node's settings. Unlike [`Self::verdicts`], ignores setup that is merely
    /// incomplete.
    pub(crate) fn problems(&self, state: &State, node: &Node) -> Vec<String> {
        let described = node
            .spec
            .describes_deployment()
            .then(|| described_deployment(self.keys.as_ref(), node));
        let deploy = described.map(|given| {
            let given = without_glance_layout(given?);
            // A list of all nodes does not query the caches.
            if given.image().is_some_and(ImageInput::is_prepared) {
                return Ok(());
            }
            let spec = self.site_facts().check_for_node(state, node, &given, Origin::Caller)?;
            self.check_deployment_enabled(&spec)?;
            check_accepted(state, node, &spec)?;
            self.preflight(state, node, &spec, None).map_err(Obstacle::Problem)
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
        keys.chain(results.into_iter().filter_map(|it| Some(it.err()?.to_string())))
            .filter(|problem| seen.insert(problem.clone()))
            .map(|problem| redact::text(&problem))
            .collect()
    }

    async fn check_requested(
        &self,
        requester: &Requester,
        state: &State,
        node: &Node,
        input: &DeploymentInput,
        origin: Origin,
    ) -> Result<(), Obstacle> {
        let project = requester.who.project();
        let found =
            deadline::scope(deadline::BRIEF, self.look_up(project, input, Some(node), origin));
        let Found { facts, image, .. } = found.await?;
        let spec = facts.check_for_node(state, node, input, origin)?;
        self.check_deployment_enabled(&spec)?;
        check_accepted(state, node, &spec)?;
        check_granted(project, state, node, &spec).map_err(RequestError::from)?;
        let image = match image {
            Some(image) => Some(image),
            // The image may have been fetched with a login that the project may not use.
            None if project.is_some() => None,
            None => self.find_prepared(&spec).await.filter(|image| image.boot.is_some()),
        };
        match (self.preflight(state, node, &spec, image.as_ref()), self.agent(state, node)) {
            // Reported for the boot interface.
            (Err(problem), Err(Obstacle::Problem(of_agent))) if problem == of_agent => Ok(()),
            (checked, _) => checked.map_err(Obstacle::Problem),
        }
    }

    /// Whether the machine has a ramdisk to boot, and its agent could be identified.
    fn agent(&self, state: &State, node: &Node) -> Result<(), Obstacle> {
        readiness::check_agent(state, node, self.ramdisks(state, node)).map_err(Obstacle::Problem)
    }
}

/// Whether the ledger would accept the deployment, were the node available.
fn check_accepted(state: &State, node: &Node, spec: &DeploymentSpec) -> Result<(), Obstacle> {
    let checked = state.with_hints(node, spec).and_then(|it| node.check_deployment(&it));
    checked.map_err(|invalid| Obstacle::from(invalid.under("deployment")))?;
    disk::queries::check_installer_request(state, node, spec).map_err(Obstacle::Problem)
}

/// The node's own boot settings, disk policy and root device hints, unless a given deployment has
/// hints instead.
fn settings(node: &Node, given: Option<&DeploymentInput>) -> Result<(), Obstacle> {
    let has_own_hints = given.is_some_and(|given| !given.root_device.is_empty());
    let deployment = if has_own_hints { Ok(()) } else { readiness::check_deployment(node, None) };
    deployment.and_then(|()| readiness::check_disks(node)).map_err(Obstacle::Problem)
}

fn network(state: &State, node: &Node) -> Result<(), Obstacle> {
    bessemer_domain::network::queries::check_node(state, node).map_err(Obstacle::Problem)
}

fn own_bmc(state: &State, node: &Node) -> Result<(), Obstacle> {
    check_bmc(state, node).map_err(Obstacle::Problem)
}

/// Checks that an online conductor can drive the node.
fn driven(state: &State, node: &Node) -> Result<(), Obstacle> {
    match state.owner(node) {
        Some(_) => Ok(()),
        None => Err(Obstacle::NoConductor),
    }
}

/// The deployment to validate; `None` if there is none.
fn requested(
    keys: Option<&KeyRing>,
    node: &Node,
    given: Option<Result<DeploymentInput, Invalid>>,
) -> Option<Result<(DeploymentInput, Origin), Obstacle>> {
    match (given, &node.deployment) {
        (Some(given), _) => {
            Some(given.map(|input| (input, Origin::Caller)).map_err(Obstacle::from))
        }
        (None, Some(held)) if !node.spec.describes_deployment() => {
            let mut asked = held.asked();
            let opened = asked.config_drive.take().map(|it| opened_drive(keys, &it)).transpose();
            let opened = opened.map_err(|it| Invalid::new("config_drive", "", it.to_string()));
            Some(opened.map_err(Obstacle::from).map(|drive| {
                asked.config_drive = drive;
                (DeploymentInput::from(&asked), Origin::Caller)
            }))
        }
        (None, None) if node.spec.instance_info.is_empty() => None,
        (None, _) => {
            let origin = Origin::Instance { has_its_drive: true };
            Some(
                described_deployment(keys, node)
                    .map(|input| (input, origin))
                    .map_err(Obstacle::from),
            )
        }
    }
}

/// Only Glance knows whether one of its images takes a partition layout, and a list of all nodes
/// does not ask it.
fn without_glance_layout(mut spec: DeploymentInput) -> DeploymentInput {
    if spec
        .image()
        .is_some_and(|image| image.image_type.is_empty() && glance_image(&image.source).is_some())
    {
        spec.partitions = None;
    }
    spec
}

/// Whether the power was ever read.
fn power(node: &Node) -> Result<(), Obstacle> {
    if node.power.state.is_some() {
        return Ok(());
    }
    if let Some(error) = &node.last_error {
        return Err(Obstacle::LastError(error.clone()));
    }
    check_address(&node.spec)?;
    Err(Obstacle::PowerUnknown)
}

/// Parses the BMC's keys as a conductor does.
pub(crate) fn check_address(spec: &NodeSpec) -> Result<(), HardwareError> {
    let prefix = spec.hardware_type().and_then(HardwareType::key_prefix);
    prefix.map_or(Ok(()), |prefix| bessemer_hardware::check_address(prefix, &spec.driver_info))
}
