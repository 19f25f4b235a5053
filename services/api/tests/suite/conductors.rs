//! Conductors: their leases and their progress.

use std::time::Duration;

use bessemer_proto::v1;
use tokio::time::{Instant, sleep};

use crate::member::{CONDUCTOR, Running, verb};

/// Short, so that a test need not wait long, and far longer than a heartbeat on loopback takes.
const LEASE_MILLISECONDS: u32 = 1_000;

async fn online(api: &Running) -> bool {
    let request = v1::ListConductorsRequest {};
    let conductors = api.client.list_conductors(request).await.unwrap().conductors;
    assert_eq!(conductors[0].id, CONDUCTOR);
    conductors[0].online
}

#[tokio::test]
async fn expires_only_conductors_without_heartbeats() {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::start_with(dir.path(), LEASE_MILLISECONDS).await;
    assert!(!api.heartbeat(Vec::new()).await, "it must register first");
    api.register().await;
    let speaks_until = Instant::now() + Duration::from_millis(u64::from(LEASE_MILLISECONDS) * 3);
    while Instant::now() < speaks_until {
        assert!(api.heartbeat(Vec::new()).await, "it is heard and keeps its lease");
        sleep(Duration::from_millis(50)).await;
    }
    assert!(online(&api).await);
    api.wait_for("its expiry", async || !online(&api).await).await;
    assert!(!api.heartbeat(Vec::new()).await, "it must register again");
    let lost = v1::EventFilter { types: vec!["conductor.lost".into()], ..Default::default() };
    let request = v1::ListEventsRequest { filter: Some(lost), ..Default::default() };
    let events = api.client.list_events(request).await.unwrap().events;
    assert_eq!((events.len(), events[0].actor.as_str()), (1, "member/1"));
    api.stop().await;
}

#[tokio::test]
async fn progress_is_shown_while_its_step_runs() {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::with_conductor(dir.path()).await;
    let created = api.create("n").await;
    api.client.manage_node(verb("n")).await.unwrap();
    api.claim("n").await;
    api.start_step("n").await;
    let progress = v1::Progress {
        step: "power.verify".into(),
        done_bytes: 5,
        total_bytes: 9,
        ..Default::default()
    };
    let node_id = created.metadata.unwrap().id;
    api.heartbeat(vec![v1::NodeProgress { node_id, progress: Some(progress.clone()) }]).await;
    assert_eq!(api.get("n").await.status.unwrap().progress, Some(progress));
    api.client.abort_node(verb("n")).await.unwrap();
    assert_eq!(api.get("n").await.status.unwrap().progress, None);
    api.stop().await;
}

#[tokio::test]
async fn conductor_of_another_feature_level_is_told_to_restart() {
    let dir = tempfile::tempdir().unwrap();
    let api = Running::with_conductor(dir.path()).await;
    let request = v1::HeartbeatRequest { conductor_id: CONDUCTOR.to_owned(), ..Default::default() };
    let refused = api.client.heartbeat(request).await.remove(0).unwrap_err();
    assert!(refused.to_string().contains("restart this conductor with that version"), "{refused}");
    api.stop().await;
}
