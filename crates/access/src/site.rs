//! The access rules that come from the ledger, and change while a service runs.

use std::collections::{BTreeSet, HashMap};
use std::fmt::Debug;
use std::sync::{Arc, OnceLock};

use bessemer_proto::CLUSTER_METADATA;
use bessemer_wire::RequestError;
use futures::future::BoxFuture;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::interceptor::{InterceptedService, Interceptor};
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::TokenEntry;

/// The site's rules for a [`crate::Guard`].
#[derive(Debug, Clone, Default)]
pub struct SiteRules {
    /// Requests that name another cluster are refused.
    pub cluster_id: Option<String>,
    /// The tokens that are valid besides those of the token file, by SHA-256 in hexadecimal.
    pub tokens: HashMap<String, TokenEntry>,
    /// The hashes of tokens that are refused, even if the token file lists them.
    pub revoked_tokens: BTreeSet<String>,
    /// A certificate is refused if its last URI is one of these.
    pub refused_certificates: BTreeSet<String>,
}

/// The origin of a guard's [`SiteRules`].
pub trait RuleSource: Debug + Send + Sync {
    /// Returns once the guard has recent rules.
    fn refresh(&self) -> BoxFuture<'_, Result<(), RequestError>>;
}

/// A connection whose requests name the sender's cluster.
pub type ClusterChannel = InterceptedService<Channel, OwnCluster>;

/// The cluster of a process, once that is known. Servers of any other refuse its requests.
#[derive(Debug, Clone, Default)]
pub struct OwnCluster(Arc<OnceLock<Option<AsciiMetadataValue>>>);

impl OwnCluster {
    /// Sets the cluster for all clones, unless it is set already.
    pub fn bind(&self, cluster_id: impl std::fmt::Display) {
        self.0.get_or_init(|| cluster_id.to_string().parse().ok());
    }

    /// Names the cluster in each request on a channel.
    #[must_use]
    pub fn on(&self, channel: Channel) -> ClusterChannel {
        InterceptedService::new(channel, self.clone())
    }
}

impl Interceptor for OwnCluster {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(Some(id)) = self.0.get() {
            request.metadata_mut().insert(CLUSTER_METADATA, id.clone());
        }
        Ok(request)
    }
}
