//! Enrolls machines: creates a node for each that has none, and starts verifying it.

mod discover;
mod existing;
mod forced_change;
mod known;

use std::collections::{HashMap, HashSet};

use bessemer_domain::bmc::login::PASSWORD_KEY;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::network::port::{LinkKey, MacAddress, PortChange, PortSpec};
use bessemer_domain::node::{FieldChange, HardwareType, Node, NodeSpec, ProvisionState};
use bessemer_domain::order::{Action, Order};
use bessemer_domain::{Command, CommandBody, Invalid, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::{json, port, spec};
use futures::future::join_all;
use futures::{StreamExt, stream};
use uuid::Uuid;

use self::discover::{Candidate, NotEnrolled, SYSTEM_KEY, Sighting};
use self::known::{Known, is_placeholder};
use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::{Caller, Requester};
use crate::handlers::node::mistakes;
use crate::handlers::validation::check_address;

/// The BMCs of one request, which are all read at once.
const BMCS_MAX: usize = 64;

const COMMITS_AT_ONCE: usize = 64;

/// Decides the entries of one request in order, on a copy of the state.
struct Batch<'a> {
    api: &'a Api,
    request: &'a v1::EnrollMachinesRequest,
    actor: String,
    ports: HashMap<MacAddress, v1::PortSpec>,
    state: State,
    /// The nodes of earlier entries.
    seen: HashSet<NodeId>,
}

impl Api {
    /// Reads each BMC once.
    async fn enroll_once(
        &self,
        requester: &Requester,
        mut request: v1::EnrollMachinesRequest,
    ) -> Result<v1::EnrollMachinesResponse, RequestError> {
        let entries = std::mem::take(&mut request.machines);
        if request.discover && entries.len() > BMCS_MAX {
            let reason = format!("are more than {BMCS_MAX} BMCs; send several requests");
            return Err(Invalid::new("machines", &entries.len().to_string(), reason).into());
        }
        let ports = by_address(std::mem::take(&mut request.ports), &entries)?;
        let before = self.state(Freshness::Latest).await?;
        let known = request.discover.then(|| Known::new(&before));
        let found = join_all((0..).zip(entries).map(|(index, entry)| {
            let serial = request.serial_numbers.get(&index).map(String::as_str);
            self.candidates(requester, entry, known.as_ref(), serial)
        }))
        .await;
        let found =
            (0..).zip(found).flat_map(|(index, all)| all.into_iter().map(move |it| (index, it)));
        // The machines that have moved leave their addresses to the others.
        let mut found = Vec::from_iter(found);
        found.sort_by_key(|(_, candidate)| {
            !matches!(candidate, Ok(Candidate { sighting: Sighting::Moved(_), .. }))
        });
        let mut batch = Batch {
            api: self,
            request: &request,
            actor: requester.who.actor(),
            ports,
            state: self.state(Freshness::Latest).await?,
            seen: HashSet::new(),
        };
        let mut work = Vec::new();
        for (index, candidate) in found {
            let mut machine = v1::EnrolledMachine::default();
            machine.index = index;
            let commands = candidate.and_then(|it| batch.decide(it, &mut machine));
            let probe = batch.login_probe(&machine).filter(|_| commands.is_ok());
            work.push(async move {
                let commands = Box::pin(self.check_login(requester, probe)).await.and(commands);
                self.finish_enrolling(machine, commands, request.dry_run).await
            });
            tokio::task::coop::consume_budget().await;
        }
        let mut response = v1::EnrollMachinesResponse::default();
        response.machines = stream::iter(work).buffered(COMMITS_AT_ONCE).collect().await;
        response.machines.sort_by_key(|machine| machine.index);
        Ok(response)
    }

