//! The call by which a deployed system reports in, which the config drive's vendor data sets up.
//!
//! The URL has a secret token that only the config drive holds. It counts until the first report.

use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Path, State};
use axum::routing::post;
use bessemer_configdrive::Files;
use bessemer_domain::CommandBody;
use bessemer_domain::boot::url_secrets::{Purpose, UrlSecrets};
use bessemer_domain::model::ids::{CommandId, NodeId};
use bessemer_domain::node::Node;
use bessemer_runtime::tls::Peer;
use http::StatusCode;

use super::drive_error::DriveError;
use super::vendor_data;
use crate::cluster::replica::Replica;
use crate::cluster::{Cluster, Directory, Found};

/// The system retries after its own timeout.
const TIMEOUT: Duration = Duration::from_secs(20);
const URLS_MAX: usize = 8;

pub(crate) fn router(cluster: Cluster, directory: Directory) -> Router {
    Router::new()
        .route("/v1/booted/{node}/{deployment}", post(report))
        .with_state((cluster, directory))
}

async fn report(
    State((cluster, directory)): State<(Cluster, Directory)>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    Path((node, token)): Path<(NodeId, String)>,
) -> StatusCode {
    let Ok(found) = directory.node(node).await else {
        return StatusCode::SERVICE_UNAVAILABLE;
    };
    // A late or repeated call is answered as the first, or the system would go on calling.
    let Some(deployment) = found.and_then(|it| awaited(&it, &token)) else { return StatusCode::OK };
    let body = CommandBody::ReportBoot {
        node,
        deployment,
        addresses: vec![peer.address.ip().to_canonical()],
    };
    status_of(&cluster, body).await
}

/// Proposes a system's report. The system repeats its call after any failure.
pub(super) async fn status_of(cluster: &Cluster, body: CommandBody) -> StatusCode {
    match tokio::time::timeout(TIMEOUT, cluster.propose(body)).await {
        Ok(Ok(())) => StatusCode::OK,
        Ok(Err(_)) | Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// The deployment that waits for the report with this token.
fn awaited(Found { node, secrets, .. }: &Found, token: &str) -> Option<CommandId> {
    let id = node.deployment.as_ref()?.id;
    (node.expects_boot_report(id) && token == secrets.token(id, Purpose::BootReport)).then_some(id)
}

/// The URL at which the node's deployment reports to the conductor at `base`.
pub(super) fn url(base: &str, node: &Node, secrets: &UrlSecrets) -> Option<String> {
    let token = secrets.token(node.deployment.as_ref()?.id, Purpose::BootReport);
    Some(format!("{base}/v1/booted/{}/{token}", node.id))
}

/// Adds the call to the vendor data.
pub(crate) fn add_to(files: &mut Files, urls: &[String]) -> Result<(), DriveError> {
    // User data replaces keys of a vendor's cloud-config, but not its scripts.
    let script = script_with(include_str!("boot_report.sh"), urls);
    // The boot hook is for images that run no vendor scripts. The module `phone_home` would leave
    // cloud-init degraded if a host key is missing or a conductor is down.
    let hook = format!("#cloud-boothook\n{script}");
    vendor_data::add_parts(files, &[("bessemer-report-hook", hook), ("bessemer-report", script)])
}

/// A script with the URLs that it calls.
pub(super) fn script_with(template: &str, urls: &[String]) -> String {
    template.replace("@URLS@", &urls.join(" ").replace('\'', "%27"))
}

/// Where the node's system can report: at `own`, and at other conductors of its group.
pub(crate) fn report_urls(
    replica: &Replica,
    node: &Node,
    secrets: &UrlSecrets,
    own: Option<&str>,
) -> Vec<String> {
    let bases = conductor_urls(replica, node, own);
    bases.iter().filter_map(|base| url(base, node, secrets)).collect()
}

/// The base URL `own`, and those of other conductors of the node's group.
pub(crate) fn conductor_urls(replica: &Replica, node: &Node, own: Option<&str>) -> Vec<String> {
    replica.look(|state| {
        let mut others: Vec<_> = state
            .conductors()
            .filter(|it| it.registration.conductor_group == node.spec.conductor_group)
            .collect();
        others.sort_by_key(|conductor| !conductor.online);
        let others = others
            .iter()
            .filter_map(|it| state.http_url(&it.id))
            .filter(|url| url.starts_with("http://") && Some(*url) != own);
        own.into_iter().chain(others).take(URLS_MAX).map(str::to_owned).collect()
    })
}

/// Records this conductor's URL, once it is registered.
pub(crate) async fn announce(cluster: Cluster, url: Option<String>) {
    let conductor = &cluster.own.id;
    let body = CommandBody::AnnounceHttpUrl { conductor: conductor.clone(), url: url.clone() };
    let is_recorded =
        cluster.replica.until(|state| Some(state.conductor(conductor)?.http_url == url));
    if !is_recorded.await
        && let Err(rejection) = cluster.propose(body).await
    {
        tracing::warn!(%rejection, "cannot announce the URL for boot reports");
    }
    // The conductor stops when one of its tasks ends.
    std::future::pending().await
}
