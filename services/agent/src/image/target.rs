//! The destination of an image: a whole disk, or the root partition of a new layout.

use std::sync::Arc;

use bessemer_domain::deployment::{EphemeralFormat, PartitionLayout};
use bessemer_image::ReadAt;
use bessemer_image::boot::{self, Boot};
use bessemer_image::format::{Content, gpt_sector_bytes, probe};
use bessemer_image::pack::CHUNK_BYTES;
use bessemer_image::partition::{Extent, Geometry, Gpt, Mbr, NoFreeEntry, PartitionType, Table};
use bessemer_proto::v1::WriteImageTask;
use bessemer_runtime::chain;
use uuid::Uuid;

use super::view::{Gap, ImageView};
use crate::boot_loader::{self, Rivals};
use crate::disk::OpenDisk;
use crate::machine::Machine;
use crate::partition::layout::Layout;
use crate::partition::{self, write_gpt};
use crate::task::TaskError;
use crate::{config_drive, filesystem};

/// The ephemeral partition's label, as used by cloud-init and Ironic.
const EPHEMERAL_LABEL: &str = "ephemeral0";

/// The disk, and the part of it that gets the image.
#[derive(Debug)]
pub(super) struct Target {
    disk: Arc<OpenDisk>,
    place: Arc<OpenDisk>,
    division: Option<Division>,
    /// Whether the operator wants a whole-disk image written although it cannot boot.
    skips_boot_check: bool,
    needs_table: bool,
    is_staging: bool,
    is_check_only: bool,
    /// The size of the config drive that follows, or 0.
    config_drive_bytes: u64,
    /// The system before, if it stays on a protected disk.
    rivals: Rivals,
}

#[derive(Debug)]
struct Division {
    layout: Layout,
    /// The ephemeral partition's format. `None` preserves its content.
    ephemeral: Option<EphemeralFormat>,
}

impl Target {
    /// All of the disk: the image brings its own partitions.
    pub(super) fn whole(disk: OpenDisk) -> Self {
        let disk = Arc::new(disk);
        Self {
            place: Arc::clone(&disk),
            disk,
            division: None,
            skips_boot_check: false,
            needs_table: false,
            is_staging: false,
            is_check_only: false,
            config_drive_bytes: 0,
            rivals: Rivals::default(),
        }
    }

    /// The same target, with the checks and the mode that the task asks for.
    pub(super) fn checked_as(self, task: &WriteImageTask, rivals: Rivals) -> Self {
        Self {
            rivals,
            skips_boot_check: task.skip_boot_check,
            needs_table: task.needs_partition_table,
            is_staging: task.stage,
            is_check_only: task.check_only,
            config_drive_bytes: task.config_drive_bytes,
            ..self
        }
    }

    pub(super) const fn is_check_only(&self) -> bool {
        self.is_check_only
    }

    pub(super) const fn is_staging(&self) -> bool {
        self.is_staging
    }

    /// The boot capabilities of the whole-disk image that was written; `None` for a partition image.
    pub(super) fn examine(&self, image_bytes: u64) -> Result<Option<Boot>, TaskError> {
        let written = Written { disk: &self.disk, image_bytes };
        let examined = self.division.is_none().then(|| boot::examine(&written)).transpose();
        examined.map_err(|error| TaskError::Internal { message: chain(&error) })
    }

    /// The root partition of a disk with this layout.
    pub(super) fn divided(disk: OpenDisk, asked: &PartitionLayout) -> Result<Self, TaskError> {
        let layout = plan_layout(&disk.name(), disk.size_bytes(), asked)?;
        let preserved = asked.ephemeral.as_ref().is_some_and(|ephemeral| ephemeral.preserve);
        if let Some(extent) = layout.ephemeral.filter(|_| preserved) {
            check_ephemeral(&disk, extent)?;
        }
        let ephemeral = asked.ephemeral.as_ref().filter(|_| !preserved);
        let place = Arc::new(disk.part(layout.root.range())?);
        let division = Division { layout, ephemeral: ephemeral.map(|it| it.format) };
        Ok(Self {
            disk: Arc::new(disk),
            place,
            division: Some(division),
            skips_boot_check: false,
            needs_table: false,
            is_staging: false,
            is_check_only: false,
            config_drive_bytes: 0,
            rivals: Rivals::default(),
        })
    }

    /// The disk or partition that gets the image's bytes.
    pub(super) fn place(&self) -> &Arc<OpenDisk> {
        &self.place
    }

    pub(super) fn device(&self) -> String {
        self.disk.name()
    }

    /// Refuses an image that is empty or larger than the target.
    pub(super) fn check_size(&self, image_bytes: u64) -> Result<(), TaskError> {
        if image_bytes == 0 {
            return Err(TaskError::invalid("image size", "0", "leaves nothing to write"));
        }
        let place_bytes = self.place.size_bytes();
        if image_bytes > place_bytes {
            let kind = if self.division.is_some() { "the root partition of disk" } else { "disk" };
            let place = format!("{kind} {}", self.disk.name());
            return Err(TaskError::ImageLargerThanDisk { image_bytes, place, place_bytes });
        }
        Ok(())
    }

