//! Each order has its own result.

use bessemer_domain::bmc::{PowerState, PowerTarget};
use bessemer_domain::order::Action;
use bessemer_domain::order::operation::Ending;
use bessemer_domain::plan::Step;
use bessemer_domain::{CommandBody, State};

use super::{active, ending, fail_at, image, order, power, rebuild};

#[test]
fn failed_operation_stays_failed_when_a_later_one_succeeds() {
    let mut world = active(image("old"));
    let replaced = world.node().deployment.as_ref().unwrap().id;
    let first = rebuild(&mut world, image("typo"));
    assert_eq!(ending(&world, first), None);
    fail_at(&mut world, Step::PrepareImage);
    let second = rebuild(&mut world, image("new"));
    world.settle();

    let stored = serde_json::to_string(&world.state).unwrap();
    let restored: State = serde_json::from_str(&stored).unwrap();
    let failed = restored.operations().get(first).unwrap();
    let result = &failed.end.as_ref().unwrap().result;
    assert_eq!((result.state, result.reason.as_str()), (Ending::Failed, "IMAGE_CHECKSUM_MISMATCH"));
    assert_eq!(failed.order.replaces, Some(replaced));
    assert_eq!(ending(&world, second), Some(Ending::Succeeded));
}

#[test]
fn power_request_is_superseded_unless_the_later_one_does_its_work() {
    for (first, second, expected) in [
        (PowerTarget::Reboot, PowerTarget::On, Ending::Superseded),
        (PowerTarget::Off, PowerTarget::On, Ending::Superseded),
        (PowerTarget::On, PowerTarget::Reboot, Ending::Succeeded),
        (PowerTarget::Off, PowerTarget::Off, Ending::Succeeded),
    ] {
        let mut world = active(image("old"));
        let earlier = power(&mut world, first);
        let later = power(&mut world, second);
        world.settle();
        assert_eq!(ending(&world, earlier), Some(expected), "{first}, then {second}");
        assert_eq!(ending(&world, later), Some(Ending::Succeeded));
    }
}

#[test]
fn abort_and_undeploy_end_the_operation_that_they_interrupt() {
    for (verb, expected) in
        [(Action::Abort, Ending::Aborted), (Action::Undeploy, Ending::Superseded)]
    {
        let mut world = active(image("old"));
        let running = rebuild(&mut world, image("new"));
        world.begin(Step::Deploy);
        let later = order(&mut world, verb);
        let end = world.state.operations().get(running).unwrap().end.clone().unwrap();
        assert_eq!((end.result.state, end.result.by), (expected, Some(later)));
    }
}

#[test]
fn undeploy_runs_until_its_cleaning_has_ended() {
    let mut world = active(image("old"));
    let id = order(&mut world, Action::Undeploy);
    fail_at(&mut world, Step::PrepareCleaning);
    assert_eq!(ending(&world, id), Some(Ending::Failed));
}

#[test]
fn operations_per_node_are_bounded() {
    let mut world = active(image("old"));
    let ids: Vec<_> = (0..120)
        .map(|_| {
            let id = power(&mut world, PowerTarget::Reboot);
            world.settle();
            id
        })
        .collect();
    assert_eq!(world.state.operations().of(world.subject).count(), 100);
    assert!(world.state.operations().get(ids[0]).is_none());
    assert_eq!(ending(&world, ids[119]), Some(Ending::Succeeded));
}

#[test]
fn abort_ends_with_its_power_off() {
    for is_refused in [false, true] {
        let mut world = active(image("old"));
        rebuild(&mut world, image("new"));
        world.begin(Step::WriteImage);
        let id = order(&mut world, Action::Abort);
        rebuild(&mut world, image("newer"));
        assert_eq!(ending(&world, id), None);
        world.expect(CommandBody::ReportPower {
            node: world.subject,
            epoch: world.node().epoch(),
            requested_at: world.node().power.request.as_ref().map(|it| it.since),
            result: if is_refused { Err("403".to_owned()) } else { Ok(PowerState::Off) },
        });
        let expected = if is_refused { Ending::Failed } else { Ending::Succeeded };
        assert_eq!(ending(&world, id), Some(expected));
    }
}
