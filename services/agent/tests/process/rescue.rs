//! Rescue: the ramdisk's program enables the login, and its output is reported to the conductor.

use std::os::unix::fs::PermissionsExt;

use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::task_update::Update;
use bessemer_proto::v1::{RescueTask, StartTask, TaskSucceeded};

use crate::conductor::{Api, Conductor};
use crate::{MIB, Machine};

/// Starts a background process that keeps stdout open for the machine's lifetime.
const PROGRAM: &str = r#"#!/bin/sh
while [ -e "$0" ]; do sleep 0.1; done &
echo "come in by $(cat "$1") $BESSEMER_NETWORK_CHANGES"
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_login_instructions_while_server_runs() {
    let conductor = Conductor::start(7);
    let api = Api::start(&conductor);
    let mut machine = Machine::new(4 * MIB);
    let program = machine.file("rescue");
    std::fs::write(&program, PROGRAM).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    machine.start(&api);
    conductor.session(1).await;
    let task = Task::Rescue(RescueTask {
        password_hash: "$6$salt$hash".to_owned(),
        network_changes: true,
    });
    let task_id = "plan/2";
    conductor
        .send(StartTask { task_id: task_id.to_owned(), task: Some(task), ..StartTask::default() })
        .await;
    match conductor.end(task_id).await {
        Update::Succeeded(TaskSucceeded { result: Some(TaskResult::Rescue(report)) }) => {
            assert_eq!(report.message, "come in by $6$salt$hash 1");
        }
        other => panic!("not let in: {other:?}"),
    }
}
