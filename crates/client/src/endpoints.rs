//! The members' addresses, and which of them is in use.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bessemer_runtime::tls::Transport;
use tonic::transport::Channel;

/// The client fails over if a member does not accept a connection within this time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval between keepalive pings, and also their timeout.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);

/// An endpoint that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("endpoint{} {reason}", if endpoint.is_empty() { String::new() } else { format!(" `{endpoint}`") })]
pub struct InvalidEndpoint {
    /// The endpoint as it was given.
    pub endpoint: String,
    /// The rest of the message, after the endpoint.
    pub reason: &'static str,
}

/// One channel for each member; calls stick to one that works.
#[derive(Debug)]
pub(crate) struct Endpoints {
    members: Vec<Member>,
    current: AtomicUsize,
}

#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) address: String,
    pub(crate) channel: Channel,
}

impl Endpoints {
    pub(crate) fn new<T: AsRef<str>>(
        endpoints: &[T],
        transport: &Transport,
    ) -> Result<Self, InvalidEndpoint> {
        if endpoints.is_empty() {
            let reason = "is missing: give at least one, such as http://127.0.0.1:6385";
            return Err(InvalidEndpoint { endpoint: String::new(), reason });
        }
        let members = endpoints
            .iter()
            .map(|endpoint| member(endpoint.as_ref(), transport))
            .collect::<Result<_, _>>()?;
        Ok(Self { members, current: AtomicUsize::new(0) })
    }

    pub(crate) fn all(&self) -> &[Member] {
        &self.members
    }

    /// The index of the member in use.
    pub(crate) fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    pub(crate) fn member(&self, index: usize) -> &Member {
        &self.members[index % self.members.len()]
    }

    /// Fails over from the member at index `failed`. Concurrent callers advance only once.
    pub(crate) fn fail_over(&self, failed: usize) {
        let next = (failed + 1) % self.members.len();
        // If the exchange fails, another caller has already failed over.
        self.current.compare_exchange(failed, next, Ordering::Relaxed, Ordering::Relaxed).ok();
    }
}

fn member(address: &str, transport: &Transport) -> Result<Member, InvalidEndpoint> {
    let endpoint = transport
        .endpoint(address)
        .map_err(|invalid| InvalidEndpoint { endpoint: invalid.url, reason: invalid.reason })?
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_INTERVAL)
        .keep_alive_while_idle(true);
    Ok(Member { address: address.to_owned(), channel: transport.channel(&endpoint) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_invalid_endpoints() {
        for endpoint in ["127.0.0.1:6385", "https://127.0.0.1", "http://", "http://a b"] {
            assert_eq!(
                Endpoints::new(&[endpoint], &Transport::plain()).unwrap_err().endpoint,
                endpoint
            );
        }
        assert!(Endpoints::new::<&str>(&[], &Transport::plain()).is_err());
    }

    #[tokio::test]
    async fn concurrent_failures_advance_one_member() {
        let endpoints =
            Endpoints::new(&["http://a:1", "http://b:1", "http://c:1"], &Transport::plain())
                .unwrap();
        endpoints.fail_over(0);
        endpoints.fail_over(0);
        assert_eq!(endpoints.member(endpoints.current()).address, "http://b:1");
        endpoints.fail_over(1);
        endpoints.fail_over(2);
        assert_eq!(endpoints.current(), 0);
    }
}
