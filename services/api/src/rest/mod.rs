//! Ironic's REST API, for the clients that exist: a face over the commands and the state that the gRPC API has.
//!
//! Resources are tables of fields with the version of the API that each came with; requests that change something are
//! put as the messages that any other client would send, so that rules and words are those of the core. Nothing is
//! stored here.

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
mod port;
mod portgroup;
mod query;
mod resource;
mod root;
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
use axum::routing::{delete, get, post, put};
use axum::{Router, middleware};
use bessemer_runtime::server::{self, Protocol};
use bessemer_runtime::tls::Listener;
use reqwest::Url;
use tower_http::normalize_path::NormalizePath;

use self::auth::Auth;
pub use self::auth::AuthStrategy;
use self::chassis::AllChassis;
use self::collection::{create, detail, list, list_of_node, remove, show, update};
use self::fault::Fault;
use self::inspection_rule::InspectionRules;
pub use self::keystone::KeystoneConfig;
use self::node::{absent, management};
pub(crate) use self::node::{described_deployment, describes_deployment};
use self::port::Ports;
use self::portgroup::Portgroups;
use self::template::{DeployTemplates, Runbooks};
use self::volume::{VolumeConnectors, VolumeTargets};
use crate::api::Api;
use crate::{Config, StartError};

/// What all requests are answered from.
#[derive(Debug)]
pub(crate) struct Rest {
    api: Arc<Api>,
    auth: Auth,
    public_endpoint: Option<String>,
    config_drive_urls: Vec<Url>,
    is_secure: bool,
}

/// What handlers are given.
type Shared = axum::extract::State<Arc<Rest>>;

/// What the configuration says of this face, checked.
#[derive(Debug)]
pub(crate) struct Settings {
    auth: Auth,
    public_endpoint: Option<String>,
    config_drive_urls: Vec<Url>,
    is_secure: bool,
}

impl Settings {
    /// # Errors
    /// [`StartError::Config`] when strangers would be let in without that being said, or what tells who may is wrong.
    pub(crate) fn try_new(
        config: &Config,
        listen: SocketAddr,
        is_secure: bool,
    ) -> Result<Self, StartError> {
        let auth = Auth::try_new(config, listen, is_secure)?;
        let public_endpoint = config.rest_public_endpoint.as_ref();
        let public_endpoint = public_endpoint.map(|url| url.trim_end_matches('/').to_owned());
        let config_drive_urls = config.rest_configdrive_urls.iter().map(|it| directory(it));
        let config_drive_urls = config_drive_urls.collect::<Result<_, _>>()?;
        Ok(Self { auth, public_endpoint, config_drive_urls, is_secure })
    }
}

fn directory(url: &str) -> Result<Url, StartError> {
    let is_directory =
        |it: &Url| matches!(it.scheme(), "http" | "https") && it.as_str().ends_with('/');
    Url::parse(url).ok().filter(is_directory).ok_or_else(|| StartError::Config {
        field: "rest_configdrive_urls",
        reason: format!("holds `{url}`, which is no http:// or https:// URL that ends in `/`"),
    })
}

impl Rest {
    /// What links begin with: as configured, else as the client wrote it.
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
    let stop = api.stopping.clone();
    let Settings { auth, public_endpoint, config_drive_urls, is_secure } = settings;
    let router =
        router(Arc::new(Rest { api, auth, public_endpoint, config_drive_urls, is_secure }));
    // Clients write `/v1/nodes/` as well as `/v1/nodes`.
    let service = NormalizePath::trim_trailing_slash(router);
    server::serve(listener, Protocol::HTTP, service, stop).await;
    Ok(())
}

