//! An order is bound to its machine, disks and content.

use bessemer_domain::CommandBody;
use bessemer_domain::deployment::{ConfigDrive, DeploymentSpec};
use bessemer_domain::disk::selection::selected;
use bessemer_domain::identity::queries::{Evidence, Lookup};
use bessemer_domain::identity::{self, MachineFact, SystemIdentity, differs};
use bessemer_domain::inspection::{Disk, Inventory};
use bessemer_domain::model::Topic;
use bessemer_domain::model::ids::{CommandId, ConductorId};
use bessemer_domain::node::observation::Observation;
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::queries::readiness;
use bessemer_domain::order::{Action, DeployOrder, Order, Part};
use bessemer_domain::plan::{Plan, Step, StepReport, StepResult};
use serde_json::json;
use uuid::Uuid;

use crate::previews::previewed_rebuild;
use crate::standby::{bind, deploy, fail, provided};
use crate::world::{Outcome, World, deployment, node_id, with};

pub(crate) fn observe(world: &mut World, observation: Observation) {
    world.expect(CommandBody::Observe {
        node: world.subject,
        epoch: world.node().epoch(),
        observation: Box::new(observation),
    });
}

pub(crate) fn board(number: u128) -> SystemIdentity {
    SystemIdentity::new(&Uuid::from_u128(0xabc0 + number).to_string(), [format!("SN{number}")])
}

pub(crate) fn accept(world: &mut World, identity: SystemIdentity) -> Outcome {
    world.send(CommandBody::AcceptMachine {
        node: world.subject,
        expected_version: None,
        identity,
        ports: Vec::new(),
        force: false,
    })
}

fn disks(serials: &[&str]) -> Vec<Disk> {
    let disk = |(serial, letter): (&&str, char)| Disk {
        name: format!("/dev/sd{letter}"),
        serial: (*serial).to_owned(),
        size_bytes: 8 << 30,
        ..Disk::default()
    };
    serials.iter().zip('a'..).map(disk).collect()
}

pub(crate) fn boot_with(world: &mut World, serials: &[&str]) {
    world.begin(Step::Deploy);
    let inventory = Inventory { disks: disks(serials), ..Inventory::default() };
    world.report(StepReport::Completed(Box::new(StepResult::Agent(inventory))));
}

/// Deployed with a hint that names the disk.
pub(crate) fn active() -> World {
    let drive = ConfigDrive { user_data: Some("dXNlcg==".to_owned()), ..ConfigDrive::default() };
    let root_device = [("name".to_owned(), "/dev/sda".to_owned())].into();
    let mut world =
        World::deploying(DeploymentSpec { config_drive: Some(drive), root_device, ..deployment() });
    boot_with(&mut world, &["ROOT", "DATA"]);
    observe(&mut world, Observation::RootDisk(disks(&["ROOT"]).remove(0)));
    world.settle();
    world
}

pub(crate) fn rebuild(spec: DeploymentSpec, change: impl FnOnce(&mut DeployOrder)) -> CommandBody {
    let verb = Action::Rebuild(spec.into());
    with(Order::new(node_id(), verb).into(), change)
}

pub(crate) fn scenario() -> World {
    let mut world = active();
    world.expect(CommandBody::SetAutomatedClean { enabled: false });
    world.expect(CommandBody::AnnounceHttpUrl {
        conductor: ConductorId::try_new("c1").unwrap(),
        url: Some("http://c1".to_owned()),
    });
    observe(&mut world, Observation::BmcIdentity(board(1)));
    observe(&mut world, Observation::BmcIdentity(board(2)));
    accept(&mut world, board(2)).unwrap();
    observe(&mut world, Observation::AgentIdentity(board(2)));
    world.expect(previewed_rebuild(&world));
    observe(&mut world, Observation::SourceChecksum(deployment().image.unwrap().checksum.unwrap()));
    fail(&mut world);
    world.verb(Action::Abort).unwrap();
    world.expect(rebuild(deployment(), |_| ()));
    world
}

