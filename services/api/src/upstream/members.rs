//! The member's client of the other members.

use std::time::Duration;

use bessemer_proto::v1::cluster_service_client::ClusterServiceClient;
use bessemer_proto::v1::{ClusterStatus, GetStatusRequest};
use bessemer_runtime::tls::Transport;
use tonic::{Code, Status};

use super::RelayError;

const TIMEOUT: Duration = Duration::from_secs(2);

/// The status of the member at `host:port`; `None` if it is too old to report it.
pub(crate) async fn status(
    transport: &Transport,
    address: &str,
) -> Result<Option<ClusterStatus>, RelayError> {
    let url = format!("{}://{address}", transport.scheme());
    let endpoint = transport.endpoint(&url).map_err(|it| Status::unavailable(it.to_string()))?;
    let mut client = ClusterServiceClient::new(transport.channel(&endpoint));
    let timed_out = |_| Status::deadline_exceeded(format!("no response within {TIMEOUT:?}"));
    match tokio::time::timeout(TIMEOUT, client.get_peer_status(GetStatusRequest {}))
        .await
        .map_err(timed_out)?
    {
        // With TLS, a member denies the RPCs that it does not know.
        Err(error) if matches!(error.code(), Code::Unimplemented | Code::PermissionDenied) => {
            Ok(None)
        }
        response => Ok(Some(response?.into_inner())),
    }
}
