//! Tracks the cluster's members: the configured ones at first, and then the current voters.
//!
//! Membership changes without restarts. A conductor that used only the configured members would not
//! reach a leader that joined later, and would lose its nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bessemer_access::{ClusterChannel as Channel, OwnCluster};
use bessemer_proto::v1::ListMembersRequest;
use bessemer_proto::v1::cluster_service_client::ClusterServiceClient;
use bessemer_runtime::tls::{InvalidUrl, Transport};
use parking_lot::RwLock;
use tonic::transport::Endpoint;
use uuid::Uuid;

/// Connect timeout, after which the next member is tried.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);

/// Keepalive interval.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// Keepalive timeout. Interval and timeout add up to one lease.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Membership poll interval. It is well within the lease, so that a new leader gets a heartbeat
/// before the lease expires.
const MEMBERSHIP_POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Clone)]
pub(crate) struct Member {
    url: String,
    pub(crate) channel: Channel,
    /// Whether the member is known to vote. A configured non-voter remains as a fallback.
    votes: bool,
}

/// All known members. Requests go to one until it fails, and then to the next.
#[derive(Debug)]
pub(crate) struct Members {
    transport: Transport,
    configured: Vec<String>,
    pub(crate) cluster: OwnCluster,
    known: RwLock<Arc<[Member]>>,
    current: AtomicUsize,
    /// Whether the leader has named the voters since [`learn`] last checked.
    is_reported: AtomicBool,
}

impl Members {
    /// Connects lazily.
    ///
    /// # Errors
    /// If a URL is invalid.
    pub(crate) fn new(urls: &[String], transport: &Transport) -> Result<Arc<Self>, InvalidUrl> {
        let cluster = OwnCluster::default();
        let known = urls
            .iter()
            .map(|url| connect(transport, &cluster, url, true))
            .collect::<Result<_, _>>()?;
        Ok(Arc::new(Self {
            transport: transport.clone(),
            configured: urls.to_owned(),
            cluster,
            known: RwLock::new(known),
            // Start at a random member, because conductors start together and each fetches its
            // state.
            current: AtomicUsize::new(usize::from(Uuid::new_v4().as_bytes()[0])),
            is_reported: AtomicBool::new(false),
        }))
    }

    fn known(&self) -> Arc<[Member]> {
        Arc::clone(&self.known.read())
    }

    /// The voters, among which is the current or next leader.
    pub(crate) fn voters(&self) -> Vec<Channel> {
        let known = self.known();
        known.iter().filter(|member| member.votes).map(|member| member.channel.clone()).collect()
    }

    /// The member in use.
    pub(crate) fn current(&self) -> Member {
        let known = self.known();
        known[self.current.load(Ordering::Relaxed) % known.len()].clone()
    }

    /// Fails over to the next member, unless another caller has already left `failed`.
    pub(super) fn fail_over(&self, failed: &Member) {
        let known = self.known();
        let place = self.current.load(Ordering::Relaxed);
        if known[place % known.len()].url == failed.url {
            let next = (place + 1) % known.len();
            self.current.compare_exchange(place, next, Ordering::Relaxed, Ordering::Relaxed).ok();
        }
    }

    /// Takes the voters from the leader's response to a heartbeat.
    pub(super) fn report(&self, addresses: &[String]) {
        if !addresses.is_empty() {
            self.is_reported.store(true, Ordering::Relaxed);
            self.set_voters(addresses);
        }
    }

    fn set_voters(&self, addresses: &[String]) {
        let url = |address| format!("{}://{address}", self.transport.scheme());
        if let Err(error) = self.update(&addresses.iter().map(url).collect::<Vec<_>>()) {
            tracing::warn!(%error, "an API service's address is invalid");
        }
    }

    /// Updates the voters, and keeps open connections.
    fn update(&self, voters: &[String]) -> Result<(), InvalidUrl> {
        let before = self.known();
        let others = self.configured.iter().filter(|url| !voters.contains(url));
        let now = voters.iter().map(|url| (url, true)).chain(others.map(|url| (url, false)));
        if before.iter().map(|member| (&member.url, member.votes)).eq(now.clone()) {
            return Ok(());
        }
        let known = now
            .map(|(url, votes)| match before.iter().find(|member| member.url == *url) {
                Some(member) => Ok(Member { votes, ..member.clone() }),
                None => connect(&self.transport, &self.cluster, url, votes),
            })
            .collect::<Result<Arc<[_]>, _>>()?;
        tracing::info!(?voters, "the list of API services changed");
        *self.known.write() = known;
        Ok(())
    }
}

