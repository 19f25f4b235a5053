//! The keys and fields that keep data safe, and the near misses of their names.
//!
//! Ironic stores any key. One that only resembles a protection protects nothing, so it is refused
//! when it is written, and one that is stored already stops the work that writes disks.

use serde_json::Value;

use super::NodeSpec;
use super::keys::is_known;
use crate::model::Invalid;

struct SafetyKey {
    /// Its name, and those of other products.
    names: &'static [&'static str],
    /// The place in which it has its effect.
    right: &'static str,
    /// Operators keep notes of any name in `extra`, where only the keys for disks count.
    counts_in_extra: bool,
}

const fn key(
    names: &'static [&'static str],
    right: &'static str,
    counts_in_extra: bool,
) -> SafetyKey {
    SafetyKey { names, right, counts_in_extra }
}

const KEYS: [SafetyKey; 6] = [
    key(&["skip_block_devices", "skip_devices"], "properties.skip_block_devices", true),
    key(&["root_device", "root_device_hints"], "properties.root_device", true),
    key(&["erase_minimum_level"], "properties.erase_minimum_level", false),
    key(&["observe_only"], "driver_info.observe_only", false),
    key(
        &["automated_clean", "automated_cleaning", "automated_cleaning_mode"],
        "the field automated_clean",
        false,
    ),
    key(&["protected"], "the field protected", false),
];

/// Names shorter than this resemble another only within one edit, and longer ones within two.
const LONG_NAME: usize = 12;

fn letters(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).map(|it| it.to_ascii_lowercase()).collect()
}

/// A name that is written as a path, such as `properties.root_device`, is one key too.
fn resembled(name: &str) -> Option<&'static SafetyKey> {
    resembled_by_word(name).or_else(|| name.split(['.', '/', '[']).find_map(resembled_by_word))
}

fn resembled_by_word(name: &str) -> Option<&'static SafetyKey> {
    let given = letters(name);
    let is_near = |known: &&str| {
        let known = letters(known);
        let edits_max = if known.len() < LONG_NAME { 1 } else { 2 };
        given.len().abs_diff(known.len()) <= edits_max
            && strsim::osa_distance(&known, &given) <= edits_max
    };
    // A boot device is another thing than a root device.
    KEYS.iter().find(|it| it.names.iter().any(is_near)).filter(|_| !given.starts_with("boot"))
}

/// The place of the key or field that keeps data safe, and that has this name or nearly so.
#[must_use]
pub fn safety_key_like(name: &str) -> Option<&'static str> {
    resembled(name).map(|it| it.right)
}

/// The refusal for a key that has no effect in its section, and resembles one that keeps data safe.
pub(crate) fn near_miss(section: &str, name: &str) -> Option<Invalid> {
    let meant = resembled(name).filter(|it| it.counts_in_extra || section != "extra")?;
    let advice = match name.contains('.') && name == meant.right {
        true => format!("give its name without `{}.`", name.split('.').next()?),
        false => format!("set {} instead", meant.right),
    };
    let reason = format!("has no effect; remove it, and {advice}");
    (!is_known(section, name)).then(|| Invalid::new(&format!("{section}.{name}"), "", reason))
}

impl NodeSpec {
    /// The keys that have no effect where they are, and that resemble a key which keeps data safe.
    pub(crate) fn near_misses(&self) -> impl Iterator<Item = Invalid> + '_ {
        let sections = [
            ("driver_info", &self.driver_info),
            ("instance_info", &self.instance_info),
            ("properties", &self.properties),
            ("extra", &self.extra),
        ];
        let keys = sections.into_iter().flat_map(|(section, map)| {
            map.iter().filter(|it| *it.1 != Value::Null).map(move |(name, _)| (section, name))
        });
        keys.filter_map(|(section, name)| near_miss(section, name))
    }

    /// Refuses a near miss that `before` does not have.
    pub(crate) fn check_near_misses(&self, before: &Self) -> Result<(), Invalid> {
        let is_new = |miss: &Invalid| before.near_misses().all(|it| it.field != miss.field);
        self.near_misses().find(is_new).map_or(Ok(()), |it| Err(it.under("spec")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn misses(section: &str, name: &str) -> Vec<String> {
        let mut spec = NodeSpec::default();
        let map = match section {
            "driver_info" => &mut spec.driver_info,
            "instance_info" => &mut spec.instance_info,
            "properties" => &mut spec.properties,
            _ => &mut spec.extra,
        };
        map.insert(name.to_owned(), true.into());
        spec.near_misses().map(|it| it.to_string()).collect()
    }

    #[test]
    fn near_misses_name_the_key_that_was_meant() {
        for (section, name, meant) in [
            ("properties", "skip_block_device", "properties.skip_block_devices"),
            ("properties", "skipBlockDevices", "properties.skip_block_devices"),
            ("properties", "Skip-Block-Devices ", "properties.skip_block_devices"),
            ("driver_info", "skip_block_devices", "properties.skip_block_devices"),
            ("instance_info", "skip_block_devices", "properties.skip_block_devices"),
            ("extra", "skip_blok_devices", "properties.skip_block_devices"),
            ("extra", "root_device", "properties.root_device"),
            ("properties", "rootDeviceHints", "properties.root_device"),
            ("driver_info", "erase_minimum_level", "properties.erase_minimum_level"),
            ("properties", "observe_only", "driver_info.observe_only"),
            ("driver_info", "observ_only", "driver_info.observe_only"),
            ("properties", "automated_clean", "the field automated_clean"),
            ("driver_info", "protected", "the field protected"),
            ("properties", "properties.skip_block_devices", "without `properties.`"),
            ("driver_info", "driver_info.observe_only", "without `driver_info.`"),
            ("properties", "skip_block_devices.serial", "set properties.skip_block_devices"),
            ("properties", "skip_block_devices[0]", "set properties.skip_block_devices"),
            ("properties", "root_device/serial", "set properties.root_device"),
        ] {
            let found = misses(section, name);
            assert!(found.len() == 1 && found[0].contains(meant), "{section}.{name}: {found:?}");
        }
    }

    #[test]
    fn right_and_unrelated_keys_are_no_near_misses() {
        for (section, name) in [
            ("properties", "skip_block_devices"),
            ("properties", "erase_block_devices"),
            ("instance_info", "root_device"),
            ("driver_info", "observe_only"),
            ("extra", "protected"),
            ("extra", "boot_device"),
            ("extra", "block_devices"),
            ("properties", "project"),
            ("instance_info", "root_gb"),
        ] {
            assert_eq!(misses(section, name), Vec::<String>::new(), "{section}.{name}");
        }
    }
}