    /// Refuses an image that would not boot, or would leave no room for the config drive. Checks
    /// that need more than the start of a streamed image run after the write.
    pub(super) fn check_content(&self, image: ImageView) -> Result<(), TaskError> {
        self.check_start(image.start())?;
        let image = Arc::new(image);
        let checked = match self.division {
            Some(_) => boot_loader::check_present(Arc::clone(&image)),
            None => self.check_table(&image),
        };
        match image.take_gap() {
            Some(Gap::NotSeekable) => Ok(()),
            Some(Gap::Failed(error)) => Err(error),
            None => checked,
        }
    }

    fn check_table(&self, image: &ImageView) -> Result<(), TaskError> {
        // Reading the table may cost the download of the image's last chunk.
        if self.config_drive_bytes == 0
            && self.rivals.is_empty()
            && !boot_loader::needs_copies(&self.disk)?
        {
            return Ok(());
        }
        let read = |into: &mut [u8], offset_bytes| {
            let failed = |error| TaskError::Internal { message: chain(&error) };
            image.read_exact_at(offset_bytes, into).map_err(failed)
        };
        let geometry = self.disk.geometry();
        let mut table = Table::read(geometry, read)?;
        if let Some(Table::Gpt(gpt)) = &mut table {
            gpt.stretch_to(geometry);
        }
        self.rivals.check_ids(table.as_ref())?;
        boot_loader::check_for_array(&self.disk, table.as_ref())?;
        if self.config_drive_bytes == 0 {
            return Ok(());
        }
        let disk = config_drive::DiskView { name: self.disk.name(), geometry, read: &read };
        disk.check_room(table, self.config_drive_bytes)
    }

