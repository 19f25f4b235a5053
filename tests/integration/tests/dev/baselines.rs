//! Baselines and rollouts of runbooks, as the command line shows them.

use tempfile::TempDir;

use super::Dev;
use super::newcomer::{text, with_machines};

const PLAN: &str = "--runbook CUSTOM_BIOS --max-per extra.rack=1";

/// A runbook's steps for a machine that takes its version from the end of the URL.
fn steps(file: &str) -> String {
    let image = format!(r#"{{"component":"BIOS","version":"2.0","url":"http://mirror/{file}"}}"#);
    format!(r#"--steps [{{"step":"firmware.update","args":{{"settings":[{image}]}}}}]"#)
}

/// Two machines in one rack, which have been read.
async fn rack(file: &str) -> (Dev, TempDir) {
    let (dev, data, _) = with_machines().await;
    let settings = "--trait CUSTOM_BIOS --extra rack=r1 --driver-info bmc_apply_timeout=1";
    dev.json(&format!("node set machine-[1-2] {settings}")).await;
    dev.json(&format!("runbook create CUSTOM_BIOS {}", steps(file))).await;
    dev.json("firmware refresh machine-[1-2]").await;
    (dev, data)
}

#[tokio::test]
async fn rollout_by_drift_succeeds_again_once_the_fleet_is_at_its_baseline() {
    let (dev, _data) = rack("2.0").await;
    let apply = format!("rollout apply --select drift=different {PLAN} --wait");
    assert_eq!(dev.bessemer(&apply).await.status.code(), Some(2), "no node has a baseline");
    dev.json("cluster settings firmware.baselines=CUSTOM_BIOS").await;
    assert!(text(&dev, "doctor").await.contains("differs from the baseline"));
    let shown = text(&dev, &apply).await;
    for part in ["BIOS is 1.0, not 2.0", "1 machine fails before", "2/2"] {
        assert!(shown.contains(part), "{shown}");
    }
    let fleet = dev.json("firmware status").await;
    assert_eq!(fleet["models"][0]["groups"][0]["drift"], "equal", "{fleet}");
    assert!(dev.bessemer(&apply).await.status.success());
    assert_eq!(dev.json("rollout list").await.as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn failed_rollout_does_not_resume_with_a_corrected_runbook_and_the_next_one_names_it() {
    let (dev, _data) = rack("wrong").await;
    let shown = text(&dev, &format!("rollout apply machine-[1-2] {PLAN} --name bad --wait")).await;
    assert!(shown.contains("the canary failed"), "{shown}");
    dev.json(&format!("runbook replace CUSTOM_BIOS {}", steps("2.0"))).await;
    let shown = text(&dev, "rollout resume bad").await;
    assert!(shown.contains("abort it, and start another"), "{shown}");
    assert!(text(&dev, "rollout status bad").await.contains("CUSTOM_BIOS has changed"));

    dev.json("rollout abort bad").await;
    let plan = format!("rollout plan machine-2 {PLAN}");
    assert!(text(&dev, &plan).await.contains("machine-1: failed in another rollout"));
    assert!(text(&dev, "rollout skip bad machine-1").await.contains("its place is free again"));
    assert!(!text(&dev, &plan).await.contains("another rollout"));
}
