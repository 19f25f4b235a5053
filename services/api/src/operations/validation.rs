//! What a node lacks for what may be asked of it, interface by interface, as far as that is known without touching the machine.
//! Told alike by the gRPC API and by Ironic's.

use bessemer_domain::node::{DeployInterface, Node, glance_image, key_problems};
use bessemer_domain::readiness::{self, Ramdisks};
use bessemer_domain::{FeatureLevel, State};
use bessemer_proto::v1;
use bessemer_wire::machine::ramdisks_from_proto;
use bessemer_wire::{Failure, deployment, redact};
use tokio::time::Instant;

use crate::operations::api::Api;
use crate::operations::instance_info::{described_deployment, describes_deployment};

/// An interface, and why it would not do its work.
pub(crate) type Verdict = (&'static str, Result<(), String>);

impl Api {
    /// Of every interface that has work to do. The deployment is the one that is given, else that of `instance_info`, else the
    /// one that the node holds.
    pub(crate) async fn verdicts(
        &self,
        project: Option<&str>,
        state: &State,
        node: &Node,
        given: Option<&v1::DeploymentSpec>,
    ) -> [Verdict; 5] {
        let deploy = match requested(node, given) {
            None => {
                Err("no deployment is given, nor does instance_info describe one (image_source, …)"
                    .to_owned())
            }
            Some(Err(problem)) => Err(problem),
            Some(Ok(spec)) => match self.examine_image(project, spec).await {
                Ok(spec) => self.check_deployment(state, node, &spec),
                Err(failure) => Err(failure.to_string()),
            },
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
            let reasons: Vec<&str> = keys.chain(failures).collect();
            (interface, if reasons.is_empty() { Ok(()) } else { Err(reasons.join("; ")) })
        };
        [
            verdict(
                "boot",
                &[driven(state, node)
                    .and_then(|()| if boots_nothing { Ok(()) } else { self.agent(state, node) })],
            ),
            verdict("deploy", &[settings(node, given), deploy]),
            verdict("inspect", &[driven(state, node)]),
            verdict("management", &[driven(state, node)]),
            verdict("power", &[power(node)]),
        ]
    }

    /// The faults in a node's settings. Unlike [`Self::verdicts`], nothing that is merely still to be done.
    pub(crate) fn problems(&self, state: &State, node: &Node) -> Vec<String> {
        let described = describes_deployment(node).then(|| described_deployment(node));
        let deploy =
            described.map(|spec| self.check_deployment(state, node, &without_glance_layout(spec?)));
        let results = [self.agent(state, node), settings(node, None), deploy.unwrap_or(Ok(()))];
        let keys = key_problems(&node.spec).into_iter().map(|problem| problem.message);
        keys.chain(results.into_iter().filter_map(Result::err))
            .map(|problem| redact::text(&problem))
            .collect()
    }

    /// Whether a deployment would be accepted, were the node available.
    fn check_deployment(
        &self,
        state: &State,
        node: &Node,
        given: &v1::DeploymentSpec,
    ) -> Result<(), String> {
        let accepted = || {
            let spec = self.deployment_for(state, node, given)?;
            self.check_deployment_enabled(&spec)?;
            node.check_deployment(&spec)
                .map_err(|invalid| invalid.under("deployment"))
                .map(|()| spec)
        };
        let spec = accepted().map_err(|invalid| Failure::from(invalid).to_string())?;
        if let Some(ramdisks) = self
            .ramdisks(state, node)
            .filter(|_| state.feature_level() >= FeatureLevel::EXTENDS_DEPLOYMENTS)
        {
            readiness::check_boot_files(node, &spec, ramdisks)
                .map_err(|problem| problem.message)?;
        }
        match readiness::check_deployment(node, Some(&spec)) {
            // Reported with the node's settings.
            Err(problem) if settings(node, Some(given)).as_ref() == Err(&problem.message) => Ok(()),
            checked => checked.map_err(|problem| problem.message),
        }
    }

    /// Whether the machine has a ramdisk to boot, and its agent could be identified.
    fn agent(&self, state: &State, node: &Node) -> Result<(), String> {
        readiness::check_agent(state, node, self.ramdisks(state, node))
            .map_err(|problem| problem.message)
    }

    /// The deploy ramdisks of the node's conductor, if it has reported them.
    fn ramdisks(&self, state: &State, node: &Node) -> Option<Ramdisks> {
        let conditions = self.conditions.lock().expect("nothing panics while it holds the lock");
        let condition = conditions.of(&state.owner(node)?.to_string(), Instant::now())?;
        condition.ramdisks.map(ramdisks_from_proto)
    }
}

/// The node's own boot settings, disk policy and root device hints, unless a given deployment has hints instead.
fn settings(node: &Node, given: Option<&v1::DeploymentSpec>) -> Result<(), String> {
    let has_own_hints = given.is_some_and(|given| !given.root_device.is_empty());
    let deployment = if has_own_hints { Ok(()) } else { readiness::check_deployment(node, None) };
    deployment.and_then(|()| readiness::check_disks(node)).map_err(|problem| problem.message)
}

/// Whether there is anybody to do it.
fn driven(state: &State, node: &Node) -> Result<(), String> {
    match state.owner(node) {
        Some(_) => Ok(()),
        None => Err("no conductor that can drive it is online".to_owned()),
    }
}

/// The deployment to validate; `None` if there is none.
fn requested(
    node: &Node,
    given: Option<&v1::DeploymentSpec>,
) -> Option<Result<v1::DeploymentSpec, String>> {
    match (given, &node.deployment) {
        (Some(given), _) => Some(Ok(given.clone())),
        (None, Some(held)) if !describes_deployment(node) => {
            Some(Ok(deployment::spec_to_proto(&held.asked())))
        }
        (None, None) if node.spec.instance_info.is_empty() => None,
        (None, _) => Some(described_deployment(node)),
    }
}

/// Only Glance knows whether one of its images takes a partition layout, and a list of all nodes does not ask it.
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

/// Whether the power was ever seen: credentials are tried by `manage`.
fn power(node: &Node) -> Result<(), String> {
    match (node.power.state, &node.last_error) {
        (Some(_), _) => Ok(()),
        (None, Some(error)) => Err(error.clone()),
        (None, None) => Err("its power has not been seen yet; `manage` reads it".to_owned()),
    }
}
