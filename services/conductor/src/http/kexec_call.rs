//! The call that a system makes after a kexec, before its first-boot work.

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::post;
use bessemer_configdrive::Files;
use bessemer_domain::CommandBody;
use bessemer_domain::boot::kexec::KexecPhase;
use bessemer_domain::boot::url_secrets::Purpose;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use http::StatusCode;

use super::boot_report::{conductor_urls, script_with, status_of};
use super::drive_error::DriveError;
use super::vendor_data;
use crate::cluster::replica::Replica;
use crate::cluster::{Cluster, Directory, Found};

pub(crate) fn router(cluster: Cluster, directory: Directory) -> Router {
    Router::new().route("/v1/started/{node}/{token}", post(call)).with_state((cluster, directory))
}

/// A success lets the system go on. That is also the answer if no deployment waits for it.
async fn call(
    State((cluster, directory)): State<(Cluster, Directory)>,
    Path((id, token)): Path<(NodeId, String)>,
) -> StatusCode {
    let Ok(found) = directory.node(id).await else { return StatusCode::SERVICE_UNAVAILABLE };
    let Some(Found { node, secrets, .. }) = found else { return StatusCode::OK };
    let deployment = node.deployment.as_ref().map(|it| it.id).filter(|deployment| {
        node.current_step().is_some() && token == secrets.token(*deployment, Purpose::BootReport)
    });
    let Some(deployment) = deployment else { return StatusCode::OK };
    let observation = Box::new(Observation::Kexec(deployment, KexecPhase::Started));
    status_of(&cluster, CommandBody::Observe { node: id, epoch: node.epoch(), observation }).await
}

/// Adds the call to the vendor data. `own` is the base URL of this conductor.
pub(crate) fn add_to(
    files: &mut Files,
    replica: &Replica,
    node: &Node,
    own: Option<&str>,
) -> Result<(), DriveError> {
    let Some(deployment) = &node.deployment else { return Ok(()) };
    let token = replica.url_secrets(node.id).token(deployment.id, Purpose::BootReport);
    let bases = conductor_urls(replica, node, own);
    let urls: Vec<_> =
        bases.iter().map(|it| format!("{it}/v1/started/{}/{token}", node.id)).collect();
    // User data can replace a vendor's `bootcmd`, but not its boot hook.
    let hook = format!("#cloud-boothook\n{}", script_with(include_str!("kexec_call.sh"), &urls));
    vendor_data::add_parts(files, &[("bessemer-kexec", hook)])
}
