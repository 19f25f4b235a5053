//! Images that are read while they arrive.

use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, io};

use bessemer_image::ReadAt;
use bessemer_image::disk::Disk;
use bessemer_image::format::DiskFormat;
use bessemer_image::pack::RawSource;

use crate::sample::{LIMIT_BYTES, MIB, Sample};

/// A source that forbids reads beyond the downloaded prefix.
struct Arriving {
    bytes: Vec<u8>,
    arrived_bytes: AtomicU64,
}

impl ReadAt for Arriving {
    fn source_bytes(&self) -> u64 {
        self.bytes.len() as u64
    }

    fn arrived_bytes(&self) -> u64 {
        self.arrived_bytes.load(Ordering::Relaxed)
    }

    fn read_exact_at(&self, offset_bytes: u64, into: &mut [u8]) -> io::Result<()> {
        assert!(offset_bytes + into.len() as u64 <= self.arrived_bytes(), "this read would wait");
        self.bytes.read_exact_at(offset_bytes, into)
    }
}

#[test]
fn copy_returns_available_data_without_blocking() {
    let sample = Sample::new(8 * MIB);
    let raw = fs::read(sample.path("raw")).unwrap();
    let bytes = fs::read(sample.convert("qcow2", &[])).unwrap();
    let all_bytes = bytes.len() as u64;
    let source = Arriving { bytes, arrived_bytes: AtomicU64::new(all_bytes) };
    let disk = Disk::open(DiskFormat::Qcow2, &source, LIMIT_BYTES).unwrap();
    for (arrived_bytes, expected) in [(0, 0..=0), (all_bytes / 2, 1..=7), (all_bytes, 8..=8)] {
        source.arrived_bytes.store(arrived_bytes, Ordering::Relaxed);
        let mut copied = 0;
        for (offset_bytes, chunk) in (0..).step_by(MIB).zip(raw.chunks(MIB)) {
            let mut into = vec![0; MIB];
            if disk.copy(offset_bytes, &mut into).is_some() {
                assert!(into == chunk, "at byte {offset_bytes}");
                copied += 1;
            }
        }
        assert!(expected.contains(&copied), "{copied} chunks of {arrived_bytes} bytes");
    }
}
