//! A short run of the chaos program, as `scripts/chaos` runs a long one.
use std::process::Command;

use bessemer_testkit::binary;

/// Runs the chaos program, and shows its output on failure.
fn chaos(arguments: &[&str]) {
    // A stuck node must be reported, with its logs, before the test runner's timeout.
    let settle = ["--settle-seconds", "300"];
    let output =
        Command::new(binary("bessemer-chaos")).args(arguments).args(settle).output().unwrap();
    assert!(
        output.status.success(),
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
fn deployments_survive_killed_processes() {
    chaos(&["--nodes", "8", "--seconds", "30", "--every-seconds", "3"]);
}

#[test]
fn deployments_survive_rolling_restart() {
    chaos(&["--nodes", "8", "--seconds", "5", "--faults", "rolling"]);
}

/// Each process runs in its own network namespace. Requires root.
#[test]
fn deployments_survive_network_faults() {
    let arguments = ["--nodes", "8", "--seconds", "40", "--every-seconds", "3"];
    chaos(&[&arguments[..], &["--faults", "network"]].concat());
}
