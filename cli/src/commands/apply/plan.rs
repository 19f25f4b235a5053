//! Reads the nodes, and finds the steps that are left for each.

use std::sync::Once;
use std::time::Duration;

use bessemer_client::Error;
use bessemer_proto::v1::{
    CompareSecretsRequest, CompareSecretsResponse, GetNodeFirmwareRequest, GetNodeRequest,
    ListPortsRequest, Node, NodeFirmware, PowerState, ValidateNodeRequest,
};
use tonic::Code;

use super::binding::{Occupant, check_origin, origin_in, origin_of_deployment};
use super::comparison::{Verdict, judge};
use super::difference::{self, Findings, Step};
use super::fields::shares_secrets;
use super::{Planned, firmware, raid};
use crate::failure::Failure;
use crate::files::manifests::{FirmwareWork, Machine, Usage};
use crate::output::escaped;
use crate::session::Session;

/// Page size, larger than any machine's number of ports.
const PORTS_MAX: u32 = 1000;

/// A run of `apply`.
pub(super) struct Reconciler<'a> {
    pub(super) session: &'a Session,
    pub(super) timeout: Option<Duration>,
    pub(super) awaits_digest: bool,
    pub(super) reinstalls: bool,
    /// Guards the note that secrets cannot be compared.
    pub(super) uncompared: Once,
}

/// A node as it is now, and the steps that are left for it.
pub(super) struct NodeDiff {
    pub(super) node: Option<Node>,
    pub(super) steps: Vec<Step>,
    findings: Findings,
}

