//! Serves kickstarts and receives installers' heartbeats, on any conductor. Uses plain HTTP,
//! because firmware and installers do not trust the cluster's CA.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use bessemer_domain::CommandBody;
use bessemer_domain::deployment::{
    Deployment, INSTALLER_MESSAGE_CHARACTERS_MAX, InstallerStatus, names_image_file,
};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_secrets::KeyRing;
use bytes::Bytes;
use http::StatusCode;
use parking_lot::Mutex;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use super::Additions;
use crate::boots::Boots;
use crate::cluster::{Cluster, Directory, Found};
use crate::http::boot_report::{conductor_urls, report_urls};
use crate::http::origin;

/// Timeout for the cluster's response, after which the installer retries.
const LIMIT: Duration = Duration::from_secs(20);

pub(crate) struct KickstartServer {
    cluster: Cluster,
    directory: Directory,
    boots: Boots,
    base_url: String,
    keys: Option<KeyRing>,
    /// The time after which the conductor gives an agent up.
    silence: Duration,
    /// The tokens issued here, kept until their installers start, so that a retry after a lost
    /// response succeeds.
    tokens: Mutex<HashMap<NodeId, String>>,
}

/// An HTTP error response.
type Refusal = (StatusCode, String);

/// The relevant fields of the heartbeat that Ironic's agents and kickstarts send.
#[derive(Deserialize)]
struct Heartbeat {
    agent_token: String,
    agent_status: InstallerStatus,
    #[serde(default)]
    agent_status_message: String,
    /// Whether more reports follow while the installer runs. Ironic's templates do not send it.
    #[serde(default)]
    repeats: bool,
}

async fn kickstart(State(face): State<Arc<KickstartServer>>, Path(node): Path<String>) -> Response {
    face.kickstart(&node).await.into_response()
}

/// Presents the second stage as a tree, by redirects to its URL.
async fn stage2(
    State(face): State<Arc<KickstartServer>>,
    Path((node, path)): Path<(String, String)>,
) -> Result<Redirect, Refusal> {
    let missing = || (StatusCode::NOT_FOUND, "the second stage has no such file".to_owned());
    let node = face.installing(&node).await?.node;
    let url = node.deployment.and_then(|it| it.spec.installation?.stage2).ok_or_else(missing)?;
    let path = path.trim_start_matches('/');
    let is_file =
        names_image_file(&url) || origin::peek(&url).await.is_ok_and(|it| !it.is_directory);
    match path {
        "images/install.img" | "LiveOS/squashfs.img" if is_file => Ok(Redirect::temporary(&url)),
        _ if is_file || !path.bytes().all(|byte| byte.is_ascii_graphic()) => Err(missing()),
        _ => Ok(Redirect::temporary(&format!("{url}/{path}"))),
    }
}

async fn heartbeat(
    State(face): State<Arc<KickstartServer>>,
    Path(node): Path<String>,
    body: Bytes,
) -> Response {
    face.heartbeat(&node, &body).await.map(|()| StatusCode::ACCEPTED).into_response()
}

impl KickstartServer {
    pub(crate) fn new(
        cluster: Cluster,
        directory: Directory,
        boots: Boots,
        base_url: &str,
        keys: Option<KeyRing>,
        silence: Duration,
    ) -> Self {
        let base_url = base_url.to_owned();
        Self { cluster, directory, boots, base_url, keys, silence, tokens: Mutex::default() }
    }

    pub(crate) fn router(self) -> Router {
        Router::new()
            .route("/v1/kickstart/{node}", get(kickstart))
            .route("/v1/stage2/{node}/{*path}", get(stage2))
            // Ironic's own template uses PUT.
            .route("/v1/heartbeat/{node}", post(heartbeat).put(heartbeat))
            .with_state(Arc::new(self))
    }

