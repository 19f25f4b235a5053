//! Authentication of REST requests: none, Ironic's `http_basic`, Keystone, or the tokens and
//! certificates of the other front ends.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{
    ConnectInfo, FromRequestParts, MatchedPath, Query, RawPathParams, Request, State,
};
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bessemer_access::table::{self, Need};
use bessemer_access::{Identity, Role, Who};
use bessemer_domain::RequestError;
use bessemer_domain::network::portgroup::PortgroupSpec;
use bessemer_domain::resource::Spec;
use bessemer_runtime::tls::Peer;
use serde::{Deserialize, Serialize};

use super::Rest;
use super::fault::Fault;
use super::keystone::Keystone;
use super::node::reference;
use super::passwords::Passwords;
use crate::handlers::api::Freshness;
use crate::handlers::project::is_seen;
use crate::http::origin::{is_own, unknown_host};
use crate::{Config, StartError};

/// How requests to the Ironic REST API are authenticated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AuthStrategy {
    /// No authentication: anyone who can reach the address has full access.
    Noauth,
    /// A user name and password from an htpasswd file. Every user has full access.
    HttpBasic,
    /// A token in `X-Auth-Token`, a bearer token, or a certificate. Requires TLS.
    Token,
    /// An OpenStack Keystone token, whose roles determine access.
    Keystone,
}

/// Carries an OpenStack client's token.
const AUTH_TOKEN: HeaderName = HeaderName::from_static("x-auth-token");

/// Carries the token of an OpenStack service that acts for a user.
const SERVICE_TOKEN: HeaderName = HeaderName::from_static("x-service-token");

/// The effective authentication strategy.
#[derive(Debug)]
pub(super) enum Auth {
    /// Accepts all requests.
    Open,
    /// Accepts local requests whose host is an IP address or one of these names.
    Local(Vec<String>),
    /// Requires a password.
    Basic(Passwords),
    /// Requires a token or certificate that the guard accepts, and authorizes by role.
    Guarded,
    /// Requires a Keystone token, and authorizes by role.
    Keystone(Box<Keystone>),
}

impl Auth {
    /// Selects the configured strategy. Unauthenticated remote access must be enabled explicitly.
    pub(super) fn try_new(
        config: &Config,
        listen: SocketAddr,
        is_secure: bool,
    ) -> Result<Self, StartError> {
        let wrong = |field, reason: &str| StartError::Config { field, reason: reason.to_owned() };
        let (file, keystone) = (&config.rest_htpasswd_file, &config.rest_keystone);
        let strategy = match config.rest_auth_strategy {
            Some(strategy) => strategy,
            None if file.is_some() => AuthStrategy::HttpBasic,
            None if keystone.is_some() => AuthStrategy::Keystone,
            None if is_secure => AuthStrategy::Token,
            None if listen.ip().is_loopback() => AuthStrategy::Noauth,
            None => {
                return Err(wrong(
                    "rest_auth_strategy",
                    "is required when rest_listen is not a loopback address: `http_basic`, `keystone`, or `noauth` to allow unauthenticated access",
                ));
            }
        };
        if file.is_some() && strategy != AuthStrategy::HttpBasic {
            let reason =
                "is only for rest_auth_strategy `http_basic`; remove one of the two settings";
            return Err(wrong("rest_htpasswd_file", reason));
        }
        if keystone.is_some() && strategy != AuthStrategy::Keystone {
            let reason =
                "is only for rest_auth_strategy `keystone`; remove one of the two settings";
            return Err(wrong("rest_keystone", reason));
        }
        match strategy {
            AuthStrategy::Noauth if listen.ip().is_loopback() => {
                let endpoint = config.rest_public_endpoint.as_ref();
                let endpoint = endpoint.and_then(|url| url.parse::<Uri>().ok());
                let public = endpoint.as_ref().and_then(Uri::host).map(str::to_owned);
                Ok(Self::Local(config.dashboard_hosts.iter().cloned().chain(public).collect()))
            }
            AuthStrategy::Noauth => Ok(Self::Open),
            AuthStrategy::HttpBasic => {
                let missing = "is required with rest_auth_strategy `http_basic`; `htpasswd -nB USER` makes its lines";
                let file = file.as_deref().ok_or_else(|| wrong("rest_htpasswd_file", missing))?;
                let opened = Passwords::open(file).map(Self::Basic);
                opened.map_err(|reason| wrong("rest_htpasswd_file", &reason.to_string()))
            }
            AuthStrategy::Token if is_secure => Ok(Self::Guarded),
            AuthStrategy::Token => Err(wrong(
                "rest_auth_strategy",
                "`token` needs certificates: tokens require TLS; configure [tls]",
            )),
            AuthStrategy::Keystone => {
                let missing = "is required with rest_auth_strategy `keystone`: it holds Keystone's URL and this service's credentials";
                let config = keystone.as_ref().ok_or_else(|| wrong("rest_keystone", missing))?;
                let keystone = Keystone::try_new(config).map(|it| Self::Keystone(Box::new(it)));
                keystone.map_err(|reason| wrong("rest_keystone", &reason.to_string()))
            }
        }
    }
}

