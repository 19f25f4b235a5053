//! Size and nesting limits apply to the result of a change.

use bessemer_domain::model::json_limits::{DEPTH_MAX, STORED_BYTES_MAX};
use bessemer_domain::node::FieldChange;
use serde_json::{Value, json};

use crate::world::World;

fn nested(depth: usize) -> Value {
    (0..depth).fold(json!(1), |inner, _| json!([inner]))
}

fn property(key: &str, value: Option<Value>) -> FieldChange {
    FieldChange::PropertiesKey(key.to_owned(), value)
}

#[test]
fn small_changes_cannot_add_up_to_an_oversized_node() {
    let mut world = World::new();
    let half = json!("x".repeat(STORED_BYTES_MAX / 2));
    world.set_property("a", half.clone());
    let refused = world.update(property("b", Some(half))).unwrap_err().to_string();
    assert!(refused.contains("spec.properties") && refused.contains("larger than"), "{refused}");
}

#[test]
fn nesting_is_limited() {
    let mut world = World::new();
    world.set_property("a", nested(DEPTH_MAX - 1));
    let refused = world.update(property("a", Some(nested(DEPTH_MAX)))).unwrap_err().to_string();
    assert!(refused.contains("nested deeper"), "{refused}");
}

#[test]
fn node_that_is_nested_too_deep_can_be_changed_and_repaired() {
    let mut world = World::new();
    // Version 0.1.0 has stored such nodes.
    let mut stored = json!(world.state);
    stored["records"][world.subject.to_string()]["node"]["spec"]["properties"] =
        json!({"a": nested(DEPTH_MAX + 10)});
    world.state = serde_json::from_str(&stored.to_string()).unwrap();
    world.set_property("b", json!(1));
    world.update(property("a", None)).unwrap();
    assert_eq!(Value::from(world.node().spec.properties.clone()), json!({"b": 1}));
}
