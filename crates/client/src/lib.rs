//! A typed gRPC client for Bessemer's API, with automatic failover between members.
//!
//! Calls are retried with the same command id until a member responds or the client's deadline
//! passes. A leader change or a failed member therefore causes a delay and no error. Watches resume
//! automatically.

#![warn(missing_docs)]

mod console;
mod endpoints;
mod error;
mod members;
mod paging;
mod retry;
mod rpc;
mod stream;
mod upload;
mod verdict;
mod wait;

use std::sync::Arc;
use std::time::Duration;

use bessemer_runtime::tls::Transport;
use tonic::metadata::{Ascii, MetadataValue};

pub use console::Console;
pub use endpoints::InvalidEndpoint;
pub use error::{Error, Refusal};
pub use paging::{PAGE_SIZE, pages};
pub use upload::{UploadError, UploadProgress};
pub use verdict::{Goal, Verdict};
pub use wait::{WaitError, WaitOptions};

use crate::endpoints::Endpoints;

/// The default retry deadline. It covers several elections, or the restart of a member.
const DEADLINE_DEFAULT: Duration = Duration::from_secs(30);

/// The metadata key of the caller's self-declared name.
const ACTOR_METADATA: &str = "x-bessemer-actor";

/// A client of the API. Clones share its connections.
#[derive(Debug, Clone)]
pub struct Client {
    endpoints: Arc<Endpoints>,
    actor: Option<MetadataValue<Ascii>>,
    authorization: Option<MetadataValue<Ascii>>,
    cluster_id: Option<MetadataValue<Ascii>>,
    deadline: Duration,
}

impl Client {
    /// Creates a plaintext client for the members at `endpoints`, such as `http://10.0.0.1:6385`.
    /// It connects lazily, and must be created within a Tokio runtime.
    ///
    /// # Errors
    /// [`InvalidEndpoint`] if the list is empty, or an entry is not an `http` URL.
    pub fn new<T: AsRef<str>>(endpoints: &[T]) -> Result<Self, InvalidEndpoint> {
        Self::over(&Transport::plain(), endpoints)
    }

    /// Like [`Self::new`], over the given transport. A TLS transport needs `https` URLs.
    ///
    /// # Errors
    /// [`InvalidEndpoint`] if the list is empty, or a URL's scheme does not match the transport.
    pub fn over<T: AsRef<str>>(
        transport: &Transport,
        endpoints: &[T],
    ) -> Result<Self, InvalidEndpoint> {
        Ok(Self {
            endpoints: Arc::new(Endpoints::new(endpoints, transport)?),
            actor: None,
            cluster_id: None,
            authorization: None,
            deadline: DEADLINE_DEFAULT,
        })
    }

    /// Sets the caller's name, which a cluster without authentication records in events. Characters
    /// other than printable ASCII become `?`.
    #[must_use]
    pub fn with_actor(mut self, actor: &str) -> Self {
        let plain: String =
            actor.chars().map(|c| if matches!(c, ' '..='~') { c } else { '?' }).collect();
        self.actor = MetadataValue::try_from(plain).ok();
        self
    }

    /// Sends a bearer token with every call. Returns `None` if it is not a valid header value.
    #[must_use]
    pub fn with_token(mut self, token: &str) -> Option<Self> {
        let mut value = MetadataValue::try_from(format!("Bearer {token}")).ok()?;
        value.set_sensitive(true);
        self.authorization = Some(value);
        Some(self)
    }

    /// Sets the time for which calls are retried; the default is 30 seconds. Each member is tried
    /// once even if that takes longer, and a call that meets an upgrade gets at least the default.
    #[must_use]
    pub const fn with_deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Restricts the client to one cluster. Members of any other count as unreachable.
    #[must_use]
    pub fn with_cluster_id(mut self, cluster_id: uuid::Uuid) -> Self {
        self.cluster_id = cluster_id.to_string().parse().ok();
        self
    }

    fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        if let Some(cluster_id) = &self.cluster_id {
            request.metadata_mut().insert(bessemer_proto::CLUSTER_METADATA, cluster_id.clone());
        }
        if let Some(actor) = &self.actor {
            request.metadata_mut().insert(ACTOR_METADATA, actor.clone());
        }
        if let Some(authorization) = &self.authorization {
            request.metadata_mut().insert("authorization", authorization.clone());
        }
        request
    }
}