    async fn candidates(
        &self,
        requester: &Requester,
        request: v1::CreateNodeRequest,
        known: Option<&Known<'_>>,
        serial: Option<&str>,
    ) -> Vec<Result<Candidate, NotEnrolled>> {
        if !request.command_id.is_empty() {
            let reason = "is not used by EnrollMachines; omit it";
            return vec![Err(Invalid::new("command_id", &request.command_id, reason).into())];
        }
        let Some(known) = known else {
            return vec![Ok(Candidate { request, spare_name: None, sighting: Sighting::None })];
        };
        match Box::pin(self.discover_systems(requester, known, request, serial)).await {
            Ok(candidates) => candidates.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        }
    }

    async fn check_login(
        &self,
        requester: &Requester,
        probe: Option<v1::ProbeBmcRequest>,
    ) -> Result<(), NotEnrolled> {
        let Some(probe) = probe else { return Ok(()) };
        let error = self.probe_bmc(requester, probe).await?.error;
        if error.is_empty() {
            return Ok(());
        }
        Err(NotEnrolled::Bmc(format!(
            "{error}; the node keeps its login and certificate. `bessemer node set` changes them \
             without this check"
        )))
    }

    async fn finish_enrolling(
        &self,
        mut machine: v1::EnrolledMachine,
        commands: Result<Vec<Command>, NotEnrolled>,
        is_dry_run: bool,
    ) -> v1::EnrolledMachine {
        let error = match commands {
            Ok(commands) if is_dry_run || commands.is_empty() => None,
            Ok(commands) => Box::pin(self.commit(commands)).await.err().map(NotEnrolled::from),
            Err(error) => Some(error),
        };
        if error.is_some() || (is_dry_run && !machine.existed) {
            machine.node_id.clear();
        }
        machine.is_bmc_error = matches!(error, Some(NotEnrolled::Bmc(_)));
        if let Some(NotEnrolled::Refused(failure)) = &error {
            machine.error_reason = failure.reason();
        }
        machine.error = error.map(|error| error.to_string()).unwrap_or_default();
        machine
    }
}

