//! Creates, updates and deletes nodes, and sets maintenance.

mod fields;
pub(crate) mod hold;
pub(crate) mod observation;
pub(crate) mod observe_only;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::agent::decide::owners_ramdisk;
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::ids::{NodeId, NodeName, PortId};
use crate::model::{Cause, ErrorKind, HAS_ALLOCATION, Invalid, RequestError, Timestamp};
use crate::network::port::{MacAddress, PortSpec};
use crate::node::{self, FieldChange, Node, NodeSpec, ProvisionState, Trigger, Verb};
use crate::plan::StepStatus;

pub(crate) fn create(
    state: &State,
    id: NodeId,
    name: Option<&NodeName>,
    spec: &NodeSpec,
    ports: &[(PortId, MacAddress)],
    has_system: bool,
    project: Option<&str>,
) -> Decision {
    if let Some(node) = state.node(id) {
        return Err(taken("id", &id.to_string(), &format!("node {}", node.label())));
    }
    if state.deleted_nodes.contains_key(&id) {
        let holder = "a node that was deleted; ids are not reused";
        return Err(RequestError::new(taken("id", &id.to_string(), holder), Cause::IdUsed));
    }
    check_name(state, id, name)?;
    check_spec(state, spec)?;
    node::decide::fields::check_new(state, id, spec)?;

    let mut events = vec![(
        Subject::Node(id),
        Event::NodeCreated { name: name.cloned(), spec: Arc::new(spec.clone()) },
    )];
    events.extend(has_system.then_some((Subject::Node(id), Event::SystemDeclared {})));
    if !spec.lessee.is_empty() {
        let lease = Event::LeaseStarted { project: spec.lessee.clone(), allocation: None };
        events.push((Subject::Node(id), lease));
    }
    let blank = state.enrolled(id, None, Arc::default());
    events.extend(
        owners_ramdisk::record(state, &blank, spec, project).map(|it| (Subject::Node(id), it)),
    );
    let mut addresses = BTreeSet::new();
    for (port, address) in ports {
        if !addresses.insert(*address) {
            return Err(
                Invalid::new("port_addresses", &address.to_string(), "is there twice").into()
            );
        }
        let spec = PortSpec::new(id, *address);
        state.ports.check_new(*port, &spec)?;
        events.push((Subject::Port(*port), Event::PortCreated { spec: Box::new(spec) }));
    }
    Ok(events)
}

pub(crate) fn make_available(node: &Node) -> Decision {
    let from = node.provision.state;
    if from != ProvisionState::Enroll {
        let verb = "make available".to_owned();
        return Err(ErrorKind::IllegalTransition {
            node: node.label(),
            state: from,
            verb,
            allowed: from.verbs(),
        }
        .into());
    }
    let change = Event::ProvisionStateChanged {
        from,
        to: ProvisionState::Available,
        trigger: Trigger::Done,
        target: None,
    };
    Ok(vec![(Subject::Node(node.id), change)])
}

pub(crate) fn update(
    state: &State,
    node: &Node,
    changes: &[FieldChange],
    project: Option<&str>,
) -> Decision {
    let mut name = node.name.clone();
    let mut spec = NodeSpec::clone(&node.spec);
    for key in owners_ramdisk::ended_keys(state, node, changes) {
        spec.driver_info.remove(key);
    }
    for change in changes {
        change.apply(&mut name, &mut spec);
    }
    if name == node.name && spec == *node.spec {
        return Ok(Vec::new());
    }
    check_name(state, node.id, name.as_ref())?;
    check_spec(state, &spec)?;
    node::decide::fields::check(state, node, &spec)?;
    spec.check_limits(&node.spec)?;
    // As in Ironic: Metal3 sets the deploy ramdisk again while an inspection waits for it.
    let is_open = node.provision.state == ProvisionState::InspectWait;
    let moves = spec.driver != node.spec.driver
        || spec.conductor_group != node.spec.conductor_group
        || (spec.driver_info != node.spec.driver_info && !is_open);
    if moves && node.provision.state.is_transient() {
        return Err(ErrorKind::Busy {
            node: node.label(),
            work: node.provision.state.to_string(),
            verb: "update of driver, driver_info or conductor_group".to_owned(),
        }
        .into());
    }

    let warning = owners_ramdisk::record(state, node, &spec, project);
    let retirement = retirement(node, &spec);
    let mut events =
        vec![(Subject::Node(node.id), Event::NodeUpdated { name, spec: Arc::new(spec) })];
    events
        .extend(warning.into_iter().chain(retirement).map(|event| (Subject::Node(node.id), event)));
    Ok(events)
}

/// Takes a free node off offer when it is retired. Schedulers such as Nova read only its state.
fn retirement(node: &Node, spec: &NodeSpec) -> Vec<Event> {
    let (from, to) = (node.provision.state, ProvisionState::Manageable);
    let is_new = spec.retired.is_some() && node.spec.retired.is_none();
    if !is_new || from != ProvisionState::Available || node.allocation.is_some() {
        return Vec::new();
    }
    let trigger = Trigger::Verb(Verb::Manage);
    vec![Event::ProvisionStateChanged { from, to, trigger, target: None }, Event::NodeWithdrawn {}]
}

