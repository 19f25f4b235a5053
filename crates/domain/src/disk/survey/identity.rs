//! Recognizes a disk in the listing of another boot.
//!
//! Two descriptions are of one disk only if an id agrees and nothing contradicts. A placeholder, or
//! a value that two disks of a listing share, is no id. Disks without an id are told apart by size,
//! model and physical position, and never by their kernel name.
//!
//! `decide` calls [`recognize`] and [`describing_hints`], so a change to them needs a feature
//! level.

use crate::disk::selection::{Hints, selected};
use crate::inspection::Disk;

/// Values that USB bridges and cheap drives ship with, normalized. For others, see [`normalized`].
const PLACEHOLDERS: [&str; 11] = [
    "0100000000000000",
    "0123456789",
    "0123456789ab",
    "0123456789abcde",
    "0123456789abcdef",
    "1234567890",
    "123456789abc",
    "3001237923792379",
    "5000000000000000",
    "none",
    "unknown",
];

/// The result of a search for a disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recognized {
    /// The index of the disk.
    At(usize),
    /// The indexes of disks that cannot be told from it, or from each other.
    AnyOf(Vec<usize>),
    /// The listing lacks it.
    Missing,
}

fn letters(text: &str) -> String {
    text.chars().filter(char::is_ascii_alphanumeric).map(|it| it.to_ascii_lowercase()).collect()
}

/// `None` for a placeholder.
fn normalized(id: &str) -> Option<String> {
    let id = letters(id);
    let is_filler = id.chars().all(|it| it == '0')
        || (id.len() >= 8 && id.chars().all(|it| id.starts_with(it)));
    (!is_filler && !PLACEHOLDERS.contains(&id.as_str())).then_some(id)
}

pub(super) fn wwn(disk: &Disk) -> Option<String> {
    let wwn = disk.wwn.trim().to_ascii_lowercase();
    let digits = ["0x", "naa.", "eui."].iter().find_map(|prefix| wwn.strip_prefix(prefix));
    normalized(digits.unwrap_or(&wwn))
}

/// udev gives a SCSI disk its WWN as the serial number, which says nothing about the real one.
pub(super) fn serial(disk: &Disk) -> Option<String> {
    let serial = normalized(&disk.serial)?;
    let is_wwn = wwn(disk).is_some_and(|wwn| wwn.len() >= 16 && serial.contains(&wwn));
    (!is_wwn).then_some(serial)
}

type Id = fn(&Disk) -> Option<String>;

const IDS: [Id; 2] = [wwn, serial];

/// The disk's id of this kind, unless two disks of the listing have it.
fn own(id: Id, disk: &Disk, listing: &[Disk]) -> Option<String> {
    let value = id(disk)?;
    (listing.iter().filter(|it| id(it).as_ref() == Some(&value)).count() < 2).then_some(value)
}

/// Whether the WWN has the format NAA 6, which RAID controllers and SANs give to their volumes.
#[must_use]
pub fn is_volume(disk: &Disk) -> bool {
    disk.wwn.starts_with("0x6")
}

pub(super) fn is_array(disk: &Disk) -> bool {
    disk.name.starts_with("/dev/md")
}

/// The name of an array is stored in it, and does not depend on the order of detection.
fn position(disk: &Disk) -> Option<&str> {
    let position = if is_array(disk) { &disk.name } else { &disk.by_path };
    (!position.is_empty()).then_some(position)
}

/// Tools truncate such values, or prefix them with the vendor or the model.
fn is_respelled(one: &str, other: &str) -> bool {
    one.contains(other) || other.contains(one)
}

/// Whether the ids prove that these are two disks. WWNs of different lengths have different forms.
pub(super) fn has_other_ids(earlier: &Disk, now: &Disk) -> bool {
    let wwns = wwn(earlier).zip(wwn(now)).filter(|(one, other)| one.len() == other.len());
    let has_same_wwn = wwns.as_ref().is_some_and(|(one, other)| one == other);
    let serials = serial(earlier).zip(serial(now));
    (wwns.is_some() && !has_same_wwn)
        || serials.is_some_and(|(one, other)| {
            if has_same_wwn { !is_respelled(&one, &other) } else { one != other }
        })
}

fn agrees(id: Id, earlier: &Disk, now: &Disk) -> bool {
    id(earlier).is_some() && id(earlier) == id(now)
}

fn contradicts(earlier: &Disk, now: &Disk) -> bool {
    // A volume of a RAID controller or a SAN can be expanded.
    let has_grown = agrees(wwn, earlier, now) && now.size_bytes > earlier.size_bytes;
    let has_other_model = !is_respelled(&letters(&earlier.model), &letters(&now.model))
        && !IDS.iter().all(|id| agrees(*id, earlier, now));
    has_other_ids(earlier, now)
        || (now.size_bytes != earlier.size_bytes && !has_grown)
        || has_other_model
        || is_array(earlier) != is_array(now)
}

pub(super) fn has_same_own_id(disk: &Disk, earlier: &[Disk], other: &Disk, now: &[Disk]) -> bool {
    IDS.iter().any(|id| own(*id, disk, earlier).is_some_and(|it| own(*id, other, now) == Some(it)))
}

