//! Reads the history from a cluster or an export, and verifies it on the client.

use std::path::Path;

use bessemer_client::{Client, Error};
use bessemer_domain::ErrorCode;
use bessemer_proto::v1::{Event, GetStatusRequest, ListEventsRequest, ListEventsResponse};
use tokio_util::task::AbortOnDropHandle;

use super::archive::Archive;
use super::chain::{Chain, ChainError, Witness};
use crate::failure::Failure;
use crate::progress::{Plain, Screen, bar};

/// The API's maximum page size.
const PAGE_SIZE: u32 = 1000;

/// In terminal columns.
const BAR_WIDTH: usize = 30;

/// Verifies each retained event up to the cluster's current revision, and then passes it to `take`
/// with the chain so far.
pub(super) async fn of_cluster(
    client: &Client,
    screen: &mut Screen,
    mut take: impl FnMut(&Chain, &Event) -> Result<(), Failure>,
) -> Result<Chain, Failure> {
    // The status is the member's own view, which can be incomplete until it has served a read.
    client.list_events(ListEventsRequest { page_size: 1, ..ListEventsRequest::default() }).await?;
    let newest = match client.get_status(GetStatusRequest {}).await {
        Err(error) if error.reason() == Some(ErrorCode::PermissionDenied.reason()) => {
            return Err(cannot_verify(&error.to_string()));
        }
        status => status?.revision,
    };
    let mut chain = Chain::default();
    let mut next = page_after(client, 0);
    while chain.revision() < newest {
        let page = next.await.map_err(|error| Failure::failed(error.to_string()))??;
        // The member reads the next page while this one is verified.
        next = page_after(client, page.events.last().map_or(newest, |event| event.revision));
        if chain.revision() == 0 && page.dropped_revision > 0 {
            let hash = hex::encode(&page.dropped_hash);
            chain = Chain::after(Witness { hash, revision: page.dropped_revision });
        }
        if page.events.is_empty() {
            return Err(broken(&chain.missing()));
        }
        for event in &page.events {
            if chain.revision() == newest {
                break;
            }
            if event.masked {
                return Err(cannot_verify("its events have masked secrets"));
            }
            chain.check(event).map_err(|error| broken(&error))?;
            take(&chain, event)?;
        }
        if newest > u64::from(PAGE_SIZE) {
            show(screen, chain.revision(), newest);
        }
    }
    Ok(chain)
}

fn page_after(
    client: &Client,
    after_revision: u64,
) -> AbortOnDropHandle<Result<ListEventsResponse, Error>> {
    let client = client.clone();
    let request =
        ListEventsRequest { after_revision, page_size: PAGE_SIZE, ..ListEventsRequest::default() };
    AbortOnDropHandle::new(tokio::spawn(async move { client.list_events(request).await }))
}

/// Like [`of_cluster`], but reads an export, up to its end or to `until`.
pub(super) fn of_file(
    path: &Path,
    until: Option<u64>,
    mut take: impl FnMut(&Chain, &Event) -> Result<(), Failure>,
) -> Result<Chain, Failure> {
    let mut archive = Archive::open(path)?;
    let mut chain = Chain::default();
    while until.is_none_or(|until| chain.revision() < until)
        && let Some(event) = archive.next()?
    {
        if let Some(dropped) = archive.take_dropped() {
            chain = Chain::after(dropped);
        }
        chain.check(&event).map_err(|error| {
            Failure::failed(format!("the history in {} is broken at {error}", path.display()))
        })?;
        take(&chain, &event)?;
    }
    Ok(chain)
}

fn cannot_verify(reason: &str) -> Failure {
    Failure::refused(format!("this caller cannot verify the history: {reason}")).hint(
        "use the role `auditor` or `admin`, without a project: `bessemer token issue NAME --role \
         auditor`",
    )
}

pub(super) fn broken(error: &ChainError) -> Failure {
    Failure::failed(format!("history is broken at {error}")).hint(
        "do not trust later events; another API service may have an intact history, so try each \
         with --api",
    )
}

fn show(screen: &mut Screen, done: u64, newest: u64) {
    let figures = format!("{done} of {newest} events");
    let live = format!("{}  {figures}", bar(done, newest, BAR_WIDTH));
    let plain = Plain { about: "history".to_owned(), stage: "checking".to_owned(), figures };
    screen.draw(&[live], &[plain]);
}
