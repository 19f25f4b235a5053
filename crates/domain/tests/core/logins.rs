//! The password of a BMC, its settings, and the log of its console.

use std::time::Duration;

use bessemer_domain::bmc::login::{
    ATTEMPT_PERIOD, Candidate, Derivation, Doubt, DoubtCause, LoginReport, PASSWORD_KEY, digest,
};
use bessemer_domain::firmware::FirmwareStep;
use bessemer_domain::firmware::baseline::Baseline;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::node::{FieldChange, NodeSpec};
use bessemer_domain::order::{Action, Order};
use bessemer_domain::plan::template::{TemplateKind, TemplateSpec};
use bessemer_domain::plan::{RequestedStep, Step};
use bessemer_domain::tenant::queries::check_change;
use bessemer_domain::{CommandBody, Timestamp};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::occupants::restore;
use crate::templates;
use crate::world::{Outcome, World, deployment, requested};

fn create(world: &mut World, number: u128, driver_info: Value) -> NodeId {
    let driver_info = serde_json::from_value(driver_info).unwrap();
    let spec =
        Box::new(NodeSpec { driver: "redfish".to_owned(), driver_info, ..NodeSpec::default() });
    let (node, ports) = (Uuid::from_u128(0x700 + number).into(), Vec::new());
    world.expect(CommandBody::CreateNode {
        node,
        name: None,
        spec,
        ports,
        has_system: false,
        has_automatic_lessee: false,
    });
    node
}

fn with_login() -> World {
    let mut world = World::new();
    world.register_for("c1", 1, &["fake", "redfish"]);
    let info = json!({"redfish_address": "bmc", "redfish_system_id": "/redfish/v1/Systems/1",
        "redfish_username": "root", "redfish_password": "old", "ipmi_password": "old"});
    world.subject = create(&mut world, 0, info);
    world
}

fn derivation(world: &World) -> Derivation {
    world.state.login(world.subject).next_derivation(&world.node().spec)
}

fn report(world: &mut World, report: LoginReport) -> Outcome {
    let observation = Box::new(Observation::Login(report));
    world.send(CommandBody::Observe {
        node: world.subject,
        epoch: world.node().epoch(),
        observation,
    })
}

fn begin(world: &mut World) -> Outcome {
    let derivation = derivation(world);
    report(world, LoginReport::Changing(derivation))
}

fn changed(former: &str, new: &str) -> LoginReport {
    LoginReport::Changed { former: former.into(), sealed: new.into(), digest: digest(new) }
}

pub(crate) fn scenario() -> World {
    let mut world = with_login();
    begin(&mut world).unwrap();
    for step in [
        LoginReport::Trying(Candidate::Derived),
        LoginReport::Unchanged { is_final: false },
        LoginReport::Rejected,
    ] {
        report(&mut world, step).unwrap();
    }
    world.expect(CommandBody::RecoverPassword {
        node: world.subject,
        derivation: derivation(&world),
        force: true,
    });
    report(&mut world, changed("old", "new")).unwrap();
    world.expect(CommandBody::RevealPassword { node: world.subject });
    world
}

#[test]
fn new_password_replaces_the_logins_of_both_protocols_and_ends_the_warning() {
    let world = scenario();
    let (info, login) = (&world.node().spec.driver_info, world.state.login(world.subject));
    assert_eq!((&info[PASSWORD_KEY], info.get("ipmi_password")), (&json!("new"), None));
    assert!(login.is_rotated("new") && !login.is_rotated("old") && login.doubt.is_none());
    assert!(world.state.warnings(world.subject).is_empty());
}

/// Each login may never arrive, or arrive without its answer.
#[test]
fn no_sequence_of_lost_logins_fails_three_times_in_a_row() {
    let now = Timestamp::from_micros(1);
    for (cause, right) in [
        (DoubtCause::Change, Some(Candidate::Stored)),
        (DoubtCause::Change, Some(Candidate::Derived)),
        (DoubtCause::Restore, Some(Candidate::Derived)),
        (DoubtCause::Restore, None),
    ] {
        for arrivals in 0..256_u32 {
            let derivation = derivation(&with_login());
            let is_change = cause == DoubtCause::Change;
            let attempts = Vec::from_iter(is_change.then_some((Candidate::Stored, now)));
            let mut doubt = Doubt {
                cause,
                derivation,
                since: now,
                attempts,
                is_unchanged: false,
                is_rejected: false,
            };
            // The request for the change has met a password that an earlier request has set.
            let mut failures = u32::from(is_change && right == Some(Candidate::Derived));
            while let Some(candidate) = doubt.next(now) {
                if arrivals >> doubt.attempts.len() & 1 == 1 {
                    failures = if Some(candidate) == right { 0 } else { failures + 1 };
                }
                doubt.attempts.push((candidate, now));
                assert!(failures < 3, "{doubt:?}");
            }
            assert!(doubt.next(now + ATTEMPT_PERIOD + Duration::from_secs(1)).is_some());
        }
    }
}