/// Finds `disk`, which was seen among the `earlier` disks, in another listing.
#[must_use]
pub fn recognize(disk: &Disk, earlier: &[Disk], now: &[Disk]) -> Recognized {
    let possible = (0..now.len()).filter(|index| !contradicts(disk, &now[*index]));
    let by_id = |index: &usize| has_same_own_id(disk, earlier, &now[*index], now);
    if let Some(index) = possible.clone().find(by_id) {
        return Recognized::At(index);
    }
    let has_no_id = IDS.iter().all(|id| own(*id, disk, earlier).is_none());
    let is_alike = |other: &Disk| {
        !contradicts(disk, other)
            && other.size_bytes == disk.size_bytes
            && (has_no_id || IDS.iter().any(|id| agrees(*id, disk, other)))
    };
    let is_another = |other: &Disk| {
        earlier.iter().any(|it| has_same_own_id(it, earlier, other, now) && !same_ids(it, disk))
    };
    let alike: Vec<_> =
        possible.filter(|index| is_alike(&now[*index]) && !is_another(&now[*index])).collect();
    let had_twin = earlier.iter().filter(|it| is_alike(it) && same_ids(it, disk)).count() > 1;
    let in_place =
        |index: &&usize| position(disk).is_some_and(|it| position(&now[**index]) == Some(it));
    match (&alike[..], alike.iter().find(in_place)) {
        (_, Some(index)) => Recognized::At(*index),
        ([index], None) if !had_twin => Recognized::At(*index),
        ([_, _, ..], None) if position(disk).is_none() => Recognized::AnyOf(alike),
        (_, None) => Recognized::Missing,
    }
}

fn same_ids(one: &Disk, other: &Disk) -> bool {
    IDS.iter().all(|id| id(one) == id(other))
}

/// Agents differ in the ids that they can read, and in their spelling of models.
fn may_be(earlier: &Disk, now: &Disk) -> bool {
    let has_id = |disk: &Disk| IDS.iter().any(|id| id(disk).is_some());
    let has_lost_id = has_id(earlier) && !has_id(now);
    let has_model = !earlier.model.is_empty() && !now.model.is_empty();
    let is_alike =
        is_respelled(&letters(&earlier.model), &letters(&now.model)) && (has_model || !has_lost_id);
    now.size_bytes == earlier.size_bytes
        && is_array(now) == is_array(earlier)
        && !has_other_ids(earlier, now)
        && (is_alike || IDS.iter().any(|id| agrees(*id, earlier, now)))
}

/// For each of the `earlier` disks, its index in `now`. No index occurs twice.
///
/// Disks that cannot be recognized are paired by size and model, unless their ids differ. That is
/// enough to tell that none is missing, but not to choose one for writing.
#[must_use]
pub fn pair(earlier: &[Disk], now: &[Disk]) -> Vec<Option<usize>> {
    let mut pairs: Vec<Option<usize>> = Vec::new();
    for disk in earlier {
        pairs.push(match recognize(disk, earlier, now) {
            Recognized::At(index) if !pairs.contains(&Some(index)) => Some(index),
            Recognized::At(_) | Recognized::AnyOf(_) | Recognized::Missing => None,
        });
    }
    for (at, disk) in earlier.iter().enumerate() {
        let fits = |index: &usize| !pairs.contains(&Some(*index)) && may_be(disk, &now[*index]);
        let found = pairs[at].or_else(|| (0..now.len()).find(fits));
        pairs[at] = found;
    }
    pairs
}

/// The `earlier` disks that `now` lacks.
#[must_use]
pub fn missing(earlier: &[Disk], now: &[Disk]) -> Vec<Disk> {
    let pairs = earlier.iter().zip(pair(earlier, now));
    pairs.filter(|(_, index)| index.is_none()).map(|(disk, _)| disk.clone()).collect()
}

/// Whether the sizes differ by no more than a BMC's rounding.
#[must_use]
pub const fn has_similar_size(one: &Disk, other: &Disk) -> bool {
    one.size_bytes.abs_diff(other.size_bytes) <= other.size_bytes / 100
}

/// A hint that selects the disk by an id that no other disk of the listing has.
#[must_use]
pub fn id_hint(disk: &Disk, listing: &[Disk]) -> Option<(String, String)> {
    let mut identified = disk.clone();
    if own(wwn, disk, listing).is_none() {
        identified.wwn.clear();
    }
    if own(serial, disk, listing).is_none() {
        identified.serial.clear();
    }
    identified.id_hint()
}

/// Hints that hold for the disk in every boot: its id, or else its size and, if another disk of the
/// listing has that too, its model and position.
#[must_use]
pub fn describing_hints(disk: &Disk, listing: &[Disk]) -> Hints {
    if let Some(id) = id_hint(disk, listing) {
        return [id].into();
    }
    let mut hints = Hints::new();
    let others = [
        ("size", (disk.size_bytes >> 30).to_string()),
        ("by_path", disk.by_path.clone()),
        ("model", disk.model.clone()),
    ];
    for (name, value) in others.into_iter().filter(|it| !["", "0"].contains(&it.1.as_str())) {
        hints.insert(name.to_owned(), value);
        if selected(&hints, listing).len() < 2 {
            break;
        }
    }
    hints
}

/// The most stable hints that select `disk`, and no other disk of the listing.
#[must_use]
pub fn stable_hints(disk: &Disk, listing: &[Disk]) -> Hints {
    let others = [
        ("by_path", disk.by_path.clone()),
        ("size", (disk.size_bytes >> 30).to_string()),
        ("name", disk.name.clone()),
    ];
    let others = others.into_iter().filter(|(_, value)| !["", "0"].contains(&value.as_str()));
    let others = others.map(|(name, value)| (name.to_owned(), value));
    let mut hints = Hints::new();
    for hint in id_hint(disk, listing).into_iter().chain(others) {
        hints.extend([hint]);
        if selected(&hints, listing).iter().all(|it| *it == disk) {
            break;
        }
    }
    hints
}
