//! The identity of machines: which physical machine a node stands for.
//!
//! The BMC and the agent each report a [`SystemIdentity`], whose placeholder values are ignored. A
//! node keeps the first one that it learns, and a different board stops its work until an operator
//! accepts it. Of several nodes for one machine, only the holder may act on it.

mod bmc_target;
pub(crate) mod decide;
pub(crate) mod fold;
mod machine;
pub mod queries;
pub mod rules;

use std::fmt;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub(crate) use self::bmc_target::BmcTarget;
pub use self::machine::{
    Architecture, BootChangeCause, Duplicate, Machine, MachineFact, MachineHealth, MachineModel,
    StagedImage,
};

/// UUIDs that firmware vendors ship in every board whose maker did not set one.
const PLACEHOLDER_UUIDS: [u128; 4] = [
    // Dell, for a blank service tag.
    0x4c4c4544_0000_2010_8020_80c04f202020,
    0x03000200_0400_0500_0006_000700080009,
    0x12345678_1234_5678_90ab_cddeefaabbcc,
    0x01234567_89ab_cdef_0123_456789abcdef,
];

/// Placeholder serial numbers, in lower case and without spaces or punctuation.
const PLACEHOLDER_SERIALS: [&str; 21] = [
    "0123456789",
    "123456789",
    "1234567890",
    "baseboardserialnumber",
    "chassisserialnumber",
    "default",
    "defaultstring",
    "empty",
    "invalid",
    "na",
    "none",
    "notapplicable",
    "notavailable",
    "notprovided",
    "notspecified",
    "null",
    "oem",
    "serialnumber",
    "systemserialnumber",
    "tobefilledbyoem",
    "unknown",
];

/// Limits on what is kept of a report from a BMC or an agent.
const SERIALS_MAX: usize = 8;
const VALUE_BYTES_MAX: usize = 64;

/// A machine's system UUID and serial numbers, in lower case and without placeholders.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct SystemIdentity {
    /// The SMBIOS system UUID.
    pub uuid: Option<String>,
    /// Serial numbers. BMCs and firmware differ in whether they report that of the product, the
    /// board or the chassis.
    pub serials: Vec<String>,
}

impl SystemIdentity {
    /// Builds an identity from reported values. Placeholders count as absent.
    pub fn new<S: AsRef<str>>(uuid: &str, serials: impl IntoIterator<Item = S>) -> Self {
        let serials = serials.into_iter().filter_map(|serial| real_serial(serial.as_ref()));
        let mut serials: Vec<_> = serials.take(SERIALS_MAX).collect();
        serials.sort();
        serials.dedup();
        Self { uuid: real_uuid(uuid), serials }
    }

    /// The UUID in each byte order in which firmware and BMCs report it: as it is, with the first
    /// three fields reversed (SMBIOS before and after 2.6), and both of these reversed as a whole
    /// (IPMI).
    #[must_use]
    pub fn uuid_forms(&self) -> Vec<String> {
        let Some(text) = &self.uuid else { return Vec::new() };
        match Uuid::try_parse(text) {
            Ok(uuid) => byte_orders(uuid).map(|form| form.to_string()).collect(),
            Err(_) => vec![text.clone()],
        }
    }

    /// Whether the UUIDs are the same; `None` if either is absent.
    #[must_use]
    pub fn same_uuid(&self, other: &Self) -> Option<bool> {
        self.uuid.as_ref()?;
        Some(self.uuid_forms().contains(other.uuid.as_ref()?))
    }

    /// Whether any serial number is in both; `None` if either has none.
    #[must_use]
    pub fn same_serial(&self, other: &Self) -> Option<bool> {
        let both_have_one = !self.serials.is_empty() && !other.serials.is_empty();
        both_have_one.then(|| self.serials.iter().any(|serial| other.serials.contains(serial)))
    }

    /// Whether this has every serial number that `other` has.
    pub(crate) fn has_serials_of(&self, other: &Self) -> bool {
        other.serials.iter().all(|serial| self.serials.contains(serial))
    }
}

fn byte_orders(uuid: Uuid) -> impl Iterator<Item = Uuid> {
    let swapped = |uuid: Uuid| Uuid::from_bytes_le(uuid.into_bytes());
    let reversed = |uuid: Uuid| Uuid::from_u128(uuid.as_u128().swap_bytes());
    let unreversed = [uuid, swapped(uuid)];
    let forms =
        unreversed.into_iter().flat_map(move |form| [reversed(form), swapped(reversed(form))]);
    unreversed.into_iter().chain(forms)
}

/// The UUID in canonical form, unless it is a placeholder. Text that is not a UUID is treated like
/// a serial number.
pub(crate) fn real_uuid(text: &str) -> Option<String> {
    let Ok(uuid) = Uuid::try_parse(text.trim()) else {
        return real_serial(text).filter(|text| !text.starts_with("not "));
    };
    let is_one_byte_repeated = uuid.as_bytes().iter().all(|byte| *byte == uuid.as_bytes()[0]);
    let is_known = byte_orders(uuid).any(|form| PLACEHOLDER_UUIDS.contains(&form.as_u128()));
    (!is_one_byte_repeated && !is_known).then(|| uuid.to_string())
}

