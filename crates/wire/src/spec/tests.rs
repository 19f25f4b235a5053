//! Tests for the validation of specs and updates.

use serde_json::json;

use super::*;
use crate::mask::MASK;

fn object(value: &Value) -> JsonMap {
    value.as_object().unwrap().clone()
}

fn message(value: &Value) -> Struct {
    json::to_proto(&object(value))
}

fn current() -> NodeSpec {
    NodeSpec {
        driver: "redfish".into(),
        driver_info: object(&json!({"address": "https://bmc", "password": "hunter2", "port": 1})),
        ..NodeSpec::default()
    }
}

fn update(paths: &[&str], spec: v1::NodeSpec) -> Result<Vec<FieldChange>, Invalid> {
    let update = v1::UpdateNodeRequest {
        name: "web-1".into(),
        spec: Some(spec),
        update_mask: Some(prost_types::FieldMask {
            paths: paths.iter().map(|path| (*path).to_owned()).collect(),
        }),
        ..Default::default()
    };
    changes_from_proto(&update, &current())
}

fn driver_info(value: &Value) -> v1::NodeSpec {
    v1::NodeSpec { driver_info: Some(message(value)), ..Default::default() }
}

#[test]
fn updates_only_fields_in_mask() {
    let spec = v1::NodeSpec { owner: "blue".into(), description: "x".into(), ..Default::default() };
    let changes = update(&["name", "spec.owner"], spec).unwrap();
    let name = NodeName::try_new("web-1").unwrap();
    assert_eq!(changes, [FieldChange::Name(Some(name)), FieldChange::Owner("blue".into())]);
}

#[test]
fn mask_spec_replaces_every_field_also_with_its_default() {
    let spec = v1::NodeSpec { driver: "fake".into(), ..Default::default() };
    let changes = update(&["spec"], spec).unwrap();
    assert_eq!(changes.len(), SPEC_FIELDS.len());
    assert!(changes.contains(&FieldChange::DisablePowerOff(false)));
}

#[test]
fn one_key_is_set_or_removed_even_with_dots_in_it() {
    let spec = v1::NodeSpec { extra: Some(message(&json!({"a.b": 4}))), ..v1::NodeSpec::default() };
    let changes = update(&["spec.extra.a.b", "spec.properties.gone"], spec).unwrap();
    let expected = [
        FieldChange::ExtraKey("a.b".into(), Some(4.into())),
        FieldChange::PropertiesKey("gone".into(), None),
    ];
    assert_eq!(changes, expected);
}

#[test]
fn keeps_masked_secret() {
    let spec = driver_info(&json!({"address": "https://other", "password": MASK}));
    let changes = update(&["spec.driver_info"], spec).unwrap();
    let expected = [
        FieldChange::DriverInfoKey("address".into(), Some("https://other".into())),
        FieldChange::DriverInfoKey("port".into(), None),
    ];
    assert_eq!(changes, expected);
}

#[test]
fn a_new_secret_replaces_the_old_one() {
    let given = json!({"password": "correct horse"});
    let changes = update(&["spec.driver_info"], driver_info(&given)).unwrap();
    assert_eq!(changes, [FieldChange::DriverInfo(object(&given))]);
    let changes = update(&["spec.driver_info.password"], driver_info(&given)).unwrap();
    let expected = FieldChange::DriverInfoKey("password".into(), Some("correct horse".into()));
    assert_eq!(changes, [expected]);
}