/// Ironic's rule: a node in a stable state can be deleted if it has no deployment or is in
/// maintenance.
pub(crate) fn delete(state: &State, node: &Node) -> Decision {
    refuse_protected(node, "delete")?;
    if let Some(child) = state.children_of(node.id).next() {
        let reason = format!("is the parent_node of {}; change that first", child.label());
        return Err(Invalid::new("node", &node.label(), reason).into());
    }
    if !node.provision.state.allows_delete(node.maintenance.is_some()) {
        return Err(ErrorKind::IllegalTransition {
            node: node.label(),
            state: node.provision.state,
            verb: "delete".to_owned(),
            allowed: node.provision.state.verbs(),
        }
        .into());
    }
    if let Some(allocation) = node.allocation.filter(|_| node.maintenance.is_none()) {
        let reason =
            format!("{HAS_ALLOCATION} {allocation}; delete that, or set maintenance, first");
        return Err(RequestError::of_node(&node.label(), Cause::NodeAllocated, reason));
    }
    crate::network::decide::check_delete(state, node)?;
    crate::bmc::decide::login::check_delete(state, node)?;
    // The node's events come first, so that it is the outcome's subject.
    let mut events = Vec::new();
    if !node.spec.lessee.is_empty() {
        events.push((
            Subject::Node(node.id),
            Event::LeaseEnded { project: node.spec.lessee.clone() },
        ));
    }
    events.push((Subject::Node(node.id), Event::NodeDeleted {}));
    let ports = state.ports.of(node.id).map(|it| Subject::Port(it.id));
    events.extend(ports.map(|port| (port, Event::PortDeleted {})));
    let groups = state.portgroups.of(node.id).map(|it| Subject::Portgroup(it.id));
    events.extend(groups.map(|group| (group, Event::PortgroupDeleted {})));
    let connectors = state.volume_connectors.of(node.id).map(|it| Subject::VolumeConnector(it.id));
    events.extend(connectors.map(|connector| (connector, Event::VolumeConnectorDeleted {})));
    let targets = state.volume_targets.of(node.id).map(|it| Subject::VolumeTarget(it.id));
    events.extend(targets.map(|target| (target, Event::VolumeTargetDeleted {})));
    events.extend(node.allocation.map(|id| (Subject::Allocation(id), Event::AllocationDeleted {})));
    Ok(events)
}

pub(crate) fn maintenance(
    state: &State,
    node: &Node,
    reason: Option<&str>,
) -> Vec<(Subject, Event)> {
    let held = node.maintenance.as_ref().map(|maintenance| maintenance.reason.as_str());
    let event = match reason {
        _ if held == reason => return Vec::new(),
        Some(reason) => Event::MaintenanceSet { reason: reason.to_owned(), fault: None },
        None => Event::MaintenanceCleared { until: extended_deadline(state, node) },
    };
    vec![(Subject::Node(node.id), event)]
}

/// The running step's deadline, extended by the time spent in maintenance.
fn extended_deadline(state: &State, node: &Node) -> Option<Timestamp> {
    let (_, _, planned) = node.current_step()?;
    let StepStatus::Running { started_at, until, .. } = planned.status else { return None };
    let idle_since = node.maintenance.as_ref()?.since.max(started_at);
    Some(until + state.now().since(idle_since))
}

/// Rejects `verb` on a protected node.
pub(crate) fn refuse_protected(node: &Node, verb: &str) -> Result<(), RequestError> {
    match &node.spec.protected {
        Some(reason) => Err(ErrorKind::Protected {
            node: node.label(),
            reason: reason.clone(),
            verb: verb.to_owned(),
        }
        .into()),
        None => Ok(()),
    }
}

fn check_name(state: &State, id: NodeId, name: Option<&NodeName>) -> Result<(), RequestError> {
    let holder = name.and_then(|name| state.node_by_name(name)).filter(|holder| holder.id != id);
    match (name, holder) {
        (Some(name), Some(holder)) => {
            Err(taken("name", name.as_str(), &format!("node {}", holder.id)))
        }
        (_, _) => Ok(()),
    }
}

/// Checks that some conductor of the group has the hardware type, since otherwise none could drive
/// the node, and that the type supports the boot interface.
fn check_spec(state: &State, spec: &NodeSpec) -> Result<(), RequestError> {
    let known = || {
        state
            .conductors()
            .filter(|conductor| conductor.registration.conductor_group == spec.conductor_group)
            .map(|conductor| &conductor.registration.hardware_types)
    };
    if known().any(|types| types.contains(&spec.driver)) {
        spec.check_interfaces()?;
        spec.check_network_interface()?;
        return Ok(spec
            .boot_interface()
            .check_supported_by(&spec.driver)
            .map_err(|it| it.under("spec"))?);
    }
    let known: BTreeSet<_> = known().flatten().cloned().collect();
    Err(ErrorKind::NoConductor {
        group: spec.conductor_group.clone(),
        driver: spec.driver.clone(),
        known: known.into_iter().collect(),
    }
    .into())
}

fn taken(field: &str, value: &str, holder: &str) -> RequestError {
    ErrorKind::AlreadyExists {
        field: field.to_owned(),
        value: value.to_owned(),
        holder: holder.to_owned(),
    }
    .into()
}
