//! Baselines: the recorded firmware values, and each node's drift.

use bessemer_domain::firmware::baseline::{Baseline, Drift};
use bessemer_domain::firmware::queries::{by_model, unusable_baselines};
use bessemer_domain::firmware::{Firmware, FirmwareComponent};
use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId, TemplateId};
use bessemer_domain::node::FieldChange;
use bessemer_domain::order::Action;
use bessemer_domain::plan::RequestedStep;
use bessemer_domain::plan::template::TemplateSpec;
use bessemer_domain::site::SiteCommand;
use bessemer_domain::{CommandBody, Event, State};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::rollouts::fleet;
use crate::world::{World, deployment};

pub(crate) fn reading(version: &str, settings: &Value) -> Firmware {
    let components = [("bios", version), ("bmc", "iLO 5 v2.18")];
    let component = |(name, version): (&str, &str)| FirmwareComponent {
        name: name.to_owned(),
        version: version.to_owned(),
        is_bmc: name == "bmc",
        ..FirmwareComponent::default()
    };
    Firmware {
        bios: settings.as_object().unwrap().clone(),
        secure_boot: Some(false),
        components: components.map(component).into(),
        ..Firmware::default()
    }
}

fn sync_command(world: &World, node: NodeId, firmware: Firmware) -> CommandBody {
    CommandBody::SyncFirmware {
        node,
        conductor: ConductorId::try_new("c1").unwrap(),
        incarnation: Incarnation::new(Uuid::from_u128(1)),
        recorded: world.state.node(node).unwrap().firmware,
        firmware: Some(Box::new(firmware)),
    }
}

pub(crate) fn sync(world: &mut World, node: NodeId, firmware: Firmware) {
    let command = sync_command(world, node, firmware);
    world.expect(command);
}

pub(crate) fn update(component: &str, version: Option<&str>) -> Value {
    let image = json!({"component": component, "url": "http://mirror/image", "version": version});
    json!({"step": "firmware.update", "priority": 60, "args": {"settings": [image]}})
}

pub(crate) fn setting(name: &str, value: Value) -> Value {
    let settings = json!([{"name": name, "value": value}]);
    json!({"step": "bios.apply_configuration", "priority": 50, "args": {"settings": settings}})
}

pub(crate) fn runbook(name: &str, steps: &[Value]) -> TemplateSpec {
    serde_json::from_value(json!({"kind": "runbook", "name": name, "steps": steps})).unwrap()
}

fn create(world: &mut World, number: u128, spec: TemplateSpec) {
    let template = TemplateId::new(Uuid::from_u128(number));
    world.expect(CommandBody::CreateTemplate { template, spec: Box::new(spec) });
}

fn set(world: &mut World, key: &str, value: &str) {
    let values = [(key.to_owned(), Some(value.to_owned()))].into();
    world.expect(CommandBody::ChangeSite { changes: vec![SiteCommand::Set { values }] });
}

pub(crate) fn give_trait(world: &mut World, node: NodeId, name: &str) {
    let changes = vec![FieldChange::Traits([name.parse().unwrap()].into())];
    world.expect(CommandBody::UpdateNode { node, expected_version: None, changes });
}

fn upgraded_fleet(count: usize) -> (World, Vec<NodeId>) {
    let (world, nodes) = fleet(count);
    (world, nodes)
}

fn drift(state: &State, node: NodeId) -> Option<Drift> {
    state.drift(state.node(node).unwrap())
}

