//! Rollout health checks by a conductor's program and by callback, through the CLI.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use bessemer_proto::v1::GetRolloutRequest;
use bessemer_testkit::{Cluster, Options, wait_for};

/// Passes on a machine's second check, and never for a machine named `sick`.
const PROGRAM: &str = r#"#!/bin/sh
echo "$BESSEMER_NODE_NAME $BESSEMER_NODE_MAC_ADDRESSES" >> "$0.log"
echo "looks at $BESSEMER_NODE_NAME"
[ "$BESSEMER_NODE_NAME" = sick ] && { echo "no route to it" >&2; exit 3; }
[ "$(grep -c "^$BESSEMER_NODE_NAME " "$0.log")" -ge 2 ]
"#;

const DISK_BYTES: u64 = 64 << 20;

const LIMIT: Duration = Duration::from_secs(180);

async fn start(machines: [&str; 2], conductor_config: String) -> Cluster {
    let small = Options::site();
    let cluster = Cluster::start(&Options { conductor_config, ..small }).await.unwrap();
    for name in machines {
        cluster.available_node(name, DISK_BYTES).await.unwrap();
    }
    cluster
}

/// Whether the command succeeds, and all that it prints.
fn bessemer(cluster: &Cluster, line: &str) -> (bool, String) {
    let output = cluster.bessemer(&[1], &line.split(' ').collect::<Vec<_>>()).unwrap();
    let said = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&said).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn health_program_retries_until_success_or_timeout() {
    let programs = tempfile::tempdir().unwrap();
    let program = programs.path().join("web-answers");
    std::fs::write(&program, PROGRAM).unwrap();
    std::fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
    let config = format!("[health_checks]\ncommands_dir = {:?}\n", programs.path());
    let cluster = start(["well", "sick"], config).await;
    let apply = |node: &str, limit: &str| {
        let check = format!("--health-command web-answers --health-limit {limit}");
        let line = format!("rollout apply {node} --deploy-interface noop {check} --wait");
        bessemer(&cluster, &format!("{line} --timeout 5m"))
    };
    let (is_done, said) = apply("well", "10m");
    assert!(is_done, "{said}");
    let log = std::fs::read_to_string(program.with_extension("log")).unwrap();
    let runs: Vec<_> = log.lines().collect();
    assert!(runs.len() == 2 && runs[0].starts_with("well 52:54:00:"), "{log}");

    let (is_done, said) = apply("sick", "1s");
    let reason = "health command `web-answers` ended with exit status: 3: no route to it";
    assert!(!is_done && said.contains(reason), "{said}");
}

async fn until_checking(cluster: &Cluster, node: &str) {
    wait_for(&format!("{node} that is to be reported on"), LIMIT, async || {
        let request = GetRolloutRequest { rollout: "weekly".to_owned(), stale_ok: false };
        let rollout = cluster.client.get_rollout(request).await.map_err(|it| it.to_string())?;
        let nodes = rollout.status.unwrap_or_default().nodes;
        let is_it = nodes.iter().any(|it| it.name == node && it.state == "checking");
        if is_it { Ok(()) } else { Err(format!("{nodes:?}")) }
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn health_callback_reports_result_or_times_out() {
    let cluster = start(["left", "right"], String::new()).await;
    let apply = "rollout apply --deploy-interface noop --health-call-back";
    let weekly = format!("{apply} left right --name weekly --max-failed 100");
    let (is_begun, said) = bessemer(&cluster, &weekly);
    assert!(is_begun, "{said}");
    for (node, verdict, state) in
        [("left", "--healthy", "succeeded"), ("right", "--failed smoke", "failed")]
    {
        until_checking(&cluster, node).await;
        let (is_taken, said) =
            bessemer(&cluster, &format!("rollout report weekly {node} {verdict}"));
        assert!(is_taken && said.contains(state), "{said}");
    }
    let (_, said) = bessemer(&cluster, "rollout status weekly");
    assert!(said.contains("completed") && said.contains("smoke"), "{said}");

    let silent = format!("{apply} left --rebuild --health-limit 1s --wait --timeout 5m");
    let (is_done, said) = bessemer(&cluster, &silent);
    assert!(!is_done && said.contains("no `rollout report` has arrived"), "{said}");
}