#[test]
fn changing_bmc_requires_secret_again() {
    let current = NodeSpec {
        driver: "redfish".into(),
        driver_info: object(&json!({
            "redfish_address": "https://bmc", "redfish_username": "root", "redfish_password": "hunter2",
        })),
        ..NodeSpec::default()
    };
    let check = |paths: &[&str], driver: &str, info: &Value| {
        let spec = v1::NodeSpec { driver: driver.into(), ..driver_info(info) };
        let paths = paths.iter().map(|path| (*path).to_owned()).collect();
        let update = v1::UpdateNodeRequest {
            spec: Some(spec),
            update_mask: Some(prost_types::FieldMask { paths }),
            ..Default::default()
        };
        let changes = changes_from_proto(&update, &current).unwrap();
        check_destination(&update, &changes, &current)
    };
    let (whole, address) = ("spec.driver_info", "spec.driver_info.redfish_address");
    let password = "spec.driver_info.redfish_password";
    let to = |address: &str, password: &str| json!({"redfish_address": address, "redfish_password": password});
    for (paths, driver, info) in [
        (&[address][..], "redfish", to("https://evil", "")),
        // Sent along, but not in the mask.
        (&[address], "redfish", to("https://evil", "x")),
        (&[address, password], "redfish", to("https://evil", MASK)),
        (&[whole], "redfish", to("https://evil", MASK)),
        (&["spec.driver"], "ipmi", json!({})),
        (&["spec.driver_info.redfish_verify_ca"], "redfish", json!({"redfish_verify_ca": false})),
    ] {
        assert_eq!(check(paths, driver, &info).unwrap_err().field, password, "{paths:?} {info}");
    }
    for (paths, driver, info) in [
        (&[address, password][..], "redfish", to("https://new", "hunter2")),
        (&[address, password], "redfish", json!({"redfish_address": "https://new"})),
        (&[whole], "redfish", to("https://new", "hunter2")),
        (&[whole], "redfish", to("https://bmc", MASK)),
        (&["spec.driver"], "redfish", json!({})),
        (&["spec.driver_info.redfish_username"], "redfish", json!({"redfish_username": "admin"})),
    ] {
        check(paths, driver, &info).unwrap();
    }
}

#[test]
fn rejects_mask_without_stored_secret() {
    let spec = driver_info(&json!({"token": MASK}));
    assert_eq!(update(&["spec.driver_info"], spec).unwrap_err().field, "spec.driver_info.token");
    let new = v1::NodeSpec { driver: "fake".into(), ..driver_info(&json!({"token": MASK})) };
    assert_eq!(from_proto(Some(&new)).unwrap_err().field, "spec.driver_info.token");
}

#[test]
fn rejects_unknown_mask_paths() {
    for path in ["status", "spec.", "spec.uuid", "spec.extra.", "spec.owner.x", "version", ""] {
        let invalid = update(&[path], v1::NodeSpec::default()).unwrap_err();
        assert_eq!((invalid.field.as_str(), invalid.value.as_str()), ("update_mask", path));
    }
    assert_eq!(update(&[], v1::NodeSpec::default()).unwrap_err().field, "update_mask");
    let many = vec!["name"; MASK_PATHS_MAX + 1];
    assert_eq!(update(&many, v1::NodeSpec::default()).unwrap_err().field, "update_mask");
}

#[test]
fn wrong_values_are_named_by_their_path() {
    type Change = fn(&mut v1::NodeSpec);
    let cases: &[(Change, &str)] = &[
        (|spec| spec.driver.clear(), "spec.driver"),
        (|spec| spec.deploy_interface = "iscsi".into(), "spec.deploy_interface"),
        (|spec| spec.owner = "x".repeat(256), "spec.owner"),
        (|spec| spec.description = "x".repeat(4097), "spec.description"),
    ];
    for (change, field) in cases {
        let mut spec = v1::NodeSpec { driver: "fake".into(), ..Default::default() };
        change(&mut spec);
        assert_eq!(from_proto(Some(&spec)).unwrap_err().field, *field);
    }
    assert_eq!(from_proto(None).unwrap_err().field, "spec");
}

#[test]
fn validates_optional_name() {
    assert_eq!(name_from_proto(""), Ok(None));
    assert_eq!(name_from_proto("a b").unwrap_err().field, "name");
}

#[test]
fn raid_interface_decides_the_kind_of_a_layout_that_names_none() {
    let document = json!({"logical_disks": [{"size_gb": "MAX", "raid_level": "1"}]});
    for (interface, keeps_document) in [("agent", false), ("redfish", true)] {
        let spec = v1::NodeSpec {
            driver: "redfish".into(),
            interfaces: [("raid".into(), interface.into())].into(),
            target_raid_config: document.as_object().map(json::to_proto),
            ..Default::default()
        };
        let config = from_proto(Some(&spec)).unwrap().target_raid_config.unwrap();
        assert_eq!(config.requested.is_some(), keeps_document, "{interface}");
    }
}