impl Batch<'_> {
    /// The commands for one machine.
    fn decide(
        &mut self,
        candidate: Candidate,
        machine: &mut v1::EnrolledMachine,
    ) -> Result<Vec<Command>, NotEnrolled> {
        let Candidate { mut request, spare_name, sighting } = candidate;
        machine.demands_new_password = sighting == Sighting::DemandsNewPassword;
        if let Some(spare_name) = spare_name.filter(|_| self.named(&request.name).is_some()) {
            request.name = spare_name;
        }
        machine.name.clone_from(&request.name);
        let mut commands = Vec::new();
        let existing = match sighting.node().and_then(|id| self.state.node(id)) {
            Some(node) if self.seen.contains(&node.id) => {
                return Err(taken("the machine".to_owned(), node));
            }
            Some(node) => Some(node),
            None => self.existing(&request)?,
        };
        let node = if let Some(node) = existing.cloned() {
            commands = self.update(&node, &request, sighting, machine)?;
            node.id
        } else {
            self.check_unused(&request)?;
            check_address(&spec::from_proto(request.spec.as_ref())?)?;
            let (node, body) = self.api.create_command(request)?;
            commands.push(self.apply(body)?);
            for update in self.port_updates(node)? {
                commands.push(self.apply(update)?);
            }
            node
        };
        machine.node_id = node.to_string();
        let of_node = |it| mistakes::of_node(None, &self.state, it, &mistakes::whole_spec());
        machine.warnings = self.state.node(node).map(of_node).unwrap_or_default();
        self.seen.insert(node);
        let state = self.state.node(node).map(|node| node.provision.state);
        if self.request.manage && state == Some(ProvisionState::Enroll) {
            let expected_version =
                self.state.node(node).filter(|_| machine.existed).map(|node| node.version);
            commands.push(self.apply(CommandBody::from(
                Order::new(node, Action::Manage).at_version(expected_version),
            ))?);
        }
        Ok(commands)
    }

    /// The commands for a machine that has a node.
    fn update(
        &mut self,
        node: &Node,
        request: &v1::CreateNodeRequest,
        sighting: Sighting,
        machine: &mut v1::EnrolledMachine,
    ) -> Result<Vec<Command>, NotEnrolled> {
        machine.name = node.label();
        machine.existed = true;
        let mut given = spec::from_proto(request.spec.as_ref())?;
        existing::check_protections(&self.state, &given, node)?;
        let info = self.api.unsealed_driver_info(node);
        let is_rotated = self.api.rotated_password(&self.state, node).is_some();
        if is_rotated {
            existing::keep_rotated_password(&mut given, node, &info, sighting)?;
        }
        let mut changes = existing::changes(&given, &node.spec, &info, machine);
        if matches!(sighting, Sighting::Moved(_)) {
            changes.extend(existing::moved(&given, &node.spec, machine));
        }
        let mut commands = Vec::new();
        // Its BMC demanded a new password, and showed nothing when the node was created.
        let is_incomplete = is_rotated
            && !node.spec.driver_info.contains_key(SYSTEM_KEY)
            && given.driver_info.contains_key(SYSTEM_KEY)
            && sighting != Sighting::None;
        if is_incomplete {
            changes.push(FieldChange::DriverInfoKey(
                SYSTEM_KEY.to_owned(),
                given.driver_info.remove(SYSTEM_KEY),
            ));
            if is_placeholder(&self.state, node) {
                changes.push(FieldChange::Name(spec::name_from_proto(&request.name)?));
                machine.name.clone_from(&request.name);
            }
        }
        if !changes.is_empty() {
            let expected_version = Some(node.version);
            commands.push(self.apply(CommandBody::UpdateNode {
                node: node.id,
                expected_version,
                changes,
            })?);
        }
        if matches!(sighting, Sighting::Moved(_)) {
            commands.extend(self.replace_placeholder(node.id, &given)?);
        }
        let addresses = request.port_addresses.iter().filter_map(|address| address.parse().ok());
        let mut lacked: Vec<MacAddress> = addresses.collect();
        lacked.retain(|address| {
            self.state.ports().of(node.id).all(|port| port.spec.address != *address)
        });
        if is_incomplete {
            for address in lacked {
                let (port, spec) =
                    (Uuid::now_v7().into(), Box::new(PortSpec::new(node.id, address)));
                commands.push(self.apply(CommandBody::CreatePort { port, spec })?);
            }
            for update in self.port_updates(node.id)? {
                commands.push(self.apply(update)?);
            }
        } else if !lacked.is_empty() || !self.port_updates(node.id)?.is_empty() {
            machine.not_applied.push("ports".to_owned());
        }
        Ok(commands)
    }

    /// Deletes the node that has changed the password of a reset BMC, whose machine has turned out to
    /// be that of `node`. `given` has that password.
    fn replace_placeholder(
        &mut self,
        node: NodeId,
        given: &NodeSpec,
    ) -> Result<Vec<Command>, RequestError> {
        let password =
            given.driver_info.get(PASSWORD_KEY).and_then(|it| it.as_str()).unwrap_or_default();
        let has_set_it = |other: &&Node| {
            other.id != node
                && is_placeholder(&self.state, other)
                && self.state.login(other.id).is_rotated(password)
        };
        let Some(from) = self.state.nodes_on_controller_of(given).find(has_set_it).map(|it| it.id)
        else {
            return Ok(Vec::new());
        };
        Ok(vec![
            self.apply(CommandBody::InheritPassword { node, from })?,
            self.apply(CommandBody::DeleteNode { node: from, expected_version: None })?,
        ])
    }

    /// Tries the new login of a verified Redfish node, so that an old file cannot replace one that
    /// works. Discovery has tried it already, and a dry run contacts no BMC.
    fn login_probe(&self, machine: &v1::EnrolledMachine) -> Option<v1::ProbeBmcRequest> {
        if machine.updated.is_empty() || self.request.discover || self.request.dry_run {
            return None;
        }
        let node = self.state.node(machine.node_id.parse().ok()?)?;
        let is_new =
            matches!(node.provision.state, ProvisionState::Enroll | ProvisionState::Verifying);
        if is_new || !node.spec.hardware_type()?.is_redfish() {
            return None;
        }
        let mut probe = v1::ProbeBmcRequest::default();
        probe.driver_info = Some(json::to_proto(&self.api.unsealed_driver_info(node)));
        probe.conductor_group.clone_from(&node.spec.conductor_group);
        probe.read_systems = true;
        Some(probe)
    }

    /// The commands that give a node's ports the request's further fields.
    fn port_updates(&self, node: NodeId) -> Result<Vec<CommandBody>, Invalid> {
        let mut updates = Vec::new();
        for known in self.state.ports().of(node) {
            let Some(given) = self.ports.get(&known.spec.address) else { continue };
            let changes = PortChange::between(&known.spec, port::spec_from_proto(node, given)?);
            if !changes.is_empty() {
                updates.push(CommandBody::UpdatePort {
                    port: known.id,
                    expected_version: None,
                    changes,
                });
            }
        }
        Ok(updates)
    }

    fn apply(&mut self, body: CommandBody) -> Result<Command, RequestError> {
        let command = self.api.sealed_with_tried_login(Caller::once(self.actor.clone()), body)?;
        self.state.apply(&command).0?;
        Ok(command)
    }

    fn named(&self, name: &str) -> Option<&Node> {
        self.state.node_by_name(&name.parse().ok()?)
    }

    /// The node that the machine has already.
    fn existing(&self, request: &v1::CreateNodeRequest) -> Result<Option<&Node>, NotEnrolled> {
        let spec = spec::from_proto(request.spec.as_ref())?;
        let prefix = spec.hardware_type().and_then(HardwareType::key_prefix);
        let Some(address) =
            prefix.and_then(|it| spec.driver_info.get(&format!("{it}_address"))?.as_str())
        else {
            if request.name.is_empty() {
                return Err(Invalid::new("name", "", "is required without a BMC address").into());
            }
            return Ok(self.named(&request.name).filter(|node| !self.seen.contains(&node.id)));
        };
        let nodes = self.state.nodes_on_bmc_of(&spec);
        let takes_any_name = self.request.discover || request.name.is_empty();
        let is_meant = |node: &&Node| {
            !self.seen.contains(&node.id) && (takes_any_name || node.label() == request.name)
        };
        match (nodes.iter().copied().find(is_meant), nodes.first()) {
            (None, Some(owner)) => {
                let host = address.rsplit("://").next().unwrap_or_default().rsplit('@').next();
                Err(taken(format!("BMC {}", host.unwrap_or_default()), owner))
            }
            (meant, _) => Ok(meant),
        }
    }

    fn check_unused(&self, request: &v1::CreateNodeRequest) -> Result<(), NotEnrolled> {
        for address in request.port_addresses.iter().filter_map(|address| address.parse().ok()) {
            let port = self.state.ports().find(&LinkKey::Address(address));
            if let Some(owner) = port.and_then(|port| self.state.node(port.spec.node)) {
                return Err(taken(format!("MAC address {address}"), owner));
            }
        }
        self.named(&request.name)
            .map_or(Ok(()), |owner| Err(taken(format!("name {}", request.name), owner)))
    }
}

fn by_address(
    ports: Vec<v1::PortSpec>,
    entries: &[v1::CreateNodeRequest],
) -> Result<HashMap<MacAddress, v1::PortSpec>, Invalid> {
    let listed = entries.iter().flat_map(|it| &it.port_addresses);
    let listed: HashSet<MacAddress> = listed.filter_map(|it| it.parse().ok()).collect();
    let keyed = |port: v1::PortSpec| match port.address.parse() {
        Ok(address) if listed.contains(&address) => Ok((address, port)),
        _ => Err(Invalid::new("ports.address", &port.address, "is in no machine's port_addresses")),
    };
    ports.into_iter().map(keyed).collect()
}

fn taken(what: String, owner: &Node) -> NotEnrolled {
    NotEnrolled::Taken { what, owner: owner.label() }
}
