//! Other spellings of a path that Ironic serves.

use axum::http::{Request, Uri};
use bessemer_domain::State;
use bessemer_domain::model::ids::NodeName;

use super::version::Microversion;
use crate::handlers::api::Api;
use crate::handlers::{resource, template};

/// From this version on, `.json` is part of a name.
const LITERAL_SUFFIX_SINCE: u16 = 91;

/// The path with its suffix. It identifies a retry, even if the name that it ends in is gone by
/// then.
#[derive(Debug, Clone)]
pub(super) struct LiteralPath(pub(super) String);

fn is_name(state: &State, text: &str) -> bool {
    NodeName::try_new(text).is_ok_and(|name| {
        state.node_by_name(&name).is_some() || state.allocation_by_name(&name).is_some()
    }) || resource::find(state.ports(), text).is_ok()
        || resource::find(state.portgroups(), text).is_ok()
        || template::find(state, text, "runbook").is_ok()
}

/// Rewrites the request's path to the one that the routes declare.
pub(super) fn normalize<B>(api: &Api, mut request: Request<B>) -> Request<B> {
    let strips_suffix = Microversion::named(request.headers())
        .is_some_and(|version| version.0 < LITERAL_SUFFIX_SINCE);
    let mut path = canonical(request.uri().path(), |last| {
        strips_suffix && !api.ledger.look(|state| is_name(state, last))
    });
    let literal = LiteralPath(canonical(request.uri().path(), |_| false));
    request.extensions_mut().insert(literal);
    if path != request.uri().path() {
        path.extend(request.uri().query().into_iter().flat_map(|query| ["?", query]));
        let mut parts = request.uri().clone().into_parts();
        parts.path_and_query = path.parse().ok();
        if let Ok(uri) = Uri::from_parts(parts) {
            *request.uri_mut() = uri;
        }
    }
    request
}

fn canonical(path: &str, strips_suffix: impl Fn(&str) -> bool) -> String {
    let mut segments: Vec<_> = path.trim_matches('/').split('/').collect();
    if let Some(last) = segments.last_mut() {
        *last = last.strip_suffix(".json").filter(|_| strips_suffix(last)).unwrap_or(last);
    }
    match segments.strip_prefix(&["v1"]).unwrap_or(&segments) {
        [""] => "/".to_owned(),
        [] => "/v1".to_owned(),
        ["nodes", "states", "console", node] => format!("/v1/nodes/{node}/states/console"),
        rest => format!("/v1/{}", rest.join("/")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_suffix_and_trailing_slash_are_optional() {
        for (given, expected) in [
            ("/", "/"),
            ("/v1/", "/v1"),
            ("/nodes/detail", "/v1/nodes/detail"),
            ("/v1/nodes/n.json", "/v1/nodes/n"),
            ("/nodes.json", "/v1/nodes"),
        ] {
            assert_eq!(canonical(given, |_| true), expected);
        }
        assert_eq!(canonical("/v1/nodes/n.json", |_| false), "/v1/nodes/n.json");
    }
}
