//! The label that the agent stores in a software array that it creates.
//!
//! A superblock has no free field, and its name is the user's `volume_name`. So the label is the
//! second half of the array's UUID. It stays with the disks, whatever happens to the node's
//! `target_raid_config`, and every survey has it.

use super::Survey;
use crate::inspection::Disk;

/// The third word of a labelled UUID. This is stored format.
const MARKER: &str = "be55e3e2";

/// The label of an array.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ArrayLabel {
    /// The `N` of `/dev/mdN`, in every boot of the agent.
    pub number: u32,
    /// The `is_root_volume` of its request.
    pub is_root: Option<bool>,
}

/// The values of `is_root`, by their stored number.
const ROLES: [Option<bool>; 3] = [None, Some(true), Some(false)];

impl ArrayLabel {
    /// The label for the array `/dev/md{number}`.
    #[must_use]
    pub const fn new(number: u32, is_root: Option<bool>) -> Self {
        Self { number, is_root }
    }

    /// The label in a UUID of mdadm's form, if it has one.
    #[must_use]
    pub fn of(uuid: &str) -> Option<Self> {
        let [_, _, MARKER, word] = uuid.split(':').collect::<Vec<_>>()[..] else { return None };
        let (role, number) = word.split_at_checked(2)?;
        let is_root = *ROLES.get(usize::from_str_radix(role, 16).ok()?)?;
        Some(Self { number: u32::from_str_radix(number, 16).ok()?, is_root })
    }

    /// A UUID with this label, which `random` makes unique.
    #[must_use]
    pub fn to_uuid(self, random: u64) -> String {
        let role = ROLES.iter().position(|it| *it == self.is_root).unwrap_or_default();
        let number = self.number;
        format!("{:08x}:{:08x}:{MARKER}:{role:02x}{number:06x}", random >> 32, random as u32)
    }
}

impl Survey {
    /// The `is_root_volume` with which a running array was created.
    #[must_use]
    pub fn is_root_array(&self, array: &Disk) -> Option<bool> {
        let names = &self.disks.iter().find(|it| it.disk.name == array.name)?.members;
        let members = self.disks.iter().filter(|it| names.contains(&it.disk.name));
        let mut labels =
            members.flat_map(|it| it.arrays()).filter_map(|it| ArrayLabel::of(&it.uuid));
        labels.find(|it| array.name == format!("/dev/md{}", it.number))?.is_root
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_has_its_stored_form() {
        let label = ArrayLabel::new(17, Some(false));
        let uuid = "01234567:89abcdef:be55e3e2:02000011";
        assert_eq!(label.to_uuid(0x0123_4567_89ab_cdef), uuid);
        assert_eq!(ArrayLabel::of(uuid), Some(label));
        for other in ["", "01234567:89abcdef:be55e3e3:02000011", "0:0:be55e3e2:03000011"] {
            assert_eq!(ArrayLabel::of(other), None, "{other}");
        }
    }
}
