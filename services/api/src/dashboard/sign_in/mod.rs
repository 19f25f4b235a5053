//! Authenticates dashboard users, by a token in an `HttpOnly` cookie or by a client certificate.
//! Without TLS there is no authentication.

pub(super) mod provider;

use std::sync::Arc;

use axum::Form;
use axum::extract::{ConnectInfo, MatchedPath, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{Html, IntoResponse, Redirect, Response};
use bessemer_access::oidc::Provider;
use bessemer_access::{Refusal, SiteToken, Who, table};
use bessemer_domain::RequestError;
use bessemer_runtime::tls::Peer;
use maud::html;
use serde::Deserialize;

use super::problem::Problem;
use super::{Dashboard, Shared, layout, live};

/// The prefix makes browsers insist on TLS and on this host alone (RFC 6265bis, 4.1.3.2).
const COOKIE: &str = "__Host-bessemer-token";

/// Browsers limit a cookie to 4096 bytes, including its name (RFC 6265bis, 5.7).
const TOKEN_BYTES_MAX: usize = 4096 - COOKIE.len();

/// A working day.
const COOKIE_SECONDS: u32 = 12 * 3600;

#[derive(Debug, Deserialize)]
pub(super) struct Fields {
    token: String,
}

/// Authenticates a request and attaches its identity. Anonymous users are sent to the sign-in form.
pub(super) async fn admit(
    State(dashboard): State<Arc<Dashboard>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let is_page = parts.method == Method::GET && wants_html(&parts.headers);
    let token = cookie(&parts.headers, COOKIE);
    if let Err(failure) = dashboard.api.guard.refresh(token, need_of(&parts)).await {
        return Problem::from(failure).into_response();
    }
    match found(&dashboard, &peer, &parts).await {
        Ok(who) => {
            let token = token.and_then(SiteToken::new);
            parts.extensions.insert(who);
            let response = next.run(Request::from_parts(parts, body)).await;
            match token {
                Some(token) => live::until_revoked(response, dashboard.api.guard.clone(), token),
                None => response,
            }
        }
        Err(Refusal::Unauthenticated { .. }) if is_page => provider::renewal(&dashboard, &parts)
            .unwrap_or_else(|| Redirect::to("/sign-in"))
            .into_response(),
        Err(refusal) => Problem::from(RequestError::from(refusal)).into_response(),
    }
}

fn need_of(request: &Parts) -> Option<table::Need> {
    let path = request.extensions.get::<MatchedPath>()?.as_str();
    table::route(super::dashboard_routes(), request.method.as_str(), path)
}

async fn found(dashboard: &Dashboard, peer: &Peer, request: &Parts) -> Result<Who, Refusal> {
    let guard = &dashboard.api.guard;
    let path = request.extensions.get::<MatchedPath>().map(MatchedPath::as_str);
    let need = need_of(request);
    // Clients can invent methods, and refusals become metric labels, so bound the cardinality.
    let what = match (path, need) {
        (Some(path), Some(_)) => format!("dashboard {} {path}", request.method),
        _ => "a page that is not served".to_owned(),
    };
    let named = format!("dashboard/{}", peer.address.ip());
    // A stale cookie must not block the sign-in form.
    let token = cookie(&request.headers, COOKIE).filter(|_| need != Some(table::Need::Nothing));
    let who = guard.who(&what, Some(peer), token, Some(&named)).await?;
    if path.is_some() {
        guard.check(&who, &what, need, Some(peer.address))?;
    }
    Ok(who)
}

fn wants_html(headers: &HeaderMap) -> bool {
    let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    accepted.is_none_or(|accepted| accepted.contains("text/html") || accepted.contains("*/*"))
}

fn cookie<'a>(headers: &'a HeaderMap, named: &str) -> Option<&'a str> {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs =
        cookies.flat_map(|value| value.split(';')).filter_map(|it| it.trim().split_once('='));
    pairs.find(|(name, _)| *name == named).map(|(_, token)| token)
}

