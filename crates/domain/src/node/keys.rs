//! The keys of `driver_info`, `instance_info` and `properties` that have a meaning here or in
//! Ironic.
//!
//! The table is `keys.tsv`. `docs/reference/node-keys.md` is generated from it.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::Value;

use super::{NodeSpec, safety_key_like};
use crate::boot::capabilities;
use crate::model::json::{JsonMap, parse_bool, text_of};
use crate::network::is_network_key;

/// A shorter key is too likely to resemble an unrelated one.
const NEAR_MISS_CHARACTERS_MIN: usize = 8;

/// Maximum edit distance at which a key counts as a misspelling of a known one.
const NEAR_MISS_EDITS_MAX: usize = 2;

/// The level of support for a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// It has its documented effect.
    Honoured,
    /// It has no effect, and `validate` reports it.
    Unsupported,
    /// It has no effect, and needs none.
    Harmless,
}

/// A row of the table.
#[derive(Debug, Clone, Copy)]
pub struct Key {
    /// `driver_info`, `instance_info`, `properties` or `capabilities`.
    pub section: &'static str,
    /// The key, or a prefix followed by `*`.
    pub name: &'static str,
    /// Its level of support.
    pub support: Support,
    /// The hardware type that reads it; empty for all.
    pub hardware_type: &'static str,
    /// Comma-separated values of an unsupported key that mean the same as leaving it out.
    pub harmless_values: &'static str,
    /// Its effect, or the alternative to it.
    pub note: &'static str,
}

fn rows() -> impl Iterator<Item = [&'static str; 7]> {
    include_str!("keys.tsv").lines().skip(1).map(|line| {
        let columns: Vec<_> = line.split('\t').collect();
        columns.try_into().unwrap_or_else(|_| panic!("a row of keys.tsv has 7 columns: {line}"))
    })
}

/// Whether the table calls this key a secret; `None` if it has no row of that exact name.
pub(crate) fn is_listed_as_secret(key: &str) -> Option<bool> {
    static SECRETS: LazyLock<BTreeMap<&str, bool>> = LazyLock::new(|| {
        let entries = rows().filter_map(|[_, name, _, secret, ..]| match secret {
            "yes" => Some((name, true)),
            "no" => Some((name, false)),
            "by name" => None,
            other => panic!("keys.tsv has `{other}` in the column `secret`"),
        });
        entries.collect()
    });
    SECRETS.get(key).copied()
}

/// Whether the key is a probable misspelling of a secret one, such as `redfish_pasword`.
pub(crate) fn resembles_secret(key: &str) -> bool {
    static SECRETS: LazyLock<Vec<&str>> =
        LazyLock::new(|| rows().filter(|it| it[3] == "yes").map(|it| it[1]).collect());
    let mut similar =
        SECRETS.iter().filter(|it| it.len().abs_diff(key.len()) <= NEAR_MISS_EDITS_MAX);
    similar.any(|it| strsim::osa_distance(it, &key.to_ascii_lowercase()) <= NEAR_MISS_EDITS_MAX)
}

/// All keys.
pub static KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| {
    let row = |columns: [&'static str; 7]| {
        let [section, name, support, _, hardware_type, harmless_values, note] = columns;
        let support = match support {
            "honoured" => Support::Honoured,
            "unsupported" => Support::Unsupported,
            "harmless" => Support::Harmless,
            other => panic!("keys.tsv has the unknown support `{other}`"),
        };
        Key { section, name, support, hardware_type, harmless_values, note }
    };
    rows().map(row).collect()
});

/// A key of a node that does not have the effect that its author expects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyProblem {
    /// The interface whose validation reports it.
    pub interface: &'static str,
    /// The key and the remedy. Never the value, which may be a secret.
    pub message: String,
}

/// A [`KeyProblem`], with the key's name if the key is known and unsupported.
pub(crate) struct KeyFinding {
    pub(crate) unsupported: Option<String>,
    pub(crate) problem: KeyProblem,
}

