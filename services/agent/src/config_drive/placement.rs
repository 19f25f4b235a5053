//! Finds the place of a config drive, on a disk or in an image that is yet to be written to it.

use bessemer_configdrive::{LABEL, MAX_SIZE_BYTES};
use bessemer_image::partition::{Extent, Geometry, LogicalPartition, Mbr, Table, is_protective};

use super::DESCRIPTOR_OFFSET_BYTES;
use crate::task::TaskError;

/// Room for the record of a logical partition, which keeps the partition aligned.
const RECORD_BYTES: u64 = 1 << 20;

/// Fills a buffer from an offset on.
type Read<'a> = &'a dyn Fn(&mut [u8], u64) -> Result<(), TaskError>;

/// The content that a disk has, or will have.
pub(crate) struct DiskView<'a> {
    pub(crate) name: String,
    pub(crate) geometry: Geometry,
    pub(crate) read: Read<'a>,
}

/// A new partition, and the writes that add it.
pub(super) struct Addition {
    pub(super) extent: Extent,
    pub(super) table: TableChange,
}

pub(super) enum TableChange {
    /// The table with the new partition.
    Replace(Table),
    /// Sectors by their offsets, in an order in which the table is valid after each.
    Sectors(Vec<(u64, [u8; 512])>),
}

impl DiskView<'_> {
    pub(super) fn no_room(&self, drive_bytes: u64, reason: &str) -> TaskError {
        TaskError::NoRoomForConfigDrive {
            drive_bytes,
            disk: self.name.clone(),
            reason: reason.to_owned(),
        }
    }

    /// Refuses a table to which a config drive cannot be added, unless it has one that is large
    /// enough.
    pub(crate) fn check_room(
        &self,
        table: Option<Table>,
        drive_bytes: u64,
    ) -> Result<(), TaskError> {
        let table = table.ok_or_else(|| self.no_room(drive_bytes, "it has no partition table"))?;
        self.check_visible(&table)?;
        match self.add(table.clone(), drive_bytes) {
            Err(error) if self.existing(&table)?.iter().all(|it| it.size_bytes < drive_bytes) => {
                Err(error)
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Refuses a table that Linux ignores.
    pub(super) fn check_visible(&self, table: &Table) -> Result<(), TaskError> {
        let mut first_sector = [0; 512];
        (self.read)(&mut first_sector, 0)?;
        if matches!(table, Table::Gpt(_)) && !is_protective(&first_sector) {
            let message = "the image's GPT has no protective MBR, so its system would not find the \
                           config drive; repair the image with gdisk";
            return Err(TaskError::StepFailed { message: message.to_owned() });
        }
        Ok(())
    }

    /// A partition for the drive at the end of the disk.
    pub(super) fn add(&self, table: Table, drive_bytes: u64) -> Result<Addition, TaskError> {
        let refused =
            |reason: &dyn std::error::Error| self.no_room(drive_bytes, &reason.to_string());
        // A logical partition follows a record of its own.
        let gap = if matches!(&table, Table::Mbr(mbr) if mbr.is_full()) { RECORD_BYTES } else { 0 };
        let place = table
            .place_at_end(self.geometry, MAX_SIZE_BYTES + gap, drive_bytes + gap)
            .ok_or_else(|| {
                self.no_room(
                    drive_bytes,
                    "there is not enough free space behind its last partition",
                )
            })?;
        let extent =
            Extent { offset_bytes: place.offset_bytes + gap, size_bytes: place.size_bytes - gap };
        let table = match table {
            Table::Gpt(mut gpt) => {
                gpt.add(LABEL, extent).map_err(|it| refused(&it))?;
                TableChange::Replace(Table::Gpt(gpt))
            }
            Table::Mbr(mut mbr) if mbr.is_full() => {
                let mut last =
                    self.logical(&mbr)?.last().map(|it| (it.record.offset_bytes, [0; 512]));
                if let Some((offset, sector)) = &mut last {
                    (self.read)(sector, *offset)?;
                }
                let sectors = mbr.add_logical(place.offset_bytes, extent, last);
                TableChange::Sectors(sectors.map_err(|it| refused(&it))?.into_iter().collect())
            }
            Table::Mbr(mut mbr) => {
                mbr.add(extent).map_err(|it| refused(&it))?;
                TableChange::Replace(Table::Mbr(mbr))
            }
        };
        Ok(Addition { extent, table })
    }

    /// The partitions that are config drives already, by their name or by their volume's.
    pub(super) fn existing(&self, table: &Table) -> Result<Vec<Extent>, TaskError> {
        let mut found = Vec::new();
        let mut all = table.partitions();
        match table {
            Table::Gpt(gpt) => {
                found.extend(gpt.partitions().filter(|it| it.name == LABEL).map(|it| it.extent));
            }
            Table::Mbr(mbr) => all.extend(self.logical(mbr)?.into_iter().map(|it| it.extent)),
        }
        let whole = Extent { offset_bytes: 0, size_bytes: self.geometry.size_bytes };
        for extent in all.into_iter().filter_map(|extent| extent.clipped_to(whole)) {
            if !found.contains(&extent) && self.holds_config_drive(extent)? {
                found.push(extent);
            }
        }
        Ok(found)
    }

    fn logical(&self, mbr: &Mbr) -> Result<Vec<LogicalPartition>, TaskError> {
        mbr.logical_partitions(self.geometry, self.read)
    }

    /// Whether a partition's volume has the config drive label.
    pub(super) fn holds_config_drive(&self, extent: Extent) -> Result<bool, TaskError> {
        let mut boot_sector = [0; 90];
        let mut descriptor = [0; 72];
        if extent.size_bytes < DESCRIPTOR_OFFSET_BYTES + descriptor.len() as u64 {
            return Ok(false);
        }
        (self.read)(&mut boot_sector, extent.offset_bytes)?;
        (self.read)(&mut descriptor, extent.offset_bytes + DESCRIPTOR_OFFSET_BYTES)?;
        // Names are padded with spaces.
        let is_named = |name: &[u8]| name.trim_ascii_end().eq_ignore_ascii_case(LABEL.as_bytes());
        // ISO 9660: type 1, "CD001". In a FAT, the type follows the label.
        let is_iso = descriptor.starts_with(b"\x01CD001") && is_named(&descriptor[40..72]);
        let is_fat = [43, 71].into_iter().any(|at| {
            boot_sector[at + 11..].starts_with(b"FAT") && is_named(&boot_sector[at..at + 11])
        });
        Ok(is_iso || is_fat)
    }
}