fn router(rest: Arc<Rest>) -> Router {
    Router::new()
        .route("/", get(root::index))
        .route("/v1", get(root::v1))
        .nest("/v1/nodes", nodes())
        .merge(collections())
        .route("/v1/shards", get(shard::list))
        .route("/v1/events", get(event::list))
        .route("/v1/lookup", get(agent::lookup))
        .route("/v1/heartbeat/{node}", post(agent::heartbeat))
        .route("/v1/continue_inspection", post(agent::continue_inspection))
        .route("/v1/allocations", get(allocation::list).post(allocation::create))
        .route(
            "/v1/allocations/{allocation}",
            get(allocation::show).patch(allocation::update).delete(allocation::delete),
        )
        .route("/v1/conductors", get(conductor::list))
        .route("/v1/conductors/{hostname}", get(conductor::show))
        .route("/v1/drivers", get(driver::list))
        .route("/v1/drivers/{name}", get(driver::show))
        .route("/v1/drivers/{name}/properties", get(driver::properties))
        .route(
            "/v1/drivers/{name}/raid/logical_disk_properties",
            get(driver::logical_disk_properties),
        )
        .route(
            "/v1/drivers/{name}/vendor_passthru",
            get(driver::vendor_passthru)
                .post(driver::vendor_passthru)
                .put(driver::vendor_passthru)
                .delete(driver::vendor_passthru),
        )
        .route("/v1/drivers/{name}/vendor_passthru/methods", get(driver::vendor_methods))
        .fallback(async |uri: Uri| Fault::no_route(uri.path()))
        .method_not_allowed_fallback(async |method: Method, uri: Uri| {
            Fault::no_method(method.as_str(), uri.path())
        })
        .layer(middleware::from_fn_with_state(Arc::clone(&rest), auth::authenticate))
        .layer(middleware::from_fn(version::negotiate))
        .with_state(rest)
}

/// What is below `/v1/nodes`.
fn nodes() -> Router<Arc<Rest>> {
    Router::new()
        .route("/", get(node::list).post(node::create))
        .route("/detail", get(node::detail))
        .route("/{node}", get(node::show).patch(node::update).delete(node::delete))
        .route("/{node}/allocation", get(allocation::of_node).delete(allocation::delete_of_node))
        .route("/{node}/bios", get(node::firmware::bios))
        .route("/{node}/bios/{setting}", get(node::firmware::bios_setting))
        .route("/{node}/children", get(node::children))
        .route("/{node}/firmware", get(node::firmware::components))
        .route("/{node}/history", get(node::history::list))
        .route("/{node}/history/{entry}", get(node::history::show))
        .route("/{node}/inventory", get(node::inventory::show))
        .route("/{node}/maintenance", put(node::set_maintenance).delete(node::clear_maintenance))
        .route(
            "/{node}/management/boot_device",
            get(node::boot_device::show).put(node::boot_device::set),
        )
        .route("/{node}/management/boot_device/supported", get(node::boot_device::supported))
        .route("/{node}/management/indicators", get(management::indicators))
        .route(
            "/{node}/management/indicators/{indicator}",
            get(management::indicator).put(management::set_indicator),
        )
        .route("/{node}/management/inject_nmi", put(node::firmware::inject_nmi))
        .route("/{node}/portgroups", get(list_of_node::<Portgroups>))
        .route("/{node}/ports", get(list_of_node::<Ports>))
        .route("/{node}/states", get(node::states::show))
        .route("/{node}/states/boot_mode", put(management::boot_mode))
        .route("/{node}/states/console", get(absent::console).put(absent::set_console))
        .route("/{node}/states/power", put(node::states::power))
        .route("/{node}/states/provision", put(node::states::provision))
        .route("/{node}/states/raid", put(node::raid::replace))
        .route("/{node}/states/secure_boot", put(node::firmware::secure_boot))
        .route(
            "/{node}/traits",
            get(node::traits::list).put(node::traits::replace).delete(node::traits::clear),
        )
        .route("/{node}/traits/{trait}", put(node::traits::add).delete(node::traits::remove))
        .route("/{node}/validate", get(node::validate::validate))
        .route(
            "/{node}/vendor_passthru",
            get(absent::vendor_passthru)
                .post(absent::vendor_passthru)
                .put(absent::vendor_passthru)
                .delete(absent::vendor_passthru),
        )
        .route("/{node}/vendor_passthru/methods", get(absent::vendor_methods))
        .route("/{node}/vifs", get(node::vif::list).post(node::vif::attach))
        .route("/{node}/vifs/{vif}", delete(node::vif::detach))
        .route(
            "/{node}/vmedia",
            get(management::media).post(management::attach).delete(management::detach),
        )
        .route("/{node}/volume", get(volume::of))
        .route("/{node}/volume/connectors", get(list_of_node::<VolumeConnectors>))
        .route("/{node}/volume/targets", get(list_of_node::<VolumeTargets>))
}