#[test]
fn identities_differ_by_any_value_that_both_have() {
    let unknown = SystemIdentity::default();
    for (recorded, seen, expected) in [
        (unknown.clone(), board(1), false),
        (board(1), SystemIdentity { uuid: None, ..board(1) }, false),
        (board(1), SystemIdentity { uuid: board(2).uuid, ..board(1) }, true),
        (board(1), SystemIdentity { uuid: board(1).uuid, ..board(2) }, true),
        (board(1), unknown, true),
    ] {
        assert_eq!(differs(&recorded, &seen), expected, "{recorded} and {seen}");
    }
}

#[test]
fn identity_of_another_node_warns_and_is_neither_recorded_nor_accepted() {
    let mut world = World::with_ipmi();
    observe(&mut world, Observation::BmcIdentity(board(1)));
    let own = std::mem::replace(&mut world.subject, node_id());
    observe(&mut world, Observation::BmcIdentity(board(2)));
    world.subject = own;

    observe(&mut world, Observation::BmcIdentity(board(2)));
    assert!(world.state.warnings(own)[&Topic::Machine].contains("That is node n1"));
    assert!(accept(&mut world, board(2)).is_err());
    assert_eq!(world.node().identity(), board(1));

    world.record(vec![MachineFact::BootToken("token".to_owned())]);
    let evidence = Evidence {
        held_token: None,
        boot_token: Some((own, "token".to_owned())),
        identity: board(2),
        addresses: Vec::new(),
    };
    assert!(matches!(identity::queries::find(&world.state, &evidence), Lookup::Conflict { .. }));
}

#[test]
fn bind_rejects_token_of_abandoned_agent() {
    let mut world = provided();
    world
        .update(FieldChange::DriverInfoKey("directory".to_owned(), Some("/other".into())))
        .unwrap();
    deploy(&mut world, deployment());
    world.begin(Step::Deploy);
    assert!(bind(&mut world, "kept").unwrap_err().to_string().contains("given up"));
    bind(&mut world, "new").unwrap();
}

#[test]
fn rebuild_follows_root_disk_and_merges_config_drive() {
    let mut world = active();
    let meta_data = json!({"public_keys": "new"}).as_object().unwrap().clone();
    let config_drive = Some(ConfigDrive { meta_data, ..ConfigDrive::default() });
    world.expect(rebuild(DeploymentSpec { config_drive, ..deployment() }, |_| ()));
    boot_with(&mut world, &["DATA", "ROOT"]);

    let spec = world.state.with_root_disk(world.node()).deployment.unwrap().spec;
    assert_eq!(json!(spec.root_device), json!({"serial": "ROOT"}));
    let drive = spec.config_drive.unwrap();
    assert!(drive.user_data.is_some() && drive.meta_data["public_keys"] == "new");
}

#[test]
fn reset_drops_the_disk_and_the_config_drive() {
    let mut world = active();
    world.expect(rebuild(deployment(), |it| it.reset = [Part::RootDisk, Part::ConfigDrive].into()));
    assert_eq!(world.state.with_root_disk(world.node()).deployment.unwrap().spec, deployment());
}

#[test]
fn disk_protected_by_name_matches_nothing_after_reordering() {
    let mut world = active();
    world.set_property("skip_block_devices", json!([{"name": "/dev/sdb"}]));
    let entry = &world.state.disk_policy(world.node()).unwrap().skip[0];
    assert_eq!(selected(entry, &disks(&["ROOT", "DATA"])).len(), 1);
    assert!(selected(entry, &disks(&["DATA", "ROOT"])).is_empty());
}

