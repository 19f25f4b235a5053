//! A short run of the chaos program, as `tests/cluster/test_chaos.py` runs a long one.
use std::process::Command;

use bessemer_testkit::binary;

/// A number of worker threads, and the place where a member then handles requests.
struct Threading(&'static str, &'static str);

const LARGE_HOST: Threading = Threading("4", "the worker threads");
const SMALL_HOST: Threading = Threading("2", "the ledger's thread");

/// Runs the chaos program, and shows its output on failure.
fn chaos(Threading(threads, place): Threading, arguments: &[&str]) {
    // A stuck node must be reported, with its logs, before the test runner's timeout.
    let settle = ["--settle-seconds", "300"];
    let mut command = Command::new(binary("bessemer-chaos"));
    command.env("TOKIO_WORKER_THREADS", threads).args(arguments).args(settle);
    let output = command.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{printed}{}", String::from_utf8_lossy(&output.stderr));
    assert!(printed.contains(&format!("requests run on {place}")), "{printed}");
}

#[test]
fn deployments_survive_killed_processes() {
    chaos(LARGE_HOST, &["--nodes", "8", "--seconds", "30", "--every-seconds", "3"]);
}

#[test]
fn deployments_survive_killed_processes_on_small_hosts() {
    chaos(SMALL_HOST, &["--nodes", "8", "--seconds", "30", "--every-seconds", "3"]);
}

#[test]
fn deployments_survive_rolling_restart() {
    chaos(LARGE_HOST, &["--nodes", "8", "--seconds", "5", "--faults", "rolling"]);
}

/// Each process runs in its own network namespace. Requires root.
#[test]
fn deployments_survive_network_faults() {
    let arguments = ["--nodes", "8", "--seconds", "40", "--every-seconds", "3"];
    chaos(LARGE_HOST, &[&arguments[..], &["--faults", "network"]].concat());
}
