//! Compares JetStream's events with the ledger's.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context, ensure};
use async_nats::jetstream;
use async_nats::jetstream::stream::RawMessageErrorKind;
use bessemer_proto::v1::{Event, GetStatusRequest};

use crate::cluster::Cluster;
use crate::wait::wait_for;

/// Checks that JetStream holds every event of the ledger exactly once, byte for byte, and each
/// subject's in order. Returns them.
///
/// # Errors
/// When a check fails or the server is unreachable.
pub async fn assert_stream_complete(cluster: &Cluster) -> anyhow::Result<Vec<Event>> {
    let server = cluster.nats.as_ref().context("a cluster with NATS")?;
    // The server may have just restarted.
    let stream = wait_for("stream", Duration::from_secs(30), async || {
        let nats = server.connect().await.map_err(|error| error.to_string())?;
        let stream = jetstream::new(nats).get_stream("BESSEMER_EVENTS").await;
        stream.map_err(|error| error.to_string())
    })
    .await?;
    // Retry, because new events may still arrive. A duplicate would persist and fail.
    let (events, state) = wait_for("complete stream", Duration::from_secs(180), async || {
        let events = settled_history(cluster).await.map_err(|error| error.to_string())?;
        let state = stream.get_info().await.map_err(|error| error.to_string())?.state;
        if state.messages == events.len() as u64 {
            return Ok((events, state));
        }
        Err(format!("{} messages of {} events", state.messages, events.len()))
    })
    .await?;

    let by_revision: HashMap<_, _> = events.iter().map(|event| (event.revision, event)).collect();
    let mut newest = HashMap::<String, u64>::new();
    for place in state.first_sequence..=state.last_sequence {
        let message = match stream.get_raw_message(place).await {
            // The repair after a power loss leaves positions empty. The messages were counted.
            Err(error) if error.kind() == RawMessageErrorKind::NoMessageFound => continue,
            message => message?,
        };
        let header = |name: &str| -> anyhow::Result<u64> {
            let value = message.headers.get(name).with_context(|| format!("no header {name}"))?;
            Ok(value.as_str().parse()?)
        };
        let revision = header("Bessemer-Revision")?;
        let event = by_revision.get(&revision).with_context(|| format!("no event {revision}"))?;
        ensure!(message.payload == event.record, "event {revision} differs");
        let subject = format!("bessemer.events.{}", event.subject.replace('/', "."));
        ensure!(message.subject.as_str() == subject, "event {revision}: {}", message.subject);
        let last = newest.entry(event.subject.clone()).or_default();
        let sequence = header("Bessemer-Sequence")?;
        ensure!(sequence == *last + 1, "{subject}: {sequence} follows {last}");
        *last += 1;
    }
    Ok(events)
}

/// Waits for the history to settle, checks it for gaps overall and per subject, and returns it.
///
/// # Errors
/// When a check fails or the history keeps growing.
pub async fn settled_history(cluster: &Cluster) -> anyhow::Result<Vec<Event>> {
    let events = wait_for("history at rest", Duration::from_secs(30), async || {
        let events = cluster.events("").await.map_err(|error| error.to_string())?;
        let status = cluster.client.get_status(GetStatusRequest {}).await;
        let revision = status.map_err(|error| error.to_string())?.revision;
        if events.len() as u64 == revision {
            return Ok(events);
        }
        Err(format!("{} events, revision {revision}", events.len()))
    })
    .await?;
    let mut sequences = HashMap::<&str, u64>::new();
    for (event, revision) in events.iter().zip(1..) {
        ensure!(event.revision == revision, "{} stands at {revision}", event.revision);
        let sequence = sequences.entry(&event.subject).or_default();
        *sequence += 1;
        ensure!(event.sequence == *sequence, "{}: {sequence} is missing", event.subject);
    }
    Ok(events)
}
