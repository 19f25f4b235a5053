//! Doing what differs: one step, then another look, for all machines at once.

use std::sync::Once;
use std::time::Duration;

use bessemer_client::{Error, Goal};
use bessemer_domain::model::allocation::CANDIDATE_NODES_MAX;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::v1::{
    Allocation, AllocationSpec, CompareSecretsRequest, CreateAllocationRequest, CreateNodeRequest,
    CreatePortRequest, DeleteAllocationRequest, DeployNodeRequest, DeploymentSpec,
    GetAllocationRequest, GetNodeRequest, ListPortsRequest, Node, NodeFilter, NodeOrder,
    NodeVerbRequest, PortSpec, PowerState, PowerTarget, SetNodePowerRequest, UpdateNodeRequest,
    ValidateNodeRequest,
};
use prost_types::FieldMask;
use tonic::Code;
use uuid::Uuid;

use super::Planned;
use super::difference::{self, Step};
use crate::commands::node::fan_out::{Outcomes, Show, poll_interval, together};

use crate::commands::node::wait::{follow, request_warnings, with_warning_hints, with_warnings};
use crate::commands::older_members;
use crate::failure::Failure;
use crate::files::manifests::metal3::RESOURCE_CLASS;
use crate::files::manifests::{Claim, Machine, Usage, Wanted, deployment_id};
use crate::output::{escaped, json};
use crate::session::Session;

/// Ports asked for at once: more than any machine has.
const PORTS_MAX: u32 = 1000;

/// A run of `apply`.
pub(super) struct Applied<'a> {
    pub(super) session: &'a Session,
    pub(super) timeout: Option<Duration>,
    pub(super) reinstalls: bool,
    /// Guards the note that secrets cannot be compared.
    pub(super) uncompared: Once,
}

