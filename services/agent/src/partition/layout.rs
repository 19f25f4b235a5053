//! The partition layout for a partition image.
//!
//! It depends only on the disk's size and the request, so a resumed deployment finds the root
//! partition at the same offset before any table is written.

use bessemer_domain::deployment::PartitionLayout;
use bessemer_image::partition::{Extent, PARTITION_ALIGNMENT_BYTES};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

const _: () = assert!(
    PartitionLayout::TAIL_BYTES == bessemer_configdrive::MAX_SIZE_BYTES + PARTITION_ALIGNMENT_BYTES
);

/// Where the partitions are, in the order of the table. Root is the last one, so that it can grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Layout {
    pub(crate) esp: Extent,
    pub(crate) ephemeral: Option<Extent>,
    pub(crate) swap: Option<Extent>,
    pub(crate) root: Extent,
}

/// A layout that a disk has no room for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the partitions need {needed_bytes} bytes")]
pub(crate) struct NoRoom {
    pub(crate) needed_bytes: u64,
}

impl Layout {
    /// Places the partitions on a disk of `disk_bytes`. After root there is always room for a
    /// config drive.
    pub(crate) fn plan(disk_bytes: u64, asked: &PartitionLayout) -> Result<Self, NoRoom> {
        let root_bytes =
            asked.root_bytes(disk_bytes).map_err(|needed_bytes| NoRoom { needed_bytes })?;
        let mut next = PARTITION_ALIGNMENT_BYTES;
        let mut place = |size_bytes: u64| {
            let extent = Extent { offset_bytes: next, size_bytes };
            next += size_bytes;
            extent
        };
        let esp = place(PartitionLayout::ESP_BYTES);
        let ephemeral =
            asked.ephemeral.as_ref().map(|ephemeral| place(u64::from(ephemeral.size_gib) * GIB));
        let swap = asked.swap_mib.map(|mebibytes| place(u64::from(mebibytes) * MIB));
        Ok(Self { esp, ephemeral, swap, root: place(root_bytes) })
    }
}

#[cfg(test)]
mod tests {
    use bessemer_domain::deployment::{Ephemeral, EphemeralFormat};

    use super::*;

    fn mebibytes(extent: Extent) -> (u64, u64) {
        assert_eq!((extent.offset_bytes % MIB, extent.size_bytes % MIB), (0, 0));
        (extent.offset_bytes / MIB, extent.size_bytes / MIB)
    }

    #[test]
    fn places_root_last_with_room_for_config_drive() {
        let whole = PartitionLayout::default();
        let layout = Layout::plan(4 * GIB + 511, &whole).unwrap();
        assert_eq!(mebibytes(layout.esp), (1, 550));
        assert_eq!(mebibytes(layout.root), (551, 4096 - 1 - 64 - 551));
        assert_eq!((layout.ephemeral, layout.swap), (None, None));

        let ephemeral = Ephemeral { size_gib: 1, format: EphemeralFormat::Ext4, preserve: false };
        let asked =
            PartitionLayout { root_gib: Some(2), swap_mib: Some(64), ephemeral: Some(ephemeral) };
        let layout = Layout::plan(4 * GIB, &asked).unwrap();
        assert_eq!(layout.ephemeral.map(mebibytes), Some((551, 1024)));
        assert_eq!(layout.swap.map(mebibytes), Some((1575, 64)));
        assert_eq!(mebibytes(layout.root), (1639, 2048));
    }

    #[test]
    fn reports_needed_size_when_layout_does_not_fit() {
        let asked = PartitionLayout { root_gib: Some(3), ..PartitionLayout::default() };
        let needed_bytes = (551 + 3072 + 1 + 64) * MIB;
        assert_eq!(Layout::plan(needed_bytes - 1, &asked), Err(NoRoom { needed_bytes }));
        assert!(Layout::plan(needed_bytes, &asked).is_ok());
        for disk_bytes in [0, MIB, 551 * MIB] {
            assert!(Layout::plan(disk_bytes, &PartitionLayout::default()).is_err());
        }
        let most = PartitionLayout { root_gib: Some(u32::MAX), ..PartitionLayout::default() };
        assert!(Layout::plan(u64::MAX, &most).is_ok());
    }
}
