//! Reads the version of another process from its health check, which every release serves.

use std::time::Duration;

use bessemer_domain::RequestError;
use bessemer_proto::VERSION_METADATA;
use bessemer_runtime::deadline;
use bessemer_runtime::tls::Transport;
use bessemer_wire::from_status;
use tonic::Status;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

/// Short enough that a hung process does not make the client fail over to another member.
const TIMEOUT: Duration = Duration::from_millis(1500);

/// The only version that does not send [`VERSION_METADATA`].
const UNREPORTED: &str = "0.1.0";

pub(crate) async fn read(transport: &Transport, url: &str) -> Result<String, RequestError> {
    let check = async {
        let endpoint = transport.endpoint(url).map_err(|it| Status::unavailable(it.to_string()))?;
        HealthClient::new(transport.channel(&endpoint)).check(HealthCheckRequest::default()).await
    };
    let timed_out = |_| Status::deadline_exceeded(format!("no response within {TIMEOUT:?}"));
    let response = tokio::time::timeout(deadline::limit(TIMEOUT), check)
        .await
        .map_err(timed_out)
        .map_err(from_status)?
        .map_err(from_status)?;
    let version = response.metadata().get(VERSION_METADATA).and_then(|it| it.to_str().ok());
    Ok(version.unwrap_or(UNREPORTED).to_owned())
}
