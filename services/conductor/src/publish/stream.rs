//! The JetStream stream that holds the events.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use async_nats::connection::State as Connection;
use async_nats::jetstream::context::PublishErrorKind;
use async_nats::jetstream::message::{PublishMessage, StreamMessage};
use async_nats::jetstream::publish::PublishAck;
use async_nats::jetstream::stream::{Config, LastRawMessageErrorKind, Stream};
use async_nats::jetstream::{self, Context as JetStream, ErrorCode};
use bessemer_domain::model::ids::ClusterId;
use bessemer_domain::process::outbox::{
    Acknowledgement, CURSOR_PREFIX, CURSOR_STREAM, Cursor, LIMIT_MARGIN_BYTES, LIMITED_DESCRIPTION,
    SEQUENCE_HEADER, STREAM,
};
use bessemer_domain::{FeatureLevel, Revision, SealedEvent, Subject, Timestamp};
use bessemer_proto::v1::Event;
use bessemer_wire::time;
use bytes::Bytes;

use super::{login, lost_end};
use crate::config::NatsConfig;

/// The prefix of all subjects in the stream.
const SUBJECT_ROOT: &str = "bessemer.events";

/// The subjects of the events' summaries, which are in no stream.
const SUMMARY_ROOT: &str = "bessemer.summaries";

/// The event's revision.
const REVISION_HEADER: &str = "Bessemer-Revision";

/// The event's chain hash, in hexadecimal.
const HASH_HEADER: &str = "Bessemer-Hash";

/// The feature level of the conductor that published the event.
const LEVEL_HEADER: &str = "Bessemer-Feature-Level";
const NAME_HEADER: &str = "Bessemer-Node-Name";

/// JetStream drops a message whose id it saw within this time, even if the first one was deleted
/// since. The expected sequence already prevents duplicates, so a short window is enough.
const DUPLICATE_WINDOW: Duration = Duration::from_secs(1);

/// Timeout for JetStream requests.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Keepalive interval. After two unanswered pings, another server is tried.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);

/// A client that has reconnected is not used, but it cannot be told not to try. Without a limit, a
/// dropped one would retry its old login for ever.
const RECONNECTS_MAX: usize = 10;

/// The size of a limited stream is read again after this many bytes of records.
const ROOM_BYTES_MAX: i64 = 256 << 10;

/// An event as it is published.
#[derive(Debug, Clone)]
pub(crate) struct Message {
    pub(crate) revision: u64,
    pub(crate) sequence: u64,
    pub(crate) at: Timestamp,
    pub(crate) hash: String,
    pub(crate) record: Bytes,
}

impl Message {
    pub(super) fn of(event: &SealedEvent) -> Self {
        Self {
            revision: event.record.revision.0,
            sequence: event.record.sequence,
            at: event.record.at,
            hash: event.hash.to_string(),
            record: Bytes::from(event.bytes.clone()),
        }
    }
}

impl From<Event> for Message {
    fn from(event: Event) -> Self {
        Self {
            revision: event.revision,
            sequence: event.sequence,
            at: event.at.as_ref().map(time::from_proto).unwrap_or_default(),
            hash: hex::encode(&event.hash),
            record: event.record,
        }
    }
}

/// Nearly all of these errors are transient: waiting or reading the cursor again resolves them.
#[derive(Debug, thiserror::Error)]
pub(super) enum PublishError {
    /// No connection.
    #[error("cannot connect to {url}")]
    Connect {
        url: String,
        #[source]
        source: async_nats::ConnectError,
    },
    /// The login cannot be read.
    #[error("{0}")]
    Login(login::LoginError),
    /// A request to the server failed.
    #[error("cannot {action}")]
    Server {
        action: &'static str,
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The server may have lost messages meanwhile, so the stream must be opened again.
    #[error("the connection was interrupted")]
    Interrupted,
    /// Another publisher won the race.
    #[error("{subject} was published by another conductor meanwhile")]
    Overtaken { subject: String },
    /// JetStream treated the message as a duplicate of one that it no longer has.
    #[error("{subject} event {sequence} was dropped as a duplicate")]
    Dropped { subject: String, sequence: u64 },
    /// The host manager has yet to trim it, or a durable consumer prevents that.
    #[error("the stream has reached nats.limit_mib")]
    Full,
    /// The contacted member has not applied the events yet.
    #[error("the API does not have the newest events of {subject} yet")]
    LedgerBehind { subject: String },
}

/// The stream, as found when it was opened.
#[derive(Debug)]
pub(super) struct EventStream {
    client: async_nats::Client,
    jetstream: JetStream,
    stream: Stream,
    /// Whether it is on the hosts' own servers, where a host manager trims it.
    is_managed: bool,
    /// The bytes that may be sent before its size is read again.
    room_bytes: AtomicI64,
}

impl EventStream {
    /// Connects, and creates the stream if it does not exist.
    pub(super) async fn open(config: &NatsConfig) -> Result<Self, PublishError> {
        let mut options = login::options(config).map_err(PublishError::Login)?;
        let servers = login::servers(config);
        if let Some(ca_file) = &config.ca_file {
            options = options.require_tls(true).add_root_certificates(ca_file.clone());
        }
        if let (Some(certificate), Some(key)) = (&config.certificate_file, &config.key_file) {
            options = options.add_client_certificate(certificate.clone(), key.clone());
        }
        let client = options
            .connection_timeout(REQUEST_TIMEOUT)
            .ping_interval(KEEPALIVE_INTERVAL)
            .max_reconnects(RECONNECTS_MAX)
            .connect(&servers)
            .await
            .map_err(|source| PublishError::Connect { url: servers.join(","), source })?;
        let mut jetstream = jetstream::new(client.clone());
        jetstream.set_timeout(REQUEST_TIMEOUT);
        let wanted = Config {
            name: STREAM.to_owned(),
            description: Some("Every event of the cluster, in order for each subject".to_owned()),
            subjects: vec![format!("{SUBJECT_ROOT}.>")],
            num_replicas: config.replicas,
            duplicate_window: DUPLICATE_WINDOW,
            ..Config::default()
        };
        let mut stream = jetstream
            .get_or_create_stream(wanted)
            .await
            .map_err(server("create the event stream"))?;
        lost_end::skip_read_positions(&jetstream, &mut stream).await.map_err(|source| {
            PublishError::Server { action: "compare the stream with its consumers", source }
        })?;
        let is_managed = super::target::is_of_hosts(config);
        Ok(Self { client, jetstream, stream, is_managed, room_bytes: 0.into() })
    }