#[test]
fn drift_compares_only_the_named_values() {
    use Drift::{Different, Equal, Unknown};
    let (mut world, nodes) = upgraded_fleet(1);
    let settings = json!({"Turbo": "On", "Cores": 8, "Sriov": true, "Other": "x"});
    sync(&mut world, nodes[0], reading("1.0", &settings));
    let reset = |priority| json!({"step": "bios.factory_reset", "priority": priority});
    let secure_boot = |enabled| json!({"step": "management.set_secure_boot", "priority": 9, "args": {"enabled": enabled}});
    let cases = [
        (vec![update("BIOS", Some("v1.0")), setting("Turbo", json!("On"))], Equal),
        (vec![update("bmc", Some("2.18"))], Equal),
        (vec![update("bios", Some("0.9"))], Different),
        (vec![update("bios", Some("1.0.1"))], Different),
        (vec![update("bios", Some("0.9")), update("bios", Some("1.0"))], Equal),
        (vec![update("bios", None)], Unknown),
        (vec![update("cpld", Some("1"))], Unknown),
        (vec![update("cpld", Some("1")), setting("Turbo", json!("Off"))], Different),
        (vec![setting("Cores", json!("8"))], Equal),
        (vec![setting("Sriov", json!("True"))], Equal),
        (vec![setting("Turbo", json!("on"))], Different),
        (vec![setting("Absent", json!("On"))], Unknown),
        (vec![reset(90), setting("Turbo", json!("Off"))], Different),
        (vec![update("bios", Some("1.0")), setting("Turbo", json!("Off")), reset(10)], Equal),
        (vec![secure_boot(false)], Equal),
        (vec![secure_boot(true)], Different),
        (vec![json!({"step": "reboot", "priority": 9})], Unknown),
    ];
    for (steps, expected) in cases {
        let parsed: Vec<RequestedStep> = serde_json::from_value(json!(steps)).unwrap();
        let baseline = Baseline::of(&parsed);
        assert_eq!(baseline.drift(world.state.firmware_values(nodes[0])), expected, "{steps:?}");
        assert_eq!(baseline.drift(None), Unknown);
    }
}

#[test]
fn sync_records_only_a_change_and_drops_a_stale_reading() {
    let (mut world, nodes) = upgraded_fleet(1);
    let count = |world: &World| {
        world.events().filter(|it| matches!(it, Event::FirmwareRecorded { .. })).count()
    };
    let stale = sync_command(&world, nodes[0], reading("0.9", &json!({})));
    let mut first = reading("1.0", &json!({"Turbo": "On"}));
    sync(&mut world, nodes[0], first.clone());
    first.components.reverse();
    sync(&mut world, nodes[0], first);
    world.expect(stale);
    assert_eq!(count(&world), 1);
    sync(&mut world, nodes[0], reading("1.0", &json!({"Turbo": "Off"})));
    assert_eq!(count(&world), 2);
}

#[test]
fn machines_of_a_model_share_their_settings_in_a_snapshot() {
    let (mut world, nodes) = upgraded_fleet(20);
    let size = |world: &World| serde_json::to_vec(&world.state).unwrap().len();
    let reading_of = |number: usize| {
        let mut settings = json!({"ServiceTag": number});
        (0..500).for_each(|it| settings[format!("Setting{it}")] = "Enabled".into());
        let mut firmware = reading(&format!("1.{}", number % 2), &settings);
        firmware.components[1].name = format!("nic:{number}");
        firmware
    };
    sync(&mut world, nodes[0], reading_of(0));
    let with_one = size(&world);
    (1..20).for_each(|number| sync(&mut world, nodes[number], reading_of(number)));
    let for_each = (size(&world) - with_one) / 19;
    assert!(for_each < 700, "{for_each} bytes for each further machine");

    world.expect(CommandBody::DeleteNode { node: nodes[0], expected_version: None });
    let loaded = State::decode(&serde_json::to_vec(&world.state).unwrap()).unwrap();
    assert!(loaded.firmware_values(nodes[0]).is_none());
    for (number, node) in nodes.iter().enumerate().skip(1) {
        let kept = loaded.firmware_values(*node).unwrap().to_firmware();
        assert_eq!(kept.digest(), reading_of(number).digest());
    }
}

#[test]
fn baseline_is_the_first_listed_runbook_that_suits_or_else_that_of_cleaning() {
    let (mut world, nodes) = upgraded_fleet(3);
    for node in &nodes {
        sync(&mut world, *node, reading("1.0", &json!({})));
    }
    give_trait(&mut world, nodes[0], "CUSTOM_NEW");
    give_trait(&mut world, nodes[1], "CUSTOM_OLD");
    create(&mut world, 1, runbook("CUSTOM_NEW", &[update("bios", Some("2.0"))]));
    create(&mut world, 2, runbook("CUSTOM_OLD", &[update("bios", Some("1.0"))]));
    let drifts = |state: &State| Vec::from_iter(nodes.iter().map(|it| drift(state, *it)));
    assert_eq!(drifts(&world.state), [None; 3]);

    set(&mut world, "cleaning.runbook", "CUSTOM_OLD");
    set(&mut world, "firmware.baselines", "CUSTOM_GONE,CUSTOM_NEW");
    let expected = [Some(Drift::Different), Some(Drift::Equal), None];
    assert_eq!(drifts(&world.state), expected);
    let loaded = State::decode(&serde_json::to_vec(&world.state).unwrap()).unwrap();
    assert_eq!(drifts(&loaded), expected);
    assert_eq!(
        Vec::from_iter(unusable_baselines(&loaded)),
        ["firmware.baselines lists CUSTOM_GONE, which is not a runbook"]
    );

    let selector = "drift=different".parse().unwrap();
    let selected = loaded.nodes().filter(|it| loaded.selects(&selector, it));
    let report = by_model(&loaded, selected, None, false);
    assert_eq!(Vec::from_iter(&report[""].versions)[0], (&("bios", "1.0"), &1));
    let (comparison, drifted) = report[""].comparisons.first_key_value().unwrap();
    assert_eq!(comparison.differences[0].to_string(), "bios is 1.0, not 2.0");
    assert_eq!(drifted[0].id, nodes[0]);

    // An edit applies at once, and starts nothing.
    let before = world.history.len();
    world.expect(CommandBody::UpdateTemplate {
        template: TemplateId::new(Uuid::from_u128(1)),
        expected_version: None,
        spec: Box::new(runbook("CUSTOM_NEW", &[update("bios", Some("1.0"))])),
    });
    assert_eq!(drift(&world.state, nodes[0]), Some(Drift::Equal));
    assert_eq!(world.history.len(), before + 1);
}

