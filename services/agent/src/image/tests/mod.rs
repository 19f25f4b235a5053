//! Writes images from a fault-injecting server to file-backed disks.

mod decoded;
mod origin;
mod pack;
mod partition;
mod raw;
mod relay;

use std::num::NonZeroUsize;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use bessemer_image::digest::{Algorithm, Digest, Hasher};
use bessemer_image::pack::{
    CHUNK_BYTES, ChunkIndex, Manifest, PackOptions, SequentialSource, block_list, write_pack,
};
use bessemer_proto::v1::write_image_task::Source;
use bessemer_proto::v1::{PackSource, RawSource, WriteImageTask, WriteReport};
use clap::Parser;
use origin::{Fault, Origin};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{Locations, RelayLink, write};
use crate::config::Config;
use crate::disk::OpenDisk;
use crate::machine::Machine;
use crate::task::{Meter, TaskError};

const MIB: usize = 1 << 20;

/// How long a write may take before the test calls it stuck.
const PATIENCE: Duration = Duration::from_secs(120);

/// A prepared image and its raw content.
struct Prepared {
    raw: Vec<u8>,
    manifest: Manifest,
    pack: Vec<u8>,
}

impl Prepared {
    fn of(raw: Vec<u8>) -> Self {
        let options = PackOptions {
            level: 1,
            raw_algorithm: Algorithm::Sha256,
            workers: NonZeroUsize::new(2).unwrap(),
        };
        let mut pack = Vec::new();
        let source = SequentialSource::new(raw.as_slice(), Some(raw.len() as u64));
        let manifest = write_pack(&source, &mut pack, &options, |_| {}).unwrap().manifest;
        Self { raw, manifest, pack }
    }

    async fn serve(&self) -> Origin {
        let manifest = self.manifest.encoded().to_vec();
        Origin::start([("/manifest", manifest), ("/pack", self.pack.clone())]).await
    }

    /// Serves all the endpoints that an image cache has for an image.
    async fn serve_all(&self) -> Origin {
        let manifest = self.manifest.encoded().to_vec();
        let lists = self.raw.chunks(CHUNK_BYTES).flat_map(block_list).collect();
        let (pack, raw) = (self.pack.clone(), self.raw.clone());
        Origin::start([("/manifest", manifest), ("/pack", pack), ("/raw", raw), ("/blocks", lists)])
            .await
    }

    fn task(&self, origins: &[&Origin]) -> WriteImageTask {
        let pack = PackSource {
            urls: origins.iter().map(|origin| origin.url.clone()).collect(),
            manifest_digest: self.manifest.digest().as_bytes().to_vec(),
            raw_size_bytes: self.manifest.raw_bytes(),
            ..PackSource::default()
        };
        WriteImageTask { source: Some(Source::Pack(pack)), ..WriteImageTask::default() }
    }
}

/// Deterministic pseudo-random bytes.
fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut state = seed | 1;
    let words = std::iter::repeat_with(|| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    });
    words.flat_map(u64::to_le_bytes).take(length).collect()
}

/// A disk image of `mebibytes` with a GPT and one partition. Every third chunk holds data, the
/// rest is zero.
fn partitioned_image(mebibytes: usize) -> Vec<u8> {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len((mebibytes * MIB) as u64).unwrap();
    run("sgdisk", &["--new=1:2048:0", "--change-name=1:root"], file.path());
    let mut raw = std::fs::read(file.path()).unwrap();
    for chunk in (1..mebibytes - 1).step_by(3) {
        raw[chunk * MIB..(chunk + 1) * MIB].copy_from_slice(&noise(chunk as u64, MIB));
    }
    raw
}

/// A disk full of old data, with an old partition table at both ends.
fn used_disk(mebibytes: usize) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), noise(99, mebibytes * MIB)).unwrap();
    run("sgdisk", &["--clear", "--new=1:2048:0", "--change-name=1:old"], file.path());
    assert!(has_table(file.path()));
    file
}

fn run(program: &str, arguments: &[&str], disk: &Path) -> String {
    let output = Command::new(program).args(arguments).arg(disk).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{program} {arguments:?}: {output:?}");
    text
}

/// Whether firmware or a kernel would find partitions.
fn has_table(disk: &Path) -> bool {
    crate::partition::read(&OpenDisk::open(disk).unwrap()).unwrap().is_some()
}

/// A running write task and its handles.
struct Writing {
    urls: watch::Sender<Vec<String>>,
    relay: RelayLink,
    meter: Arc<Meter>,
    stop: CancellationToken,
    work: tokio::task::JoinHandle<Result<WriteReport, TaskError>>,
}

fn begin(disk: &Path, task: WriteImageTask, resume: bool) -> Writing {
    bessemer_runtime::install_tls_provider();
    let arguments = ["agent", "--api-url", "http://unused", "--disk"];
    let config =
        Config::parse_from(arguments.iter().map(std::ffi::OsStr::new).chain([disk.as_os_str()]));
    let machine = Machine::new(&config);
    let (meter, stop) = (Arc::new(Meter::default()), CancellationToken::new());
    let (task_meter, task_stop) = (Arc::clone(&meter), stop.clone());
    let (urls, task_urls) = watch::channel(pack_urls(&task));
    let relay = RelayLink::new(task.relay.clone());
    let locations = Locations { urls: task_urls, relay: relay.clone() };
    let work = tokio::spawn(async move {
        let work = write(&machine, task, resume, locations, &task_meter, &task_stop);
        tokio::time::timeout(PATIENCE, work).await.expect("stuck")
    });
    Writing { urls, relay, meter, stop, work }
}

fn pack_urls(task: &WriteImageTask) -> Vec<String> {
    match &task.source {
        Some(Source::Pack(pack)) => pack.urls.clone(),
        _ => Vec::new(),
    }
}

async fn write_to(disk: &Path, task: WriteImageTask) -> Result<WriteReport, TaskError> {
    begin(disk, task, false).work.await.unwrap()
}

fn assert_holds(disk: &Path, raw: &[u8]) {
    let content = std::fs::read(disk).unwrap();
    if !content.starts_with(raw) {
        let wrong = raw.iter().zip(&content).position(|(expected, found)| expected != found);
        panic!(
            "first wrong byte: {wrong:?}; the disk has {} bytes of {}",
            content.len(),
            raw.len()
        );
    }
}
