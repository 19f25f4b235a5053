//! The rules for changing a node or port while the node's ports are managed.

use crate::machine::{Event, State, Subject};
use crate::model::{Invalid, RequestError};
use crate::network::port::PortSpec;
use crate::network::{Backend, Link, Network, SWITCHPORT, Switchport};
use crate::node::{Node, NodeSpec, ProvisionState};
use crate::plan::PlanKind;

/// Rejects the changes in `events` that would break a running plan or a tenant's system.
pub(crate) fn check_edits(state: &State, events: &[(Subject, Event)]) -> Result<(), RequestError> {
    for (subject, event) in events {
        if let (Subject::Node(id), Event::NodeUpdated { spec, .. }) = (subject, event)
            && let Some(node) = state.node(*id)
            && node.spec.network_backend() != spec.network_backend()
        {
            check_no_plan(node, "a change of network_interface")?;
            check_unused(node, "spec.network_interface", spec.interface("network"))?;
        }
        let before = if let Subject::Port(id) = subject { state.ports.get(*id) } else { None };
        let after = if let Event::PortCreated { spec } | Event::PortUpdated { spec } = event {
            Some(&**spec)
        } else {
            None
        };
        check_port(state, before.map(|port| &port.spec), after)?;
        if matches!(event, Event::PortDeleted {} | Event::PortgroupDeleted {}) {
            check_no_vif(state, subject)?;
        }
    }
    Ok(())
}

fn check_port(
    state: &State,
    before: Option<&PortSpec>,
    after: Option<&PortSpec>,
) -> Result<(), RequestError> {
    let Some(node) = before.or(after).and_then(|port| state.node(port.node)) else { return Ok(()) };
    let Some(backend) = node.spec.network_backend() else { return Ok(()) };
    let wiring = |port: &PortSpec| {
        let link = port.local_link_connection.clone();
        let setting = port.extra.get(SWITCHPORT).cloned();
        (port.address, port.pxe_enabled, port.portgroup, link, setting)
    };
    if before.map(wiring) == after.map(wiring) {
        return Ok(());
    }
    let moves_ports = node.current_step().is_some_and(|(plan, ..)| {
        plan.kind != PlanKind::Inspect && plan.networks().next().is_some()
    });
    if moves_ports {
        check_no_plan(node, "a change of its ports")?;
    }
    if let Some(port) = after.filter(|_| backend == Backend::SwitchService) {
        Switchport::of(port).map_err(|invalid| invalid.under("spec"))?;
    }
    if before.and_then(Link::of).is_some_and(|link| Some(link) != after.and_then(Link::of)) {
        let field = if after.is_some() { "spec.local_link_connection" } else { "port" };
        check_unused(node, field, "")?;
    }
    Ok(())
}

pub(super) fn check_no_plan(node: &Node, change: &str) -> Result<(), RequestError> {
    crate::machine::decide::guards::check_idle(node, change)
}

fn is_running(node: &Node) -> bool {
    [ProvisionState::Active, ProvisionState::Rescue].contains(&node.provision.state)
}

fn check_unused(node: &Node, field: &str, value: &str) -> Result<(), Invalid> {
    let state = node.provision.state;
    if node.maintenance.is_some() || !is_running(node) {
        return Ok(());
    }
    let reason =
        format!("cannot change while node {} is `{state}`; set maintenance first", node.label());
    Err(Invalid::new(field, value, reason))
}

fn check_no_vif(state: &State, subject: &Subject) -> Result<(), Invalid> {
    let vifs = state.node_of_part(subject).map(|id| &state.attachment(id).vifs);
    let attached = vifs.into_iter().flatten().find(|vif| {
        let holder = vif.port.map(Subject::Port).or_else(|| vif.portgroup.map(Subject::Portgroup));
        holder.as_ref() == Some(subject)
    });
    attached.map_or(Ok(()), |vif| {
        Err(Invalid::new("port", "", format!("has VIF {}; detach that first", vif.id)))
    })
}

/// Rejects deleting a node whose ports would stay on a service network, or in a tenant's VLANs,
/// which another project could then get.
pub(crate) fn check_delete(state: &State, node: &Node) -> Result<(), RequestError> {
    let attachment = state.attachment(node.id);
    let applied = attachment.applied.as_ref();
    if applied.is_some_and(|it| it.network == Network::Tenant && it.usage.is_some()) {
        let reason = "has ports in a tenant's VLANs; undeploy it, or set its network interface to \
                      `noop` to leave them there";
        return Err(Invalid::new("node", &node.label(), reason).into());
    }
    let is_placed = attachment.pending.is_none()
        && attachment.applied.as_ref().is_none_or(|it| !it.network.is_service());
    if is_placed || node.maintenance.is_some() {
        return Ok(());
    }
    let reason = "has ports that are not on the idle network yet; power it off, or set maintenance";
    Err(Invalid::new("node", &node.label(), reason).into())
}

/// The events that detach VIFs and clear network records when their deployment, tenant or back end
/// goes away.
pub(crate) fn detach_vifs(state: &State, events: &[(Subject, Event)]) -> Vec<(Subject, Event)> {
    let mut added = Vec::new();
    for (subject, event) in events {
        let Subject::Node(id) = subject else { continue };
        let attachment = state.attachment(*id);
        let Some(node) = state.node(*id).filter(|_| !attachment.is_empty()) else { continue };
        let is_undeployed = matches!(event, Event::DeploymentCleared {})
            && node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Undeploy);
        let new: &NodeSpec =
            if let Event::NodeUpdated { spec, .. } = event { spec } else { &node.spec };
        if new.network_backend() != node.spec.network_backend() {
            added.push((subject.clone(), Event::NetworkForgotten {}));
        }
        let ended = attachment
            .vifs
            .iter()
            .filter(|_| is_undeployed || !new.network_backend().is_some_and(Backend::has_vifs));
        added.extend(ended.map(|vif| (subject.clone(), Event::VifDetached { id: vif.id.clone() })));
    }
    added
}
