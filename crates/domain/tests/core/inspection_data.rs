//! Inspection rules that are written as Kayobe's are.

use bessemer_domain::inspection::queries::plugin_data;
use bessemer_domain::inspection::{InspectionRuleSpec, NetworkInterface, findings_with};
use bessemer_domain::node::FieldChange;
use serde_json::json;

use crate::world::{World, inventory};

/// Copies the field to `extra`, unless it matches the pattern.
fn rule(field: &str, regex: &str) -> InspectionRuleSpec {
    let ironic = json!({
        "conditions": [{"op": "!matches", "args": {"value": field, "regex": regex}}],
        "actions": [{"op": "set-attribute", "args": {"path": "/extra/copy", "value": field}}],
    });
    let mut rule = crate::inspection::big();
    rule.ironic = Some(serde_json::from_value(ironic).unwrap());
    rule
}

#[test]
fn rule_tests_for_a_field_by_matching_its_own_name() {
    let world = World::new();
    let mut inventory = inventory(100 << 30);
    inventory.disks[0].serial = "S1".to_owned();
    inventory.system_vendor = "Acme".to_owned();
    let card = |mac_address: &str, address: &str| NetworkInterface {
        mac_address: mac_address.to_owned(),
        addresses: vec![address.to_owned()],
        ..NetworkInterface::default()
    };
    inventory.interfaces = vec![card("idle", "fe80::1"), card("used", "192.0.2.5")];
    let data = plugin_data(&world.state, world.node(), &inventory);
    for (field, expected) in [
        ("{inventory[system_vendor][manufacturer]}", Some("Acme")),
        ("{plugin_data[root_disk][serial]}", Some("S1")),
        ("{plugin_data[boot_interface]}", Some("used")),
        ("{plugin_data[missing]}", None),
    ] {
        let rule = rule(field, &field.replace('[', "\\[").replace(']', "\\]"));
        rule.ironic.as_ref().unwrap().check_patterns().unwrap();
        let found = findings_with(&[], [&rule], world.node(), &inventory, data.clone()).unwrap();
        let change = expected.map(|it| FieldChange::ExtraKey("copy".into(), Some(it.into())));
        assert_eq!(found.changes, change.as_slice(), "{field}");
    }
}

#[test]
fn pattern_that_cannot_compile_is_refused_by_its_place() {
    for regex in ["(a", "(?!a)b"] {
        let invalid = rule("a", regex).ironic.unwrap().check_patterns().unwrap_err();
        assert_eq!(invalid.field, "spec.conditions[0].regex");
    }
}
