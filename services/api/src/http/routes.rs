//! Routes, each declared once with its permission.

use axum::Router;
use axum::extract::Request;
use axum::middleware::{self, Next};
use axum::routing::MethodRouter;
use bessemer_access::table::Need;
use bessemer_runtime::deadline;

use crate::upstream::REQUEST_TIMEOUT;

pub(crate) struct Route<S> {
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    pub(crate) need: Need,
    pub(crate) handler: MethodRouter<S>,
}

/// Declares routes as `METHOD "path" Permission => handler;`.
macro_rules! routes {
    ($($method:ident $path:literal $permission:ident => $handler:expr;)+) => {
        vec![$($crate::http::routes::Route {
            method: stringify!($method),
            path: $path,
            need: bessemer_access::table::Need::of(bessemer_proto::v1::Permission::$permission),
            handler: axum::routing::on(axum::routing::MethodFilter::$method, $handler),
        }),+]
    };
}
pub(crate) use routes;

pub(crate) fn router<S: Clone + Send + Sync + 'static>(routes: Vec<Route<S>>) -> Router<S> {
    let router = routes
        .into_iter()
        .fold(Router::new(), |router, route| router.route(route.path, route.handler));
    router.layer(middleware::from_fn(|request: Request, next: Next| {
        deadline::scope(REQUEST_TIMEOUT, next.run(request))
    }))
}

/// The method, path and permission of each route.
pub(crate) fn table<S>(routes: &[Route<S>]) -> Vec<(&'static str, &'static str, Need)> {
    routes.iter().map(|route| (route.method, route.path, route.need)).collect()
}
