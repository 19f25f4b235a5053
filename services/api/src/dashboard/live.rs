//! Live updates: a stream of server-sent events with the sections that have changed.

use std::collections::HashMap;
use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use bessemer_access::{Guard, SiteToken};
use futures::future::BoxFuture;
use futures::stream::{once, unfold};
use futures::{Stream, StreamExt};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use super::Dashboard;
use super::layout::{self, Section};
use crate::handlers::api::USER_STREAM_LIFETIME;

/// Renders a page's current sections.
pub(super) type Render = Box<dyn FnMut() -> BoxFuture<'static, Vec<Section>> + Send>;

/// Renders the sections every `period`, and streams those that changed. A slow client gets fewer
/// updates, not a backlog.
pub(super) fn sections(dashboard: &Arc<Dashboard>, period: Duration, render: Render) -> Response {
    let mut looks = interval_at(Instant::now(), period);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let shown = HashMap::<&'static str, String>::new();
    let api = Arc::clone(&dashboard.api);
    let events = unfold((looks, render, shown), move |(mut looks, mut render, mut shown)| {
        let api = Arc::clone(&api);
        async move {
            looks.tick().await;
            let mut sections = render().await;
            sections.push(layout::standing(&api));
            let mut changed = Vec::new();
            for Section { id, body } in sections {
                let html = body.into_string();
                if shown.get(id) != Some(&html) {
                    changed.push(event("section", &serde_json::json!({ "id": id, "html": html })));
                    shown.insert(id, html);
                }
            }
            Some((futures::stream::iter(changed), (looks, render, shown)))
        }
    });
    answer(dashboard, events.flatten())
}

/// One event with JSON.
pub(super) fn event(name: &str, data: &serde_json::Value) -> Event {
    Event::default().event(name).data(data.to_string())
}

/// Wraps the stream in a response, which ends when the member stops. With sign-in, the page must
/// reconnect periodically, so that the user is authenticated again.
pub(super) fn answer(
    dashboard: &Arc<Dashboard>,
    events: impl Stream<Item = Event> + Send + 'static,
) -> Response {
    let stopped = dashboard.api.stopping.clone().cancelled_owned();
    let mut events = events.boxed();
    if dashboard.api.transport.is_secure() {
        let renew = once(ready(event("renew", &serde_json::Value::Null)));
        events = events.take_until(sleep(USER_STREAM_LIFETIME)).chain(renew).boxed();
    }
    let events = events.take_until(stopped).map(Ok::<_, Infallible>);
    Sse::new(events.boxed()).keep_alive(KeepAlive::default()).into_response()
}

/// Ends a stream of events when its token does. Any other response stays as it is.
pub(super) fn until_revoked(response: Response, guard: Guard, token: SiteToken) -> Response {
    if response.headers().get(CONTENT_TYPE).is_none_or(|it| it != "text/event-stream") {
        return response;
    }
    let revoked = async move {
        while !guard.has_ended(&token).await {
            sleep(Duration::from_secs(1)).await;
        }
    };
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(revoked)))
}
