//! Keeps the site's stream within its size limit and the retention, on the host that leads it.
//!
//! The server's own limits would drop messages that a durable consumer has not read, and with a
//! wrong clock all of them. So the manager removes messages, and only those that all have read.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::response::Response;
use async_nats::jetstream::stream::{Config, DiscardPolicy, RawMessageErrorKind, Stream};
use async_nats::jetstream::{self, Context};
use bessemer_domain::process::outbox::{
    CURSOR_PREFIX, CURSOR_STREAM, LIMITED_DESCRIPTION, SEQUENCE_HEADER, STREAM,
};
use bessemer_domain::site::settings;
use bessemer_runtime::clock;
use futures::{StreamExt, TryStreamExt};
use serde::de::IgnoredAny;
use tokio::time::sleep;

use super::{Manager, NATS, nats};
use crate::Error;
use crate::plan::stream::{Trim, max_bytes};

const TASK: &str = "stream";
const INTERVAL: Duration = Duration::from_secs(2);

const MESSAGES_PER_PASS: usize = 4000;
const READS_AT_ONCE: usize = 16;

/// About the size of a stored message's subject and headers.
const OVERHEAD_BYTES: u64 = 350;

/// Messages expire by a later time only when the clocks have kept it for this long.
const CONFIRMATION_DELAY: Duration = Duration::from_secs(30);

/// An election can fail this many passes.
const FAILURES_TOLERATED: u32 = 2;

pub(super) async fn run(manager: Arc<Manager>) -> Result<(), Error> {
    let mut readings = [SystemTime::UNIX_EPOCH, clock::now()];
    let mut read_at = Instant::now();
    let mut failures = 0;
    loop {
        sleep(INTERVAL).await;
        if read_at.elapsed() > CONFIRMATION_DELAY {
            readings = [readings[1], clock::now()];
            read_at = Instant::now();
        }
        let result = Box::pin(pass(&manager, readings[0].min(readings[1]))).await;
        failures = if matches!(result, Err(Error::Trim(_))) { failures + 1 } else { 0 };
        if failures == 0 || failures > FAILURES_TOLERATED {
            manager.warn(TASK, result.as_ref().ok().cloned().flatten());
            manager.report(TASK, result.map(drop));
        }
    }
}

/// Returns a warning if a consumer holds messages back.
async fn pass(manager: &Manager, now: SystemTime) -> Result<Option<String>, Error> {
    let Some((view, own)) = manager.view().zip(LedStream::open(manager).await) else {
        return Ok(None);
    };
    let limit = view.site.setting(settings::NATS_LIMIT).map(|mib| mib << 20);
    own.set_limit(limit).await.map_err(Error::Trim)?;
    let Some(limit) = limit else { return Ok(None) };
    let days = view.site.setting(settings::EVENT_RETENTION);
    let expired_before = days.map(|days| now - Duration::from_hours(24 * days));
    let bytes = own.stream.cached_info().state.bytes;
    let holder = own.trim(Trim::new(bytes, limit, expired_before)).await.map_err(Error::Trim)?;
    let Some(holder) = holder else { return Ok(None) };
    let text = format!(
        "the durable consumer `{holder}` has not acknowledged events that are due for removal, and \
         {} % of nats.limit_mib are used; run that consumer, delete it, or raise the limit",
        bytes * 100 / limit
    );
    if bytes < limit { Ok(Some(text)) } else { Err(Error::StreamFull(text)) }
}

/// The stream, on the server that leads it.
struct LedStream {
    jetstream: Context,
    stream: Stream,
}

impl LedStream {
    /// The probe of the server reports any error.
    async fn open(manager: &Manager) -> Option<Self> {
        manager.status.borrow().services.iter().position(|it| it == NATS)?;
        let client = nats::connect(manager).await.ok()?;
        let name = client.server_info().server_name;
        let jetstream = jetstream::new(client);
        let stream = jetstream.get_stream(STREAM).await.ok()?;
        let cluster = stream.cached_info().cluster.as_ref();
        let leads = cluster.is_none_or(|it| it.replicas.is_empty() || it.leader == Some(name));
        leads.then_some(Self { jetstream, stream })
    }