#[test]
fn serial_number_matches_in_each_udev_form() {
    let disk = [Disk {
        model: "ST 4000".to_owned(),
        wwn: "0x5000c500a1b2c3d4".to_owned(),
        ..disks(&["Z1"])[0].clone()
    }];
    for (serial, count) in
        [("5000c500a1b2c3d4", 1), ("35000c500a1b2c3d4", 1), ("ST_4000_Z1", 1), ("s!= Z1", 0)]
    {
        assert_eq!(
            selected(&[("serial".to_owned(), serial.to_owned())].into(), &disk).len(),
            count,
            "{serial}"
        );
    }
}

#[test]
fn abort_returns_to_active_only_if_nothing_was_written() {
    for (step, returns) in
        [(Step::PrepareImage, true), (Step::Deploy, true), (Step::WriteImage, false)]
    {
        let mut world = active();
        let before = world.node().deployment.clone();
        world.expect(rebuild(deployment(), |_| ()));
        world.begin(step);
        fail(&mut world);
        assert_eq!(world.verb(Action::Abort).is_ok(), returns);
        world.settle();
        assert_eq!(world.node().provision.state == ProvisionState::Active, returns);
        assert_eq!(world.node().deployment == before, returns);
        assert_eq!(world.state.root_disk(world.node()).unwrap().serial, "ROOT");
    }
}

#[test]
fn node_automated_clean_overrides_site_default() {
    for (own, cleans) in [(None, false), (Some(true), true)] {
        let mut world = World::available();
        world.expect(CommandBody::SetAutomatedClean { enabled: false });
        world.update(FieldChange::AutomatedClean(own)).unwrap();
        world.verb(Action::Manage).unwrap();
        world.verb(Action::Provide).unwrap();
        assert_eq!(world.node().current_step().is_some(), cleans);
    }
}

#[test]
fn unsupported_key_blocks_only_the_plans_it_would_affect() {
    let id = CommandId::new(Uuid::nil());
    let plans = [Plan::deploy(id, &deployment()), Plan::clean(id, false), Plan::rescue(id)];
    for (key, expected) in [
        ("provisioning_network", [true, false, false]),
        ("cleaning_network", [false, true, false]),
        ("cleaning_runbook", [false; 3]),
        ("rescue_kernel", [false, false, true]),
        ("ilo_address", [false; 3]),
    ] {
        let mut world = World::with_ipmi();
        world.update(FieldChange::DriverInfoKey(key.to_owned(), Some("x".into()))).unwrap();
        let stops = |plan| {
            readiness::check_order(&world.state, world.node(), plan, None)
                .is_err_and(|it| it.reason.as_str() == "UNSUPPORTED_KEY")
        };
        assert_eq!(plans.each_ref().map(stops), expected, "{key}");
    }
}

#[test]
fn mistyped_hint_keeps_recorded_root_disk() {
    let mut world = active();
    let root_device = [("serial".to_owned(), "TYPO".to_owned())].into();
    world.expect(rebuild(DeploymentSpec { root_device, ..deployment() }, |_| ()));
    boot_with(&mut world, &["DATA", "ROOT"]);
    fail(&mut world);
    world.expect(rebuild(deployment(), |_| ()));
    assert_eq!(world.state.root_disk(world.node()).unwrap().serial, "ROOT");
}

#[test]
fn null_value_has_the_same_effect_after_serialization() {
    let kinds = [
        FieldChange::DriverInfoKey,
        FieldChange::InstanceInfoKey,
        FieldChange::PropertiesKey,
        FieldChange::ExtraKey,
    ];
    for kind in kinds {
        let proposed = kind("key".to_owned(), Some(serde_json::Value::Null));
        let logged = serde_json::from_value(serde_json::to_value(&proposed).unwrap()).unwrap();
        let [leader, follower] = [proposed, logged].map(|change| {
            let mut world = World::available();
            world.update(kind("key".to_owned(), Some(1.into()))).unwrap();
            world.update(change).unwrap();
            world.state.tip()
        });
        assert_eq!(leader, follower);
    }
}
