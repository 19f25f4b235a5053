//! Ironic's REST API.
//!
//! A resource is a table of fields, each with the API version that introduced it. Writes call
//! `operations`, so their rules and messages are those of the gRPC API.

mod agent;
mod allocation;
mod answer;
mod asked;
mod auth;
mod body;
mod chassis;
mod collection;
mod conductor;
mod driver;
mod event;
mod fault;
mod inspection_rule;
mod json;
mod keystone;
mod listing;
mod node;
mod passwords;
mod patch;
mod path;
mod port;
mod portgroup;
mod query;
mod remedies;
mod resource;
mod root;
mod routes;
mod runbook_traits;
mod shard;
mod shown;
mod template;
mod value;
mod version;
mod volume;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::{Method, Uri};
use axum::{Extension, Router, middleware};
use bessemer_runtime::proxy::ProxyChoice;
use bessemer_runtime::server::{self, Protocol};
use bessemer_runtime::tls::Listener;
use reqwest::Url;
use tower::ServiceExt;

use self::auth::Auth;
use self::version::Microversion;

pub use self::auth::AuthStrategy;
use self::fault::Fault;
pub use self::keystone::KeystoneConfig;
pub use self::routes::rest_routes;
use crate::handlers::api::Api;
use crate::{Config, StartError};

/// The state that all handlers share.
#[derive(Debug)]
pub(crate) struct Rest {
    api: Arc<Api>,
    auth: Auth,
    public_endpoint: Option<String>,
    config_drive_urls: Vec<Url>,
    proxy: ProxyChoice,
    is_secure: bool,
}

type Shared = axum::extract::State<Arc<Rest>>;

/// The validated configuration of the REST API.
#[derive(Debug)]
pub(crate) struct Settings {
    auth: Auth,
    public_endpoint: Option<String>,
    config_drive_urls: Vec<Url>,
    proxy: ProxyChoice,
    is_secure: bool,
}

impl Settings {
    /// # Errors
    /// [`StartError::Config`] if the authentication settings are invalid, or would implicitly allow
    /// unauthenticated remote access.
    pub(crate) fn try_new(
        config: &Config,
        listen: SocketAddr,
        is_secure: bool,
        proxy: ProxyChoice,
    ) -> Result<Self, StartError> {
        let auth = Auth::try_new(config, listen, is_secure)?;
        let public_endpoint = config.rest_public_endpoint.as_ref();
        let public_endpoint = public_endpoint.map(|url| url.trim_end_matches('/').to_owned());
        let config_drive_urls = config.rest_configdrive_urls.iter().map(|it| directory(it));
        let config_drive_urls = config_drive_urls.collect::<Result<_, _>>()?;
        Ok(Self { auth, public_endpoint, config_drive_urls, proxy, is_secure })
    }
}

fn directory(url: &str) -> Result<Url, StartError> {
    let is_directory =
        |it: &Url| matches!(it.scheme(), "http" | "https") && it.as_str().ends_with('/');
    Url::parse(url).ok().filter(is_directory).ok_or_else(|| StartError::Config {
        field: "rest_configdrive_urls",
        reason: format!("holds `{url}`, which is not an http:// or https:// URL that ends in `/`"),
    })
}

impl Rest {
    /// The base URL of links: as configured, or else from the request's host.
    fn base(&self, host: Option<&str>) -> String {
        match (&self.public_endpoint, host) {
            (Some(endpoint), _) => endpoint.clone(),
            (None, Some(host)) if self.is_secure => format!("https://{host}"),
            (None, Some(host)) => format!("http://{host}"),
            (None, None) => String::new(),
        }
    }
}

/// Serves the API until the member stops.
///
/// # Errors
/// When the listener fails.
pub(crate) async fn serve(
    api: Arc<Api>,
    settings: Settings,
    listener: Listener,
) -> std::io::Result<()> {
    let (stop, shared) = (api.stopping.clone(), Arc::clone(&api));
    let Settings { auth, public_endpoint, config_drive_urls, proxy, is_secure } = settings;
    let router =
        router(Arc::new(Rest { api, auth, public_endpoint, config_drive_urls, proxy, is_secure }));
    let service = router.map_request(move |request| path::normalize(&shared, request));
    server::serve(listener, Protocol::HTTP, service, stop).await;
    Ok(())
}

fn router(rest: Arc<Rest>) -> Router {
    crate::http::routes::router(routes::all())
        .fallback(async |uri: Uri| Fault::no_route(uri.path()))
        .method_not_allowed_fallback(
            async |method: Method, uri: Uri, Extension(version): Extension<Microversion>| {
                if uri.path().ends_with("/vmedia") && version.0 < node::management::MEDIA_SINCE {
                    return Fault::no_route(uri.path());
                }
                Fault::no_method(method.as_str(), uri.path())
            },
        )
        .layer(middleware::from_fn(answer::redact))
        .layer(middleware::from_fn_with_state(Arc::clone(&rest), auth::authenticate))
        .layer(middleware::from_fn(version::negotiate))
        .with_state(rest)
}
