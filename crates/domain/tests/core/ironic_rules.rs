//! Inspection rules in Ironic's syntax.

use bessemer_domain::inspection::{Findings, InspectionRuleSpec, Inventory, findings};
use bessemer_domain::node::FieldChange;
use serde_json::{Value, json};

use crate::world::{World, inventory};

fn rule(conditions: &Value, actions: &Value) -> InspectionRuleSpec {
    serde_json::from_value(json!({"name": "r", "actions": [], "ironic": {"conditions": conditions, "actions": actions}})).unwrap()
}

fn apply(conditions: &Value, actions: &Value) -> Result<Findings, String> {
    let rule = rule(conditions, actions);
    rule.check().unwrap();
    let found =
        Inventory { cpu_count: 16, system_product: "R650".to_owned(), ..inventory(64 << 30) };
    findings(&[], [&rule], World::new().node(), &found)
}

#[test]
fn conditions_follow_ironics_operators() {
    let product = "{inventory[system_vendor][product_name]}";
    let cases = [
        (json!({"op": "gt", "args": {"values": ["{inventory[cpu][count]}", 8, 2]}}), true),
        (json!({"op": "lt", "args": [["{inventory[cpu][count]}", 8]]}), false),
        (
            json!({"op": "lt", "args": {"values": ["{inventory[cpu][count]}", 8], "force_strings": true}}),
            true,
        ),
        (json!({"op": "eq", "args": [product, "{item}"], "loop": ["R640", "R650"]}), true),
        (
            json!({"op": "eq", "args": [product, "{item}"], "loop": ["R640", "R650"], "multiple": "all"}),
            false,
        ),
        (
            json!({"op": "eq", "args": [product, "{item}"], "loop": ["R650", "R640"], "multiple": "last"}),
            false,
        ),
        (json!({"op": "matches", "args": {"value": product, "regex": "R[0-9]{3}"}}), true),
        (json!({"op": "!contains", "args": [product, "65"]}), false),
        (
            json!({"op": "one-of", "args": {"value": "{node.driver}", "values": ["fake-hardware"]}}),
            true,
        ),
        (json!({"op": "is-empty", "args": ["{node.properties[absent]}"]}), true),
        (json!({"op": "is-true", "args": ["Yes"]}), true),
        (json!({"op": "in-net", "args": ["10.0.0.7", "10.0.0.0/29"]}), true),
        (json!({"op": "gt", "args": [["{inventory[disks][0][size]}", 1]]}), true),
    ];
    for (condition, holds) in cases {
        let found =
            apply(&json!([condition]), &json!([{"op": "log", "args": ["{{x}} on {node.driver}"]}]))
                .unwrap();
        assert_eq!(found.messages, ["{x} on fake-hardware"][..usize::from(holds)], "{condition}");
    }
}

#[test]
fn each_action_sees_earlier_changes() {
    let actions = json!([
        {"op": "set-plugin-data", "args": {"path": "rack.row", "value": "a"}},
        {"op": "set-attribute", "args": ["{item[path]}", "{item[value]}"], "loop": [
            {"path": "/driver_info/row", "value": "row-{plugin_data[rack][row]}"},
            {"path": "extra.cpu.count", "value": "{inventory[cpu][count]}"},
        ]},
        {"op": "extend-attribute", "args": {"path": "/extra/tags", "value": "{item}", "unique": true}, "loop": [1, 1]},
        {"op": "set-capability", "args": ["a", "1"]},
        {"op": "set-capability", "args": ["b", "2"]},
        {"op": "unset-capability", "args": ["a"]},
        {"op": "del-attribute", "args": ["/extra/cpu/count"]},
    ]);
    let extra = |key: &str, value| FieldChange::ExtraKey(key.to_owned(), Some(value));
    let capabilities =
        |text: &str| FieldChange::PropertiesKey("capabilities".to_owned(), Some(text.into()));
    let expected = [
        FieldChange::DriverInfoKey("row".to_owned(), Some("row-a".into())),
        extra("cpu", json!({"count": 16})),
        extra("tags", json!([1])),
        extra("tags", json!([1])),
        capabilities("a:1"),
        capabilities("b:2,a:1"),
        capabilities("b:2"),
        extra("cpu", json!({})),
    ];
    assert_eq!(apply(&json!([]), &actions).unwrap().changes, expected);
    let failed = apply(&json!([]), &json!([{"op": "fail", "args": {"msg": "too old"}}]));
    assert_eq!(failed.unwrap_err(), "inspection rule r: too old");
}

#[test]
fn unusable_actions_are_refused_when_the_rule_is_created() {
    let cases = [
        (json!({"op": "set-attribute", "args": ["/driver_info/ipmi_password", "x"]}), "secret"),
        (
            json!({"op": "set-attribute", "args": ["{item}", "x"], "loop": ["/driver_info/ipmi_password"]}),
            "secret",
        ),
        (json!({"op": "set-attribute", "args": ["/driver_info/a", {"api_key": "x"}]}), "secret"),
        (json!({"op": "set-attribute", "args": {"path": "/extra/a"}}), "`value`"),
        (json!({"op": "log", "args": {"msg": "a", "colour": "red"}}), "`colour`"),
        (json!({"op": "api-call", "args": {"url": "http://a"}}), "not one of"),
    ];
    for (action, expected) in cases {
        let refused = rule(&json!([]), &json!([action])).check().unwrap_err().to_string();
        assert!(refused.contains("actions[0]") && refused.contains(expected), "{refused}");
    }
}