fn connect(
    transport: &Transport,
    cluster: &OwnCluster,
    url: &str,
    votes: bool,
) -> Result<Member, InvalidUrl> {
    let endpoint =
        with_keepalive(transport.endpoint(url)?, KEEPALIVE_TIMEOUT).connect_timeout(CONNECT_LIMIT);
    Ok(Member { url: url.to_owned(), channel: cluster.on(transport.channel(&endpoint)), votes })
}

/// Enables keepalives, which detect a half-open connection and fail its pending requests, even
/// those without a timeout.
pub(crate) fn with_keepalive(endpoint: Endpoint, answer_limit: Duration) -> Endpoint {
    endpoint
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(answer_limit)
        .keep_alive_while_idle(true)
}

/// Polls the membership whenever heartbeats do not report it: during an election, and with older
/// members.
pub(crate) async fn learn(members: Arc<Members>) {
    loop {
        if !members.is_reported.swap(false, Ordering::Relaxed) {
            let answer = members
                .ask("list the API services", |channel| {
                    let mut client = ClusterServiceClient::new(channel);
                    async move { client.list_members(ListMembersRequest {}).await }
                })
                .await;
            let voters = answer.into_inner().members.into_iter().filter(|member| member.voter);
            let addresses: Vec<_> = voters.map(|member| member.address).collect();
            // A new member may not know any voters yet.
            if !addresses.is_empty() {
                members.set_voters(&addresses);
            }
        }
        tokio::time::sleep(MEMBERSHIP_POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(ports: &[u16]) -> Vec<String> {
        ports.iter().map(|port| format!("http://127.0.0.1:{port}")).collect()
    }

    fn known(members: &Members) -> Vec<(String, bool)> {
        members.known().iter().map(|member| (member.url.clone(), member.votes)).collect()
    }

    #[tokio::test]
    async fn tracks_current_voters() {
        let members = Members::new(&urls(&[1, 2, 3]), &Transport::plain()).unwrap();
        assert_eq!(members.voters().len(), 3);
        members.update(&urls(&[2, 3, 4, 5])).unwrap();
        assert_eq!(members.voters().len(), 4);
        // The removed member remains as a fallback.
        let votes = [(2, true), (3, true), (4, true), (5, true), (1, false)];
        let expected = votes.map(|(port, votes)| (urls(&[port]).remove(0), votes));
        assert_eq!(known(&members), expected);
        members.update(&urls(&[5])).unwrap();
        assert_eq!(members.voters().len(), 1);
        assert_eq!(known(&members).len(), 4);
    }

    #[tokio::test]
    async fn heartbeat_response_updates_the_voters_unless_it_names_none() {
        let members = Members::new(&urls(&[1]), &Transport::plain()).unwrap();
        members.report(&[]);
        assert!(!members.is_reported.load(Ordering::Relaxed));
        members.report(&["127.0.0.1:1".to_owned(), "127.0.0.1:2".to_owned()]);
        assert!(members.is_reported.load(Ordering::Relaxed));
        assert_eq!(known(&members), urls(&[1, 2]).into_iter().zip([true; 2]).collect::<Vec<_>>());
    }

    /// The kernel accepts connections to the silent member, but nothing responds.
    #[tokio::test]
    async fn fails_over_from_unresponsive_member() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let live = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let ports = [silent.local_addr().unwrap().port(), live.local_addr().unwrap().port()];
        let (_health, service) = tonic_health::server::health_reporter();
        let incoming = tonic::transport::server::TcpIncoming::from(live);
        let server = tonic::transport::Server::builder().add_service(service);
        tokio::spawn(server.serve_with_incoming(incoming));

        let members = Members::new(&urls(&ports), &Transport::plain()).unwrap();
        members.current.store(0, Ordering::Relaxed);
        let asked = members.ask("check", |channel| {
            let mut client = tonic_health::pb::health_client::HealthClient::new(channel);
            async move { client.check(tonic_health::pb::HealthCheckRequest::default()).await }
        });
        let limit = (KEEPALIVE_INTERVAL + KEEPALIVE_TIMEOUT) * 5;
        tokio::time::timeout(limit, asked).await.expect("it is still waited for");
        assert_eq!(members.current().url, urls(&ports)[1]);
    }

    #[tokio::test]
    async fn concurrent_failures_advance_only_once() {
        let members = Members::new(&urls(&[1, 2, 3]), &Transport::plain()).unwrap();
        members.current.store(0, Ordering::Relaxed);
        let first = members.current();
        members.fail_over(&first);
        members.fail_over(&first);
        assert_eq!(members.current().url, urls(&[2])[0]);
    }
}
