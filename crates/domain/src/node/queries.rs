//! The likely mistakes in what users write: keys, sections and values of a node, and selectors.
//!
//! Most are warnings. Ironic stores any key and value, and its clients write a node in several
//! steps.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::boot::{BootRequest, StaticNetwork};
use crate::disk::erasure::ErasePolicy;
use crate::disk::{DiskHints, DiskPolicy};
use crate::model::Invalid;
use crate::node::{NodeSpec, key_findings, misplaced_keys};
use crate::selector::{Field, NodeKey, Requirement, Selector};

/// A key of `extra` resembles another within one edit, and within two from this length on.
const LONG_KEY: usize = 6;

/// A shorter value resembles another only if they differ by case.
const LONG_VALUE: usize = 4;

/// The misspelt keys, the keys in a wrong section, and the values that cannot be used.
#[must_use]
pub fn of_spec(spec: &NodeSpec) -> Vec<String> {
    let misspelt = key_findings(spec).into_iter().filter(|it| it.unsupported.is_none());
    let hints = spec.root_device().and_then(|it| DiskHints::parse("properties.root_device", &it));
    let invalid = [
        hints.err(),
        DiskPolicy::of(spec).err(),
        ErasePolicy::of(spec).err(),
        BootRequest::of(spec).err(),
        StaticNetwork::read(&spec.network_data).err(),
        spec.included_disks().err(),
        spec.erases_shared_file_systems().err(),
        spec.disk_wait().err(),
        spec.boot_time().err(),
        spec.shutdown_time().err(),
        spec.fast_track().err(),
        spec.kexec().err(),
        spec.kexec_timeout().err(),
        spec.boots_ramdisk_once().err(),
        spec.has_external_boot_server().err(),
    ];
    let invalid = invalid.into_iter().flatten().chain(spec.near_misses());
    let invalid: BTreeSet<_> = invalid.map(|it| it.to_string()).collect();
    misspelt.map(|it| it.problem.message).chain(misplaced_keys(spec)).chain(invalid).collect()
}