    /// Whether the connection is the one with which the stream was opened.
    pub(super) fn is_connected(&self) -> bool {
        self.client.connection_state() == Connection::Connected
            && self.client.statistics().connects.load(Ordering::Relaxed) == 1
    }

    /// Whether this is still the stream that was opened, and only its own limits have removed
    /// messages.
    pub(super) async fn is_whole(&self) -> bool {
        let Ok(now) = self.stream.get_info().await else { return false };
        let opened = self.stream.cached_info();
        self.is_connected()
            && now.created == opened.created
            && now.config.max_age == opened.config.max_age
            && (is_limited(&now.config)
                || now.state.first_sequence <= opened.state.first_sequence.max(1))
    }

    /// The start of the stream's retention: the Unix epoch, unless an operator has set `max_age`.
    pub(super) fn keeps_since(&self) -> Timestamp {
        let max_age = self.stream.cached_info().config.max_age;
        if max_age.is_zero() {
            return Timestamp::default();
        }
        Timestamp::from(bessemer_runtime::clock::now() - max_age)
    }

    /// How far a subject has been published, and whether the ledger has lost that last event.
    pub(super) async fn cursor(
        &self,
        subject: &Subject,
        converted_at: Option<Revision>,
    ) -> Result<(Cursor, bool), PublishError> {
        match self.stream.get_last_raw_message_by_subject(&nats_subject(subject)).await {
            Ok(message) => Ok((
                Cursor { event_sequence: sequence_of(&message), stream_sequence: message.sequence },
                converted_at.is_some_and(|it| is_lost(&message, it)),
            )),
            Err(error) if matches!(error.kind(), LastRawMessageErrorKind::NoMessageFound) => Ok((
                Cursor { event_sequence: self.trimmed_upto(subject).await?, stream_sequence: 0 },
                false,
            )),
            Err(error) => Err(server("read the newest event of a subject")(error)),
        }
    }

    /// The sequence number of a subject's last event that the host manager has removed.
    async fn trimmed_upto(&self, subject: &Subject) -> Result<u64, PublishError> {
        if !self.is_managed {
            return Ok(0);
        }
        let action = "read the cursor of a subject";
        let cursors =
            self.jetstream.get_stream_no_info(CURSOR_STREAM).await.map_err(server(action))?;
        let subject = format!("{CURSOR_PREFIX}{}", nats_subject(subject));
        let last = cursors.get_last_raw_message_by_subject(&subject).await;
        last.map(|it| sequence_of(&it)).or_else(|error| match error.kind() {
            LastRawMessageErrorKind::NoMessageFound => Ok(0),
            LastRawMessageErrorKind::JetStream(it)
                if it.error_code() == ErrorCode::STREAM_NOT_FOUND =>
            {
                Ok(0)
            }
            _ => Err(server(action)(error)),
        })
    }

    /// Fails while the site's stream is at its limit.
    async fn reserve(&self, message: &Message) -> Result<(), PublishError> {
        let bytes = message.record.len() as i64;
        if !self.is_managed || self.room_bytes.fetch_sub(bytes, Ordering::Relaxed) > 0 {
            return Ok(());
        }
        let info = self.stream.get_info().await.map_err(server("read the size of the stream"))?;
        let limit = info.config.max_bytes - LIMIT_MARGIN_BYTES;
        let mut room = ROOM_BYTES_MAX;
        if limit > 0 && info.config.description.as_deref() == Some(LIMITED_DESCRIPTION) {
            room = room.min(limit - info.state.bytes.cast_signed());
        }
        self.room_bytes.store(room - bytes, Ordering::Relaxed);
        if room > 0 { Ok(()) } else { Err(PublishError::Full) }
    }