/// Maps `NotFound` to `None`.
pub(super) fn found<T>(answer: Result<T, Error>) -> Result<Option<T>, Failure> {
    match answer {
        Ok(found) => Ok(Some(found)),
        Err(Error::Refused(refusal)) if refusal.code == Code::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

impl Reconciler<'_> {
    /// The steps that are left for a machine, and their plan under `name`.
    pub(super) async fn plan(
        &self,
        name: &str,
        machine: &Machine,
    ) -> Result<(Vec<Step>, Planned), Failure> {
        Ok(Self::plan_from(name, machine, self.look(machine).await?))
    }

    /// [`Self::plan`] after a look. It prints notes, so the machines take turns.
    pub(super) fn plan_from(
        name: &str,
        machine: &Machine,
        NodeDiff { node, steps, findings }: NodeDiff,
    ) -> (Vec<Step>, Planned) {
        let Findings { verdict, firmware, .. } = findings;
        let mut planned = Planned::new(name, machine, &steps);
        planned.occupant = node.as_ref().map(Occupant::of);
        let node = node.unwrap_or_default();
        planned.has_origin =
            origin_in(node.spec.as_ref().and_then(|it| it.extra.as_ref())).is_some();
        let state = node.status.as_ref().map_or("", |it| &it.provision_state);
        planned.is_unadopted = machine.usage == Usage::Free
            && machine.deployment.is_none()
            && difference::has_unadopted_system(&node, state);
        if machine.usage == Usage::Free && !difference::has_unadopted_system(&node, state) {
            planned.off_offer = difference::off_offer(machine, &node, &firmware);
        }
        if let Some(reason) = &planned.off_offer {
            let verb = if machine.deployment.is_some() { "deployed" } else { "offered" };
            eprintln!("{}", escaped(&format!("warning: {name} is not {verb}: {reason}")));
            return (steps, planned);
        }
        if raid::pending(machine, &node).is_some() && !planned.builds_raid {
            let note = format!("note: {name} gets its spec.raid only once it has no system");
            eprintln!("{}", escaped(&note));
        }
        let is_planned = |it: &Step| matches!(it, Step::Firmware(work) | Step::Service(work) if *work == firmware);
        if !firmware.is_empty() && !steps.iter().any(is_planned) {
            let policy = if machine.usage == Usage::Free { ", or a HostUpdatePolicy" } else { "" };
            let note = format!(
                "note: {name} has a system, so `apply` does not restart it to {firmware}. Use a \
                 runbook with `bessemer rollout`{policy}"
            );
            eprintln!("{}", escaped(&note));
        }
        let is_on = node.status.as_ref().is_some_and(|it| it.power_state() == PowerState::On);
        if machine.usage == Usage::Free {
            let lacks_image = state != "active" || verdict == Verdict::Replaced;
            if is_on && machine.is_on == Some(false) && difference::is_spared(machine, &node) {
                planned.left_alone = steps.is_empty().then_some("protected");
                eprintln!(
                    "{}",
                    escaped(&format!("note: {name} is protected, and is not powered off"))
                );
            } else if difference::is_offline(machine) && machine.deployment.is_some() && lacks_image
            {
                planned.left_alone = steps.is_empty().then_some("offline");
                eprintln!(
                    "{}",
                    escaped(&format!("note: {name} gets its image only with `online: true`"))
                );
            }
        }
        let host = node.metadata.unwrap_or_default().name;
        let running = node.status.filter(|status| status.provision_state == "active");
        if let Verdict::Pending(parts) = verdict {
            let rule = match machine.follows_url {
                true => "As in Metal3, only a new image URL reinstalls a host",
                false => "The record of its system does not tell whether these differ",
            };
            eprintln!(
                "note: {} has pending changes to its deployment: {}. {rule}; --reinstall \
                 overwrites it now",
                escaped(&host),
                escaped(&parts.join(", "))
            );
            planned.pending = parts;
        }
        if running.is_some_and(|status| machine.describes_only_as_legacy(&status.manifest_digest)) {
            let note = format!(
                "note: {host} is not rebuilt: it matches this manifest as the first release read it (unquoted \
                 numbers, merge keys or Secrets of one name). To deploy it as it is read now, \
                 undeploy the node and apply again"
            );
            eprintln!("{}", escaped(&note));
        }
        (steps, planned)
    }

    /// Warns if the cluster would refuse the deployment among `steps`.
    pub(super) async fn validate(&self, machine: &Machine, steps: &[Step]) -> Result<(), Failure> {
        // After any other step, the node differs from the one that the cluster can validate now.
        let next = steps.iter().find(|step| !matches!(step, Step::Provide));
        if !matches!(next, Some(Step::Deploy(_) | Step::Rebuild(_))) {
            return Ok(());
        }
        let request = ValidateNodeRequest {
            node: machine.name.clone(),
            deployment: machine.request(&machine.name),
        };
        let verdicts = self.session.client.validate_node(request).await?.interfaces;
        for verdict in verdicts.iter().filter(|it| !it.result && it.interface == "deploy") {
            let warning = format!("{} cannot be deployed: {}", machine.name, verdict.reason);
            eprintln!("warning: {}", escaped(&warning));
        }
        Ok(())
    }

    pub(super) async fn look(&self, machine: &Machine) -> Result<NodeDiff, Failure> {
        let request = GetNodeRequest { node: machine.name.clone(), ..GetNodeRequest::default() };
        let mut node = found(self.session.client.get_node(request).await)?;
        let mut verdict = Verdict::None;
        let mut rotated = Vec::new();
        if let Some(node) = &mut node {
            if !machine.origin.is_empty() {
                let recorded = origin_in(node.spec.as_ref().and_then(|it| it.extra.as_ref()));
                let deployed = origin_of_deployment(node, machine, &machine.origin)
                    .filter(|_| machine.deployment.is_some() && machine.usage == Usage::Free);
                check_origin(
                    ("node", &machine.name),
                    recorded.or(deployed.as_deref()),
                    &machine.origin,
                )?;
            }
            rotated = self.remove_outdated_secrets(machine, node).await?;
            verdict = judge(&self.session.client, machine, node).await?;
        }
        let mut ports = Vec::new();
        if node.is_some() && !machine.ports.is_empty() {
            let request = ListPortsRequest {
                page_size: PORTS_MAX,
                node: machine.name.clone(),
                ..ListPortsRequest::default()
            };
            match self.session.client.list_ports(request).await {
                Err(Error::Refused(it)) if it.code == tonic::Code::PermissionDenied => {
                    return Err(Failure::from(Error::Refused(it))
                        .hint("a project cannot manage ports; remove `ports` from the manifest"));
                }
                listed => {
                    ports.extend(listed?.ports.into_iter().filter_map(|it| Some(it.spec?.address)))
                }
            }
        }
        let firmware = self.pending_firmware(machine, node.as_ref()).await?;
        let findings = Findings { ports, verdict, firmware };
        // Not even a new address brings the manifest's password back.
        let mut machine = machine.clone();
        if let Some(info) = machine.spec.driver_info.as_mut().filter(|_| !rotated.is_empty()) {
            info.fields.retain(|key, _| !rotated.contains(&format!("spec.driver_info.{key}")));
        }
        let steps = difference::steps(&machine, node.as_ref(), &findings)
            .map_err(|reason| Failure::refused(format!("node {} {reason}", machine.name)))?;
        Ok(NodeDiff { node, steps, findings })
    }

    async fn pending_firmware(
        &self,
        machine: &Machine,
        node: Option<&Node>,
    ) -> Result<FirmwareWork, Failure> {
        let wanted = &machine.firmware.work;
        if matches!(machine.usage, Usage::LeftAlone(_)) {
            return Ok(FirmwareWork::default());
        }
        let Some(node) = node.filter(|_| !wanted.is_empty()) else { return Ok(wanted.clone()) };
        let request = GetNodeFirmwareRequest { node: machine.name.clone() };
        let reading: Option<NodeFirmware> =
            found(self.session.client.get_node_firmware(request).await)?;
        Ok(firmware::pending(wanted, node, &reading.unwrap_or_default()))
    }

    /// Removes the masks of secrets that differ from our copy, so that the plan sets them.
    /// Returns the paths of those that Bessemer has set itself.
    async fn remove_outdated_secrets(
        &self,
        machine: &Machine,
        node: &mut Node,
    ) -> Result<Vec<String>, Failure> {
        let Some(spec) = node.spec.as_mut().filter(|it| shares_secrets(&machine.spec, it)) else {
            return Ok(Vec::new());
        };
        let mut request = CompareSecretsRequest::default();
        request.node.clone_from(&machine.name);
        request.spec = Some(machine.spec.clone());
        let CompareSecretsResponse { paths, rotated_paths, .. } = match self
            .session
            .client
            .compare_secrets(request)
            .await
        {
            Err(Error::Refused(it)) if it.code == Code::PermissionDenied => {
                self.uncompared.call_once(|| eprintln!(
                    "note: stored passwords are kept, because comparing them needs the operator role \
                     without a project; `bessemer node set` changes one"
                ));
                return Ok(Vec::new());
            }
            compared => compared?,
        };
        for (field, object) in
            [("driver_info", &mut spec.driver_info), ("instance_info", &mut spec.instance_info)]
        {
            if let Some(object) = object {
                object.fields.retain(|key, _| !paths.contains(&format!("spec.{field}.{key}")));
            }
        }
        Ok(rotated_paths)
    }
}