/// None where there is nothing of that name.
fn found<T>(answer: Result<T, Error>) -> Result<Option<T>, Failure> {
    match answer {
        Ok(found) => Ok(Some(found)),
        Err(Error::Refused(refusal)) if refusal.code == Code::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

impl Applied<'_> {
    /// The steps that are left for a machine, and their plan under `name`.
    pub(super) async fn plan(
        &self,
        name: &str,
        machine: &Machine,
    ) -> Result<(Vec<Step>, Planned), Failure> {
        let (node, steps) = self.look(machine).await?;
        let mut planned = Planned::new(name, machine, &steps);
        let Node { metadata, status, .. } = node.unwrap_or_default();
        let host = metadata.unwrap_or_default().name;
        let running =
            status.filter(|it| it.provision_state == "active").and_then(|it| it.deployment);
        if let Some(running) = running.as_ref().filter(|it| difference::is_pending(machine, it))
            && let Some((wanted, running)) = machine.request(&host).zip(running.spec.as_ref())
        {
            planned.pending = difference::changed_parts(&wanted, running);
            eprintln!(
                "note: {} has pending changes to its deployment: {}. As in Metal3, only a new \
                 image URL reinstalls a host; --reinstall overwrites it now",
                escaped(&host),
                planned.pending.join(", ")
            );
        }
        if running.is_some_and(|running| machine.describes_only_as_legacy(&running.id)) {
            let note = format!(
                "note: {host} is not rebuilt: it matches this manifest as the first release read it (unquoted \
                 numbers, merge keys or Secrets of one name). To deploy it as it is read now, \
                 undeploy the node and apply again"
            );
            eprintln!("{}", escaped(&note));
        }
        Ok((steps, planned))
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

    async fn look(&self, machine: &Machine) -> Result<(Option<Node>, Vec<Step>), Failure> {
        let request = GetNodeRequest { node: machine.name.clone(), ..GetNodeRequest::default() };
        let mut node = found(self.session.client.get_node(request).await)?;
        if let Some(node) = &mut node {
            self.remove_outdated_secrets(machine, node).await?;
        }
        let mut ports = Vec::new();
        if node.is_some() && !machine.ports.is_empty() {
            let request = ListPortsRequest {
                page_size: PORTS_MAX,
                node: machine.name.clone(),
                ..ListPortsRequest::default()
            };
            let listed = self.session.client.list_ports(request).await?.ports;
            ports.extend(listed.into_iter().filter_map(|port| Some(port.spec?.address)));
        }
        let steps = difference::steps(machine, node.as_ref(), &ports)
            .map_err(|reason| Failure::refused(format!("node {} {reason}", machine.name)))?;
        Ok((node, steps))
    }

    /// Takes the masks of secrets that differ out of our copy of the node, so that the plan sets them.
    async fn remove_outdated_secrets(
        &self,
        machine: &Machine,
        node: &mut Node,
    ) -> Result<(), Failure> {
        let Some(spec) =
            node.spec.as_mut().filter(|it| difference::shares_secrets(&machine.spec, it))
        else {
            return Ok(());
        };
        let mut request = CompareSecretsRequest::default();
        request.node.clone_from(&machine.name);
        request.spec = Some(machine.spec.clone());
        let paths = match self.session.client.compare_secrets(request).await {
            Err(Error::Refused(it))
                if [Code::Unimplemented, Code::PermissionDenied].contains(&it.code) =>
            {
                self.uncompared.call_once(|| eprintln!(
                    "note: stored passwords are kept, because comparing them needs an upgraded \
                     cluster and the operator role without a project; `bessemer node set` changes one"
                ));
                return Ok(());
            }
            compared => compared?.paths,
        };
        for (field, object) in
            [("driver_info", &mut spec.driver_info), ("instance_info", &mut spec.instance_info)]
        {
            if let Some(object) = object {
                object.fields.retain(|key, _| !paths.contains(&format!("spec.{field}.{key}")));
            }
        }
        Ok(())
    }

    /// What is left to be done for a claim.
    pub(super) async fn plan_of(
        &self,
        claim: &Claim,
        machines: &[Machine],
    ) -> Result<Planned, Failure> {
        if let Some(node) = self.allocated(claim).await? {
            let machine = self.host_of(claim, node, machines).await?;
            return Ok(self.plan(&claim.name, &machine).await?.1);
        }
        let labels = claim.labels.iter().map(|(name, value)| format!(" with {name}={value}"));
        let host = format!("take a host{}", labels.collect::<String>());
        let deploy = format!("deploy {}", difference::what(&claim.deployment));
        Ok(Planned {
            name: claim.name.clone(),
            steps: vec![host, deploy],
            is_rebuild: false,
            destroys_data: true,
            left_alone: None,
            pending: Vec::new(),
        })
    }

    /// Brings all machines to where they are wanted. `plan` is what was shown.
    pub(super) async fn machines(&self, machines: &[Machine], plan: &[Planned]) -> Outcomes {
        let by_name = |name: &str| machines.iter().find(|machine| machine.name == name);
        let concerned =
            machines.iter().filter(|machine| !matches!(machine.usage, Usage::LeftAlone(_)));
        let names: Vec<_> = concerned.map(|machine| machine.name.clone()).collect();
        let work = async |name: &str, show: Show<'_>| match by_name(name) {
            Some(machine) => self.bring(machine, is_rebuild(plan, name), names.len(), show).await,
            None => Err(Failure::refused(format!("`{name}` is in no manifest"))),
        };
        together(&names, work).await
    }

    /// Finds a host for each claim, and deploys it. `plan` is what was shown.
    pub(super) async fn claims(&self, wanted: &Wanted, plan: &[Planned]) -> Outcomes {
        let claims = &wanted.claims;
        let by_name = |name: &str| claims.iter().find(|claim| claim.name == name);
        let names: Vec<_> = claims.iter().map(|claim| claim.name.clone()).collect();
        let work = async |name: &str, show: Show<'_>| match by_name(name) {
            Some(claim) => {
                let node = match self.allocated(claim).await? {
                    Some(node) => node,
                    None => self.allocate(claim, &wanted.machines).await?,
                };
                let machine = self.host_of(claim, node, &wanted.machines).await?;
                self.bring(&machine, is_rebuild(plan, name), names.len(), show).await
            }
            None => Err(Failure::refused(format!("`{name}` is in no manifest"))),
        };
        together(&names, work).await
    }

    /// Does the first step that is left, again and again.
    async fn bring(
        &self,
        machine: &Machine,
        may_rebuild: bool,
        count: usize,
        show: Show<'_>,
    ) -> Result<Node, Failure> {
        let mut last = None;
        let result = self.take_steps(machine, may_rebuild, count, show, &mut last).await;
        result.map_err(|failure| if last.is_some() { failure.after_change() } else { failure })
    }

    /// Leaves the last completed step in `last`.
    async fn take_steps(
        &self,
        machine: &Machine,
        may_rebuild: bool,
        count: usize,
        show: Show<'_>,
        last: &mut Option<Step>,
    ) -> Result<Node, Failure> {
        let mut warnings = Vec::new();
        loop {
            let (node, steps) = self.look(machine).await?;
            let Some(step) = steps.into_iter().next() else {
                return node
                    .map(|node| with_warnings(node, warnings))
                    .ok_or_else(|| Failure::failed(format!("node {} is gone", machine.name)));
            };
            if matches!(step, Step::Rebuild(_)) && !may_rebuild {
                if let Some(error) = node.as_ref().and_then(|it| difference::failure(machine, it)) {
                    let message = format!("node {}: {error}", machine.name);
                    return Err(Failure::failed(message).hint("apply again to repeat it"));
                }
                let message = format!("node {}: `{step}` was not in the plan", machine.name);
                return Err(Failure::refused(message).hint(
                    "another caller has deployed it in the meantime; apply again to see the new plan",
                ));
            }
            if last.as_ref() == Some(&step) {
                let message =
                    format!("node {}: `{step}` was done, and is still to be done", machine.name);
                return Err(Failure::failed(message).hint(
                    "another caller may be changing it; `bessemer node history` shows which",
                ));
            }
            let (node, goal) = Box::pin(self.take(machine, node, &step)).await?;
            if matches!(step, Step::Rebuild(_)) {
                warnings = request_warnings(&node, &goal);
            }
            follow(self.session, node, &goal, self.timeout, poll_interval(count), show)
                .await
                .map_err(|failure| with_warning_hints(failure, &warnings))?;
            *last = Some(step);
        }
    }

    async fn take(
        &self,
        machine: &Machine,
        node: Option<Node>,
        step: &Step,
    ) -> Result<(Node, Goal), Failure> {
        let client = &self.session.client;
        let name = machine.name.clone();
        let command_id = Uuid::now_v7().to_string();
        let verb =
            NodeVerbRequest { command_id: command_id.clone(), node: name.clone(), version: 0 };
        let host = node.as_ref().and_then(|it| it.metadata.as_ref()).map_or(&name, |it| &it.name);
        let mut deployment = machine.request(host);
        if let Some(spec) = &mut deployment
            && matches!(step, Step::Deploy(_) | Step::Rebuild(_))
        {
            older_members::complete_deployment(client, spec).await?;
        }
        let id = machine.deployment.as_ref().map(deployment_id::draw).unwrap_or_default();
        let deploy = || DeployNodeRequest {
            command_id: id.to_string(),
            node: name.clone(),
            version: 0,
            deployment,
        };
        Ok(match step {
            Step::Create => {
                let request = CreateNodeRequest {
                    command_id,
                    name,
                    spec: Some(machine.spec.clone()),
                    port_addresses: machine.ports.clone(),
                    ..CreateNodeRequest::default()
                };
                (client.create_node(request).await?, Goal::Rest)
            }
            Step::Set(paths) => {
                let request = UpdateNodeRequest {
                    command_id,
                    node: name,
                    spec: Some(difference::wanted_spec(machine, &node.unwrap_or_default())),
                    update_mask: Some(FieldMask { paths: paths.clone() }),
                    ..UpdateNodeRequest::default()
                };
                (client.update_node(request).await?, Goal::Rest)
            }
            Step::AddPort(address) => {
                let spec = PortSpec { address: address.clone(), ..PortSpec::default() };
                let request = CreatePortRequest {
                    command_id,
                    node: name,
                    spec: Some(spec),
                    ..Default::default()
                };
                client.create_port(request).await?;
                (node.unwrap_or_default(), Goal::Rest)
            }
            Step::Wait(_) => (node.unwrap_or_default(), Goal::Rest),
            Step::Revert => (client.abort_node(verb).await?, Goal::State("active")),
            Step::Manage => (client.manage_node(verb).await?, Goal::State("manageable")),
            Step::Adopt => (client.adopt_node(adoption(deploy())).await?, Goal::State("active")),
            Step::Provide if machine.deployment.is_some() => {
                (client.provide_and_deploy_node(deploy()).await?, Goal::State("active"))
            }
            Step::Provide => (client.provide_node(verb).await?, Goal::State("available")),
            Step::Deploy(_) => (client.deploy_node(deploy()).await?, Goal::State("active")),
            Step::Rebuild(_) => (self.rebuild(deploy()).await?, Goal::State("active")),
            Step::Power(on) => {
                let (target, state) = match on {
                    true => (PowerTarget::On, PowerState::On),
                    false => (PowerTarget::Off, PowerState::Off),
                };
                let request = SetNodePowerRequest {
                    command_id,
                    node: name,
                    target: target.into(),
                    ..SetNodePowerRequest::default()
                };
                (client.set_node_power(request).await?, Goal::Power(state))
            }
        })
    }

    /// The claim's deployment, as what is wanted of the host that it has.
    async fn host_of(
        &self,
        claim: &Claim,
        node: String,
        machines: &[Machine],
    ) -> Result<Machine, Failure> {
        let request = GetNodeRequest { node: node.clone(), ..GetNodeRequest::default() };
        let usage = usage(&self.session.client.get_node(request).await?, machines);
        Ok(Machine {
            name: node,
            deployment: Some(claim.deployment.clone()),
            legacy_deployment: claim.legacy_deployment.clone(),
            follows_url: !self.reinstalls,
            namespace: Some(claim.namespace.clone()),
            usage,
            ..Machine::default()
        })
    }

    /// The host that a claim has.
    async fn allocated(&self, claim: &Claim) -> Result<Option<String>, Failure> {
        let request = GetAllocationRequest { allocation: claim.name.clone(), ..Default::default() };
        let known = found(self.session.client.get_allocation(request).await)?;
        let node = known.and_then(|it| it.status).map(|status| status.node_id);
        Ok(node.filter(|node| !node.is_empty()))
    }

    /// Takes one of the hosts that have the claim's labels, but none that is in use according to `machines`.
    async fn allocate(&self, claim: &Claim, machines: &[Machine]) -> Result<String, Failure> {
        let client = &self.session.client;
        // An earlier attempt that found none holds the name.
        let request =
            DeleteAllocationRequest { allocation: claim.name.clone(), ..Default::default() };
        found(client.delete_allocation(request).await)?;
        let filter =
            NodeFilter { resource_class: RESOURCE_CLASS.to_owned(), ..NodeFilter::default() };
        let hosts = self.session.client.all_nodes(&filter).await?;
        let labelled: Vec<_> = hosts.iter().filter(|host| has_labels(host, claim)).collect();
        let offered =
            labelled.iter().filter(|host| is_offered(host) && usage(host, machines) == Usage::Free);
        let ids = offered.filter_map(|host| Some(host.metadata.as_ref()?.id.clone()));
        let candidate_nodes: Vec<_> = ids.take(CANDIDATE_NODES_MAX).collect();
        let none = |reason: &str| {
            Failure::failed(format!("no host for `{}`: {reason}", claim.name))
                .hint("`bessemer node list --state available --resource-class baremetal` shows which are available")
        };
        if labelled.is_empty() {
            let count = hosts.len();
            return Err(none(&format!("none of {count} hosts has the labels of its hostSelector")));
        }
        // Without candidates it would get any host.
        if candidate_nodes.is_empty() {
            let count = labelled.len();
            return Err(none(&format!("none of {count} hosts with its labels is available")));
        }
        let spec = AllocationSpec {
            resource_class: RESOURCE_CLASS.to_owned(),
            candidate_nodes,
            ..AllocationSpec::default()
        };
        let request = CreateAllocationRequest {
            name: claim.name.clone(),
            spec: Some(spec),
            ..CreateAllocationRequest::default()
        };
        let Allocation { status, .. } = client.create_allocation(request).await?;
        let status = status.unwrap_or_default();
        if status.node_id.is_empty() { Err(none(&status.last_error)) } else { Ok(status.node_id) }
    }

    async fn rebuild(&self, request: DeployNodeRequest) -> Result<Node, Error> {
        let client = &self.session.client;
        match Box::pin(client.submit_order(rebuild_order(request.clone()))).await {
            // A member of version 0.1.0 does not know the RPC, and keeps nothing.
            Err(Error::Refused(it))
                if [Code::Unimplemented, Code::PermissionDenied].contains(&it.code) =>
            {
                client.rebuild_node(request).await
            }
            result => result,
        }
    }
}

