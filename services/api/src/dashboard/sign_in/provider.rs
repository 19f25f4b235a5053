//! Sign-in through the identity provider, by the authorization code flow.
//!
//! The flow's state is in a separate cookie and not on the member, so the browser may return to any
//! member.

use axum::extract::{ConnectInfo, Query, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{AppendHeaders, Html, IntoResponse, Redirect, Response};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use bessemer_domain::RequestError;
use bessemer_runtime::tls::Peer;
use maud::html;
use serde::Deserialize;

use super::{COOKIE, cookie, enter, refused};
use crate::dashboard::problem::Problem;
use crate::dashboard::{Dashboard, Shared, layout};

/// Where signing in begins.
pub(super) const ROUTE: &str = "/sign-in/provider";

/// Holds `STATE.VERIFIER.PAGE` during the flow, the page in base64. Not `Strict`, because the
/// browser returns from another site.
const FLOW_COOKIE: &str = "__Host-bessemer-sign-in";

/// The time limit for signing in.
const FLOW_SECONDS: u32 = 600;

/// The query that starts a sign-in.
#[derive(Debug, Deserialize)]
pub(in crate::dashboard) struct SignInQuery {
    /// The page to return to.
    #[serde(default)]
    page: String,
}

/// The authorization response (RFC 6749, 4.1.2).
#[derive(Debug, Deserialize)]
pub(in crate::dashboard) struct CallbackQuery {
    #[serde(default)]
    state: String,
    #[serde(default)]
    code: String,
    error: Option<String>,
    error_description: Option<String>,
}

/// Redirects a user with an expired provider token to the provider, which often renews it without a
/// prompt.
pub(super) fn renewal(dashboard: &Dashboard, request: &Parts) -> Option<Redirect> {
    let shown = cookie(&request.headers, COOKIE)?;
    // Our own tokens have no dots, and cannot be renewed.
    if !shown.contains('.') || dashboard.api.guard.current_provider().is_none() {
        return None;
    }
    let page = request.uri.path_and_query()?.as_str();
    let page = percent_encoding::utf8_percent_encode(page, percent_encoding::NON_ALPHANUMERIC);
    Some(Redirect::to(&format!("{ROUTE}?page={page}")))
}

/// `GET /sign-in/provider`
pub(in crate::dashboard) async fn leave(
    State(dashboard): Shared,
    headers: HeaderMap,
    Query(query): Query<SignInQuery>,
) -> Response {
    let Some(provider) = dashboard.api.guard.current_provider() else { return none() };
    match provider.authorize(&return_address(&headers)).await {
        Ok(authorization) => {
            let page = BASE64.encode(own_page(&query.page));
            let (state, verifier) = (authorization.state, authorization.verifier);
            let away = away(&format!("{state}.{verifier}.{page}"), FLOW_SECONDS);
            (away, Redirect::to(&authorization.url)).into_response()
        }
        Err(reason) => refused(&dashboard, StatusCode::BAD_GATEWAY, &reason),
    }
}

/// `GET /sign-in/provider/back`
pub(in crate::dashboard) async fn finish_sign_in(
    State(dashboard): Shared,
    ConnectInfo(peer): ConnectInfo<Peer>,
    headers: HeaderMap,
    Query(callback): Query<CallbackQuery>,
) -> Response {
    const WHAT: &str = "dashboard GET /sign-in/provider/back";
    let guard = &dashboard.api.guard;
    let Some(provider) = guard.current_provider() else { return none() };
    let kept = cookie(&headers, FLOW_COOKIE).and_then(|kept| {
        let mut parts = kept.split('.');
        Some((parts.next()?, parts.next()?, parts.next()?))
    });
    let Some((_, verifier, page)) = kept.filter(|(state, ..)| *state == callback.state) else {
        let problem =
            "this browser did not begin to sign in here within the last ten minutes; sign in again";
        return refused(&dashboard, StatusCode::BAD_REQUEST, problem);
    };
    if let Some(error) = callback.error {
        let details = callback.error_description.unwrap_or_default();
        let problem = format!("{} refused the sign-in: {error} {details}", provider.host());
        return refused(&dashboard, StatusCode::UNAUTHORIZED, problem.trim_end());
    }
    let token = match provider.redeem(&callback.code, verifier, &return_address(&headers)).await {
        Ok(token) => token,
        Err(reason) => {
            return match guard.attempt(WHAT, Some(peer.address)) {
                Ok(()) => refused(&dashboard, StatusCode::BAD_GATEWAY, &reason),
                Err(refusal) => Problem::from(RequestError::from(refusal)).into_response(),
            };
        }
    };
    match enter(&dashboard, &peer, WHAT, &token).await {
        Ok(cookie) => {
            let page = BASE64.decode(page).ok().and_then(|page| String::from_utf8(page).ok());
            let page = own_page(page.as_deref().unwrap_or_default());
            let cookies = cookie.into_iter().flatten().chain(away("", 0));
            (AppendHeaders(cookies), arrived(page)).into_response()
        }
        Err(refused) => refused,
    }
}

/// Continues to `page` by a refresh. After a redirect the request would still be cross-site, and
/// the browser would withhold the cookie.
fn arrived(page: &str) -> Response {
    let main = html! {
        section.panel.narrow { h1 { "Signed in" } p { a href=(page) { "Go on" } } }
    };
    let refresh = (HeaderName::from_static("refresh"), format!("0; url={page}"));
    ([refresh], Html(layout::bare("Signed in", &main).into_string())).into_response()
}

fn none() -> Response {
    Problem::not_found("no identity provider is configured: set oidc.issuer").into_response()
}

fn away(value: &str, seconds: u32) -> [(HeaderName, String); 1] {
    let set =
        format!("{FLOW_COOKIE}={value}; Path=/; Max-Age={seconds}; Secure; HttpOnly; SameSite=Lax");
    [(header::SET_COOKIE, set)]
}

/// The redirect URI, which the provider checks against its list. The guard has already validated
/// the host.
fn return_address(headers: &HeaderMap) -> String {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    format!("https://{host}{ROUTE}/back")
}

/// Returns `page` if it is a local path, or else the start page. A leading `//` or `/\` would name
/// another host.
fn own_page(page: &str) -> &str {
    let mut characters = page.chars();
    let begins_well =
        characters.next() == Some('/') && !matches!(characters.next(), Some('/' | '\\'));
    if begins_well && page.chars().all(|it| it.is_ascii_graphic()) { page } else { "/" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_only_to_local_pages() {
        for page in ["/", "/nodes/n1?tab=events", "/events"] {
            assert_eq!(own_page(page), page);
        }
        for page in [
            "",
            "//evil.example",
            "/\\evil.example",
            "https://evil.example",
            "/\tx",
            "/a b",
            "/\r\nSet-Cookie:a",
        ] {
            assert_eq!(own_page(page), "/", "{page:?}");
        }
    }
}
