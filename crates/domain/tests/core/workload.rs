//! The work that a conductor starts and stops.

use bessemer_domain::CommandBody;
use bessemer_domain::model::ids::{ConductorId, Incarnation};
use bessemer_domain::model::node::ManagementChange;
use bessemer_domain::process::admission::ConcurrencyLimits;
use bessemer_domain::process::workload::{Difference, Workload};
use bessemer_domain::queries::effects::Effect;
use uuid::Uuid;

use crate::world::World;

#[test]
fn detach_waits_for_the_attach_that_it_replaces() {
    let mut world = World::available().upgraded();
    let node = world.subject;
    let request = |url: Option<&str>| {
        let change = ManagementChange::VirtualMedia(url.map(str::to_owned));
        CommandBody::SetManagement { node, expected_version: None, change }
    };
    let conductor = ConductorId::try_new("c1").unwrap();
    let incarnation = Incarnation::new(Uuid::from_u128(1));
    let mut workload = Workload::new(conductor, incarnation, ConcurrencyLimits::UNBOUNDED);
    workload.note_lease(true);
    world.expect(request(Some("http://red/live.iso")));
    assert!(world.node().claim.is_some() || world.work());
    let (attach, _) = workload.reconsider(&world.state, node).begin.unwrap();

    world.expect(request(None));
    assert_eq!(workload.reconsider(&world.state, node), Difference::default());
    assert!(workload.ended(node, attach));
    let (_, next) = workload.reconsider(&world.state, node).begin.unwrap();
    let detach = ManagementChange::VirtualMedia(None);
    assert!(matches!(next, Effect::SetManagement { request, .. } if request.change == detach));
}
