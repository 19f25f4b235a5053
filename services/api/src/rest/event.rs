//! Events after a revision, an extension to Ironic's API. A client that resumes from its last
//! revision misses nothing.

use axum::extract::Query as Pairs;
use axum::response::Response;
use bessemer_proto::v1;
use bessemer_wire::event::masked_record;
use serde_json::json;

use super::asked::RequestContext;
use super::fault::Fault;
use super::listing::LIMIT_MAX;
use super::query::Query;
use super::{Shared, answer};

/// `GET /v1/events`
pub(super) async fn list(
    rest: Shared,
    asked: RequestContext,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    let mut query = Query::new(pairs);
    let after = query.take_number("after_revision")?.unwrap_or_default();
    let limit = query.take_number("limit")?.unwrap_or(LIMIT_MAX).min(LIMIT_MAX);
    let filter = v1::EventFilter {
        node: query.take("node").unwrap_or_default(),
        types: query.take("type").iter().flat_map(|it| it.split(',')).map(str::to_owned).collect(),
        ..v1::EventFilter::default()
    };
    query.finish()?;
    let request = v1::ListEventsRequest {
        after_revision: after as u64,
        page_size: u32::try_from(limit).unwrap_or(u32::MAX),
        filter: Some(filter),
        ..v1::ListEventsRequest::default()
    };
    let page = rest.api.list_events(&asked.requester(), request).await?;
    let events: Result<Vec<_>, _> =
        page.events.iter().map(|it| masked_record(&it.record)).collect();
    Ok(answer::ok(&json!({ "events": events?, "revision": page.revision, "more": page.more })))
}