enum Defect {
    Unsupported { note: &'static str },
    Misspelt { meant: &'static str },
}

/// The node's unsupported keys, and those that are probably misspelt.
#[must_use]
pub fn key_problems(spec: &NodeSpec) -> Vec<KeyProblem> {
    key_findings(spec).into_iter().map(|finding| finding.problem).collect()
}

pub(crate) fn key_findings(spec: &NodeSpec) -> Vec<KeyFinding> {
    let mut problems = Vec::new();
    let mut check = |section: &str, path: &str, map: &JsonMap| {
        for (name, value) in map {
            if section == "instance_info" && is_own_interface(spec, name, value) {
                continue;
            }
            let has_no_effect = section == "driver_info"
                && is_network_key(name)
                && spec.network_backend().is_none()
                && text_of(value).is_some();
            let unused = has_no_effect.then_some(Defect::Unsupported {
                note: "the network interface `noop` moves no ports",
            });
            let Some(defect) = unused.or_else(|| defect(section, name, value)) else { continue };
            let (unsupported, text) = match defect {
                Defect::Unsupported { note } => {
                    (Some(name.clone()), format!("is not supported: {note}"))
                }
                Defect::Misspelt { meant } => {
                    (None, format!("is not a known key; did you mean {meant}?"))
                }
            };
            let interface = match section {
                "driver_info" if name.starts_with(&spec.driver) => "power",
                "driver_info" => "boot",
                _ => "deploy",
            };
            let problem = KeyProblem { interface, message: format!("{path}.{name} {text}") };
            problems.push(KeyFinding { unsupported, problem });
        }
    };
    check("driver_info", "driver_info", &spec.driver_info);
    for (section, map) in [("instance_info", &spec.instance_info), ("properties", &spec.properties)]
    {
        check(section, section, map);
        let path = format!("{section}.capabilities");
        check("capabilities", &path, &capabilities(map).unwrap_or_default());
    }
    problems
}

/// The keys that have no effect in their section, and that probably belong in another. Operators keep
/// notes of any name in `extra`.
pub(crate) fn misplaced_keys(spec: &NodeSpec) -> Vec<String> {
    let sections = [
        ("driver_info", &spec.driver_info),
        ("instance_info", &spec.instance_info),
        ("properties", &spec.properties),
    ];
    let is_unknown = |section, name| {
        !is_known(section, name)
            && nearest(section, name).is_none()
            && safety_key_like(name).is_none()
    };
    let mut found = Vec::new();
    for (section, map) in sections {
        for name in map.keys().filter(|it| is_unknown(section, it)) {
            let others = ["properties", "driver_info", "instance_info", "capabilities"].into_iter();
            let Some(key) = others.filter_map(|other| nearest(other, name)).next() else {
                continue;
            };
            let right = match key.section {
                "capabilities" => format!("{} in properties.capabilities", key.name),
                other => format!("{other}.{}", key.name),
            };
            found.push(format!("{section}.{name} has no effect; did you mean {right}?"));
        }
    }
    found
}

/// Whether the key has a meaning in this section.
pub(super) fn is_known(section: &str, name: &str) -> bool {
    row(section, name).is_some()
}

/// The row of a key, by its name or else by its longest prefix.
fn row(section: &str, name: &str) -> Option<&'static Key> {
    let keys = || KEYS.iter().filter(|key| key.section == section);
    let has_prefix = |key: &&Key| key.name.strip_suffix('*').is_some_and(|it| name.starts_with(it));
    let by_prefix = || keys().filter(has_prefix).max_by_key(|key| key.name.len());
    keys().find(|key| key.name == name).or_else(by_prefix)
}

/// The honoured key that has this name, or nearly so.
fn nearest(section: &str, name: &str) -> Option<&'static Key> {
    let lower = name.trim().to_ascii_lowercase();
    KEYS.iter()
        .filter(|key| key.section == section && key.support == Support::Honoured)
        .filter(|key| key.name.len() >= NEAR_MISS_CHARACTERS_MIN)
        .filter(|key| key.name.len().abs_diff(lower.len()) <= NEAR_MISS_EDITS_MAX)
        .map(|key| (strsim::osa_distance(key.name, &lower), key))
        .min_by_key(|(edits, key)| (*edits, key.name))
        .filter(|(edits, _)| *edits <= NEAR_MISS_EDITS_MAX)
        .map(|(_, key)| key)
}

fn defect(section: &str, name: &str, value: &Value) -> Option<Defect> {
    match row(section, name) {
        Some(key) => (key.support == Support::Unsupported && !key.is_harmless(value))
            .then(|| Defect::Unsupported { note: key.note.trim_end_matches('.') }),
        None if safety_key_like(name).is_some() => None,
        None => nearest(section, name).map(|key| Defect::Misspelt { meant: key.name }),
    }
}

impl Key {
    fn is_harmless(&self, value: &Value) -> bool {
        let text = text_of(value).filter(|text| text != "[]" && text != "{}");
        let Some(text) = text else { return true };
        self.harmless_values.split(',').any(|harmless| {
            harmless.eq_ignore_ascii_case(&text)
                || harmless.parse::<f64>().is_ok_and(|number| text.parse() == Ok(number))
                || parse_bool(harmless).is_some_and(|flag| parse_bool(&text) == Some(flag))
        })
    }
}

/// Whether the key only repeats the node's own choice of an interface.
fn is_own_interface(spec: &NodeSpec, name: &str, value: &Value) -> bool {
    match name.strip_suffix("_interface") {
        Some("boot") => *value == spec.boot_interface_name(),
        Some(kind) => *value == spec.interface(kind),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn problems(driver_info: &Value, properties: &Value) -> Vec<String> {
        let object = |value: &Value| value.as_object().cloned().unwrap();
        let (driver_info, properties) = (object(driver_info), object(properties));
        let spec = NodeSpec { driver_info, properties, ..NodeSpec::default() };
        key_problems(&spec).into_iter().map(|problem| problem.message).collect()
    }

    #[test]
    fn rows_of_one_name_agree_on_whether_it_is_secret() {
        for [_, name, _, secret, ..] in rows() {
            let expected = (!name.ends_with('*')).then_some(secret == "yes");
            assert_eq!(is_listed_as_secret(name), expected, "{name}");
        }
    }

    #[test]
    fn key_problems_suggests_known_key_for_misspelling() {
        let found = problems(&json!({"redfish_adress": "x"}), &json!({"expected_disk": 2}));
        assert_eq!(
            found,
            [
                "driver_info.redfish_adress is not a known key; did you mean redfish_address?",
                "properties.expected_disk is not a known key; did you mean expected_disks?",
            ]
        );
    }

    #[test]
    fn key_problems_reports_unsupported_keys_without_values() {
        let found = problems(&json!({"agent_verify_ca": "c0ffee", "ilo_address": "x"}), &json!({}));
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found.iter().all(|it| it.contains("is not supported") && !it.contains("c0ffee")));
    }

    #[test]
    fn key_problems_accepts_defaults_and_free_form_keys() {
        let driver_info = json!({
            "ipmi_protocol_version": 2, "force_persistent_boot_device": "Default",
            "external_http_url": null, "ipmi_force_boot_device": "no", "rack": 7,
        });
        let properties = json!({"capabilities": "disk_label:gpt,cpu_vt:true", "colour": "red"});
        assert_eq!(problems(&driver_info, &properties), Vec::<String>::new());
    }
}