/// A host without an image was provisioned by others.
fn adoption(request: DeployNodeRequest) -> DeployNodeRequest {
    if request.deployment.is_some() {
        return request;
    }
    let deployment =
        DeploymentSpec { deploy_interface: "noop".to_owned(), ..DeploymentSpec::default() };
    DeployNodeRequest {
        command_id: Uuid::now_v7().to_string(),
        deployment: Some(deployment),
        ..request
    }
}

/// Whether the plan has something overwritten for that name.
fn is_rebuild(plan: &[Planned], name: &str) -> bool {
    plan.iter().any(|planned| planned.name == name && planned.is_rebuild)
}

/// Whether the host is in use, according to its own manifest.
fn usage(host: &Node, machines: &[Machine]) -> Usage {
    let name = host.metadata.as_ref().map(|metadata| &metadata.name);
    machines
        .iter()
        .find(|machine| Some(&machine.name) == name)
        .map_or(Usage::Free, |machine| machine.usage)
}

/// Whether an allocation may have it.
fn is_offered(host: &Node) -> bool {
    host.status.as_ref().is_some_and(|status| {
        status.provision_state == "available"
            && !status.maintenance
            && status.allocation_id.is_empty()
    })
}

fn has_labels(host: &Node, claim: &Claim) -> bool {
    let spec = host.spec.as_ref().map(json).unwrap_or_default();
    claim.labels.iter().all(|(name, value)| spec["extra"]["labels"][name] == **value)
}

/// The next step as an order to preview, if it destroys data.
pub(super) fn first_order(machine: &Machine, steps: &[Step]) -> Option<NodeOrder> {
    let node = machine.name.clone();
    let request = DeployNodeRequest {
        node: node.clone(),
        deployment: machine.request(&machine.name),
        ..Default::default()
    };
    Some(match steps.first()? {
        Step::Provide if machine.deployment.is_none() => {
            NodeOrder::new(Action::Provide(NodeVerbRequest { node, ..Default::default() }), &[])
        }
        Step::Provide | Step::Deploy(_) => NodeOrder::new(Action::ProvideAndDeploy(request), &[]),
        Step::Rebuild(_) => rebuild_order(request),
        _ => return None,
    })
}

/// A manifest describes the whole deployment, except for the root disk and an absent config drive.
fn rebuild_order(request: DeployNodeRequest) -> NodeOrder {
    let mut reset =
        ["deploy-steps", "partitions", "boot-wait", "options"].map(str::to_owned).to_vec();
    if request.deployment.as_ref().is_some_and(|it| it.config_drive.is_some()) {
        reset.push("config-drive".to_owned());
    }
    NodeOrder::new(Action::Rebuild(request), &reset)
}
