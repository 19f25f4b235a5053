//! The deploy ramdisk's burn-in, by the real programs, for a second each.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use bessemer_proto::v1::TaskFailed;
use bessemer_proto::v1::task_update::Update;
use serde_json::{Value, json};

use crate::conductor::{Api, Conductor};
use crate::plugins::asked;
use crate::{MIB, Machine};

const PLUGIN: &str = "../../deploy/ramdisk/root/etc/bessemer/steps.d/burnin";

/// A fake smartctl that reports a failed self-test, which the test's disk cannot run.
const SMARTCTL: &str = r#"#!/bin/sh
[ "$1" != -c ] || echo "Self-test execution status:      ( 121)	The previous self-test completed having"
"#;

/// A step of a cleaning.
fn input(args: &Value, driver_info: &Value) -> String {
    json!({"args": args, "deployment": null, "node": {"driver_info": driver_info}}).to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_burn_in_steps() {
    let conductor = Conductor::start(7);
    let api = Api::start(&conductor);
    let mut machine = Machine::new(16 * MIB);
    for directory in ["steps.d", "bin"] {
        std::fs::create_dir(machine.file(directory)).unwrap();
    }
    symlink(Path::new(env!("CARGO_MANIFEST_DIR")).join(PLUGIN), machine.file("steps.d/burnin"))
        .unwrap();
    let smartctl = machine.file("bin/smartctl");
    std::fs::write(&smartctl, SMARTCTL).unwrap();
    std::fs::set_permissions(smartctl, std::fs::Permissions::from_mode(0o755)).unwrap();
    machine.start(&api);
    let hello = conductor.session(1).await;
    let offered: Vec<_> = hello.steps.iter().map(|step| step.name.as_str()).collect();
    assert_eq!(
        offered,
        ["burnin_cpu", "burnin_memory", "burnin_disk", "inject_files", "clear_tpm"]
    );

    let second = json!({
        "agent_burnin_cpu_timeout": 1,
        "agent_burnin_vm_timeout": "1",
        "agent_burnin_fio_disk_runtime": 1,
    });
    let steps = [
        ("burnin_cpu", json!({"agent_burnin_cpu_cpu": 1})),
        ("burnin_memory", json!({"agent_burnin_vm_vm": 1, "agent_burnin_vm_vm-bytes": "16m"})),
        ("burnin_disk", json!({})),
    ];
    for (place, (step, args)) in steps.iter().enumerate() {
        let task_id = format!("plan/{place}");
        conductor.send(asked(step, &task_id, &input(args, &second))).await;
        let end = conductor.end(&task_id).await;
        assert!(matches!(end, Update::Succeeded(_)), "{step}: {end:?}");
    }
    let written = std::fs::read(machine.disk()).unwrap();
    assert!(written.chunks(64 << 10).all(|block| block.iter().any(|byte| *byte != 0)));

    let args = json!({"agent_burnin_fio_disk_smart_test": true});
    conductor.send(asked("burnin_disk", "plan/9", &input(&args, &second))).await;
    let end = conductor.end("plan/9").await;
    let Update::Failed(TaskFailed { message, .. }) = &end else { panic!("{end:?}") };
    let failed = format!("self-tests failed: {} (status 121)", machine.disk().display());
    assert!(message.contains(&failed), "{message}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn burn_in_spares_disks_with_system() {
    let conductor = Conductor::start(7);
    let api = Api::start(&conductor);
    let mut machine = Machine::new(MIB);
    std::fs::create_dir(machine.file("steps.d")).unwrap();
    symlink(Path::new(env!("CARGO_MANIFEST_DIR")).join(PLUGIN), machine.file("steps.d/burnin"))
        .unwrap();
    machine.start(&api);
    conductor.session(1).await;
    let input = json!({"args": {}, "deployment": {"id": "d"}, "node": {}}).to_string();
    conductor.send(asked("burnin_disk", "plan/1", &input)).await;
    let end = conductor.end("plan/1").await;
    let Update::Failed(TaskFailed { message, .. }) = &end else { panic!("{end:?}") };
    assert!(message.contains("for cleaning alone"), "{message}");
    assert!(std::fs::read(machine.disk()).unwrap().iter().all(|byte| *byte == 0));
}
