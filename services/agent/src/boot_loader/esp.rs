//! The partitions of a disk, as boot entries refer to them.

use bessemer_image::partition::{Extent, GptPartition, PartitionType, Table};

use crate::disk::{DiskError, OpenDisk};
use crate::partition;

const MBR_TYPE_EFI: u8 = 0xef;

/// A partition's GUID, or the signature of its MBR followed by zeros (UEFI 2.10, 10.3.5.1).
pub(super) type Signature = [u8; 16];

/// An EFI system partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Esp {
    pub(super) number: u32,
    pub(super) extent: Extent,
    pub(super) signature: Signature,
    pub(super) is_gpt: bool,
}

impl From<GptPartition> for Esp {
    fn from(GptPartition { number, guid, extent, .. }: GptPartition) -> Self {
        Self { number, extent, signature: guid.to_bytes_le(), is_gpt: true }
    }
}

fn mbr_signature(sector: &[u8; 512]) -> Signature {
    let mut signature = [0; 16];
    signature[..4].copy_from_slice(&sector[440..444]);
    signature
}

/// The first EFI system partition of a table.
pub(super) fn find(table: &Table) -> Option<Esp> {
    match table {
        Table::Gpt(gpt) => gpt.partitions_of_type(PartitionType::EfiSystem).next().map(Esp::from),
        Table::Mbr(mbr) => {
            let sector = mbr.sector();
            let slot =
                (0..4_u8).find(|slot| sector[450 + 16 * usize::from(*slot)] == MBR_TYPE_EFI)?;
            let (extent, _) = mbr.partitions().zip(mbr.types()).find(|it| it.1 == MBR_TYPE_EFI)?;
            let signature = mbr_signature(sector);
            Some(Esp { number: u32::from(slot) + 1, extent, signature, is_gpt: false })
        }
    }
}

/// The signatures of all partitions of a disk.
pub(super) fn signatures(disk: &OpenDisk) -> Result<Vec<Signature>, DiskError> {
    Ok(signatures_in(partition::read(disk)?.as_ref()))
}

/// The signatures of all partitions of a table.
pub(super) fn signatures_in(table: Option<&Table>) -> Vec<Signature> {
    match table {
        Some(Table::Gpt(gpt)) => gpt.partitions().map(|it| it.guid.to_bytes_le()).collect(),
        Some(Table::Mbr(mbr)) => vec![mbr_signature(mbr.sector())],
        None => Vec::new(),
    }
}