    async fn set_limit(&self, limit: Option<u64>) -> Result<(), async_nats::Error> {
        let info = self.stream.cached_info();
        // Without the setting, a limit that an operator gave the stream by hand stays.
        let is_ours =
            limit.is_some() || info.config.description.as_deref() == Some(LIMITED_DESCRIPTION);
        let max_bytes = max_bytes(info.state.bytes, limit);
        if is_ours && max_bytes != info.config.max_bytes {
            let description = limit.map(|_| LIMITED_DESCRIPTION.to_owned());
            let discard = if limit.is_some() { DiscardPolicy::New } else { DiscardPolicy::Old };
            let config = Config { max_bytes, discard, description, ..info.config.clone() };
            self.jetstream.update_stream(config).await?;
        }
        Ok(())
    }

    /// Returns the name of a durable consumer that keeps the first message from being removed.
    async fn trim(&self, mut trim: Trim) -> Result<Option<String>, async_nats::Error> {
        let state = &self.stream.cached_info().state;
        if state.messages == 0 || !trim.takes(state.first_timestamp.into(), 0) {
            return Ok(None);
        }
        let (read_upto, holder) = self.read_by_all().await?;
        if read_upto < state.first_sequence {
            return Ok(holder);
        }
        let sequences = (state.first_sequence..=read_upto).take(MESSAGES_PER_PASS);
        let reads = futures::stream::iter(sequences).map(|it| self.stream.get_raw_message(it));
        let mut messages = reads.buffered(READS_AT_ONCE);
        let mut cursors = BTreeMap::new();
        let mut due = Vec::new();
        while let Some(message) = messages.next().await {
            let message = match message {
                Err(error) if error.kind() == RawMessageErrorKind::NoMessageFound => continue,
                message => message?,
            };
            if !trim.takes(message.time.into(), message.payload.len() as u64 + OVERHEAD_BYTES) {
                break;
            }
            due.push(message.sequence);
            let sequence = message.headers.get(SEQUENCE_HEADER).map(ToString::to_string);
            cursors.extend(sequence.map(|it| (message.subject.to_string(), it)));
        }
        self.save_cursors(cursors).await?;
        // A consumer may have been created meanwhile.
        let (read_upto, _) = self.read_by_all().await?;
        for sequence in due.into_iter().take_while(|it| *it <= read_upto) {
            self.delete(sequence).await?;
        }
        Ok(None)
    }

    /// One message at a time, and never by a purge: a clustered nats-server 2.9 replays that after
    /// a crash as a purge of all messages that the stream then had.
    async fn delete(&self, sequence: u64) -> Result<(), async_nats::Error> {
        let request = serde_json::json!({ "seq": sequence, "no_erase": true });
        match self.jetstream.request(format!("STREAM.MSG.DELETE.{STREAM}"), &request).await? {
            Response::Ok(IgnoredAny) => Ok(()),
            Response::Err { error } => Err(error.into()),
        }
    }

    /// The last message that no durable consumer needs, and the consumer that needs the next.
    async fn read_by_all(&self) -> Result<(u64, Option<String>), async_nats::Error> {
        let mut lowest = (self.stream.cached_info().state.last_sequence, None);
        // The list of consumers, unlike that of their names, omits those that have no leader.
        for name in self.stream.consumer_names().try_collect::<Vec<_>>().await? {
            let Ok(info) = self.stream.consumer_info(&name).await else {
                // Its position is unknown while its server is down.
                return Ok((0, Some(name)));
            };
            let needs_after = match (info.num_ack_pending, info.num_pending) {
                (0, 0) => continue,
                (0, _) => info.delivered.stream_sequence,
                _ => info.ack_floor.stream_sequence,
            };
            if info.config.durable_name.is_some() {
                lowest = lowest.min((needs_after, Some(name)));
            }
        }
        Ok(lowest)
    }

    async fn save_cursors(
        &self,
        cursors: BTreeMap<String, String>,
    ) -> Result<(), async_nats::Error> {
        let config = Config {
            name: CURSOR_STREAM.to_owned(),
            subjects: vec![format!("{CURSOR_PREFIX}>")],
            max_messages_per_subject: 1,
            num_replicas: self.stream.cached_info().config.num_replicas,
            ..Config::default()
        };
        self.jetstream.get_or_create_stream(config).await?;
        for (subject, sequence) in cursors {
            let message = PublishMessage::build().header(SEQUENCE_HEADER, sequence.as_str());
            self.jetstream
                .send_publish(format!("{CURSOR_PREFIX}{subject}"), message)
                .await?
                .await?;
        }
        Ok(())
    }
}