fn real_serial(text: &str) -> Option<String> {
    let serial = text.trim().to_ascii_lowercase();
    let letters: String = serial.chars().filter(char::is_ascii_alphanumeric).collect();
    let is_one_character_repeated = letters.chars().all(|letter| letters.starts_with(letter));
    let is_real = !is_one_character_repeated
        && !PLACEHOLDER_SERIALS.contains(&letters.as_str())
        && serial.len() <= VALUE_BYTES_MAX;
    is_real.then_some(serial)
}

impl fmt::Display for SystemIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let uuid = self.uuid.iter().map(|uuid| format!("system UUID {uuid}"));
        let serials = self.serials.iter().map(|serial| format!("serial number {serial}"));
        let values = uuid.chain(serials).collect::<Vec<_>>().join(", ");
        f.write_str(if values.is_empty() { "no UUID or serial number" } else { &values })
    }
}

/// Whether `seen` is not the machine that the same source reported as `recorded`.
///
/// Always false if nothing is recorded. Otherwise a report with none of the recorded values
/// differs.
#[must_use]
pub fn differs(recorded: &SystemIdentity, seen: &SystemIdentity) -> bool {
    match [recorded.same_uuid(seen), recorded.same_serial(seen)] {
        [None, None] => *recorded != SystemIdentity::default(),
        compared => compared.contains(&Some(false)),
    }
}

/// The result of comparing a report with the recorded identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Likeness {
    /// A value agrees and none contradicts, or nothing is recorded.
    Same,
    /// A value contradicts.
    Other,
    /// The report has none of the kinds of values that are recorded.
    Unknown,
}

/// Compares `seen` with the machine that the same source reported as `recorded`.
///
/// The machines of one chassis can share a serial number. Without a common UUID, two reports are
/// therefore of different machines if each has a serial number that the other lacks.
#[must_use]
pub fn likeness(recorded: &SystemIdentity, seen: &SystemIdentity) -> Likeness {
    match (recorded.same_uuid(seen), recorded.same_serial(seen)) {
        (Some(false), _) | (_, Some(false)) => Likeness::Other,
        (None, None) if *recorded != SystemIdentity::default() => Likeness::Unknown,
        (None, Some(true)) if !recorded.has_serials_of(seen) && !seen.has_serials_of(recorded) => {
            Likeness::Other
        }
        (Some(true) | None, Some(true) | None) => Likeness::Same,
    }
}

/// Returns `seen`, with missing values filled in from `recorded`.
#[must_use]
pub fn completed(recorded: &SystemIdentity, mut seen: SystemIdentity) -> SystemIdentity {
    seen.uuid = seen.uuid.or_else(|| recorded.uuid.clone());
    if seen.serials.is_empty() {
        seen.serials.clone_from(&recorded.serials);
    }
    seen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_treats_placeholders_as_absent() {
        let uuids = [
            "",
            "00000000-0000-0000-0000-000000000000",
            "FFFFFFFF-FFFF-FFFF-FFFF-FFFFFFFFFFFF",
            "03000200-0400-0500-0006-000700080009",
            "00020003-0004-0005-0006-000700080009",
            "Not Settable",
        ];
        let serials =
            ["To be filled by O.E.M.", "Default string", " ", "0123456789", "N/A", "0000"];
        for uuid in uuids {
            assert_eq!(SystemIdentity::new(uuid, serials), SystemIdentity::default(), "{uuid}");
        }
    }

    #[test]
    fn likeness_needs_a_value_that_agrees_and_none_that_contradicts() {
        let of = |text: &str| {
            let (uuid, serials) = text.split_once(':').unwrap();
            SystemIdentity::new(uuid, serials.split(','))
        };
        for (recorded, seen, expected) in [
            (":", "u1:s1", Likeness::Same),
            ("u1:s1", ":", Likeness::Unknown),
            ("u1:", ":s1", Likeness::Unknown),
            ("u1:s1", "u1:", Likeness::Same),
            ("u1:s1", "u1:s2", Likeness::Other),
            ("u1:s1", "u2:s1", Likeness::Other),
            ("u1:s1,b1", "u1:s1,b2", Likeness::Same),
            (":s1,b1", ":s1,b2", Likeness::Other),
            (":s1,b1", ":s1", Likeness::Same),
            (":s1", ":s1,b1", Likeness::Same),
        ] {
            assert_eq!(likeness(&of(recorded), &of(seen)), expected, "{recorded} and {seen}");
        }
    }

    #[test]
    fn same_uuid_matches_every_byte_order() {
        let of = |uuid| SystemIdentity::new::<&str>(uuid, []);
        let smbios = of("4C4C4544-0042-3510-8054-B4C04F4D3332");
        for same in [
            "4c4c4544-0042-3510-8054-b4c04f4d3332",
            "44454c4c-4200-1035-8054-b4c04f4d3332",
            "32334d4f-c0b4-5480-1035-420044454c4c",
        ] {
            assert_eq!(smbios.same_uuid(&of(same)), Some(true), "{same}");
            assert_eq!(of(same).same_uuid(&smbios), Some(true), "{same}");
        }
        assert_eq!(smbios.same_uuid(&of("4c4c4544-0042-3510-8054-b4c04f4d3333")), Some(false));
        assert_eq!(smbios.same_uuid(&of("")), None);
    }
}