/// The unsupported keys among those that a change has written. `paths` are those of its mask.
#[must_use]
pub fn unsupported_keys(spec: &NodeSpec, paths: &[String]) -> Vec<String> {
    let is_written = |message: &String| {
        let key = format!("spec.{}", message.split(' ').next().unwrap_or_default());
        let mut rests = paths.iter().filter_map(|path| key.strip_prefix(path));
        rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    let unsupported = key_findings(spec).into_iter().filter(|it| it.unsupported.is_some());
    unsupported.map(|it| it.problem.message).filter(is_written).collect()
}

/// The selector's keys of `extra` that none of these nodes has. A negation of one matches them all.
#[must_use]
pub fn of_selector(selector: &Selector, specs: &[&NodeSpec]) -> Vec<String> {
    let unknown = selector.requirements.iter().filter_map(|it| unknown_key(&it.key, specs));
    let mut warnings: Vec<_> = unknown.map(|it| it.0).collect();
    warnings.dedup();
    warnings
}

/// Refuses the selector of an operation if a condition that should spare some nodes spares none,
/// because it only resembles a key or a value that is in use. `used` gives the nodes' values for a key.
///
/// # Errors
/// [`Invalid`] with the key or value that was probably meant.
pub fn check_selector(
    selector: &Selector,
    specs: &[&NodeSpec],
    used: impl Fn(&NodeKey) -> BTreeSet<String>,
) -> Result<(), Invalid> {
    let mistake = |it: &Requirement| match unknown_key(&it.key, specs) {
        Some((message, is_near_miss)) => is_near_miss.then_some(message),
        None => mistyped_value(it, &used(&it.key)),
    };
    let mut negated =
        selector.requirements.iter().filter(|it| it.is_negated && is_free_text(&it.key));
    negated.find_map(mistake).map_or(Ok(()), |message| {
        let reason = format!("would spare no node: {message} Correct that condition, or remove it");
        Err(Invalid::new("selector", &selector.to_string(), reason))
    })
}

/// False for the keys whose values the parser checks.
const fn is_free_text(key: &NodeKey) -> bool {
    use Field::{
        Conductor, ConductorGroup, Driver, Lessee, Name, Owner, ResourceClass, Shard, Trait,
    };
    matches!(
        key,
        NodeKey::Extra(_)
            | NodeKey::Field(
                Conductor
                    | ConductorGroup
                    | Driver
                    | Lessee
                    | Name
                    | Owner
                    | ResourceClass
                    | Shard
                    | Trait
            )
    )
}

/// Names such as `wave1` and `wave2` resemble each other by design.
fn differ_in_numbers(one: &str, other: &str) -> bool {
    let is = |is_digit: bool, text: &str| -> String {
        text.chars().filter(|it| it.is_ascii_digit() == is_digit).collect()
    };
    is(false, one) == is(false, other) && is(true, one) != is(true, other)
}

/// The message for a key of `extra` that no node has, and whether it resembles one that is in use.
fn unknown_key(key: &NodeKey, specs: &[&NodeSpec]) -> Option<(String, bool)> {
    let NodeKey::Extra(path) = key else { return None };
    let exists = Requirement::any_of(key.clone(), Vec::new());
    if specs.iter().any(|spec| exists.holds(&spec.extra, |_| Vec::new())) {
        return None;
    }
    let mut known = BTreeSet::new();
    for (name, value) in specs.iter().flat_map(|spec| &*spec.extra) {
        known.insert(name.clone());
        let inner = Value::as_object(value).into_iter().flat_map(|it| it.keys());
        known.extend(inner.map(|it| format!("{name}.{it}")));
    }
    // Metal3's labels are one level deeper than users expect.
    let edits = |it: &str| {
        let inner = it.split_once('.').map_or(it, |it| it.1);
        let of = |it: &str| strsim::osa_distance(&it.to_lowercase(), &path.to_lowercase());
        of(it).min(of(inner))
    };
    let edits_max = if path.len() < LONG_KEY { 1 } else { 2 };
    let similar = known
        .into_iter()
        .filter(|it| it != path && edits(it) <= edits_max && !differ_in_numbers(it, path));
    let advice = similar.min_by_key(|it| edits(it)).map(|it| format!("; did you mean extra.{it}?"));
    let is_near_miss = advice.is_some();
    Some((format!("no node has the key {key}{}", advice.unwrap_or_default()), is_near_miss))
}

/// The message for a value that no node has, if it is a pattern or resembles one that is `used`.
fn mistyped_value(requirement: &Requirement, used: &BTreeSet<String>) -> Option<String> {
    let key = &requirement.key;
    requirement.values.iter().filter(|it| !used.contains(*it)).find_map(|value| {
        if value.contains(['*', '?']) {
            return Some(format!("no node has {key}={value}, and selectors have no wildcards."));
        }
        let meant = used.iter().find(|it| is_typo_of(&value.to_lowercase(), &it.to_lowercase()))?;
        Some(format!("no node has {key}={value}; did you mean {meant}?"))
    })
}

/// Whether they are equal, or one lacks a letter or has two swapped. Another letter in the same place
/// is no typing error, because values such as `team-a` and `team-b` are common.
fn is_typo_of(given: &str, meant: &str) -> bool {
    let is_replacement = strsim::hamming(given, meant) == Ok(1);
    given == meant
        || (given.len().max(meant.len()) >= LONG_VALUE
            && strsim::osa_distance(given, meant) == 1
            && !is_replacement
            && !differ_in_numbers(given, meant))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn spec(section: &str, key: &str, value: Value) -> NodeSpec {
        let mut spec = NodeSpec::default();
        let map = match section {
            "driver_info" => &mut spec.driver_info,
            "instance_info" => &mut spec.instance_info,
            "properties" => &mut spec.properties,
            _ => &mut spec.extra,
        };
        map.insert(key.to_owned(), value);
        spec
    }

    #[test]
    fn of_spec_names_the_key_that_was_meant() {
        let protection = "set properties.skip_block_devices instead";
        for (section, key, expected) in [
            ("properties", "expected_disk", "did you mean expected_disks?"),
            ("properties", "skip-block-devices", protection),
            ("driver_info", "skip_block_devices", protection),
            ("instance_info", "skip_block_device", protection),
            ("extra", "skip_block_devices", protection),
            ("properties", "redfish_address", "did you mean driver_info.redfish_address?"),
            ("properties", "boot_mode", "did you mean boot_mode in properties.capabilities?"),
        ] {
            let found = of_spec(&spec(section, key, json!([])));
            assert!(found.len() == 1 && found[0].ends_with(expected), "{key}: {found:?}");
        }
    }

    #[test]
    fn of_spec_names_a_value_that_cannot_be_used() {
        for (section, key, value) in [
            ("properties", "root_device", json!("/dev/sda")),
            ("properties", "root_device", json!({"serail": "A1"})),
            ("properties", "skip_block_devices", json!("[{serial: A1]")),
            ("properties", "skip_block_devices", json!([{"serail": "A1"}])),
            ("properties", "capabilities", json!("boot_mode:efi")),
            ("properties", "disk_wait_seconds", json!("soon")),
            ("driver_info", "fast_track", json!("maybe")),
        ] {
            let found = of_spec(&spec(section, key, value));
            assert!(found.len() == 1 && found[0].contains(key), "{key}: {found:?}");
        }
    }

    #[test]
    fn of_spec_accepts_ordinary_keys() {
        for (section, key, value) in [
            ("properties", "skip_block_devices", json!([{"serial": "A1"}])),
            ("properties", "colour", json!("red")),
            ("instance_info", "root_device", json!({"serial": "A1"})),
            ("extra", "system_uuid", json!("1")),
        ] {
            assert_eq!(of_spec(&spec(section, key, value)), Vec::<String>::new(), "{key}");
        }
    }

    #[test]
    fn unsupported_key_is_named_only_when_it_is_written() {
        let spec = spec("driver_info", "ilo_address", json!("a"));
        let count = |path: &str| unsupported_keys(&spec, &[path.to_owned()]).len();
        let paths = ["spec", "spec.driver_info.ilo_address", "spec.driver", "spec.owner"];
        assert_eq!(paths.map(count), [1, 1, 0, 0]);
    }

    #[test]
    fn of_selector_names_a_key_that_no_node_has() {
        let specs = [&spec("extra", "rack", json!("r1")), &NodeSpec::default()];
        let of = |text: &str| of_selector(&text.parse().unwrap(), &specs);
        assert_eq!(
            of("extra.rak!=r1"),
            ["no node has the key extra.rak; did you mean extra.rack?"]
        );
        assert_eq!(of("!extra.colour"), ["no node has the key extra.colour"]);
        assert!(of("extra.rack!=r9,owner!=a").is_empty());
    }

    #[test]
    fn check_selector_refuses_only_a_negated_near_miss() {
        let specs = [
            &spec("extra", "rack", json!("r1")),
            &spec("extra", "labels", json!({"zone": "a"})),
            &spec("extra", "wave1", json!("done")),
        ];
        let used = |_: &NodeKey| {
            ["r1", "prod", "team-a", "node10", "CUSTOM_PROD"].map(String::from).into()
        };
        for (text, is_refused) in [
            ("extra.rak!=r1", true),
            ("!extra.Rack", true),
            ("extra.racks notin (r1,r2)", true),
            ("extra.zone!=a", true),
            ("extra.rack!=R1", true),
            ("extra.rack!=prd", true),
            ("resource_class!=Prod", true),
            ("owner notin (r1,Team-A)", true),
            ("trait!=CUSTOM_PRDO", true),
            ("name!=\"node*\"", true),
            ("extra.rak=r1", false),
            ("resource_class=Prod", false),
            ("extra.keep!=true", false),
            ("extra.rack!=r2", false),
            ("!extra.wave2", false),
            ("owner!=team-b", false),
            ("name notin (node1,node01,node100)", false),
            ("state!=active", false),
        ] {
            let checked = check_selector(&text.parse().unwrap(), &specs, used);
            assert_eq!(checked.is_err(), is_refused, "{text}: {checked:?}");
        }
    }

    #[test]
    fn only_true_and_any_ask_for_protected_nodes() {
        for (text, expected) in [
            ("protected", true),
            ("protected=any", true),
            ("protected!=false", true),
            ("protected=false", false),
            ("!protected", false),
            ("state=active", false),
        ] {
            assert_eq!(
                text.parse::<Selector>().unwrap().asks_for(Field::Protected),
                expected,
                "{text}"
            );
        }
    }
}
