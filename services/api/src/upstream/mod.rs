//! Clients of the services to which a member relays requests.

pub(crate) mod conductors;
pub(crate) mod hosts;
pub(crate) mod image_caches;
pub(crate) mod members;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod version;

use std::time::Duration;

use bessemer_domain::RequestError;
use bessemer_runtime::deadline;
use futures::stream::BoxStream;
use tonic::Status;

/// The responses to a relayed request.
pub(crate) type Relayed<T> = BoxStream<'static, Result<T, RequestError>>;

/// The deadline of a request whose client states no earlier one. Less than clients wait for a slow
/// RPC.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(145);

/// A call with a timeout, or with the request's deadline if that is earlier.
pub(crate) async fn within<T>(
    timeout: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let timeout = deadline::limit(timeout);
    tokio::select! {
        // A call that states this timeout to its peer fails at the same time, with a poorer error.
        biased;
        () = tokio::time::sleep(timeout) => {
            Err(Status::deadline_exceeded(format!("no response within {timeout:.1?}")))
        }
        result = call => result,
    }
}
