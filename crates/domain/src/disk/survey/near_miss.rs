//! The entries of `skip_block_devices` that match no disk, and would with a common mistake corrected.
//! An entry that resembles no disk may be meant for other machines of a fleet.

use serde_json::json;

use super::Survey;
use crate::disk::DiskPolicy;
use crate::disk::selection::{Hints, selected};
use crate::inspection::Disk;
use crate::model::{Problem, Reason};

const GIB: u64 = 1 << 30;
const GB: u64 = 1_000_000_000;
const TB: u64 = 1000 * GB;

/// The units in which tools show the size of a disk, from bytes and sectors on.
const UNITS: [u64; 7] = [1, 512, 1 << 10, 1_000_000, 1 << 20, GB, GIB];

/// A shorter model is part of too many others.
const MODEL_CHARACTERS_MIN: usize = 4;

/// The disks that the entry would match with its size in another unit, or its model or vendor as a
/// part of theirs.
#[must_use]
pub fn resembled(entry: &Hints, survey: &Survey) -> Vec<Disk> {
    let disks = survey.plain_disks();
    if !selected(entry, &disks).is_empty() {
        return Vec::new();
    }
    disks.into_iter().filter(|disk| resembles(entry, disk)).collect()
}

fn resembles(entry: &Hints, disk: &Disk) -> bool {
    // Tools differ in spaces and underscores, and users add wildcards.
    let letters = |text: &str| text.to_lowercase().replace(|it: char| !it.is_alphanumeric(), "");
    let is_part =
        |part: &str, whole: &str| part.len() >= MODEL_CHARACTERS_MIN && whole.contains(part);
    // A SATA disk has the vendor `ATA`, and its maker's name in the model.
    let label = format!("{} {}", disk.vendor, disk.model);
    let is_in_label = |value: &str| {
        let (given, own) = (words(value), words(&label));
        !given.is_empty() && given.iter().all(|it| own.contains(it))
    };
    let is_name = |value: &str| {
        let (given, own) = (letters(value), letters(&disk.model));
        let has_operator =
            ["<", "s=", "s!", "s<", "s>"].iter().any(|it| value.trim().starts_with(it));
        !has_operator && (is_part(&given, &own) || is_part(&own, &given) || is_in_label(value))
    };
    let is_size = |value: &str| {
        let is_in = |unit: u64, given| {
            (disk.size_bytes / unit..=disk.size_bytes.div_ceil(unit)).contains(&given)
        };
        let terabytes = disk.size_bytes.saturating_add(TB / 2) / TB;
        value.trim().parse().is_ok_and(|given: u64| {
            (given > 0 && given == terabytes) || UNITS.iter().any(|unit| is_in(*unit, given))
        })
    };
    let mut entry = entry.clone();
    entry.retain(|name, value| match name.as_str() {
        "model" | "vendor" => !is_name(value),
        "size" => !is_size(value),
        _ => true,
    });
    let gigabytes = [disk.size_bytes / GB, (disk.size_bytes + GB / 2) / GB];
    let sizes = gigabytes.map(|it| it.saturating_mul(GIB)).into_iter().chain([disk.size_bytes]);
    let variants: Vec<_> = sizes.map(|size_bytes| Disk { size_bytes, ..disk.clone() }).collect();
    entry.is_empty() || !selected(&entry, &variants).is_empty()
}

fn words(text: &str) -> Vec<String> {
    let words = text.split(|it: char| !it.is_alphanumeric()).filter(|it| !it.is_empty());
    words.map(str::to_lowercase).collect()
}

/// The refusal for the first entry that resembles a disk which nothing else protects.
#[must_use]
pub fn check(policy: &DiskPolicy, survey: &Survey) -> Option<Problem> {
    policy.skip.iter().find_map(|entry| {
        let disk = resembled(entry, survey).into_iter().find(|it| !policy.skips(it))?;
        let message = format!(
            "properties.skip_block_devices protects {}, which matches no disk but resembles {disk}: \
             its size is {} GiB, its vendor is `{}`, and its whole model is `{}`. Correct the entry, or remove it",
            json!(entry),
            disk.size_bytes / GIB,
            disk.vendor,
            disk.model
        );
        Some(Problem::new(Reason::ProtectedDiskMissing, message))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_resembles_a_disk_by_gigabytes_or_a_part_of_its_model() {
        let model = "SAMSUNG MZ7L3480".to_owned();
        let disk = Disk { size_bytes: 480_103_981_056, model, ..Disk::default() };
        for (entry, expected) in [
            (json!({"size": "480"}), true),
            (json!({"size": ">= 450"}), true),
            (json!({"size": "480103981056"}), true),
            (json!({"size": "457862"}), true),
            (json!({"size": "448"}), true),
            (json!({"size": "449"}), false),
            (json!({"model": "SAMSUNG_MZ7L3480"}), true),
            (json!({"model": "Samsung*"}), true),
            (json!({"model": "mz7l3480"}), true),
            (json!({"model": "ATA SAMSUNG MZ7L3480", "size": "480"}), true),
            (json!({"model": "MZ7L3480", "size": "960"}), false),
            (json!({"model": "s== MZ7L3480"}), false),
            (json!({"model": "DELLBOSS VD"}), false),
            (json!({"size": ">= 1000"}), false),
        ] {
            let hints = serde_json::from_value(entry.clone()).unwrap();
            assert_eq!(resembles(&hints, &disk), expected, "{entry}");
        }
    }

    #[test]
    fn entry_resembles_a_disk_by_terabytes_or_the_words_on_its_label() {
        let (vendor, model) = ("ATA".to_owned(), "Samsung SSD 870 EVO 4TB".to_owned());
        let disk = Disk { size_bytes: 4_000_787_030_016, vendor, model, ..Disk::default() };
        for (entry, expected) in [
            (json!({"size": "4"}), true),
            (json!({"size": "8"}), false),
            (json!({"vendor": "Samsung"}), true),
            (json!({"vendor": "NetApp"}), false),
            (json!({"model": "870"}), true),
            (json!({"model": "Samsung 870 EVO"}), true),
            (json!({"model": "Samsung 860 EVO"}), false),
        ] {
            let hints = serde_json::from_value(entry.clone()).unwrap();
            assert_eq!(resembles(&hints, &disk), expected, "{entry}");
        }
    }
}