    /// The node's kickstart. Only the first client since the machine was booted gets it.
    async fn kickstart(&self, node: &str) -> Result<String, Refusal> {
        let Found { node, secrets, .. } = self.installing(node).await?;
        let token = self.token(&node)?;
        let template = node.deployment.as_deref().and_then(|it| it.ks_template.clone());
        let replica = &self.cluster.replica;
        let additions = Additions {
            conductors: &conductor_urls(replica, &node, Some(&self.base_url)),
            report_urls: &report_urls(replica, &node, &secrets, Some(&self.base_url)),
            token: &token,
            keys: self.keys.as_ref(),
            silence: self.silence,
        };
        let text = super::render(&node, &template.unwrap_or_default(), &additions).await;
        let text = text.map_err(|reason| {
            tracing::error!(node.id = %node.id, %reason, "no kickstart for an installer");
            (StatusCode::INTERNAL_SERVER_ERROR, reason.to_string())
        })?;
        self.tokens.lock().insert(node.id, token.clone());
        self.report(&node, &token, InstallerStatus::Fetched, String::new()).await?;
        Ok(text)
    }

    /// Records an installer's status.
    async fn heartbeat(&self, node: &str, body: &[u8]) -> Result<(), Refusal> {
        let node = self.installing(node).await?.node;
        let said: Heartbeat = serde_json::from_slice(body)
            .map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
        if !is_bound(&node, &said.agent_token) {
            return Err(not_its_own(&node));
        }
        let message: String =
            said.agent_status_message.chars().take(INSTALLER_MESSAGE_CHARACTERS_MAX).collect();
        if said.repeats {
            self.boots.note_installer(node.id, digest(&said.agent_token), message.clone());
        }
        // A repeated status is soft state.
        if node.deployment.as_deref().and_then(Deployment::installer_status)
            >= Some(said.agent_status)
        {
            return Ok(());
        }
        tracing::info!(node.id = %node.id, status = said.agent_status.into_str(), message, "installer says");
        self.report(&node, &said.agent_token, said.agent_status, message).await?;
        self.tokens.lock().remove(&node.id);
        Ok(())
    }

    /// The node, if an installer is expected on it.
    async fn installing(&self, id: &str) -> Result<Found, Refusal> {
        let node = match id.parse() {
            Ok(id) => self.directory.node(id).await,
            Err(_) => Ok(None),
        };
        let node = node.map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
        let found =
            node.ok_or_else(|| (StatusCode::NOT_FOUND, format!("there is no node {id}")))?;
        let node = &found.node;
        if !node.expects_installer() {
            let state = node.provision.state;
            let reason = format!("node {} is `{state}` and expects no installer", node.label());
            return Err((StatusCode::CONFLICT, reason));
        }
        Ok(found)
    }

    /// A new token, or the one that was given to an installer that has not begun yet.
    fn token(&self, node: &Node) -> Result<String, Refusal> {
        let given = self.tokens.lock().get(&node.id).cloned();
        let status = node.deployment.as_deref().and_then(Deployment::installer_status);
        match (&node.agent, given) {
            (None, _) => Ok(bessemer_random::hex::<32>()),
            (Some(_), Some(token))
                if status == Some(InstallerStatus::Fetched) && is_bound(node, &token) =>
            {
                Ok(token)
            }
            (Some(_), _) => Err(not_its_own(node)),
        }
    }

    async fn report(
        &self,
        node: &Node,
        token: &str,
        status: InstallerStatus,
        message: String,
    ) -> Result<(), Refusal> {
        let token_digest = digest(token);
        let body = CommandBody::ReportInstaller { node: node.id, token_digest, status, message };
        match timeout(LIMIT, self.cluster.propose(body)).await {
            Ok(taken) => taken.map_err(|rejection| (StatusCode::CONFLICT, rejection.to_string())),
            Err(_) => {
                let reason = "the site does not answer; retry".to_owned();
                Err((StatusCode::SERVICE_UNAVAILABLE, reason))
            }
        }
    }
}

fn is_bound(node: &Node, token: &str) -> bool {
    node.agent.as_ref().is_some_and(|agent| agent.token_digest == digest(token))
}

fn digest(token: &str) -> String {
    hex::encode(Sha256::digest(token))
}

fn not_its_own(node: &Node) -> Refusal {
    let reason = format!("node {} has another installer since its last boot", node.label());
    (StatusCode::FORBIDDEN, reason)
}
