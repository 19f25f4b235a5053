//! Commands for groups of allocations.

use std::collections::BTreeSet;

use bessemer_domain::CommandBody;
use bessemer_domain::allocation::GroupRequest;
use bessemer_domain::fitness::{Availability, PartCounts, Severity};
use bessemer_domain::model::ids::AllocationId;
use bessemer_domain::node::observation::Observation;

use crate::search::run::{Role, Run};

/// A transcript goes to a release's core, which cannot parse these commands.
fn send(run: &mut Run, role: Role, body: CommandBody) {
    if run.inputs.is_none() {
        run.send(role, body);
    }
}

pub(super) fn allocate(run: &mut Run) {
    let mut request = GroupRequest {
        allocations: (0..run.pick(&[1, 1, 2])).map(|_| run.uuid().into()).collect(),
        ..GroupRequest::default()
    };
    request.spec.owner = run.node().map(|it| it.spec.tenant().to_owned()).unwrap_or_default();
    // Only the operator can sell a node of the site.
    if request.spec.owner.is_empty() && run.chance(30) {
        run.pick(&["red", "blue"]).clone_into(&mut request.spec.owner);
    }
    let selector = run.pick(&["resource_class=small", "trait!=CUSTOM_A", "name in (n0,n1)"]);
    request.placement.selector = selector.parse().expect("it is a valid selector");
    request.placement.same = "conductor".parse().ok().filter(|_| run.chance(20));
    request.placement.spread = "name".parse().ok().filter(|_| run.chance(20));
    request.ttl_seconds = run.pick(&[None, Some(1), Some(600), Some(6000)]);
    send(run, Role::Operator, CommandBody::AllocateNodes { request: Box::new(request) });
}

fn some(run: &mut Run) -> BTreeSet<AllocationId> {
    let mut ids: BTreeSet<_> = run.state.allocations_after(None).map(|it| it.id).collect();
    ids.retain(|_| run.chance(70));
    ids.extend(run.chance(10).then(|| AllocationId::new(run.uuid())));
    ids
}

pub(super) fn renew(run: &mut Run) {
    let allocations = some(run);
    let ttl_seconds = run.chance(30).then_some(900);
    send(run, Role::Operator, CommandBody::RenewAllocations { allocations, ttl_seconds });
}

pub(super) fn delete(run: &mut Run) {
    let allocations = some(run);
    send(run, Role::Operator, CommandBody::DeleteAllocations { allocations });
}

/// Names any allocations, as a leader does whose view is outdated.
pub(super) fn expire(run: &mut Run) {
    let allocations = some(run);
    send(run, Role::Service, CommandBody::ExpireAllocations { allocations });
}

/// A group of one node, if another is free to join it or to replace it.
fn allocate_beside_a_spare(run: &mut Run) {
    if run.state.nodes().filter(|it| run.state.availability(it) == Availability::Free).count() < 2 {
        return;
    }
    let mut request =
        GroupRequest { allocations: vec![run.uuid().into()], ..GroupRequest::default() };
    "small".clone_into(&mut request.spec.resource_class);
    send(run, Role::Operator, CommandBody::AllocateNodes { request: Box::new(request) });
}

/// Allocates a node with an idle agent, and returns it unused.
fn return_idle_node(run: &mut Run) {
    let Some(node) = run.state.nodes().find(|it| it.machine.idle.is_some()).map(|it| it.id) else {
        return;
    };
    let allocation = run.uuid().into();
    send(
        run,
        Role::Operator,
        CommandBody::CreateAllocation { allocation, spec: Box::default(), node: Some(node) },
    );
    send(run, Role::Operator, CommandBody::DeleteAllocation { allocation });
}

pub(super) fn grow(run: &mut Run) {
    allocate_beside_a_spare(run);
    let groups = run.state.allocations_after(None).filter_map(|it| it.membership.as_ref());
    let mut groups = Vec::from_iter(groups.map(|membership| membership.group.clone()));
    if groups.is_empty() || run.chance(5) {
        groups.push("none".to_owned());
    }
    let (group, allocations) = (run.pick(&groups), vec![run.uuid().into()]);
    send(run, Role::Operator, CommandBody::GrowGroup { group, allocations, ttl_seconds: None });
}

pub(super) fn replace(run: &mut Run) {
    return_idle_node(run);
    let allocation = run.pick_id(run.state.allocations_after(None).map(|it| it.id).collect());
    send(run, Role::Operator, CommandBody::ReplaceAllocation { allocation, reason: None });
}

/// Reports the parts that an agent has found, sometimes with a GPU less.
fn count_parts(run: &mut Run) {
    let Some(node) = run.node() else { return };
    let gpus = [("10de:2330".to_owned(), run.pick(&[8, 8, 8, 7]))].into();
    let parts = Some(PartCounts { processors: 4, gpus, ..PartCounts::default() });
    let observation = Box::new(Observation::Fitness { parts, health: None });
    send(
        run,
        Role::Service,
        CommandBody::Observe { node: node.id, epoch: node.epoch(), observation },
    );
}

pub(super) fn set_alert(run: &mut Run) {
    count_parts(run);
    let severity = run.pick(&[None, None, None, Some(Severity::Warning), Some(Severity::Critical)]);
    let alert = severity.map(|severity| (severity, "Xid 79".to_owned()));
    let source = run.pick(&["dcgm", "dcgm", "replaced", "parts"]).to_owned();
    send(run, Role::Operator, CommandBody::SetAlert { node: run.node_id(), source, alert });
}
