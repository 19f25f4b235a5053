//! The work that a conductor starts and stops.

use bessemer_domain::CommandBody;
use bessemer_domain::machine::ProvisionVerb;
use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId};
use bessemer_domain::model::node::{ManagementChange, NodeSpec};
use bessemer_domain::process::admission::ConcurrencyLimits;
use bessemer_domain::process::workload::{Difference, Workload};
use bessemer_domain::queries::effects::Effect;
use uuid::Uuid;

use crate::world::{World, deployment};

fn workload(deploys: usize) -> Workload {
    let conductor = ConductorId::try_new("c1").unwrap();
    let incarnation = Incarnation::new(Uuid::from_u128(1));
    let limits = ConcurrencyLimits { deploys, cleans: 1 };
    let mut workload = Workload::new(conductor, incarnation, limits);
    workload.note_lease(true);
    workload
}

#[test]
fn lessees_of_one_owner_take_turns() {
    let mut world = World::new().upgraded();
    let mut workload = workload(1);
    let nodes = [1, 2, 3, 4].map(|number| NodeId::new(Uuid::from_u128(100 + number)));
    for (node, lessee) in nodes.into_iter().zip(["red", "red", "red", "blue"]) {
        let spec = Box::new(NodeSpec {
            driver: "fake".to_owned(),
            owner: "site".to_owned(),
            lessee: lessee.to_owned(),
            ..NodeSpec::default()
        });
        world.expect(CommandBody::CreateNode { node, name: None, spec, ports: Vec::new() });
        world.expect(CommandBody::MakeAvailable { node });
        world.subject = node;
        world.verb(ProvisionVerb::Deploy(Box::new(deployment()))).unwrap();
        assert!(world.work());
        workload.reconsider(&world.state, node);
    }
    let queue: Vec<_> = workload.positions(3).map(|it| it.node).collect();
    assert_eq!(queue, [nodes[3], nodes[1], nodes[2]]);
}

#[test]
fn detach_waits_for_the_attach_that_it_replaces() {
    let mut world = World::available().upgraded();
    let node = world.subject;
    let request = |url: Option<&str>| {
        let change = ManagementChange::VirtualMedia(url.map(str::to_owned));
        CommandBody::SetManagement { node, expected_version: None, change }
    };
    let mut workload = workload(1);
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
