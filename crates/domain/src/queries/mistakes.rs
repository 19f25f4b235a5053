//! The likely mistakes in what users write: keys, sections and values of a node, and selectors.
//!
//! They are warnings. Ironic stores any key and value, and its clients write a node in several
//! steps.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::model::erasure::ErasePolicy;
use crate::model::node::{
    BootRequest, DiskHints, DiskPolicy, NodeSpec, StaticNetwork, key_findings, misplaced_keys,
};
use crate::model::selector::{NodeKey, Requirement, Selector};

/// The most edits by which a key of `extra` is suggested for another.
const EDITS_MAX: usize = 2;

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
        spec.fast_track().err(),
        spec.kexec().err(),
        spec.kexec_timeout().err(),
        spec.boots_ramdisk_once().err(),
        spec.has_external_boot_server().err(),
    ];
    let invalid: BTreeSet<_> = invalid.into_iter().flatten().map(|it| it.to_string()).collect();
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
    let mut warnings = Vec::new();
    for Requirement { key, .. } in &selector.requirements {
        let NodeKey::Extra(path) = key else { continue };
        let exists = Requirement::any_of(key.clone(), Vec::new());
        if specs.iter().any(|spec| exists.holds(&spec.extra, |_| Vec::new())) {
            continue;
        }
        let mut known = BTreeSet::new();
        for (name, value) in specs.iter().flat_map(|spec| &spec.extra) {
            known.insert(name.clone());
            let inner = Value::as_object(value).into_iter().flat_map(|it| it.keys());
            known.extend(inner.map(|it| format!("{name}.{it}")));
        }
        let edits = |it: &str| strsim::osa_distance(&it.to_lowercase(), &path.to_lowercase());
        let nearest =
            known.into_iter().filter(|it| edits(it) <= EDITS_MAX).min_by_key(|it| edits(it));
        let advice = nearest.map(|it| format!("; did you mean extra.{it}?")).unwrap_or_default();
        warnings.push(format!("no node has the key {key}{advice}"));
    }
    warnings.dedup();
    warnings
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
        let protection = "did you mean properties.skip_block_devices?";
        for (section, key, expected) in [
            ("properties", "skip_block_device", "did you mean skip_block_devices?"),
            ("properties", "skip-block-devices", "did you mean skip_block_devices?"),
            ("driver_info", "skip_block_devices", protection),
            ("instance_info", "skip_block_device", protection),
            ("extra", "skip_block_devices", protection),
            ("properties", "redfish_address", "did you mean driver_info.redfish_address?"),
            ("properties", "automated_clean", "did you mean the field automated_clean?"),
            ("extra", "protected", "did you mean the field protected?"),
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
}