/// Authenticates a request and attaches its identity. As in Ironic, the version documents and the
/// agent endpoints are public.
pub(super) async fn authenticate(
    State(rest): State<Arc<Rest>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    if let Auth::Local(hosts) = &rest.auth
        && let Some(host) = unknown_host(hosts, &parts.headers)
    {
        let message = format!(
            "this API is not known as `{host}`; add that name to dashboard_hosts in the API service's configuration"
        );
        let fault = Fault::new(StatusCode::MISDIRECTED_REQUEST, "UNKNOWN_HOST", message);
        return fault.before_resource().into_response();
    }
    if !parts.method.is_safe() && is_own(&parts.headers) == Some(false) {
        let message = "cross-site browser requests are not allowed";
        let fault = Fault::new(StatusCode::FORBIDDEN, "CROSS_ORIGIN", message);
        return fault.before_resource().into_response();
    }
    let who = match admitted(&rest, &peer, &parts).await {
        Ok(who) => who,
        Err(fault) => {
            return match &rest.auth {
                Auth::Keystone(keystone) if fault.status() == StatusCode::UNAUTHORIZED => {
                    keystone.unauthorized()
                }
                _ => fault.before_resource().into_response(),
            };
        }
    };
    if let Some(project) = who.project()
        && let Err(fault) = check_nodes(&rest, project, &mut parts).await
    {
        return fault.into_response();
    }
    parts.extensions.insert(who);
    next.run(Request::from_parts(parts, body)).await
}

/// The caller's identity, if the request is authorized and within the rate limit.
async fn admitted(rest: &Rest, peer: &Peer, parts: &Parts) -> Result<Who, Fault> {
    let guard = &rest.api.guard;
    let (method, headers) = (parts.method.as_str(), &parts.headers);
    // An unknown route needs no permission, because it only returns an error.
    let path = parts.extensions.get::<MatchedPath>().map(MatchedPath::as_str);
    let need = path.map(|path| table::route(super::rest_routes(), method, path));
    // Clients can invent methods, and refusals become metric labels, so bound the cardinality.
    let what = match (path, need) {
        (Some(path), Some(Some(_))) => format!("{method} {path}"),
        _ => "a request that is not served".to_owned(),
    };
    let token = || text(headers, &AUTH_TOKEN).or_else(|| bearer(headers));
    let who = match &rest.auth {
        Auth::Open | Auth::Local(_) => Who::Unasked(format!("rest/{}", peer.address.ip())),
        // Agents have no password, and call only public routes.
        Auth::Basic(_) if matches!(need, Some(Some(Need::Nothing))) => Who::Nobody,
        Auth::Basic(passwords) => {
            let attempt = || guard.attempt(&what, Some(peer.address));
            let user = passwords.user(text(headers, &AUTHORIZATION), attempt).await;
            // An htpasswd name may contain any character but a colon.
            let name = user.map_err(RequestError::from)?.ok_or_else(Fault::unauthorized)?;
            Who::Known(Identity { role: Role::Admin, name, project: None })
        }
        Auth::Guarded => {
            guard.refresh(token(), need.flatten()).await?;
            guard.who(&what, Some(peer), token(), None).await.map_err(RequestError::from)?
        }
        // Public routes need no call to Keystone.
        Auth::Keystone(_) if matches!(need, None | Some(Some(Need::Nothing))) => Who::Nobody,
        Auth::Keystone(keystone) => {
            let service_token = text(headers, &SERVICE_TOKEN);
            keystone.who(guard, &what, peer, token(), service_token).await?
        }
    };
    if let Some(need) = need {
        guard.check(&who, &what, need, Some(peer.address)).map_err(RequestError::from)?;
    }
    Ok(who)
}

fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = text(headers, &AUTHORIZATION)?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Hides other projects' nodes from a project-scoped caller, for every route and form of reference.
async fn check_nodes(rest: &Rest, project: &str, parts: &mut Parts) -> Result<(), Fault> {
    let mut named = Vec::new();
    if let Ok(parameters) = RawPathParams::from_request_parts(parts, &()).await {
        named.extend(parameters.iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
    if let Ok(Query(pairs)) = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri) {
        named.extend(pairs);
    }
    for (_, node) in named.iter().filter(|(name, _)| matches!(name.as_str(), "node" | "node_uuid"))
    {
        let node = reference(node)?;
        let is_theirs =
            |state: &_| node.find(state).is_ok_and(|found| is_seen(Some(project), found));
        if !rest.api.look(Freshness::Latest, is_theirs).await? {
            return Err(RequestError::not_found("node", &node.to_string()).into());
        }
    }
    for (_, group) in named.iter().filter(|(name, _)| name == "portgroup") {
        let is_theirs = |state: &bessemer_domain::State| {
            let found = crate::handlers::resource::find(state.portgroups(), group).ok();
            found
                .and_then(|it| state.node(it.spec.node))
                .is_some_and(|it| is_seen(Some(project), it))
        };
        if !rest.api.look(Freshness::Latest, is_theirs).await? {
            return Err(RequestError::not_found(PortgroupSpec::KIND, group).into());
        }
    }
    Ok(())
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use serde_json::{Value, json};

    use super::*;

    /// The strategy that this configuration selects, or the invalid field.
    fn auth(listen: &str, is_secure: bool, change: impl FnOnce(&mut Config)) -> String {
        let mut config = Config::new(1, "/nowhere", Vec::new());
        change(&mut config);
        match Auth::try_new(&config, listen.parse().unwrap(), is_secure) {
            Ok(Auth::Open) => "open".to_owned(),
            Ok(Auth::Local(hosts)) => format!("local {}", hosts.join(" ")),
            Ok(Auth::Basic(_)) => "basic".to_owned(),
            Ok(Auth::Guarded) => "guarded".to_owned(),
            Ok(Auth::Keystone(_)) => "keystone".to_owned(),
            Err(StartError::Config { field, .. }) => field.to_owned(),
            Err(other) => panic!("{other}"),
        }
    }

    const LOCAL: &str = "127.0.0.1:0";
    const ANY: &str = "0.0.0.0:0";

    #[test]
    fn unauthenticated_remote_access_must_be_explicit() {
        let by = |strategy| move |config: &mut Config| config.rest_auth_strategy = Some(strategy);
        assert_eq!(auth(LOCAL, false, |_| {}), "local ");
        assert_eq!(auth("[::1]:0", false, |_| {}), "local ");
        let named = |config: &mut Config| {
            config.dashboard_hosts = vec!["a.example".to_owned()];
            config.rest_public_endpoint = Some("https://b.example:6385/x".to_owned());
        };
        assert_eq!(auth(LOCAL, false, named), "local a.example b.example");
        assert_eq!(auth(ANY, false, |_| {}), "rest_auth_strategy");
        assert_eq!(auth(ANY, false, by(AuthStrategy::Noauth)), "open");
        assert_eq!(auth(LOCAL, false, by(AuthStrategy::Token)), "rest_auth_strategy");
        assert_eq!(auth(ANY, true, |_| {}), "guarded");
        assert_eq!(auth(ANY, true, by(AuthStrategy::Token)), "guarded");
        assert_eq!(auth(ANY, false, by(AuthStrategy::HttpBasic)), "rest_htpasswd_file");
        assert_eq!(auth(ANY, false, by(AuthStrategy::Keystone)), "rest_keystone");
    }

    #[test]
    fn htpasswd_file_selects_basic_auth() {
        let directory = tempfile::tempdir().unwrap();
        let file = |text: &str| {
            let path = directory.path().join(text.len().to_string());
            std::fs::write(&path, text).unwrap();
            path
        };
        let with = |file: &Path, strategy| {
            let file = file.to_owned();
            auth(ANY, false, |config| {
                config.rest_htpasswd_file = Some(file);
                config.rest_auth_strategy = strategy;
            })
        };
        let good = file(&format!("admin:{}\n", bcrypt::hash("secret", 4).unwrap()));
        assert_eq!(with(&good, Some(AuthStrategy::HttpBasic)), "basic");
        assert_eq!(with(&good, None), "basic");
        assert_eq!(with(&good, Some(AuthStrategy::Noauth)), "rest_htpasswd_file");
        for wrong in ["", "admin:secret\n", "admin\n"] {
            assert_eq!(with(&file(wrong), None), "rest_htpasswd_file", "{wrong}");
        }
        assert_eq!(with(Path::new("/no/such/file"), None), "rest_htpasswd_file");
    }

    #[test]
    fn keystone_table_selects_keystone_auth() {
        bessemer_runtime::install_tls_provider();
        let secret = tempfile::NamedTempFile::new().unwrap();
        let with = |table: Value, strategy| {
            let keystone = serde_json::from_value(table).unwrap();
            auth(ANY, false, |config| {
                config.rest_keystone = Some(keystone);
                config.rest_auth_strategy = strategy;
            })
        };
        let good = json!({
            "auth_url": "http://k:5000", "username": "ironic", "password_file": secret.path(),
        });
        assert_eq!(with(good.clone(), None), "keystone");
        assert_eq!(with(good.clone(), Some(AuthStrategy::Keystone)), "keystone");
        assert_eq!(with(good.clone(), Some(AuthStrategy::Token)), "rest_keystone");
        let wrong = [
            ("auth_url", "k:5000".into()),
            ("username", Value::Null),
            ("password_file", "/no/such/file".into()),
            ("ca_file", "/no/such/file".into()),
            ("application_credential_id", "c".into()),
            ("roles", json!({ "admin": "boss" })),
        ];
        for (field, value) in wrong {
            let mut table = good.clone();
            table[field] = value;
            assert_eq!(with(table, None), "rest_keystone", "{field}");
        }
    }
}
