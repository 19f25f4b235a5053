//! Connections to image caches, and the detection of one that has gone silent.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bessemer_access::{ClusterChannel as Channel, OwnCluster};
use bessemer_domain::site::Site;
use bessemer_runtime::tls::{InvalidUrl, Transport};
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tonic::{Code, Response, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tonic_types::StatusExt;

use super::ImageCaches;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Keepalives end the streams of a silent cache. All its cores may be busy.
const PING_INTERVAL: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// A cache is probed while a call to it is pending, and while it is silent.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// Well within the time that a client waits for a member.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Cache {
    pub(crate) url: String,
    channel: Channel,
    is_silent: AtomicBool,
}

/// The connections to the caches of the configuration and of the site.
#[derive(Debug)]
pub(crate) struct Pool {
    pub(crate) cluster: OwnCluster,
    configured: Vec<String>,
    transport: Transport,
    caches: Mutex<Vec<Arc<Cache>>>,
}

impl Pool {
    pub(crate) fn new(configured: &[String], transport: &Transport) -> Result<Self, InvalidUrl> {
        let cluster = OwnCluster::default();
        let caches = configured
            .iter()
            .map(|url| Cache::new(url, transport, &cluster))
            .collect::<Result<_, _>>()?;
        Ok(Self {
            cluster,
            configured: configured.to_vec(),
            transport: transport.clone(),
            caches: Mutex::new(caches),
        })
    }

    pub(crate) fn of(&self, site: Arc<Site>) -> ImageCaches {
        let mut caches = self.caches.lock();
        let connect = |url: &String| {
            let known = caches.iter().find(|cache| cache.url == *url).cloned();
            // The site's URLs were checked when they were set.
            known.or_else(|| Cache::new(url, &self.transport, &self.cluster).ok())
        };
        *caches = site.image_caches(&self.configured).iter().filter_map(connect).collect();
        ImageCaches { all: caches.clone(), site }
    }
}

impl Cache {
    fn new(
        url: &str,
        transport: &Transport,
        cluster: &OwnCluster,
    ) -> Result<Arc<Self>, InvalidUrl> {
        let endpoint = transport
            .endpoint(url)?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT);
        let channel = cluster.on(transport.channel(&endpoint));
        Ok(Arc::new(Self { url: url.to_owned(), channel, is_silent: AtomicBool::new(false) }))
    }

    fn is_silent(&self) -> bool {
        self.is_silent.load(Ordering::Relaxed)
    }

    /// `None` if it does not respond at all; otherwise whether the health check succeeded.
    async fn probe(&self) -> Option<bool> {
        let mut client = HealthClient::new(self.channel.clone());
        let check = timeout(PROBE_TIMEOUT, client.check(HealthCheckRequest::default()));
        check.await.ok().map(|response| response.is_ok())
    }

    async fn until_silent(self: &Arc<Self>) {
        while !self.is_silent() {
            sleep(PROBE_INTERVAL).await;
            if self.probe().await.is_none() && !self.is_silent.swap(true, Ordering::Relaxed) {
                tokio::spawn(await_return(Arc::downgrade(self)));
            }
        }
    }
}

async fn await_return(cache: Weak<Cache>) {
    while let Some(cache) = cache.upgrade() {
        if cache.probe().await == Some(true) {
            return cache.is_silent.store(false, Ordering::Relaxed);
        }
        sleep(PROBE_INTERVAL).await;
    }
}

impl ImageCaches {
    /// Calls one cache until the request's deadline. A silent one fails at once,
    /// unless no other is left.
    pub(crate) async fn call<T, F>(
        &self,
        cache: &Arc<Cache>,
        call: impl FnOnce(Channel) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let has_others = self.all.iter().any(|it| it.url != cache.url && !it.is_silent());
        let call = super::within(Duration::MAX, call(cache.channel.clone()).boxed());
        tokio::select! {
            biased;
            () = cache.until_silent().boxed(), if has_others => {
                Err(Status::unavailable(format!("no response within {PROBE_TIMEOUT:?}")))
            }
            response = call => response.map(Response::into_inner),
        }
    }
}

/// Whether the connection failed, which has many codes. A cache's own errors have a reason.
pub(crate) fn is_unreachable(status: &Status) -> bool {
    use Code::{Cancelled, DeadlineExceeded, Internal, Unavailable, Unknown};
    matches!(status.code(), Cancelled | DeadlineExceeded | Internal | Unavailable | Unknown)
        && status.get_details_error_info().is_none()
}
