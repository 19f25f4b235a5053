//! Clients of the services to which a member relays requests.

pub(crate) mod conductors;
pub(crate) mod hosts;
pub(crate) mod image_caches;
pub(crate) mod members;
pub(crate) mod version;

use bessemer_wire::ApiError;
use futures::stream::BoxStream;
use tonic::Status;

/// The responses to a relayed request.
pub(crate) type Relayed<T> = BoxStream<'static, Result<T, ApiError>>;

/// A call with a timeout.
pub(crate) async fn within<T>(
    timeout: std::time::Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let timed_out = |_| Status::deadline_exceeded(format!("no response within {timeout:?}"));
    tokio::time::timeout(timeout, call).await.map_err(timed_out)?
}