/// Resources that are what clients say of them.
fn collections() -> Router<Arc<Rest>> {
    Router::new()
        .route("/v1/ports", get(list::<Ports>).post(create::<Ports>))
        .route("/v1/ports/detail", get(detail::<Ports>))
        .route(
            "/v1/ports/{port}",
            get(show::<Ports>).patch(update::<Ports>).delete(remove::<Ports>),
        )
        .route("/v1/portgroups", get(list::<Portgroups>).post(create::<Portgroups>))
        .route("/v1/portgroups/detail", get(detail::<Portgroups>))
        .route(
            "/v1/portgroups/{portgroup}",
            get(show::<Portgroups>).patch(update::<Portgroups>).delete(remove::<Portgroups>),
        )
        .route("/v1/portgroups/{portgroup}/ports", get(port::of_group))
        .route("/v1/volume", get(volume::index))
        .route(
            "/v1/volume/connectors",
            get(list::<VolumeConnectors>).post(create::<VolumeConnectors>),
        )
        .route(
            "/v1/volume/connectors/{connector}",
            get(show::<VolumeConnectors>)
                .patch(update::<VolumeConnectors>)
                .delete(remove::<VolumeConnectors>),
        )
        .route("/v1/volume/targets", get(list::<VolumeTargets>).post(create::<VolumeTargets>))
        .route(
            "/v1/volume/targets/{target}",
            get(show::<VolumeTargets>)
                .patch(update::<VolumeTargets>)
                .delete(remove::<VolumeTargets>),
        )
        .route("/v1/chassis", get(list::<AllChassis>).post(create::<AllChassis>))
        .route("/v1/chassis/detail", get(detail::<AllChassis>))
        .route(
            "/v1/chassis/{chassis}",
            get(show::<AllChassis>).patch(update::<AllChassis>).delete(remove::<AllChassis>),
        )
        .route("/v1/chassis/{chassis}/nodes", get(node::of_chassis))
        .route("/v1/inspection_rules", get(list::<InspectionRules>).post(create::<InspectionRules>))
        .route(
            "/v1/inspection_rules/{rule}",
            get(show::<InspectionRules>)
                .patch(update::<InspectionRules>)
                .delete(remove::<InspectionRules>),
        )
        .route("/v1/deploy_templates", get(list::<DeployTemplates>).post(create::<DeployTemplates>))
        .route(
            "/v1/deploy_templates/{template}",
            get(show::<DeployTemplates>)
                .patch(update::<DeployTemplates>)
                .delete(remove::<DeployTemplates>),
        )
        .route("/v1/runbooks", get(list::<Runbooks>).post(create::<Runbooks>))
        .route(
            "/v1/runbooks/{template}",
            get(show::<Runbooks>).patch(update::<Runbooks>).delete(remove::<Runbooks>),
        )
        .route(
            "/v1/runbooks/{template}/traits",
            get(runbook_traits::list).put(runbook_traits::replace).delete(runbook_traits::clear),
        )
        .route(
            "/v1/runbooks/{template}/traits/{trait}",
            put(runbook_traits::add).delete(runbook_traits::remove),
        )
}
