//! The layout of the root device for an image of type `partition`: a single file system, which
//! becomes the root partition.

use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

use crate::model::Invalid;
use crate::model::choice;

/// The partitions other than the EFI system partition. As in Ironic's keys, GB means GiB and MB
/// means MiB.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PartitionLayout {
    /// Size of the root partition; `None` uses all remaining space.
    pub root_gib: Option<u32>,
    /// Size of the swap partition; `None` for no swap partition.
    pub swap_mib: Option<u32>,
    /// A file system for scratch data.
    pub ephemeral: Option<Ephemeral>,
}

/// A partition with an empty file system, found by its label `ephemeral0`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Ephemeral {
    /// The partition's size.
    pub size_gib: u32,
    /// The file system to create.
    pub format: EphemeralFormat,
    /// Whether data from an earlier deployment is preserved.
    pub preserve: bool,
}

/// A file system that the agent can create.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, IntoStaticStr, VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum EphemeralFormat {
    /// The usual Linux file system.
    #[default]
    Ext4,
    /// FAT, which every operating system can read.
    Vfat,
}

impl FromStr for EphemeralFormat {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("ephemeral_format", text)
    }
}

/// An unvalidated layout, with the names of Ironic's `instance_info` keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PartitionInput {
    pub root_gb: Option<u32>,
    pub swap_mb: Option<u32>,
    pub ephemeral_gb: Option<u32>,
    pub ephemeral_format: Option<EphemeralFormat>,
    pub preserve_ephemeral: bool,
}

impl PartitionLayout {
    /// The size of the EFI system partition, as in Ironic.
    pub const ESP_BYTES: u64 = 550 << 20;

    /// The space that stays free after the root partition: a config drive, and the backup table.
    pub const TAIL_BYTES: u64 = 65 << 20;

    /// The offset of the root partition. The table, the EFI system partition, the ephemeral
    /// partition and swap precede it, in this order.
    #[must_use]
    pub fn root_offset_bytes(&self) -> u64 {
        let ephemeral = self.ephemeral.as_ref().map_or(0, |it| u64::from(it.size_gib) << 30);
        (1 << 20) + Self::ESP_BYTES + ephemeral + (u64::from(self.swap_mib.unwrap_or(0)) << 20)
    }

    /// The size of the root partition on a disk.
    ///
    /// # Errors
    /// The size that the disk would need.
    pub fn root_bytes(&self, disk_bytes: u64) -> Result<u64, u64> {
        let others = self.root_offset_bytes() + Self::TAIL_BYTES;
        let left = (disk_bytes >> 20 << 20).saturating_sub(others);
        let root = self.root_gib.map_or_else(|| left.max(1 << 20), |gib| u64::from(gib) << 30);
        if root <= left { Ok(root) } else { Err(others + root) }
    }

    /// Checks the keys against each other.
    ///
    /// # Errors
    /// [`Invalid`] naming a key that configures an ephemeral partition that is not requested.
    pub fn try_new(input: &PartitionInput) -> Result<Self, Invalid> {
        let needs = "needs an ephemeral partition: give ephemeral_gb";
        let ephemeral = match (input.ephemeral_gb, input.ephemeral_format, input.preserve_ephemeral)
        {
            (Some(size_gib), format, preserve) => {
                Some(Ephemeral { size_gib, format: format.unwrap_or_default(), preserve })
            }
            (None, Some(format), _) => {
                return Err(Invalid::new("ephemeral_format", format.into_str(), needs));
            }
            (None, None, true) => return Err(Invalid::new("preserve_ephemeral", "true", needs)),
            (None, None, false) => None,
        };
        Ok(Self { root_gib: input.root_gb, swap_mib: input.swap_mb, ephemeral })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn try_new_treats_zero_as_unset_and_rejects_invalid_ephemeral_keys() {
        let none = PartitionInput::default();
        assert_eq!(PartitionLayout::try_new(&none).unwrap(), PartitionLayout::default());

        let all = PartitionInput {
            root_gb: Some(10),
            swap_mb: Some(512),
            ephemeral_gb: Some(2),
            ephemeral_format: Some(EphemeralFormat::Vfat),
            preserve_ephemeral: true,
        };
        let ephemeral = Ephemeral { size_gib: 2, format: EphemeralFormat::Vfat, preserve: true };
        assert_eq!(
            PartitionLayout::try_new(&all).unwrap(),
            PartitionLayout { root_gib: Some(10), swap_mib: Some(512), ephemeral: Some(ephemeral) }
        );

        let cases = [
            (
                PartitionInput { ephemeral_format: Some(EphemeralFormat::Ext4), ..none },
                "ephemeral_format",
            ),
            (PartitionInput { preserve_ephemeral: true, ..none }, "preserve_ephemeral"),
        ];
        for (input, field) in cases {
            let invalid = PartitionLayout::try_new(&input).unwrap_err();
            assert!(invalid.to_string().contains(field), "{invalid}");
        }
        assert_eq!("xfs".parse::<EphemeralFormat>().unwrap_err().field, "ephemeral_format");
    }
}
