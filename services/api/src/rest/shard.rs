//! Shards, by which clients partition the fleet.

use std::collections::BTreeMap;

use axum::response::Response;
use serde_json::{Value, json};

use super::asked::RequestContext;
use super::fault::Fault;
use super::{Shared, answer};
use crate::handlers::api::Freshness;

const SINCE: u16 = 82;

/// `GET /v1/shards`
pub(super) async fn list(rest: Shared, asked: RequestContext) -> Result<Response, Fault> {
    if asked.version.0 < SINCE {
        return Err(Fault::not_found(format!("shards need version 1.{SINCE} of the API")));
    }
    let state = rest.api.state(Freshness::Latest).await?;
    let mut counts = BTreeMap::<&str, usize>::new();
    for node in state.nodes() {
        *counts.entry(&node.spec.shard).or_default() += 1;
    }
    // Nodes without a shard are counted too, as in Ironic.
    let name = |name: &str| if name.is_empty() { Value::Null } else { name.into() };
    let shards: Vec<_> = counts
        .iter()
        .map(|(shard, count)| json!({ "name": name(shard), "count": count }))
        .collect();
    Ok(answer::ok(&json!({ "shards": shards })))
}