    /// Publishes the event after the cursor. The server rejects it if the cursor is stale. An
    /// oversized event is published without its record, which consumers can read from the ledger.
    pub(super) async fn publish(
        &self,
        cluster_id: ClusterId,
        subject: &Subject,
        node_name: Option<&str>,
        message: &Message,
        cursor: Cursor,
    ) -> Result<Cursor, PublishError> {
        self.reserve(message).await?;
        if !self.is_connected() {
            return Err(PublishError::Interrupted);
        }
        let headers = PublishMessage::build()
            .message_id(format!("{cluster_id}-{}", message.revision))
            .expected_last_subject_sequence(cursor.stream_sequence)
            .header(SEQUENCE_HEADER, message.sequence.to_string().as_str())
            .header(REVISION_HEADER, message.revision.to_string().as_str())
            .header(LEVEL_HEADER, FeatureLevel::CURRENT.to_string().as_str())
            .header(HASH_HEADER, message.hash.as_str());
        let headers =
            node_name.into_iter().fold(headers, |headers, name| headers.header(NAME_HEADER, name));
        let whole = headers.clone().payload(message.record.clone());
        let outcome = match self.send(subject, whole).await {
            Err(error) if is_too_large(&error) => self.send(subject, headers).await,
            outcome => outcome,
        };
        match outcome {
            Ok(ack) => {
                if !ack.duplicate {
                    self.send_summary(subject, node_name, message).await;
                }
                let acknowledged =
                    Acknowledgement { stream_sequence: ack.sequence, duplicate: ack.duplicate };
                cursor.after(message.sequence, acknowledged).ok_or_else(|| PublishError::Dropped {
                    subject: subject.to_string(),
                    sequence: message.sequence,
                })
            }
            Err(error) if error.kind() == PublishErrorKind::WrongLastSequence => {
                Err(PublishError::Overtaken { subject: subject.to_string() })
            }
            Err(error) => Err(server("publish an event")(error)),
        }
    }

    /// Best effort: a failure must not hold up the stream.
    async fn send_summary(&self, subject: &Subject, node_name: Option<&str>, message: &Message) {
        let Ok(mut summary) = bessemer_wire::event::summary(&message.record) else { return };
        summary.extend(node_name.map(|name| ("node_name".to_owned(), name.into())));
        let subject = nats_subject(subject).replacen(SUBJECT_ROOT, SUMMARY_ROOT, 1);
        let payload = serde_json::Value::Object(summary).to_string();
        if let Err(error) = self.client.publish(subject, payload.into()).await {
            tracing::debug!(%error, "event summary not published");
        }
    }

    async fn send(
        &self,
        subject: &Subject,
        message: PublishMessage,
    ) -> Result<PublishAck, jetstream::context::PublishError> {
        self.jetstream.send_publish(nats_subject(subject), message).await?.await
    }
}

/// Whether an earlier release published the event, and a crash then lost it. The conversion has
/// given its revision to another event.
fn is_lost(message: &StreamMessage, converted_at: Revision) -> bool {
    let number = |name| message.headers.get(name).and_then(|it| it.as_str().parse::<u64>().ok());
    number(REVISION_HEADER) >= Some(converted_at.0)
        && number(LEVEL_HEADER) < Some(FeatureLevel::CURRENT.0.into())
}

fn sequence_of(message: &StreamMessage) -> u64 {
    message.headers.get(SEQUENCE_HEADER).and_then(|it| it.as_str().parse().ok()).unwrap_or_default()
}

/// The limit is the server's `max_payload`, or the stream's `max_msg_size`.
fn is_too_large(error: &jetstream::context::PublishError) -> bool {
    let cause =
        std::error::Error::source(error).and_then(|it| it.downcast_ref::<jetstream::Error>());
    error.kind() == PublishErrorKind::MaxPayloadExceeded
        || cause.is_some_and(|it| it.error_code() == ErrorCode::STREAM_MESSAGE_EXCEEDS_MAXIMUM)
}

/// Whether the stream has a retention limit.
fn is_limited(config: &Config) -> bool {
    let most = [config.max_bytes, config.max_messages, config.max_messages_per_subject];
    !config.max_age.is_zero() || most.iter().any(|most| *most > 0)
}

fn nats_subject(subject: &Subject) -> String {
    format!("{SUBJECT_ROOT}.{}", subject.to_string().replace('/', "."))
}

fn server<E: std::error::Error + Send + Sync + 'static>(
    action: &'static str,
) -> impl FnOnce(E) -> PublishError {
    move |source| PublishError::Server { action, source: Box::new(source) }
}
