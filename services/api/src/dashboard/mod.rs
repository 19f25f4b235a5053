//! The web dashboard, served from this member's own copy of the state.
//!
//! Pages are server-rendered HTML and work without scripts. Each consists of sections, which a
//! script replaces when server-sent events report a change. Streams advance only as the browser
//! reads, so a slow browser blocks nothing. Forms call the same operations as other requests. With
//! TLS, users sign in with their API identity.

mod add_image;
mod assets;
mod chart;
mod cluster;
mod doctor;
mod event;
mod firmware;
mod fleet;
mod guard;
mod image;
mod layout;
mod live;
mod node;
mod phase;
mod problem;
mod remedies;
mod rollout;
mod samples;
mod sign_in;
mod stuck;

use std::sync::{Arc, LazyLock};

use axum::extract::DefaultBodyLimit;
use axum::{Router, middleware};
use bessemer_access::table::Need;
use bessemer_proto::v1::Permission;
use bessemer_runtime::server::{self, Protocol};
use bessemer_runtime::tls::Listener;

use self::problem::Problem;
use self::samples::Samples;
use crate::handlers::api::Api;
use crate::http::routes::{Route, routes, table};

/// Large enough for a deployment with its user data.
const FORM_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The state that all handlers share.
#[derive(Debug)]
struct Dashboard {
    api: Arc<Api>,
    samples: Samples,
}

type Shared = axum::extract::State<Arc<Dashboard>>;

/// Serves the dashboard until the member stops.
///
/// # Errors
/// When the listener fails.
pub(crate) async fn serve(api: Arc<Api>, listener: Listener) -> std::io::Result<()> {
    let stop = api.stopping.clone();
    let dashboard = Arc::new(Dashboard { samples: Samples::default(), api });
    let sampling = samples::run(Arc::clone(&dashboard));
    let serving = async {
        server::serve(listener, Protocol::HTTP, router(dashboard), stop).await;
        Ok(())
    };
    tokio::select! {
        served = serving => served,
        () = sampling => Ok(()),
    }
}

fn routes() -> Vec<Route<Arc<Dashboard>>> {
    routes! {
        GET "/" Read => fleet::page;
        GET "/fleet.json" Read => fleet::snapshot;
        GET "/fleet/live" Read => fleet::live;
        GET "/enroll" Operate => node::enroll::form;
        POST "/enroll" Operate => node::enroll::submit;
        POST "/selection" Operate => node::many::form;
        POST "/selection/{action}" Operate => node::many::act;
        POST "/hand-over" Operate => node::hand_over::send;
        GET "/nodes/{node}/hand-over" Operate => node::hand_over::form;
        GET "/nodes/{node}/edit" Operate => node::edit::form;
        POST "/nodes/{node}/edit" Operate => node::edit::save;
        GET "/nodes/{node}/network" Operate => node::network::form;
        POST "/nodes/{node}/network" Operate => node::network::save;
        GET "/nodes/{node}" Read => node::page;
        GET "/nodes/{node}/erase-report" Read => node::erase_report::page;
        GET "/nodes/{node}/logs" Operate => node::logs::page;
        GET "/nodes/{node}/live" Read => node::live;
        GET "/nodes/{node}/{action}" Operate => node::form;
        POST "/nodes/{node}/{action}" Operate => node::act;
        GET "/stuck" Read => stuck::page;
        GET "/stuck/live" Read => stuck::live;
        GET "/rollouts" Read => rollout::page;
        GET "/rollouts/live" Read => rollout::live;
        GET "/rollouts/{rollout}" Read => rollout::one;
        GET "/rollouts/{rollout}/live" Read => rollout::one_live;
        POST "/rollouts/{rollout}/{action}" Operate => rollout::act;
        POST "/rollouts/{rollout}/nodes/{node}/{action}" Operate => rollout::act_on_node;
        GET "/firmware" Read => firmware::page;
        GET "/images" Read => image::page;
        GET "/images/add" Operate => add_image::form;
        POST "/images/add" Operate => add_image::add;
        GET "/images/live" Read => image::live;
        GET "/cluster" Read => cluster::page;
        GET "/cluster/live" Read => cluster::live;
        GET "/doctor" Read => doctor::page;
        GET "/events" Read => event::page;
        GET "/events.jsonl" Read => event::export;
        GET "/assets/{name}" Public => assets::serve;
        GET "/sign-in" Public => sign_in::form;
        POST "/sign-in" Public => sign_in::sign_in;
        GET "/sign-in/provider" Public => sign_in::provider::leave;
        GET "/sign-in/provider/back" Public => sign_in::provider::finish_sign_in;
        POST "/sign-out" Public => sign_in::sign_out;
    }
}

/// The method, path and permission of every route of the dashboard.
#[must_use]
pub fn dashboard_routes() -> &'static [(&'static str, &'static str, Need)] {
    static TABLE: LazyLock<Vec<(&str, &str, Need)>> = LazyLock::new(|| table(&routes()));
    &TABLE
}

fn router(dashboard: Arc<Dashboard>) -> Router {
    // A form is exempt: it shows a refused value again, which is then submitted once more.
    let routes = routes().into_iter().map(|mut route| {
        if route.need == Need::of(Permission::Read) {
            route.handler = route.handler.layer(middleware::map_response(guard::redact));
        }
        route
    });
    crate::http::routes::router(routes.collect())
        .fallback(async || Problem::not_found("there is no such page"))
        .layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
        .layer(middleware::from_fn_with_state(Arc::clone(&dashboard), sign_in::admit))
        .layer(middleware::from_fn_with_state(Arc::clone(&dashboard), guard::guard))
        .with_state(dashboard)
}
