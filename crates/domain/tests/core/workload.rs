//! The work that a conductor starts and stops.

use bessemer_domain::CommandBody;
use bessemer_domain::bmc::{ManagementChange, PowerTarget};
use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId};
use bessemer_domain::node::NodeSpec;
use bessemer_domain::order::{Action, Order};
use bessemer_domain::process::admission::ConcurrencyLimits;
use bessemer_domain::process::workload::{Difference, Workload};
use uuid::Uuid;

use crate::world::{World, deployment, node_id};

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
    let mut world = World::new();
    let mut workload = workload(1);
    let nodes = [1, 2, 3, 4].map(|number| NodeId::new(Uuid::from_u128(100 + number)));
    for (node, lessee) in nodes.into_iter().zip(["red", "red", "red", "blue"]) {
        let spec = Box::new(NodeSpec {
            driver: "fake".to_owned(),
            owner: "site".to_owned(),
            lessee: lessee.to_owned(),
            ..NodeSpec::default()
        });
        world.expect(CommandBody::CreateNode {
            node,
            name: None,
            spec,
            ports: Vec::new(),
            has_system: false,
            has_automatic_lessee: false,
        });
        world.expect(CommandBody::MakeAvailable { node });
        world.subject = node;
        world.verb(Action::Deploy(deployment().into())).unwrap();
        assert!(world.work());
        workload.reconsider(&world.state, node);
    }
    let queue: Vec<_> = workload.positions(3).map(|it| it.node).collect();
    assert_eq!(queue, [nodes[3], nodes[1], nodes[2]]);
}

#[test]
fn request_waits_for_the_one_that_it_replaces_unless_that_is_soft() {
    let node = node_id();
    let medium = |url: Option<&str>| {
        let change = ManagementChange::VirtualMedia(url.map(str::to_owned));
        CommandBody::from(Order::new(node, Action::Management(change)))
    };
    let power = |target| CommandBody::from(Order::new(node, Action::power(target)));
    let attach = || medium(Some("http://red/live.iso"));
    for (first, later, waits) in [
        (attach(), vec![medium(None)], true),
        (attach(), vec![power(PowerTarget::On), medium(None)], true),
        (power(PowerTarget::Off), vec![power(PowerTarget::On)], true),
        (power(PowerTarget::SoftOff), vec![power(PowerTarget::Off)], false),
    ] {
        let mut world = World::available();
        let mut workload = workload(1);
        world.expect(first.clone());
        assert!(world.node().claim.is_some() || world.work());
        let (run, _) = workload.reconsider(&world.state, node).begin.unwrap();

        for body in later {
            world.expect(body);
        }
        let difference = workload.reconsider(&world.state, node);
        assert_eq!(difference == Difference::default(), waits, "{first:?}");
        assert_eq!(workload.ended(node, run), waits);
        let next = difference.begin.or_else(|| workload.reconsider(&world.state, node).begin);
        assert_eq!(next.map(|it| it.1), world.effect_of("c1", 1));
    }
}
