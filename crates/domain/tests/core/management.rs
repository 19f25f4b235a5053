//! Indicator and virtual media requests, mixed with power requests and plans. Requests run in
//! order, and no user inherits another user's virtual media.

use bessemer_domain::bmc::{
    BootOnce, IndicatorState, ManagementChange, ManagementRequest, PowerTarget,
};
use bessemer_domain::order::{Action, Order};
use bessemer_domain::plan::queries::{Effect, waiting_on};
use bessemer_domain::{CommandBody, ErrorKind, Event};

use crate::world::{Outcome, World, deployment, ipmi_node_id, ramdisk};

const URL: &str = "http://images/data.iso";

pub(crate) fn attach() -> ManagementChange {
    ManagementChange::VirtualMedia(Some(URL.to_owned()))
}

const DETACH: ManagementChange = ManagementChange::VirtualMedia(None);

pub(crate) const BLINK: ManagementChange = ManagementChange::Indicator(IndicatorState::Blinking);

pub(crate) fn set_management(world: &mut World, change: ManagementChange) -> Outcome {
    world.send(CommandBody::from(Order::new(world.subject, Action::Management(change))))
}

pub(crate) fn report(world: &mut World, request: ManagementRequest, failure: Option<&str>) {
    let (node, epoch, request) = (world.subject, world.node().epoch(), Box::new(request));
    let failure = failure.map(str::to_owned);
    world.expect(CommandBody::ReportManagement { node, epoch, request, failure });
}

fn reboot(world: &mut World, boot_device: Option<BootOnce>) {
    world.expect(CommandBody::from(Order::new(
        world.subject,
        Action::Power { target: PowerTarget::Reboot, limit_seconds: None, boot_device },
    )));
}

/// Settles the node, and returns the operations performed, in order.
fn settled(world: &mut World) -> Vec<String> {
    let before = world.events().count();
    world.settle();
    let operation = |event: &Event| match event {
        Event::ManagementChanged { change } => Some(change.to_string()),
        Event::PowerChanged { .. } => Some("power".to_owned()),
        Event::StepStarted { index: 0, .. } => Some("plan".to_owned()),
        _ => None,
    };
    world.events().skip(before).filter_map(operation).collect()
}

#[test]
fn requests_run_in_order() {
    let mut world = World::active(deployment());
    set_management(&mut world, attach()).unwrap();
    reboot(&mut world, None);
    set_management(&mut world, BLINK).unwrap();
    let wait = waiting_on(&world.state, world.node()).unwrap();
    assert_eq!(wait.what, "the BMC to attach virtual media");
    assert_eq!(
        settled(&mut world),
        ["attach virtual media", "power", "set the indicator blinking"]
    );
    let management = &world.node().management;
    assert_eq!(management.virtual_media.as_deref(), Some(URL));
    assert_eq!(management.indicator, Some(IndicatorState::Blinking));
}

#[test]
fn request_replaces_one_of_same_kind_and_stale_report_is_ignored() {
    let mut world = World::active(deployment());
    set_management(&mut world, attach()).unwrap();
    let first = world.node().management.requests[0].clone();
    set_management(&mut world, DETACH).unwrap();
    report(&mut world, first, None);
    assert_eq!(settled(&mut world), ["detach virtual media"]);
    assert_eq!(world.node().management.virtual_media, None);
}

#[test]
fn failure_is_kept_until_next_request() {
    let mut world = World::active(deployment());
    set_management(&mut world, attach()).unwrap();
    let request = world.node().management.requests[0].clone();
    report(&mut world, request, Some("no such image"));
    assert_eq!(world.effect_of("c1", 1), None);
    assert_eq!(world.node().management.failure.as_deref(), Some("no such image"));
    assert_eq!(world.node().management.virtual_media, None);
    set_management(&mut world, BLINK).unwrap();
    assert_eq!(world.node().management.failure, None);
}

#[test]
fn virtual_media_is_detached_before_plan_or_one_time_boot() {
    for is_attached in [true, false] {
        let mut world = World::active(deployment());
        set_management(&mut world, attach()).unwrap();
        if is_attached {
            world.settle();
        }
        world.verb(Action::Undeploy).unwrap();
        assert_eq!(settled(&mut world)[..2], ["detach virtual media", "plan"]);
        assert_eq!(world.node().management.virtual_media, None);
    }
    let mut world = World::active(deployment());
    set_management(&mut world, attach()).unwrap();
    world.settle();
    reboot(&mut world, Some(BootOnce::Setup));
    assert_eq!(settled(&mut world), ["detach virtual media", "power"]);
}

#[test]
fn set_indicator_works_in_maintenance() {
    let mut world = World::active(deployment());
    let (node, reason) = (world.subject, Some("fan".to_owned()));
    world.expect(CommandBody::SetMaintenance { node, expected_version: None, reason });
    set_management(&mut world, BLINK).unwrap();
    assert!(matches!(world.effect_of("c1", 1), Some(Effect::SetManagement { .. })));
}

#[test]
fn invalid_request_is_refused_with_a_reason() {
    let refusal = |mut world: World, change| set_management(&mut world, change).unwrap_err();
    assert!(matches!(refusal(World::deploying(deployment()), BLINK), ErrorKind::Busy { .. }));
    let mut ipmi = World::with_ipmi();
    ipmi.subject = ipmi_node_id();
    let from = |url: &str| ManagementChange::VirtualMedia(Some(url.to_owned()));
    let cases = [
        (ipmi, attach(), "has no virtual media"),
        (World::active(ramdisk()), DETACH, "runs from its virtual CD drive"),
        (World::available(), from("file:///etc/passwd"), "begins with http://"),
        (World::available(), from("http://me:hunter2@images/a.iso"), "password"),
    ];
    for (world, change, reason) in cases {
        let refused = refusal(world, change).to_string();
        assert!(refused.contains(reason) && !refused.contains("hunter2"), "{refused}");
    }
}
