//! Inspection rules and hooks: the findings they derive from an inventory, and how those are
//! applied to the node.

use bessemer_domain::inspection::{
    Action, ActionOperation, Condition, Hook, InspectionRuleSpec, Inventory, Multiple,
    NetworkInterface, Operator, findings,
};
use bessemer_domain::model::ids::{NodeName, PortId};
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::Action as NodeAction;
use bessemer_domain::plan::{Inspected, Step, StepReport, StepResult};
use bessemer_domain::{Event, Invalid};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::world::{World, inventory};

fn rule(name: &str, conditions: Vec<Condition>, actions: Vec<Action>) -> InspectionRuleSpec {
    let name = NodeName::try_new(name).unwrap();
    InspectionRuleSpec {
        name,
        description: String::new(),
        priority: 0,
        conditions,
        actions,
        ironic: None,
    }
}

fn action(op: ActionOperation, field: &str, value: Value) -> Action {
    Action { op, field: field.to_owned(), value }
}

/// A rule that sets resource class `big` on machines with a disk of 64 GiB or more.
pub(crate) fn big() -> InspectionRuleSpec {
    let condition = Condition {
        field: "inventory.disks.size_bytes".to_owned(),
        op: Operator::Ge,
        negated: false,
        value: json!(64_u64 << 30),
        multiple: Multiple::Any,
        filter: Default::default(),
    };
    let set = action(ActionOperation::Set, "resource_class", json!("big"));
    rule("big", vec![condition], vec![set])
}

fn found() -> Inventory {
    let interface =
        |mac: &str| NetworkInterface { mac_address: mac.to_owned(), ..Default::default() };
    Inventory {
        cpu_architecture: "x86_64".to_owned(),
        cpu_count: 16,
        memory_bytes: 32 << 30,
        interfaces: vec![interface("52:54:00:00:00:01"), interface("80:00:00:48:fe")],
        system_product: "R650".to_owned(),
        ..inventory(64 << 30)
    }
}

#[test]
fn rules_see_changes_of_hooks_and_earlier_rules() {
    let world = World::new();
    let class = Condition {
        field: "node.resource_class".to_owned(),
        op: Operator::Eq,
        negated: false,
        value: json!("big"),
        multiple: Multiple::Any,
        filter: Default::default(),
    };
    let rules = [
        rule(
            "a-later",
            vec![class],
            vec![
                action(ActionOperation::AddTrait, "", json!("CUSTOM_{inventory.system_product}")),
                action(ActionOperation::Set, "extra.memory", json!("{node.properties.memory_mb}")),
                action(ActionOperation::Unset, "extra.old", Value::Null),
            ],
        ),
        InspectionRuleSpec { priority: 9, ..big() },
    ];
    let hooks = [Hook::Ports, Hook::Architecture, Hook::Cpus, Hook::Memory];
    let findings = findings(&hooks, &rules, world.node(), &found()).unwrap();
    let property = |key: &str, value| FieldChange::PropertiesKey(key.to_owned(), Some(value));
    assert_eq!(
        findings.changes,
        [
            property("cpu_arch", json!("x86_64")),
            property("cpus", json!(16)),
            property("memory_mb", json!(32768)),
            FieldChange::ResourceClass("big".to_owned()),
            FieldChange::Trait("CUSTOM_R650".parse().unwrap(), true),
            FieldChange::ExtraKey("memory".to_owned(), Some(json!(32768))),
            FieldChange::ExtraKey("old".to_owned(), None),
        ]
    );
    assert_eq!(findings.ports, ["52:54:00:00:00:01".parse().unwrap()]);
}

#[test]
fn rule_fails_on_fail_action_missing_field_or_wrong_type() {
    let world = World::new();
    let refusal =
        |action| findings(&[], &[rule("r", vec![], vec![action])], world.node(), &found());
    let fail = action(ActionOperation::Fail, "", json!("{inventory.cpu_count} CPUs are too few"));
    assert_eq!(refusal(fail).unwrap_err(), "inspection rule r: 16 CPUs are too few");
    let missing = action(ActionOperation::Set, "extra.rack", json!("{inventory.rack}"));
    assert_eq!(refusal(missing).unwrap_err(), "inspection rule r: there is no inventory.rack");
    let number = action(ActionOperation::Set, "shard", json!("{inventory.cpu_count}"));
    assert!(refusal(number).unwrap_err().contains("is no text"));
}

#[test]
fn rule_validation_names_the_invalid_field() {
    let refused = |actions| -> Invalid { rule("r", vec![], actions).check().unwrap_err() };
    let of = |op, field: &str, value| refused(vec![action(op, field, value)]).field;
    assert_eq!(refused(vec![]).field, "spec.actions");
    assert_eq!(of(ActionOperation::Set, "driver", json!("fake")), "spec.actions[0].field");
    assert_eq!(of(ActionOperation::Set, "properties.", json!(1)), "spec.actions[0].field");
    assert_eq!(
        of(ActionOperation::Set, "properties.skip_block_device", json!([])),
        "spec.actions[0].field"
    );
    assert_eq!(of(ActionOperation::Set, "shard", json!(1)), "spec.actions[0].value");
    assert_eq!(of(ActionOperation::Unset, "shard", json!(1)), "spec.actions[0].value");
    assert_eq!(of(ActionOperation::AddTrait, "", json!("no trait")), "spec.actions[0].value");
    assert_eq!(of(ActionOperation::Fail, "shard", json!("x")), "spec.actions[0].field");
    let high = InspectionRuleSpec { priority: 10_000, ..big() };
    assert_eq!(high.check().unwrap_err().field, "spec.priority");
}

#[test]
fn inspection_updates_node_and_creates_ports_for_unused_addresses() {
    let mut world = World::new();
    let inspect = |world: &mut World| {
        world.verb(NodeAction::Inspect).unwrap();
        world.begin(Step::PrepareInspection);
        let address = "52:54:00:00:00:01".parse().unwrap();
        let port = |number| (PortId::new(Uuid::from_u128(number)), address);
        let first_id = u128::try_from(world.history.len()).unwrap() << 8;
        let inspected = Inspected {
            inventory: found(),
            changes: vec![FieldChange::ResourceClass("big".to_owned())],
            ports: vec![port(first_id), port(first_id + 1)],
            firmware: None,
        };
        let result = StepResult::Inspected(Box::new(inspected));
        world.report(StepReport::Completed(Box::new(result)));
        world.settle();
        assert_eq!(world.node().provision.state, ProvisionState::Manageable);
        assert_eq!(world.node().spec.resource_class, "big");
        assert_eq!(world.node().inventory.as_deref(), Some(&found()));
        assert_eq!(world.state.ports().of(world.node().id).count(), 1);
    };
    world.verb(NodeAction::Manage).unwrap();
    world.settle();
    inspect(&mut world);
    inspect(&mut world);
    let updates = world.events().filter(|event| matches!(event, Event::NodeUpdated { .. }));
    assert_eq!(updates.count(), 1, "the second inspection changes nothing");
}
