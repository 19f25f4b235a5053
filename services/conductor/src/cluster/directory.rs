//! Finds any node of the cluster, for the requests of machines and BMCs, which may reach any
//! conductor.

use std::sync::Arc;
use std::time::Duration;

use axum::response::{IntoResponse, Response};
use bessemer_domain::boot::url_secrets::UrlSecrets;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::site::settings;
use bessemer_domain::{State, identity};
use bessemer_proto::v1::conductor_service_client::ConductorServiceClient;
use bessemer_proto::v1::{FindNodeRequest, FindNodeResponse, SourceAccess};
use http::StatusCode;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::{ANSWER_BYTES_MAX, Members};
use crate::cluster::replica::Replica;

/// Enough to try every member, and less than firmware waits for a response.
const TIMEOUT: Duration = Duration::from_secs(8);

/// Concurrent lookups. The requests that cause them are not authenticated.
const LOOKUPS_MAX: usize = 64;

/// No member answered, so it is unknown whether the node exists.
#[derive(Debug, thiserror::Error)]
#[error("no API service responds; retry")]
pub(crate) struct Unavailable;

impl IntoResponse for Unavailable {
    fn into_response(self) -> Response {
        (StatusCode::SERVICE_UNAVAILABLE, self.to_string()).into_response()
    }
}

/// A node with the secrets of its URLs. Its private texts are opened, as in the replica.
pub(crate) struct Found {
    pub(crate) node: Node,
    pub(crate) secrets: UrlSecrets,
    /// The rights for the boot media of its deployment.
    pub(crate) source_access: Option<SourceAccess>,
}

/// Looks in the conductor's own share first, and then asks a member.
#[derive(Debug, Clone)]
pub(crate) struct Directory {
    replica: Replica,

    members: Arc<Members>,
    lookups: Arc<Semaphore>,
}

impl Directory {
    pub(crate) fn new(replica: Replica, members: Arc<Members>) -> Self {
        Self { replica, members, lookups: Arc::new(Semaphore::new(LOOKUPS_MAX)) }
    }

    pub(crate) async fn node(&self, id: NodeId) -> Result<Option<Found>, Unavailable> {
        let request = FindNodeRequest { node_id: id.to_string(), ..Default::default() };
        self.find(|state| state.node(id).cloned(), request).await
    }

    pub(crate) async fn node_by_address(
        &self,
        addresses: Vec<String>,
    ) -> Result<Option<Found>, Unavailable> {
        let request = FindNodeRequest { mac_addresses: addresses.clone(), ..Default::default() };
        self.find(|state| identity::queries::by_address(state, &addresses).cloned(), request).await
    }

    /// Whether a UEFI HTTP client that no port identifies gets the deploy ramdisk.
    pub(crate) async fn expects_http_client(
        &self,
        mac_addresses: Vec<String>,
    ) -> Result<bool, Unavailable> {
        let request = FindNodeRequest { mac_addresses, is_http_boot: true, ..Default::default() };
        Ok(!self.ask(request).await?.is_unexpected)
    }

    /// The kernel parameters for a node's own ramdisk, which is usually ironic-python-agent.
    pub(crate) async fn agent_parameters(&self, node: NodeId) -> Result<String, Unavailable> {
        let of_site = self
            .replica
            .look(|state| state.site().value(settings::AGENT_PARAMETERS.name).to_owned());
        let request = FindNodeRequest { node_id: node.to_string(), ..Default::default() };
        Ok(match self.ask(request).await?.rest_url.as_str() {
            "" => of_site,
            url => format!("ipa-api-url={url} ipa-inspection-collectors=default {of_site}"),
        })
    }

    async fn ask(&self, request: FindNodeRequest) -> Result<FindNodeResponse, Unavailable> {
        let ask = async {
            let _permit = self.lookups.acquire().await;
            let find = |channel| {
                let request = request.clone();
                let mut client = ConductorServiceClient::new(channel)
                    .max_decoding_message_size(ANSWER_BYTES_MAX);
                async move { client.find_node(request).await }
            };
            self.members.ask("find a node", find).await.into_inner()
        };
        timeout(TIMEOUT, ask).await.map_err(|_| Unavailable)
    }

    async fn find(
        &self,
        locally: impl FnOnce(&State) -> Option<Node>,
        request: FindNodeRequest,
    ) -> Result<Option<Found>, Unavailable> {
        let Some(mut found) = self.find_stored(locally, request).await? else { return Ok(None) };
        if found.node.has_sealed_texts() {
            found.node.change_private(&mut |kind, text| drop(self.replica.open(kind, text)));
        }
        Ok(Some(Found { secrets: self.replica.opened(found.secrets), ..found }))
    }

    async fn find_stored(
        &self,
        locally: impl FnOnce(&State) -> Option<Node>,
        request: FindNodeRequest,
    ) -> Result<Option<Found>, Unavailable> {
        let found = self.replica.look(|state| {
            let node = locally(state)?;
            let source_access = bessemer_wire::source_access::of_deployment(state, &node);
            Some(Found { secrets: state.url_secrets(node.id).clone(), source_access, node })
        });
        if found.is_some() {
            // A machine that boots from the network must not get the installer of a held plan.
            return Ok(
                found.filter(|it| !self.replica.look(|state| state.has_held_work(it.node.id)))
            );
        }
        let FindNodeResponse { node, url_secrets, source_access, .. } = self.ask(request).await?;
        if node.is_empty() {
            return Ok(None);
        }

        let found = serde_json::from_slice(&node).and_then(|node| {
            Ok(Some(Found { node, secrets: serde_json::from_slice(&url_secrets)?, source_access }))
        });
        found.map_err(|error| {
            tracing::error!(%error, "cannot read a node from an API service; upgrade this conductor");
            Unavailable
        })
    }
}
