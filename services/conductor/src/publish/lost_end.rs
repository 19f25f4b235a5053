//! Moves the end of the stream past the positions that its consumers have already read.
//!
//! nats-server acknowledges a message before it syncs it, so a power loss can remove the end of the
//! stream and keep a consumer's position. That consumer would skip the events that next take those
//! positions. They are therefore used up before anything is published. Consumers are not changed,
//! because they belong to other programs.

use async_nats::HeaderMap;
use async_nats::jetstream::Context as JetStream;
use async_nats::jetstream::consumer::DeliverPolicy;
use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::response::Response;
use async_nats::jetstream::stream::Stream;
use bessemer_domain::process::outbox::STREAM;
use futures::TryStreamExt;
use serde::de::IgnoredAny;

/// Also refreshes the stream's cached state.
pub(super) async fn skip_read_positions(
    jetstream: &JetStream,
    stream: &mut Stream,
) -> Result<(), async_nats::Error> {
    if stream.cached_info().state.consumer_count == 0 {
        return Ok(());
    }
    // The consumers come first: in a sound stream, none is then ahead of the end.
    let read_upto = furthest_position(stream).await?;
    let state = stream.info().await?.state.clone();
    if read_upto <= state.last_sequence {
        return Ok(());
    }
    let lost = read_upto - state.last_sequence;
    tracing::warn!(lost, "the stream has lost messages that a consumer has read; refilling it");
    if state.messages == 0 {
        stream.purge().sequence(read_upto + 1).await?;
    } else {
        let subject = stream.get_raw_message(state.first_sequence).await?.subject;
        move_last_of(jetstream, stream, &subject, state.last_sequence..=read_upto).await?;
    }
    stream.info().await?;
    Ok(())
}

async fn furthest_position(stream: &Stream) -> Result<u64, async_nats::Error> {
    let mut furthest = 0;
    let mut consumers = stream.consumers();
    while let Some(consumer) = consumers.try_next().await? {
        // A consumer may ask to start at any later position.
        let awaits_its_start = consumer.delivered.consumer_sequence == 0
            && matches!(consumer.config.deliver_policy, DeliverPolicy::ByStartSequence { .. });
        if !awaits_its_start {
            furthest = furthest.max(consumer.delivered.stream_sequence);
        }
    }
    Ok(furthest)
}

/// Moves the subject's last message past each position in turn, by storing a copy and deleting the
/// previous one. A consumer that gets it again sees a redelivery. The newest copy is the one that
/// stays: with nats-server 2.9, deleting a subject's last message leads to duplicate events.
async fn move_last_of(
    jetstream: &JetStream,
    stream: &Stream,
    subject: &str,
    positions: std::ops::RangeInclusive<u64>,
) -> Result<(), async_nats::Error> {
    let last = stream.get_last_raw_message_by_subject(subject).await?;
    let mut headers = HeaderMap::new();
    for (name, values) in last.headers.iter() {
        if !AsRef::<str>::as_ref(name).starts_with("Nats-") {
            values.iter().for_each(|value| headers.append(name.clone(), value.clone()));
        }
    }
    let copy = PublishMessage::build().headers(headers).payload(last.payload);
    let mut previous = last.sequence;
    for position in positions {
        // Another conductor may be doing the same.
        let fenced = copy.clone().expected_last_sequence(position);
        let stored = jetstream.send_publish(subject.to_owned(), fenced).await?.await?;
        let request = serde_json::json!({ "seq": previous, "no_erase": true });
        previous = stored.sequence;
        let deleted = jetstream.request(format!("STREAM.MSG.DELETE.{STREAM}"), &request).await?;
        if let Response::<IgnoredAny>::Err { error } = deleted {
            tracing::warn!(%error, "a repeated event stays in the stream");
        }
    }
    Ok(())
}