/// `GET /sign-in`
pub(super) async fn form(State(dashboard): Shared) -> Html<String> {
    Html(page(&dashboard, None))
}

fn page(dashboard: &Dashboard, problem: Option<&str>) -> String {
    let provider = dashboard.api.guard.current_provider();
    let provider = provider.as_deref().map(Provider::host);
    let emphasis = provider.is_none().then_some("primary");
    let main = html! {
        section.panel.narrow {
            h1 { "Sign in" }
            @if let Some(problem) = problem { p.warning role="alert" { (problem) } }
            @if let Some(provider) = provider {
                div.actions { a.button.primary href=(provider::ROUTE) { "Sign in at " (provider) } }
            }
            form method="post" action="/sign-in" {
                label.field {
                    "Token"
                    input type="password" name="token" required autocomplete="current-password" autofocus;
                    span.note { "as `bessemer token issue` printed it, or from your identity provider" }
                }
                div.actions { button class=[emphasis] type="submit" { "Sign in" } }
            }
        }
    };
    layout::bare("Sign in", &main).into_string()
}

/// `POST /sign-in`: stores a valid token in a cookie.
pub(super) async fn sign_in(
    State(dashboard): Shared,
    ConnectInfo(peer): ConnectInfo<Peer>,
    Form(fields): Form<Fields>,
) -> Response {
    match enter(&dashboard, &peer, "dashboard POST /sign-in", fields.token.trim()).await {
        Ok(cookie) => (cookie, Redirect::to("/")).into_response(),
        Err(refused) => refused,
    }
}

/// Validates a token. Returns the session cookie, or the error response.
async fn enter(
    dashboard: &Dashboard,
    peer: &Peer,
    what: &str,
    token: &str,
) -> Result<Option<[(HeaderName, String); 1]>, Response> {
    let again = |status, problem: &str| refused(dashboard, status, problem);
    match dashboard.api.guard.who(what, Some(peer), Some(token), None).await {
        Ok(Who::Known(_)) if token.len() > TOKEN_BYTES_MAX => {
            let problem = format!(
                "this token is longer than the {TOKEN_BYTES_MAX} bytes that a browser keeps; have the identity provider leave out what \
                 is not needed here"
            );
            Err(again(StatusCode::PAYLOAD_TOO_LARGE, &problem))
        }
        Ok(Who::Known(identity)) => {
            tracing::info!(audit.who = %identity, peer.address = %peer.address, "signed in to the dashboard");
            let set = format!(
                "{COOKIE}={token}; Path=/; Max-Age={COOKIE_SECONDS}; Secure; HttpOnly; SameSite=Strict"
            );
            Ok(Some([(header::SET_COOKIE, set)]))
        }
        Ok(Who::Unasked(_) | Who::Nobody) => Ok(None),
        Err(Refusal::Unauthenticated { why, .. }) => Err(again(StatusCode::UNAUTHORIZED, &why)),
        Err(refusal) => Err(Problem::from(RequestError::from(refusal)).into_response()),
    }
}

/// The sign-in form with an error message.
fn refused(dashboard: &Dashboard, status: StatusCode, problem: &str) -> Response {
    (status, Html(page(dashboard, Some(problem)))).into_response()
}

/// `POST /sign-out`
pub(super) async fn sign_out() -> Response {
    let forget = format!("{COOKIE}=; Path=/; Max-Age=0; Secure; HttpOnly; SameSite=Strict");
    ([(header::SET_COOKIE, forget)], Redirect::to("/sign-in")).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cookie_is_found_among_others() {
        let headers = |text: &str| HeaderMap::from_iter([(header::COOKIE, text.parse().unwrap())]);
        let found = |headers: &HeaderMap| cookie(headers, COOKIE).map(str::to_owned);
        let others = headers("a=b; __Host-bessemer-token=bsm_x; c=d");
        assert_eq!(found(&others), Some("bsm_x".to_owned()));
        assert_eq!(found(&headers("bessemer-token=bsm_x")), None);
        assert_eq!(found(&HeaderMap::new()), None);
    }
}
