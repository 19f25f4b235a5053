//! Asks the cluster whether the system on a machine is the one of its manifest.

use bessemer_client::{Client, Error};
use bessemer_domain::queries::comparison::{self, Policy, SOURCE};
use bessemer_proto::v1::{CompareDeploymentRequest, DeploymentComparison, DeploymentSpec, Node};

use super::difference::what;
use super::fields::changed_parts;
use crate::commands::older_members;
use crate::failure::Failure;
use crate::files::manifests::{Machine, Usage};

/// The judgement of the system on a machine.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) enum Verdict {
    /// The machine has no system, or the manifest has no deployment.
    #[default]
    None,
    Matches,
    /// The parts that differ or are unknown. Only `--reinstall` overwrites the system.
    Pending(Vec<String>),
    /// Its image is not known, and only `--reinstall` overwrites it.
    Unknown,
    Replaced,
}

impl Verdict {
    fn new(machine: &Machine, comparison: DeploymentComparison, is_adopted: bool) -> Self {
        let DeploymentComparison { different, unknown, verdict, .. } = comparison;
        // A member up to version 0.3.0 gives no verdict.
        let policy = Policy::new(machine.reinstalls, machine.follows_url);
        let of_core = || comparison::Verdict::of(&different, &unknown, is_adopted, policy).as_str();
        match if verdict.is_empty() { of_core() } else { &verdict } {
            "matches" => Self::Matches,
            "replace" => Self::Replaced,
            "keep" => Self::Pending([different, unknown].concat()),
            _ => Self::Unknown,
        }
    }
}

pub(super) async fn judge(
    client: &Client,
    machine: &Machine,
    node: &Node,
) -> Result<Verdict, Failure> {
    let Node { metadata: Some(metadata), status: Some(status), .. } = node else {
        return Ok(Verdict::None);
    };
    let running = status.deployment.as_ref().filter(|_| status.provision_state == "active");
    let system =
        status.system.as_ref().map(|it| &it.deployment_id).or_else(|| running.map(|it| &it.id));
    let wanted = machine.request(&metadata.name).filter(|_| machine.usage == Usage::Free);
    let Some((system, mut wanted)) = system.zip(wanted) else { return Ok(Verdict::None) };
    // The digest does not cover a network that the deployment inherits from its host.
    let network = |spec: &DeploymentSpec| spec.config_drive.as_ref()?.network_data.clone();
    let is_inherited = machine.deployment.as_ref().and_then(network) != network(&wanted);
    let deployed = running.and_then(|it| it.spec.as_ref());
    let may_have_other_network = is_inherited
        && !machine.has_stored_network
        && deployed.is_none_or(|it| network(it) != network(&wanted));
    if machine.describes(system) && !may_have_other_network {
        return Ok(Verdict::Matches);
    }
    let mut request = CompareDeploymentRequest::default();
    request.node.clone_from(&metadata.id);
    request.reinstall = machine.reinstalls;
    request.follows_source = machine.follows_url;
    request.deployment = Some(wanted.clone());
    let comparison = match Box::pin(client.compare_deployment(request)).await {
        Err(Error::Refused(it)) if older_members::is_unknown_call(&it) => {
            older_members::complete_deployment(client, &mut wanted).await?;
            by_fields(&wanted, deployed)
        }
        compared => compared?,
    };
    if machine.describes(system) && deployed.is_none() && comparison.different.is_empty() {
        return Ok(Verdict::Matches);
    }
    Ok(Verdict::new(machine, comparison, status.system.as_ref().is_some_and(|it| it.is_adopted)))
}

/// The comparison for a member of version 0.2.0 or older, from the fields that it shows.
fn by_fields(wanted: &DeploymentSpec, running: Option<&DeploymentSpec>) -> DeploymentComparison {
    let source = |spec: &DeploymentSpec| what(spec).trim_start_matches("glance://").to_owned();
    let mut comparison = DeploymentComparison::default();
    match running {
        Some(running) if source(running) == source(wanted) => {
            let changed = changed_parts(wanted, running);
            comparison.unknown.extend(changed.is_empty().then(|| "deployment options".to_owned()));
            comparison.different.extend(changed.into_iter().map(str::to_owned));
        }
        Some(running) if running.image.is_none() && running.deploy_interface == "noop" => {
            comparison.unknown.push(SOURCE.to_owned());
        }
        _ => comparison.different.push(SOURCE.to_owned()),
    }
    comparison
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(machine: &Machine, different: &[&str], unknown: &[&str]) -> Verdict {
        let mut comparison = DeploymentComparison::default();
        comparison.different.extend(different.iter().map(ToString::to_string));
        comparison.unknown.extend(unknown.iter().map(ToString::to_string));
        Verdict::new(machine, comparison, false)
    }

    #[test]
    fn only_a_known_difference_or_reinstall_overwrites_a_system() {
        let pending = Verdict::Pending(vec!["user data".to_owned()]);
        let native = Machine::default();
        assert_eq!(verdict(&native, &[], &[]), Verdict::Matches);
        assert_eq!(verdict(&native, &["user data"], &[]), Verdict::Replaced);
        assert_eq!(verdict(&native, &[], &["user data"]), pending);
        assert_eq!(verdict(&native, &[], &["source"]), Verdict::Unknown);
        assert_eq!(verdict(&native, &[], &["image checksum"]), Verdict::Unknown);
        let metal3 = Machine { follows_url: true, ..Machine::default() };
        assert_eq!(verdict(&metal3, &["user data"], &[]), pending);
        assert_eq!(verdict(&metal3, &["source"], &[]), Verdict::Replaced);
        let reinstalled = Machine { reinstalls: true, ..metal3 };
        assert_eq!(verdict(&reinstalled, &[], &["source"]), Verdict::Replaced);
        assert_eq!(verdict(&reinstalled, &[], &[]), Verdict::Matches);
    }
}