#[test]
fn a_name_covers_every_instance_and_a_slot_or_a_former_name_one() {
    let (mut world, nodes) = upgraded_fleet(1);
    let card = |version: &str, slot: &str| FirmwareComponent {
        name: "ConnectX-7".to_owned(),
        version: version.to_owned(),
        slots: vec![slot.to_owned()],
        former_names: vec![format!("ConnectX-7 in {slot}")],
        is_bmc: false,
    };
    let components = vec![card("28.1", "NIC.Slot.1"), card("28.2", "NIC.Slot.2")];
    sync(&mut world, nodes[0], Firmware { components, ..Firmware::default() });
    let loaded = State::decode(&serde_json::to_vec(&world.state).unwrap()).unwrap();
    for (name, expected) in [
        ("ConnectX-7", Drift::Different),
        ("NIC.Slot.1", Drift::Different),
        ("NIC.Slot.2", Drift::Equal),
        ("ConnectX-7 in NIC.Slot.2", Drift::Equal),
    ] {
        let baseline = Baseline::of(&runbook("CUSTOM_A", &[update(name, Some("28.2"))]).steps);
        for state in [&world.state, &loaded] {
            assert_eq!(baseline.drift(state.firmware_values(nodes[0])), expected, "{name}");
        }
    }
}

/// A node that has no drift from the site's baseline.
fn without_drift() -> World {
    let (mut world, nodes) = upgraded_fleet(1);
    give_trait(&mut world, nodes[0], "CUSTOM_A");
    create(&mut world, 1, runbook("CUSTOM_A", &[update("bios", Some("1.0"))]));
    set(&mut world, "firmware.baselines", "CUSTOM_A");
    sync(&mut world, nodes[0], reading("1.0", &json!({})));
    assert_eq!(drift(&world.state, nodes[0]), Some(Drift::Equal));
    world
}

fn assert_unknown_until_read_again(mut world: World) {
    let node = world.subject;
    let loaded = State::decode(&serde_json::to_vec(&world.state).unwrap()).unwrap();
    assert_eq!([drift(&world.state, node), drift(&loaded, node)], [Some(Drift::Unknown); 2]);
    sync(&mut world, node, reading("1.0", &json!({})));
    assert_eq!(drift(&world.state, node), Some(Drift::Equal));
}

#[test]
fn reading_from_before_an_undeployment_does_not_show_that_there_is_no_drift() {
    let mut world = without_drift();
    for verb in [Action::Deploy(deployment().into()), Action::Undeploy] {
        world.verb(verb).unwrap();
        world.settle();
    }
    assert_unknown_until_read_again(world);
}

#[test]
fn reading_is_stale_when_the_timer_has_missed_two() {
    let mut world = without_drift();
    let mut wait = |hours: u128| {
        // The clock advances by one second with each command.
        world.sequence += hours * 3600;
        world.register("c1", 1);
        drift(&world.state, world.subject)
    };
    assert_eq!([wait(50), wait(20)], [Some(Drift::Equal), Some(Drift::Unknown)]);
    set(&mut world, "firmware.read_interval_minutes", "off");
    assert_eq!(drift(&world.state, world.subject), Some(Drift::Equal));
    set(&mut world, "firmware.read_interval_minutes", "60");
    assert_unknown_until_read_again(world);
}
