//! Nearly empty 1 TiB disks must be fast and cheap to read.

use std::fs::File;

use bessemer_image::digest::Algorithm;
use bessemer_image::pack::{
    PackOptions, RawBytes, RawSource as _, SequentialSource, write_pack, write_pack_without_digest,
};

use crate::sample::{MIB, Sample, open, run, text};

const TIB: u64 = 1 << 40;

/// Guest writes as (fill byte, offset, length).
const WRITES: [(u8, u64, u64); 4] =
    [(1, 0, 512), (2, TIB / 2 - 512, 1024), (3, TIB - (70 << 10), 3 << 10), (4, TIB - 512, 512)];

fn expected(chunk_start: u64) -> Option<Vec<u8>> {
    let mut chunk = vec![0; MIB];
    for (byte, start, length) in WRITES {
        for at in start..start + length {
            if let Some(at) = at.checked_sub(chunk_start).filter(|&at| at < MIB as u64) {
                chunk[at as usize] = byte;
            }
        }
    }
    chunk.iter().any(|&byte| byte != 0).then_some(chunk)
}

#[test]
fn reads_huge_disks_sparsely() {
    for (format, options) in [
        ("qcow2", "cluster_size=64k"),
        ("qcow2", "cluster_size=64k,extended_l2=on"),
        ("vmdk", "subformat=monolithicSparse"),
        ("vhdx", "block_size=32M"),
        ("vdi", "static=off"),
        ("vpc", "force_size=on"),
    ] {
        let disk = Sample::new(0);
        let image = disk.path("image");
        run("qemu-img", &["create", "-q", "-f", format, "-o", options, text(&image), "1T"]);
        let writes = WRITES.map(|(byte, at, length)| format!("write -P {byte} {at} {length}"));
        let mut arguments = vec!["-f", format];
        arguments.extend(writes.iter().flat_map(|write| ["-c", write]));
        arguments.push(text(&image));
        run("qemu-io", &arguments);

        let image = open(format, &image).unwrap();
        assert_eq!(image.virtual_bytes(), TIB, "{format}");
        let mut chunk = vec![0; MIB];
        let mut data_chunks = 0;
        for start in (0..TIB).step_by(MIB) {
            if image.read(start, &mut chunk).unwrap() == RawBytes::Zero {
                assert!(WRITES.iter().all(|(_, at, _)| at / MIB as u64 != start / MIB as u64));
                continue;
            }
            data_chunks += 1;
            let expected = expected(start).unwrap_or_else(|| vec![0; MIB]);
            assert!(chunk == expected, "{format} at {start}");
        }
        // A format's own blocks may be larger than a chunk.
        assert!((4..=128).contains(&data_chunks), "{format}: {data_chunks}");
    }
}

#[test]
fn runs_of_zeros_give_the_same_pack_and_digest_as_a_stream() {
    let bytes = 1100 * MIB + 512;
    let starts = [0, 3 * MIB - 100, 5 * MIB, 1040 * MIB + 7];
    let sample = Sample::with_data_at(bytes, starts.into_iter());
    let (raw, image) = (sample.path("raw"), sample.path("image"));
    run("qemu-img", &["convert", "-f", "raw", "-O", "qcow2", text(&raw), text(&image)]);
    let disk = open("qcow2", &image).unwrap();
    assert_eq!(disk.zero_bytes(6 * MIB as u64, 1 << 30), 1 << 30);

    let workers = 3.try_into().unwrap();
    let options = PackOptions { level: 1, raw_algorithm: Algorithm::Sha256, workers };
    let [mut expected, mut with, mut without] = [Vec::new(), Vec::new(), Vec::new()];
    let stream = SequentialSource::new(File::open(raw).unwrap(), Some(bytes as u64));
    let streamed = write_pack(&stream, &mut expected, &options, |_| {}).unwrap();
    let packed = write_pack(&disk, &mut with, &options, |_| {}).unwrap();
    let manifest = write_pack_without_digest(&disk, &mut without, 1, workers, |_| {}).unwrap();
    assert_eq!(packed.raw_digest, streamed.raw_digest);
    assert_eq!([packed.manifest.digest(), manifest.digest()], [streamed.manifest.digest(); 2]);
    assert!(with == expected && without == expected);
}
