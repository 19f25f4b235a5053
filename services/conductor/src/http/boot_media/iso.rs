//! Lays out a bootable ISO for a kernel and a ramdisk without their contents, which are read from
//! the image cache on demand.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error;
use std::path::Path;

use hadris_fs::host::{self, TreeOptions};
use hadris_fs::{Content, Node, Tree};
use hadris_iso::{BootEntry, BootInfo, ElTorito, IsoId, IsoLevel, IsoOptions};
use hadris_storage::sync::BlockDevice;
use hadris_storage::{BlockIndex, BlockSize};

const BLOCK_BYTES: usize = 2048;

/// The El Torito images among the loaders that `deploy/ramdisk/build` provides.
pub(super) const EFI_IMAGE: &str = "esp.img";
const BIOS_IMAGE: &str = "isolinux/isolinux.bin";

const KERNEL: &str = "vmlinuz";
const RAMDISK: &str = "initrd";

/// Boot loaders read a file from one extent, which holds less than 4 GiB.
const FILE_BYTES_MAX: u64 = u32::MAX as u64 - BLOCK_BYTES as u64;

/// An ISO in which the kernel and the ramdisk are zeros.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) size_bytes: u64,
    /// The offsets of the kernel and the ramdisk.
    pub(super) offsets: [u64; 2],
    blocks: SparseBlocks,
}

/// Stores only the blocks that are not zero.
#[derive(Debug)]
struct SparseBlocks {
    count: u64,
    stored: BTreeMap<u64, Box<[u8]>>,
}

impl Layout {
    /// Lays out the ISO for a kernel and a ramdisk of these sizes. The same inputs give the same
    /// bytes on every conductor.
    pub(super) fn new(
        loaders: &Path,
        sizes: [u64; 2],
        arguments: &str,
    ) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let mut tree = Tree::new();
        copy_tree(&mut tree, loaders)?;
        for (path, content) in configurations(arguments) {
            tree.insert(path, Node::file(Content::bytes(content)))?;
        }
        let placeholders = tempfile::tempdir()?;
        for (name, size_bytes) in [KERNEL, RAMDISK].into_iter().zip(sizes) {
            if size_bytes > FILE_BYTES_MAX {
                return Err(format!(
                    "{name} has {size_bytes} bytes; an ISO takes files below 4 GiB"
                )
                .into());
            }
            let path = placeholders.path().join(name);
            std::fs::File::create(&path)?.set_len(size_bytes)?;
            tree.insert(name, Node::file(host::file(path)?))?;
        }
        let mut boot = ElTorito::new();
        // arm64 has no BIOS.
        if loaders.join(BIOS_IMAGE).is_file() {
            boot = boot.with_entry(
                BootEntry::bios(BIOS_IMAGE).with_load_size(4).with_boot_info(BootInfo::Table),
            );
        }
        let boot = boot.with_entry(BootEntry::uefi(EFI_IMAGE));
        let options = IsoOptions::new()
            .with_id(IsoId::Volume, "BESSEMER_BOOT")
            .with_level(IsoLevel::L3)
            .with_joliet()
            .with_rock_ridge()
            .with_el_torito(boot);

        let size_bytes = hadris_iso::plan(&tree, &options)?.size();
        let mut blocks =
            SparseBlocks { count: size_bytes / BLOCK_BYTES as u64, stored: BTreeMap::new() };
        let report = hadris_iso::sync::write(&mut blocks, &tree, &options)?;
        let offset = |name: &str| match report.extents(name) {
            Some([extent]) => Ok(extent.offset()),
            _ => Err(format!("{name} is not one extent of the ISO")),
        };
        Ok(Self { size_bytes, offsets: [offset(KERNEL)?, offset(RAMDISK)?], blocks })
    }

    /// Copies the ISO's own bytes from `offset` on into `piece`, which is zero.
    pub(super) fn read(&self, offset: u64, piece: &mut [u8]) {
        let block_bytes = BLOCK_BYTES as u64;
        let end = offset + piece.len() as u64;
        for (index, block) in
            self.blocks.stored.range(offset / block_bytes..end.div_ceil(block_bytes))
        {
            crate::http::ranges::overlay(piece, offset, block, index * block_bytes);
        }
    }
}

/// Copies the files below `directory` without their times and owners, which differ between hosts.
fn copy_tree(tree: &mut Tree, directory: &Path) -> Result<(), Box<dyn Error + Send + Sync>> {
    let (source, _) = host::read_tree(directory, &TreeOptions::new())?;
    let mut pending = vec![(Vec::new(), source.root())];
    while let Some((prefix, entry)) = pending.pop() {
        for (name, child) in entry.children() {
            let path = [&prefix, name.as_bytes()].concat();
            match child.node().content() {
                Some(content) => tree.insert(path, Node::file(content.clone()))?,
                None => pending.push(([path.as_slice(), b"/"].concat(), child)),
            }
        }
    }
    Ok(())
}

/// The configurations of GRUB, for UEFI, and of ISOLINUX, for BIOS.
fn configurations(arguments: &str) -> [(&'static str, String); 2] {
    let quoted: Vec<_> = arguments
        .split_whitespace()
        .map(|word| format!("'{}'", word.replace('\'', r"'\''")))
        .collect();
    let grub = format!("linux /{KERNEL} {}\ninitrd /{RAMDISK}\nboot\n", quoted.join(" "));
    let isolinux = format!(
        "DEFAULT boot\nPROMPT 0\nLABEL boot\nLINUX /{KERNEL}\nINITRD /{RAMDISK}\nAPPEND {arguments}\n"
    );
    [("boot/grub/grub.cfg", grub), ("isolinux/isolinux.cfg", isolinux)]
}

impl hadris_io::ErrorType for SparseBlocks {
    type Error = Infallible;
}

impl BlockDevice for SparseBlocks {
    fn block_size(&self) -> BlockSize {
        BlockSize::new(BLOCK_BYTES as u32).expect("2048 is a power of two")
    }

    fn block_count(&self) -> u64 {
        self.count
    }

    fn writable(&self) -> bool {
        true
    }

    fn read_blocks(
        &mut self,
        first: BlockIndex,
        buffer: &mut [u8],
    ) -> Result<(), hadris_fs::Error<Infallible>> {
        for (index, block) in (first.get()..).zip(buffer.chunks_mut(BLOCK_BYTES)) {
            match self.stored.get(&index) {
                Some(stored) => block.copy_from_slice(stored),
                None => block.fill(0),
            }
        }
        Ok(())
    }

    fn write_blocks(
        &mut self,
        first: BlockIndex,
        buffer: &[u8],
    ) -> Result<(), hadris_fs::Error<Infallible>> {
        for (index, block) in (first.get()..).zip(buffer.chunks(BLOCK_BYTES)) {
            if block == [0; BLOCK_BYTES] {
                self.stored.remove(&index);
            } else {
                self.stored.insert(index, block.into());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grub_gets_each_argument_as_a_literal_word() {
        let [(_, grub), (_, isolinux)] = configurations("ds=nocloud;s=http://a/?b&c it's");
        assert!(
            grub.starts_with(r"linux /vmlinuz 'ds=nocloud;s=http://a/?b&c' 'it'\''s'"),
            "{grub}"
        );
        assert!(isolinux.ends_with("APPEND ds=nocloud;s=http://a/?b&c it's\n"), "{isolinux}");
    }
}
