//! Tests of the agent process: kills, conductor loss, resumption and memory use.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod burn_in;
mod cache;
mod conductor;
mod erase;
mod inject_files;
mod plugins;
mod rescue;

use std::path::Path;
use std::process::{Child, Command, Stdio};

use bessemer_image::pack::{Chunk, Manifest};
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::task_update::Update;
use bessemer_proto::v1::{StartTask, SyncTask, TaskSucceeded, WriteReport};
use cache::Cache;
use conductor::{Api, Conductor};

const MIB: usize = 1 << 20;

/// The agent's bound for images of any size.
const RSS_LIMIT_BYTES: u64 = 64 << 20;

/// A test machine: disks, a state directory that outlives the agent, and an optional agent.
struct Machine {
    disk: LoopDevice,
    directory: tempfile::TempDir,
    more_disks: Vec<std::path::PathBuf>,
    agent: Option<Child>,
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Machine {
    fn new(disk_bytes: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let disk = LoopDevice::new(&directory.path().join("disk"), disk_bytes);
        Self { disk, directory, more_disks: Vec::new(), agent: None }
    }

    fn disk(&self) -> std::path::PathBuf {
        self.disk.path.clone()
    }

    fn start(&mut self, api: &Api) {
        let programs = self.directory.path().join("bin");
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
        let child = Command::new(env!("CARGO_BIN_EXE_bessemer-agent"))
            .env("PATH", path)
            // The first URL is unreachable.
            .args(["--api-url", "http://127.0.0.1:1", "--api-url", &api.url()])
            .args(["--mac", "52:54:00:00:00:01", "--system-uuid", "6b1c"])
            .arg("--disk")
            .arg(self.disk())
            .args(self.more_disks.iter().flat_map(|disk| [Path::new("--disk"), disk]))
            .arg("--state-dir")
            .arg(self.directory.path().join("memory"))
            .arg("--steps-dir")
            .arg(self.directory.path().join("steps.d"))
            .arg("--rescue-program")
            .arg(self.directory.path().join("rescue"))
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        self.agent = Some(child);
    }

    fn kill(&mut self) {
        if let Some(mut agent) = self.agent.take() {
            agent.kill().unwrap();
            agent.wait().unwrap();
        }
    }
}

struct LoopDevice {
    path: std::path::PathBuf,
    _in_use: std::fs::File,
}

impl LoopDevice {
    /// Also creates the backing file.
    fn new(file: &Path, bytes: usize) -> Self {
        std::fs::File::create(file).unwrap().set_len(bytes as u64).unwrap();
        let mut losetup = Command::new("losetup");
        let losetup = losetup.args(["--find", "--show", "--partscan"]).arg(file).output().unwrap();
        let said = String::from_utf8_lossy(&losetup.stderr);
        assert!(losetup.status.success(), "no loop device; run the tests as root: {said}");
        let path = Path::new(String::from_utf8_lossy(&losetup.stdout).trim()).to_owned();
        let in_use = std::fs::File::open(&path).unwrap();
        // The detach is deferred until the last close, so the device is freed however the test
        // ends.
        assert!(Command::new("losetup").arg("--detach").arg(&path).status().unwrap().success());
        Self { path, _in_use: in_use }
    }
}

/// An image with an MBR, every second MiB random.
fn image(mebibytes: usize) -> Vec<u8> {
    let mut raw = vec![0; mebibytes * MIB];
    let mut state = 0x2545_f491_4f6c_dd1d_u64;
    for chunk in raw.chunks_mut(MIB).step_by(2) {
        for word in chunk.as_chunks_mut::<8>().0 {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            word.copy_from_slice(&state.to_le_bytes());
        }
    }
    raw[..512].fill(0);
    raw[446..462].copy_from_slice(&[0x80, 0, 0, 0, 0x83, 0, 0, 0, 0, 8, 0, 0, 0, 0x80, 0, 0]);
    raw[510..512].copy_from_slice(&[0x55, 0xaa]);
    raw
}

fn has_boot_signature(disk: &Path) -> bool {
    std::fs::read(disk).unwrap()[510..512] == [0x55, 0xaa]
}

fn sync(task_id: &str) -> StartTask {
    let task = Some(Task::Sync(SyncTask {}));
    StartTask { task_id: task_id.to_owned(), task, ..StartTask::default() }
}

fn report_of(update: Update) -> WriteReport {
    match update {
        Update::Succeeded(TaskSucceeded { result: Some(TaskResult::WriteImage(report)) }) => report,
        other => panic!("not written: {other:?}"),
    }
}

/// Whether at least half of the non-zero data is done. Half of the image is zero and may finish
/// first, hence three quarters.
fn is_half_of_data_done(update: &Update) -> bool {
    matches!(update, Update::Progress(p) if p.total_bytes > 0 && p.done_bytes * 4 >= p.total_bytes * 3)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_keeps_identity_and_resumes_write() {
    let raw = image(200);
    let cache = Cache::start(&raw, 60).await;
    let conductor = Conductor::start(7);
    let api = Api::start(&conductor);
    let mut machine = Machine::new(200 * MIB);
    machine.start(&api);
    let first = conductor.session(1).await;
    assert_eq!(first.inventory.as_ref().unwrap().disks[0].size_bytes, (200 * MIB) as u64);
    conductor.send(cache.task("plan/4", false)).await;
    conductor.update("plan/4", is_half_of_data_done).await;

    machine.kill();
    assert!(!has_boot_signature(&machine.disk()), "half an image would boot");
    cache.open_gate();
    machine.start(&api);

    let second = conductor.session(2).await;
    assert_eq!(second.token, first.token);
    conductor.send(cache.task("plan/4", true)).await;
    let report = report_of(conductor.end("plan/4").await);
    assert!(raw == std::fs::read(machine.disk()).unwrap(), "the disk is not the image");
    assert!(report.resumed_bytes >= (40 * MIB) as u64, "{report:?}");
    assert!(report.wire_bytes < (cache.pack_bytes as u64) - (40 * MIB) as u64, "{report:?}");
    assert!(report.agent_peak_rss_bytes <= RSS_LIMIT_BYTES, "{report:?}");
    let lookups = api.lookups();
    assert!(lookups.iter().all(|lookup| {
        lookup.token == first.token
            && lookup.mac_addresses == ["52:54:00:00:00:01"]
            && lookup.system_uuid == "6b1c"
    }));
}

/// The chunks with data that a disk holds of an image.
fn chunks_on(disk: &Path, image: &Manifest) -> Vec<Chunk> {
    let disk = std::fs::read(disk).unwrap();
    let is_there = |chunk: &Chunk| {
        let raw = &disk[chunk.index.raw_offset_bytes() as usize..][..chunk.raw_bytes];
        !chunk.is_zero && image.verify_raw(chunk.index, raw).is_ok()
    };
    image.chunks().filter(is_there).collect()
}

fn assert_none_is_asked_for(written: &[Chunk], cache: &Cache) {
    let again = cache.take_asked().into_iter().filter(|chunk| written.contains(chunk));
    let again: Vec<_> = again.map(|chunk| chunk.index).collect();
    assert!(again.is_empty(), "asked for, although the disk has them: {again:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_a_hundred_times_it_fetches_nothing_that_was_written_and_never_leaves_a_table() {
    const KILLS: u64 = 100;
    let raw = image(64);
    let cache = Cache::start(&raw, 0).await;
    let conductor = Conductor::start(7);
    let api = Api::start(&conductor);
    let mut machine = Machine::new(64 * MIB);
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut written = Vec::new();
    for kill in 1..=KILLS {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        // Killed anywhere in the next hundredth of the pack, most often in the middle of a frame.
        let share = (kill - 1) * 1000 + state % 1000;
        let position = cache.pack_bytes as u64 * share / (KILLS * 1000);
        machine.start(&api);
        conductor.session(kill).await;
        conductor.send(cache.task("plan/4", kill > 1)).await;
        cache.open_gate_to(position as usize);
        cache.sent(position as usize).await;
        machine.kill();
        assert!(!has_boot_signature(&machine.disk()), "half an image would boot");
        assert_none_is_asked_for(&written, &cache);
        written = chunks_on(&machine.disk(), &cache.manifest);
    }
    cache.open_gate();
    machine.start(&api);
    conductor.session(KILLS + 1).await;
    conductor.send(cache.task("plan/4", true)).await;
    let report = report_of(conductor.end("plan/4").await);
    assert!(raw == std::fs::read(machine.disk()).unwrap(), "the disk is not the image");
    assert_none_is_asked_for(&written, &cache);
    assert!(!written.is_empty(), "it made no headway");
    assert_eq!(report.resumed_bytes, (written.len() * MIB) as u64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn task_survives_conductor_failover() {
    let raw = image(200);
    let cache = Cache::start(&raw, 60).await;
    let first = Conductor::start(7);
    let api = Api::start(&first);
    let mut machine = Machine::new(200 * MIB);
    machine.start(&api);
    first.session(1).await;
    first.send(cache.task("plan/4", false)).await;
    first.update("plan/4", is_half_of_data_done).await;

    first.kill();
    cache.open_gate();
    let second = Conductor::start(8);
    api.set_owner(&second);
    second.session(1).await;
    second.send(cache.task("plan/4", true)).await;

    let report = report_of(second.end("plan/4").await);
    assert!(raw == std::fs::read(machine.disk()).unwrap(), "the disk is not the image");
    // The original write continued: nothing was read back or downloaded twice.
    assert_eq!(report.resumed_bytes, 0);
    let once = (cache.pack_bytes + cache.manifest.encoded().len()) as u64;
    assert!(report.wire_bytes <= once, "{report:?}");
    assert!(report.agent_peak_rss_bytes <= RSS_LIMIT_BYTES, "{report:?}");

    // A repeated task returns the same result, and a new task can start.
    second.send(cache.task("plan/4", true)).await;
    assert_eq!(report_of(second.end("plan/4").await), report);
    second.send(sync("plan/5")).await;
    assert!(matches!(second.end("plan/5").await, Update::Succeeded(_)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_conductor_with_stale_epoch() {
    let (old, new) = (Conductor::start(7), Conductor::start(8));
    let api = Api::start(&new);
    let mut machine = Machine::new(4 * MIB);
    machine.start(&api);
    new.session(1).await;
    new.send(sync("plan/1")).await;
    assert!(matches!(new.end("plan/1").await, Update::Succeeded(_)));
    // The highest epoch survives an agent restart.
    machine.kill();
    api.set_owner(&old);
    machine.start(&api);
    old.session(2).await;
    api.set_owner(&new);
    new.session(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_ambiguous_root_disk_without_writing() {
    let cache = Cache::start(&image(4), 4).await;
    cache.open_gate();
    let conductor = Conductor::start(7);
    let api = Api::start(&conductor);
    // With several disks, smaller ones would be skipped.
    let mut machine = Machine::new(5 << 30);
    let other = machine.directory.path().join("other");
    std::fs::File::create(&other).unwrap().set_len(5 << 30).unwrap();
    machine.more_disks.push(other.clone());
    let disks = [machine.disk(), other].map(|path| {
        let mut file = std::fs::File::options().write(true).open(&path).unwrap();
        std::io::Write::write_all(&mut file, b"data").unwrap();
        (path, file.metadata().unwrap().modified().unwrap())
    });
    machine.start(&api);
    conductor.session(1).await;
    conductor.send(cache.task("plan/4", false)).await;
    let Update::Failed(failed) = conductor.end("plan/4").await else { panic!("a disk was chosen") };
    assert_eq!(failed.reason, "AMBIGUOUS_ROOT_DEVICE");
    for (disk, modified) in &disks {
        assert!(failed.message.contains(&disk.display().to_string()), "{}", failed.message);
        assert_eq!(std::fs::metadata(disk).unwrap().modified().unwrap(), *modified);
    }
}
