//! Measures each stage of a write alone on all cores. The slowest is a lower bound for any method.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use bessemer_image::pack::Manifest;

use super::image::Image;
use super::target::Disk;
use crate::run;

/// Concurrent writes. A single one does not saturate a disk.
const WRITERS: u64 = 4;

/// Seconds that each part takes for the whole image.
pub(super) fn alone(image: &Image, pack_url: &str) -> anyhow::Result<[(&'static str, f64); 3]> {
    let pack = image.directory.join("pack");
    let network = seconds(|| run!("curl", "-sSf", "-o", "/dev/null", &format!("{pack_url}/pack")))?;
    run!("curl", "-sSf", "-o", &pack, &format!("{pack_url}/pack"))?;
    let encoded = run_bytes("curl", &["-sSf", &format!("{pack_url}/manifest")])?;
    let parts = cut(&pack, &Manifest::parse(encoded, None)?)?;
    let decompression =
        seconds(|| at_once(&parts, |part| ("zstd", vec!["-dqc".into(), part.clone()])))?;
    for path in parts.iter().map(Path::new).chain([pack.as_path()]) {
        fs::remove_file(path)?;
    }
    Ok([("disk", write(image)?), ("decompression", decompression), ("network", network)])
}

fn seconds<T>(work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<f64> {
    let began = Instant::now();
    work()?;
    Ok(began.elapsed().as_secs_f64())
}

fn write(image: &Image) -> anyhow::Result<f64> {
    let disk = Disk::make(&image.directory, image.raw_bytes)?;
    let mebibytes = (image.raw_bytes >> 20) / WRITERS;
    let writers: Vec<u64> = (0..WRITERS).collect();
    seconds(|| {
        at_once(&writers, |writer| {
            let arguments = [
                format!("if={}", image.raw.display()),
                format!("of={}", disk.path().display()),
                format!("skip={}", writer * mebibytes),
                format!("seek={}", writer * mebibytes),
                format!("count={mebibytes}"),
                "bs=1M".to_owned(),
                "oflag=direct".to_owned(),
                "conv=notrunc,fsync".to_owned(),
                "status=none".to_owned(),
            ];
            ("dd", arguments.to_vec())
        })
    })
}

/// Runs a program for each item, all at once.
fn at_once<T>(
    items: &[T],
    command: impl Fn(&T) -> (&'static str, Vec<String>),
) -> anyhow::Result<()> {
    let start = |item: &T| -> anyhow::Result<Child> {
        let (program, arguments) = command(item);
        let child = Command::new(program).args(arguments).stdout(Stdio::null()).spawn();
        child.with_context(|| format!("cannot run {program}"))
    };
    let children = items.iter().map(start).collect::<anyhow::Result<Vec<_>>>()?;
    for mut child in children {
        ensure!(child.wait()?.success(), "a program failed");
    }
    Ok(())
}

/// Cuts a pack between frames, into a file for each core.
fn cut(pack: &Path, manifest: &Manifest) -> anyhow::Result<Vec<String>> {
    let cores = thread::available_parallelism()?.get() as u64;
    let bounds: Vec<u64> = (0..=cores)
        .map(|part| {
            let first = manifest.chunk_count() * part / cores;
            let chunk = manifest.chunk(bessemer_image::pack::ChunkIndex(first));
            chunk.map_or_else(|| manifest.frames_bytes(), |chunk| chunk.frame_offset_bytes)
        })
        .collect();
    let parts = bounds.array_windows().enumerate().map(|(number, [start, end])| {
        let path = pack.with_extension(number.to_string());
        let mut file = File::open(pack)?;
        std::io::Seek::seek(&mut file, std::io::SeekFrom::Start(*start))?;
        std::io::copy(&mut std::io::Read::take(file, end - start), &mut File::create(&path)?)?;
        Ok(path.display().to_string())
    });
    parts.collect()
}

fn run_bytes(program: &str, arguments: &[&str]) -> anyhow::Result<Vec<u8>> {
    let output = Command::new(program).args(arguments).output()?;
    ensure!(output.status.success(), "{program} {arguments:?} failed");
    Ok(output.stdout)
}
