//! Clients of the services to which a member relays requests.

pub(crate) mod conductors;
pub(crate) mod hosts;
pub(crate) mod image_caches;
pub(crate) mod members;
pub(crate) mod version;

use bessemer_wire::{Failure, http_status};
use futures::stream::BoxStream;
use tonic::Status;
use tonic_types::StatusExt;

/// The error of a relayed request. Another service's error keeps its code and details.
#[derive(Debug)]
pub(crate) struct RelayError(Status);

/// The responses to a relayed request.
pub(crate) type Relayed<T> = BoxStream<'static, Result<T, RelayError>>;

impl RelayError {
    pub(crate) fn reason(&self) -> String {
        self.0
            .get_details_error_info()
            .map_or_else(|| format!("{:?}", self.0.code()), |info| info.reason)
    }

    pub(crate) fn message(&self) -> &str {
        self.0.message()
    }

    pub(crate) fn http_status(&self) -> u16 {
        http_status(self.0.code())
    }
}

impl From<Failure> for RelayError {
    fn from(failure: Failure) -> Self {
        Self(failure.into())
    }
}

impl From<Status> for RelayError {
    fn from(status: Status) -> Self {
        Self(status)
    }
}

impl From<RelayError> for Status {
    fn from(error: RelayError) -> Self {
        error.0
    }
}

/// A call with a timeout.
pub(crate) async fn within<T>(
    timeout: std::time::Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let timed_out = |_| Status::deadline_exceeded(format!("no response within {timeout:?}"));
    tokio::time::timeout(timeout, call).await.map_err(timed_out)?
}
