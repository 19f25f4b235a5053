//! Commands for groups of allocations.

use std::collections::BTreeSet;

use bessemer_domain::CommandBody;
use bessemer_domain::allocation::GroupRequest;
use bessemer_domain::model::ids::AllocationId;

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