    /// Checks from its first bytes that the image is usable on this target.
    fn check_start(&self, start: &[u8]) -> Result<(), TaskError> {
        if self.division.is_some() {
            check_is_file_system(start, self.disk.sector_bytes())?;
            return boot_loader::check_readable(filesystem::name_in(start));
        }
        if self.needs_table && probe(start) == Content::Plain {
            return Err(TaskError::NoPartitionTable);
        }
        match gpt_sector_bytes(start).filter(|_| !self.skips_boot_check) {
            Some(image_sector_bytes)
                if u64::from(image_sector_bytes) != self.disk.sector_bytes() =>
            {
                let (disk, disk_sector_bytes) = (self.disk.name(), self.disk.sector_bytes());
                Err(TaskError::SectorSize { image_sector_bytes, disk, disk_sector_bytes })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Wipes old partition tables at both ends of the disk and at the image's end, where an earlier
    /// image may have left a backup table. The primary table is durably wiped first, so that an
    /// interrupted write never boots. A preserved partition remains as the table's only entry.
    pub(super) fn wipe_tables(&self, image_bytes: u64) -> Result<(), TaskError> {
        if let Some(extent) = self.preserved() {
            return self.leave_only(extent);
        }
        let disk = &self.disk;
        let chunk = CHUNK_BYTES as u64;
        let image_end = if self.division.is_some() { 0 } else { image_bytes };
        let mut ends =
            [chunk, image_end, disk.size_bytes()].map(|end| end.min(disk.size_bytes())).to_vec();
        ends.dedup();
        for end in ends {
            let start = end.saturating_sub(chunk);
            disk.zero(start, end - start)?;
            disk.flush()?;
        }
        Ok(())
    }

    /// The ephemeral partition, if it is to be preserved.
    fn preserved(&self) -> Option<Extent> {
        let division = self.division.as_ref()?;
        division.layout.ephemeral.filter(|_| division.ephemeral.is_none())
    }

    /// Writes an unbootable table with only this partition, whose location is recorded nowhere
    /// else.
    fn leave_only(&self, preserved: Extent) -> Result<(), TaskError> {
        let disk = &self.disk;
        let mut table = Gpt::new(disk.geometry(), Uuid::new_v4());
        table.add(EPHEMERAL_LABEL, preserved).map_err(no_entry)?;
        write_gpt(&table, disk)?;
        // Writing a GPT keeps existing MBR partitions and boot code. Clear them now that the GPT is
        // on the disk.
        disk.zero(0, disk.sector_bytes())?;
        Ok(write_gpt(&table, disk)?)
    }

    /// Makes the disk bootable after the image is written. Returns the root file system's UUID for
    /// a partition image.
    pub(super) fn settle(&self) -> Result<Option<Uuid>, TaskError> {
        let root_uuid = match &self.division {
            _ if self.is_staging => None,
            Some(division) => self.divide(division)?,
            None => {
                self.settle_whole()?;
                None
            }
        };
        self.disk.reread_partition_table();
        Ok(root_uuid)
    }

    /// See [`boot_loader::make_first`].
    pub(super) fn make_first(&self, machine: &Machine) -> Result<Vec<String>, TaskError> {
        boot_loader::make_first(machine, &self.disk)
    }

    /// Moves the image's backup GPT to the end of the disk.
    fn settle_whole(&self) -> Result<(), TaskError> {
        let disk = &self.disk;
        match partition::read(disk)? {
            Some(Table::Gpt(mut gpt)) if !gpt.fills(disk.geometry()) => {
                gpt.stretch_to(disk.geometry());
                Ok(write_gpt(&gpt, disk)?)
            }
            // The gap after an MBR can hold arbitrary bytes, so do not probe it.
            Some(Table::Gpt(_) | Table::Mbr(_)) => Ok(()),
            None => match filesystem::probe(disk)?.filter(|_| !self.skips_boot_check) {
                Some(found) => Err(TaskError::ImageType {
                    content: format!("a file system ({}) without a partition table", found.name),
                    image_type: "partition",
                }),
                None => Ok(()),
            },
        }
    }

    /// Creates the other file systems, then writes the partition table.
    fn divide(&self, division: &Division) -> Result<Option<Uuid>, TaskError> {
        let (disk, layout) = (&self.disk, &division.layout);
        if let Some(swap) = layout.swap {
            filesystem::swap::make(&disk.part(swap.range())?)?;
        }
        if let (Some(extent), Some(format)) = (layout.ephemeral, division.ephemeral) {
            let part = disk.part(extent.range())?;
            match format {
                EphemeralFormat::Ext4 => filesystem::ext4::make(&part, EPHEMERAL_LABEL)?,
                EphemeralFormat::Vfat => filesystem::fat::make(&part, EPHEMERAL_LABEL)?,
            }
        }
        let root = disk.part(layout.root.range())?;
        let root_uuid = filesystem::probe(&root)?.map(|found| found.uuid);
        boot_loader::install(disk.part(layout.esp.range())?, root)?;
        disk.flush()?;
        write_gpt(&table(disk, layout).map_err(no_entry)?, disk)?;
        Ok(root_uuid)
    }
}

/// An image on the disk that it was written to.
struct Written<'a> {
    disk: &'a OpenDisk,
    image_bytes: u64,
}

impl ReadAt for Written<'_> {
    fn source_bytes(&self) -> u64 {
        self.image_bytes
    }

    fn read_exact_at(&self, offset_bytes: u64, into: &mut [u8]) -> std::io::Result<()> {
        self.disk.read_at(into, offset_bytes).map_err(std::io::Error::other)
    }
}

fn table(disk: &OpenDisk, layout: &Layout) -> Result<Gpt, NoFreeEntry> {
    let mut table = Gpt::new(disk.geometry(), Uuid::new_v4());
    table.add_of_type(PartitionType::EfiSystem, "esp", layout.esp)?;
    if let Some(ephemeral) = layout.ephemeral {
        table.add(EPHEMERAL_LABEL, ephemeral)?;
    }
    if let Some(swap) = layout.swap {
        table.add_of_type(PartitionType::LinuxSwap, "swap", swap)?;
    }
    table.add("root", layout.root)?;
    Ok(table)
}

/// Not expected: a new table has more entries than any layout needs.
fn no_entry(full: NoFreeEntry) -> TaskError {
    TaskError::Internal { message: full.to_string() }
}

/// Checks that the partition to preserve exists with the same extent.
fn check_ephemeral(disk: &OpenDisk, extent: Extent) -> Result<(), TaskError> {
    if partition::read(disk)?.is_some_and(|table| table.partitions().contains(&extent)) {
        return Ok(());
    }
    Err(TaskError::NoEphemeral {
        disk: disk.name(),
        offset_bytes: extent.offset_bytes,
        size_bytes: extent.size_bytes,
    })
}

/// Rejects a whole-disk image where a partition image is expected.
fn check_is_file_system(start: &[u8], sector_bytes: u64) -> Result<(), TaskError> {
    let content = probe(start);
    let has_partitions = match content {
        Content::Gpt | Content::Iso => true,
        // A boot sector without partitions belongs to a file system.
        Content::Mbr => {
            Mbr::parse(start, Geometry { size_bytes: u64::MAX, sector_bytes }).is_some()
        }
        Content::Plain | Content::Image(_) | Content::Compressed(_) | Content::Foreign(_) => false,
    };
    if has_partitions {
        let content = content.to_string();
        return Err(TaskError::ImageType { content, image_type: "whole-disk" });
    }
    Ok(())
}

pub(super) fn plan_layout(
    disk: &str,
    disk_bytes: u64,
    requested: &PartitionLayout,
) -> Result<Layout, TaskError> {
    Layout::plan(disk_bytes, requested).map_err(|no_room| TaskError::PartitionsLargerThanDisk {
        needed_bytes: no_room.needed_bytes,
        disk: disk.to_owned(),
        disk_bytes,
    })
}
