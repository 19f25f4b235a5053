//! Every kind of image that `qemu-img` makes, at every size, reads as `qemu-img` reads it.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bessemer_image::pack::{RawBytes, RawSource as _};

use crate::sample::{MIB, Sample, assert_reads_like_qemu, open, run, text};

/// Writes zeros as data, so that the image is fully allocated.
const FULL: &str = "-S 0";

/// A format by QEMU's name, and arguments of `qemu-img convert`.
const KINDS: &[(&str, &str)] = &[
    ("raw", ""),
    ("qcow2", "-o compat=1.1"),
    ("qcow2", "-o compat=0.10"),
    ("qcow2", "-c"),
    ("qcow2", "-c -o compat=0.10"),
    ("qcow2", "-c -o compression_type=zstd"),
    ("qcow2", "-o extended_l2=on"),
    ("qcow2", "-o extended_l2=on,cluster_size=16k"),
    ("qcow2", "-o extended_l2=on,cluster_size=2M"),
    ("qcow2", "-c -o extended_l2=on,compression_type=zstd"),
    ("qcow2", "-o lazy_refcounts=on"),
    ("qcow2", "-o preallocation=metadata"),
    ("qcow2", FULL),
    ("vmdk", "-o subformat=monolithicSparse"),
    ("vmdk", "-o subformat=monolithicSparse,zeroed_grain=on"),
    ("vmdk", "-o subformat=monolithicSparse,compat6=on"),
    ("vmdk", "-o subformat=streamOptimized"),
    ("vpc", "-o subformat=dynamic"),
    ("vpc", "-o subformat=dynamic,force_size=on"),
    ("vpc", "-o subformat=fixed"),
    ("vpc", "-o subformat=fixed,force_size=on"),
    ("vhdx", "-o subformat=dynamic"),
    ("vhdx", "-o subformat=dynamic,block_size=1M"),
    ("vhdx", "-o subformat=dynamic,block_size=32M"),
    ("vhdx", "-o subformat=dynamic,block_state_zero=off"),
    ("vhdx", "-o subformat=fixed"),
    ("vdi", "-o static=off"),
    ("vdi", "-o static=on"),
    ("vdi", FULL),
];

fn words(arguments: &str) -> Vec<&str> {
    arguments.split_whitespace().collect()
}

fn assert_kinds(bytes: usize, kinds: impl Iterator<Item = &'static (&'static str, &'static str)>) {
    let disk = Sample::new(bytes);
    for (format, arguments) in kinds {
        let image = disk.convert(format, &words(arguments));
        assert_reads_like_qemu(&disk, format, &image, &format!("{arguments}, {bytes} bytes"));
    }
}

#[test]
fn reads_empty_disk() {
    // QEMU makes these, and cannot read them.
    let has_oracle = |(format, arguments): &&(&str, &str)| {
        *format != "vmdk" && !(*format == "vpc" && arguments.contains("fixed"))
    };
    assert_kinds(0, KINDS.iter().filter(has_oracle));
}

#[test]
fn reads_single_sector_and_odd_sizes() {
    for bytes in [512, 1000, 65_536 - 512, 65_536 + 512, 3 * MIB + 5 * 512] {
        assert_kinds(bytes, KINDS.iter());
    }
}

/// Larger than one VMDK grain table's range, and than the largest block size tested.
#[test]
fn reads_several_tables_and_blocks() {
    assert_kinds(40 * MIB + 77 * 512, KINDS.iter());
}

/// Data on both sides of 2 GiB, where signed 32-bit offsets overflow. Preallocated images cross
/// that boundary in the file too.
#[test]
fn reads_across_2_gib_boundary() {
    const BYTES: usize = 3 << 30;
    let stretches = [0, (2 << 30) - MIB, BYTES - 2 * MIB];
    let starts = stretches.into_iter().flat_map(|start| (start..start + 2 * MIB).step_by(200_000));
    let disk = Sample::with_data_at(BYTES, starts);
    // Fully allocated images have the preallocated layout, and would write 3 GiB each.
    for (format, arguments) in KINDS.iter().filter(|(_, arguments)| *arguments != FULL) {
        let image = disk.convert(format, &words(arguments));
        let (ours, oracle) =
            (disk.path(&format!("{format} {arguments}")), disk.oracle(format, &image));
        write_guest(format, &image, &ours);
        let [our_bytes, bytes] = [&ours, &oracle].map(|raw| fs::metadata(raw).unwrap().len());
        assert_eq!(our_bytes, bytes, "{format} {arguments}");
        // `compare` skips ranges that are holes in both files.
        run("qemu-img", &["compare", "-f", "raw", "-F", "raw", text(&ours), text(&oracle)]);
        fs::remove_file(ours).unwrap();
    }
}

/// Decodes the image with our reader into a sparse file.
fn write_guest(format: &str, image: &Path, raw: &Path) {
    let (image, raw) = (open(format, image).unwrap(), File::create(raw).unwrap());
    raw.set_len(image.virtual_bytes()).unwrap();
    let (mut chunk, zeros) = (vec![0; MIB], vec![0; MIB]);
    for start in (0..image.virtual_bytes()).step_by(MIB) {
        let chunk = &mut chunk[..MIB.min((image.virtual_bytes() - start) as usize)];
        if image.read(start, chunk).unwrap() == RawBytes::Data && !zeros.starts_with(chunk) {
            raw.write_all_at(chunk, start).unwrap();
        }
    }
}
