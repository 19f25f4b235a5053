//! The member's client of the host managers.

use std::time::{Duration, Instant};

use bessemer_domain::site::{Host, Site, ports};
use bessemer_proto::v1::host_service_client::HostServiceClient;
use bessemer_proto::{FILE_METADATA, v1};
use bessemer_runtime::clock::Reading;
use bessemer_runtime::tls::{Transport, unauthenticated_channel};
use tonic::Status;
use tonic::transport::Channel;

use super::within;

const TIMEOUT: Duration = Duration::from_secs(2);

/// That check runs the program of each service.
const RESTART_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

fn client(transport: &Transport, host: &Host) -> Result<HostServiceClient<Channel>, Status> {
    let endpoint = transport
        .endpoint(&host.url(ports::MANAGER))
        .map_err(|it| Status::unavailable(it.to_string()))?;
    Ok(HostServiceClient::new(transport.channel(&endpoint)))
}

pub(crate) async fn status(transport: &Transport, host: &Host) -> Result<v1::HostStatus, Status> {
    let mut client = client(transport, host)?;
    Ok(within(TIMEOUT, client.get_host_status(v1::GetHostStatusRequest::default()))
        .await?
        .into_inner())
}

/// Also works for a host whose clock makes it refuse all certificates.
pub(crate) async fn clock(host: &Host) -> Option<Reading> {
    let channel = unauthenticated_channel((host.address, ports::MANAGER).into());
    let mut client = HostServiceClient::new(channel);
    let sent = Instant::now();
    let response = within(TIMEOUT, client.get_host_clock(v1::GetClockRequest::default())).await;
    Reading::of_response(response.ok()?.into_inner().time?, sent)
}

pub(crate) async fn draft(
    transport: &Transport,
    host: &Host,
    request: v1::CredentialValue,
) -> Result<(), Status> {
    within(TIMEOUT, client(transport, host)?.draft_credential(request)).await.map(drop)
}

/// Whether the host has answered a check, and objects.
pub(crate) fn is_refusal(status: &Status) -> bool {
    status.code() == tonic::Code::FailedPrecondition
}

/// A configuration file with which its service would not start.
pub(crate) struct Obstacle {
    pub(crate) file: String,
    pub(crate) message: String,
}

/// The reason why the host's services would not start again, if there is one. An error is no
/// verdict: its manager has not answered.
pub(crate) async fn restart_obstacle(
    transport: &Transport,
    host: &Host,
) -> Result<Option<Obstacle>, Status> {
    let request = bessemer_proto::message!(v1::CheckChangeRequest { restart: true });
    let mut client = client(transport, host)?;
    let status = match within(RESTART_CHECK_TIMEOUT, client.check_change(request)).await {
        Ok(_) => return Ok(None),
        Err(status) if is_refusal(&status) => status,
        Err(status) => return Err(status),
    };
    let named = status.metadata().get(FILE_METADATA).and_then(|it| it.to_str().ok());
    let file = named.unwrap_or_default().to_owned();
    Ok(Some(Obstacle { file, message: status.message().to_owned() }))
}

/// Each running host's objection to a change, if it has one or does not respond.
pub(crate) async fn objections(
    transport: &Transport,
    site: &Site,
    change: v1::CheckChangeRequest,
) -> Vec<(u64, Option<Status>)> {
    let mut checks = Vec::new();
    for (id, host) in site.running_hosts() {
        let change = change.clone();
        let check = async move { client(transport, host)?.check_change(change).await };
        checks.push(async move { (id, within(TIMEOUT, check).await.err()) });
    }
    futures::future::join_all(checks).await
}
