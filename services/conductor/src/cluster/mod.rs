//! The conductor's connection to the cluster: proposals, replication and the lease.

mod directory;
pub(crate) mod epoch;
mod follow;
mod handle;
mod lease;
mod members;
mod opened;
mod propose;
pub(crate) mod replica;

use std::time::Duration;

use bessemer_access::ClusterChannel as Channel;
use bessemer_domain::{ErrorCode, Subject};
use bessemer_proto::v1::event_service_client::EventServiceClient;
use bessemer_proto::v1::{Event, EventFilter, ListEventsRequest};
use tonic::Status;
use tonic_types::StatusExt;

pub(crate) use directory::{Directory, Found, Unavailable};
pub(crate) use follow::{Followers, follow};
pub(crate) use handle::{Cluster, Identity, Proposer};
pub(crate) use lease::{Heartbeats, keep_lease};
pub(crate) use members::{Members, learn, with_keepalive};
pub(crate) use propose::Proposals;

/// Maximum response size: a slice of the state, or a batch of events with their config drives.
const ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Pause before the next member is tried: an election takes about that long.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Page size for backfilling a subject's published events.
const EVENTS_PAGE: u32 = 500;

impl Members {
    /// Retries a request on successive members until one responds.
    pub(crate) async fn ask<T, F>(
        &self,
        what: &'static str,
        request: impl Fn(Channel) -> F + Send,
    ) -> T
    where
        F: Future<Output = Result<T, Status>> + Send,
    {
        loop {
            let member = self.current();
            match request(member.channel.clone()).await {
                Ok(answer) => return answer,
                Err(status) if is_upgrading(&status) => {
                    tracing::warn!(error = status.message(), "{what}: waiting for the upgrade");
                }
                Err(status) => {
                    tracing::info!(error = status.message(), code = ?status.code(), "{what}: asking another API service");
                }
            }
            self.fail_over(&member);
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// A page of a subject's retained events after `sequence`. `None` if all of them have been
    /// pruned.
    pub(crate) async fn events_of(&self, subject: &Subject, sequence: u64) -> Option<Vec<Event>> {
        let request = ListEventsRequest {
            after_revision: 0,
            page_size: EVENTS_PAGE,
            filter: Some(EventFilter { subject: subject.to_string(), ..EventFilter::default() }),
            after_sequence: sequence,
        };
        let answer = self
            .ask("list events", |channel| {
                let request = request.clone();
                let mut client =
                    EventServiceClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
                async move { client.list_events(request).await }
            })
            .await
            .into_inner();
        let are_dropped = answer.events.is_empty() && answer.dropped_revision > 0;
        (!are_dropped).then_some(answer.events)
    }
}

fn is_upgrading(status: &Status) -> bool {
    status.get_details_error_info().is_some_and(|it| it.reason == ErrorCode::Upgrading.reason())
}
