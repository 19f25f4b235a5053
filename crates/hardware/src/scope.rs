//! The state that the BMC calls of one piece of work share.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::redfish::Readings;

/// A finished request to a BMC. It holds neither bodies nor credentials.
#[derive(Debug)]
pub struct Exchange<'a> {
    /// The method and path, or the command.
    pub request: &'a str,
    /// The status, or the reason why there is none.
    pub result: &'a str,
    /// Whether the BMC did as it was asked.
    pub is_success: bool,
    /// The time from the request to the end of the response.
    pub elapsed: Duration,
}

type Observer = Arc<dyn Fn(&Exchange<'_>) + Send + Sync>;

/// Calls that follow each other closely, such as those of one step. They share a reading of the
/// machine until one of them sends a change, or a second passes without a request.
#[derive(Clone, Default)]
pub struct Scope {
    pub(crate) readings: Readings,
    observer: Option<Observer>,
}

impl fmt::Debug for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scope").finish_non_exhaustive()
    }
}

impl Scope {
    /// The same scope, whose requests are passed to `observer`.
    #[must_use]
    pub fn observed_by(&self, observer: impl Fn(&Exchange<'_>) + Send + Sync + 'static) -> Self {
        Self { readings: self.readings.clone(), observer: Some(Arc::new(observer)) }
    }

    /// Makes the next call read the machine again.
    pub fn forget(&self) {
        self.readings.clear();
    }

    pub(crate) fn observe(&self, exchange: &Exchange<'_>) {
        self.observer.iter().for_each(|observer| observer(exchange));
    }
}
