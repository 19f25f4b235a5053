//! Overwriting must resume after a restart, because a large disk takes a day.

use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_update::Update;
use bessemer_proto::v1::{EraseDevicesTask, StartTask};

use crate::conductor::{Api, Conductor, PATIENCE};
use crate::{MIB, Machine};

/// Large enough to kill the agent midway.
const DISK_BYTES: usize = 1024 * MIB;

/// The interval between the agent's checkpoints.
const PIECE_BYTES: usize = 64 * MIB;

/// Within the first overwritten piece, but outside the verification samples.
const MARKED_AT: u64 = (DISK_BYTES - 2 * MIB - 4096) as u64;

fn erase(resume: bool) -> StartTask {
    let task = Some(Task::EraseDevices(EraseDevicesTask::default()));
    StartTask { task_id: "plan/2".to_owned(), resume, task, ..StartTask::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erase_resumes_after_agent_kill() {
    let conductor = Conductor::start(7);
    let api = Api::start(&conductor);
    let mut machine = Machine::new(DISK_BYTES);
    let disk = std::fs::File::options().read(true).write(true).open(machine.disk()).unwrap();
    disk.write_all_at(&[0xa5; 4096], 0).unwrap();
    machine.start(&api);
    conductor.session(1).await;
    conductor.send(erase(false)).await;
    let notes = machine.directory.path().join("memory/overwrite.json");
    let deadline = Instant::now() + PATIENCE;
    while !notes.exists() {
        assert!(Instant::now() < deadline, "nothing was overwritten within {PATIENCE:?}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    machine.kill();
    let mut start = [0; 1];
    disk.read_exact_at(&mut start, 0).unwrap();
    assert_eq!(start, [0xa5], "the agent was done before it was killed");

    // The marker reveals whether this piece is overwritten again.
    disk.write_all_at(b"mark", MARKED_AT).unwrap();
    machine.start(&api);
    conductor.session(2).await;
    conductor.send(erase(true)).await;
    let ended = conductor.end("plan/2").await;
    assert!(matches!(ended, Update::Succeeded(_)), "{ended:?}");
    let mut rest = vec![0; DISK_BYTES - PIECE_BYTES];
    disk.read_exact_at(&mut rest, 0).unwrap();
    assert!(rest.iter().all(|byte| *byte == 0), "something is left");
    let mut mark = [0; 4];
    disk.read_exact_at(&mut mark, MARKED_AT).unwrap();
    assert_eq!(&mark, b"mark", "it began anew");
}
