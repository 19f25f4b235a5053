//! Asks the cluster whether the system on a machine is the one of its manifest.

use bessemer_client::Client;
use bessemer_proto::v1::{CompareDeploymentRequest, DeploymentComparison, DeploymentSpec, Node};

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
    fn new(comparison: DeploymentComparison) -> Self {
        let DeploymentComparison { different, unknown, verdict, .. } = comparison;
        match verdict.as_str() {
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
    let system = status
        .system
        .as_ref()
        .map(|it| &it.manifest_digest)
        .or_else(|| running.and(Some(&status.manifest_digest)));
    let wanted = machine.request(&metadata.name).filter(|_| machine.usage == Usage::Free);
    let Some((system, wanted)) = system.zip(wanted) else { return Ok(Verdict::None) };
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
    let comparison = Box::pin(client.compare_deployment(request)).await?;
    if machine.describes(system) && deployed.is_none() && comparison.different.is_empty() {
        return Ok(Verdict::Matches);
    }
    Ok(Verdict::new(comparison))
}