#[test]
fn restored_site_tries_two_logins_and_more_only_for_a_new_password() {
    let mut world = with_login();
    restore(&mut world);
    for candidate in [Candidate::Stored, Candidate::Derived] {
        let doubt = world.state.login(world.subject).doubt.clone().unwrap();
        assert_eq!(doubt.next(world.state.now()), Some(candidate));
        report(&mut world, LoginReport::Trying(candidate)).unwrap();
    }
    assert!(report(&mut world, LoginReport::Trying(Candidate::Stored)).is_err());
    report(&mut world, LoginReport::Rejected).unwrap();
    world.update(FieldChange::DriverInfoKey(PASSWORD_KEY.to_owned(), Some("set".into()))).unwrap();
    let doubt = world.state.login(world.subject).doubt.clone().unwrap();
    assert_eq!((doubt.cause, doubt.derivation.changes), (DoubtCause::Recovery, 0));
    assert!(report(&mut world, changed("old", "new")).is_err());
}

#[test]
fn change_is_refused_while_another_node_has_the_account() {
    let mut world = with_login();
    let blade = |name| json!({"redfish_address": "https://BMC", "redfish_system_id": "/redfish/v1/Systems/2", "redfish_username": name});
    let node = create(&mut world, 1, blade("root"));
    assert!(begin(&mut world).unwrap_err().to_string().contains("shares its BMC's account"));
    world.expect(CommandBody::DeleteNode { node, expected_version: None });
    create(&mut world, 2, blade("blade2"));
    begin(&mut world).unwrap();
    assert!(begin(&mut world).unwrap_err().to_string().contains("not settled"));
}

#[test]
fn node_with_the_only_copy_of_a_password_is_deleted_once_that_was_read() {
    let mut world = with_login();
    let node = world.subject;
    let delete = || CommandBody::DeleteNode { node, expected_version: None };
    begin(&mut world).unwrap();
    assert!(world.send(delete()).unwrap_err().to_string().contains("bessemer node password"));
    report(&mut world, changed("old", "new")).unwrap();
    assert!(world.send(delete()).unwrap_err().to_string().contains("bessemer node password"));
    world.expect(CommandBody::RevealPassword { node });
    world.expect(delete());
}

#[test]
fn bmc_host_ignores_the_spelling_of_the_address() {
    for (address, host) in [
        ("BMC.example.", "bmc.example"),
        ("https://root@10.0.7.1:8443/proxy/redfish/v1", "10.0.7.1"),
        ("http://[FD00:0::1]:8000", "fd00::1"),
    ] {
        let driver_info = [("redfish_address".to_owned(), address.into())].into_iter().collect();
        let spec = NodeSpec { driver: "redfish".to_owned(), driver_info, ..NodeSpec::default() };
        assert_eq!(spec.bmc_host().as_deref(), Some(host));
    }
}

#[test]
fn only_a_runbook_that_is_marked_public_lets_a_lessee_change_the_password() {
    for public in [None, Some(true)] {
        let mut world = World::available();
        world.update(FieldChange::Lessee("red".to_owned())).unwrap();
        world.update(FieldChange::Traits(["CUSTOM_BMC".parse().unwrap()].into())).unwrap();
        let step = requested("management.rotate_password", 50);
        let runbook = templates::spec(TemplateKind::Runbook, "CUSTOM_BMC", vec![step.clone()]);
        templates::create(&mut world, 1, TemplateSpec { public, ..runbook }).unwrap();
        let order = Order::new(world.subject, Action::Clean(vec![Step::asked_for(step)]));
        let verdict = check_change(Some("red"), &world.state, world.subject, &order.into());
        assert_eq!(verdict.is_ok(), public.is_some(), "{verdict:?}");
    }
}

#[test]
fn settings_are_checked_and_count_for_drift_without_a_restart() {
    let step = |args: Value| RequestedStep {
        args: serde_json::from_value(args).unwrap(),
        ..requested("management.apply_settings", 50)
    };
    for (args, field) in [
        (json!({}), "args"),
        (json!({"ntp": ["a"]}), "args"),
        (json!({"ntp_servers": ["a.example,b.example"]}), "args.ntp_servers[0]"),
        (json!({"ntp_servers": ["::1", "10.0.0.256"]}), "args.ntp_servers[1]"),
    ] {
        assert_eq!(FirmwareStep::read(&step(args)).unwrap_err().field, field);
    }
    let baseline =
        Baseline::of(&[step(json!({"ntp_servers": ["NTP.example"], "ipmi_enabled": false}))]);
    let differences = Vec::from_iter(baseline.differences(None).iter().map(ToString::to_string));
    assert_eq!(
        differences,
        [
            "ntp_servers is unknown, and should be ntp.example",
            "ipmi_enabled is unknown, and should be false"
        ]
    );
    assert!(!baseline.needs_restart(None));
}

#[test]
fn console_log_begins_anew_for_each_tenant_and_system() {
    let mut world = World::active(deployment());
    let since = |world: &World| world.state.console_log_since(world.subject);
    let ask = |world: &mut World, value: bool| {
        world
            .update(FieldChange::InstanceInfoKey("record_console".to_owned(), Some(value.into())))
            .unwrap();
    };
    assert_eq!(since(&world), None);
    ask(&mut world, true);
    let first = since(&world).unwrap();
    ask(&mut world, false);
    assert_eq!(since(&world), Some(first));
    world.update(FieldChange::Lessee("red".to_owned())).unwrap();
    assert_eq!(since(&world), None);
    ask(&mut world, true);
    assert!(since(&world) > Some(first));
    world.verb(Action::Undeploy).unwrap();
    assert!(!world.node().shows_own_system());
    world.settle();
    assert_eq!(since(&world), None);
}
