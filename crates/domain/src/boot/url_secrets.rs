//! The secrets in the URLs from which a machine fetches its files, and at which it reports.
//!
//! A conductor generates each secret before a plan's first step, and seals it, because the URLs
//! lead to config drives. Work that version 0.1.0 started has none, and keeps the URLs that its
//! machine already has.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::deployment::{DeployInterface, Deployment};
use crate::model::ids::CommandId;
use crate::node::{Node, ProvisionState};
use crate::plan::{PlanKind, StepStatus};

/// The use of a deployment's URL. Each has its own token, so that one reveals no other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// The kernel, ramdisk or ISO.
    BootMedia,
    /// The config drive.
    ConfigDrive,
    /// The report of the first boot.
    BootReport,
}

/// The secrets of a node's URLs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UrlSecrets {
    /// The secrets of the node's deployment and of one to which it can revert.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    deployments: BTreeMap<CommandId, String>,
    /// The secret of the node's own deploy ramdisk, for the latest plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    agent: Option<String>,
}

/// Running machines have these tokens, so the derivation never changes.
fn token(secret: &str, purpose: &str) -> String {
    let digest = Sha256::digest(format!("{purpose}:{secret}"));
    Uuid::from_slice(&digest[..16]).unwrap_or_default().to_string()
}

impl UrlSecrets {
    /// Sets the secret of a deployment or, without one, of the deploy ramdisk. Of the other
    /// deployments, only `previous` keeps its secret.
    pub(crate) fn set(
        &mut self,
        deployment: Option<CommandId>,
        secret: &str,
        previous: Option<CommandId>,
    ) {
        match deployment {
            Some(id) => {
                self.deployments.retain(|id, _| Some(*id) == previous);
                self.deployments.insert(id, secret.to_owned());
            }
            None => self.agent = Some(secret.to_owned()),
        }
    }

    pub(crate) fn of_deployment(&self, deployment: CommandId) -> Option<&String> {
        self.deployments.get(&deployment)
    }

    /// The secret of the deploy ramdisk, as it is stored.
    #[must_use]
    pub fn of_agent(&self) -> Option<&str> {
        self.agent.as_deref()
    }

    /// Replaces the secret of a deployment by the same one in another sealed form.
    pub(crate) fn replace(&mut self, deployment: CommandId, secret: String) {
        self.deployments.entry(deployment).and_modify(|it| *it = secret);
    }

    /// All secrets. They must be opened before a token is derived from them.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.deployments.values_mut().chain(&mut self.agent)
    }

    /// The secret part of one of a deployment's URLs.
    #[must_use]
    pub fn token(&self, deployment: CommandId, purpose: Purpose) -> String {
        let purpose = match purpose {
            Purpose::BootMedia => "boot media",
            Purpose::ConfigDrive => "config drive",
            Purpose::BootReport => "boot report",
        };
        let secret = self.deployments.get(&deployment);
        secret.map_or_else(|| deployment.to_string(), |secret| token(secret, purpose))
    }

    /// The secret part of the URLs of the node's own deploy ramdisk.
    #[must_use]
    pub fn agent_token(&self) -> String {
        self.agent.as_ref().map_or_else(|| "agent".to_owned(), |secret| token(secret, "agent"))
    }
}

impl Node {
    /// The deployment whose files the machine fetches from a conductor as it boots or runs.
    #[must_use]
    pub fn served_deployment(&self) -> Option<&Deployment> {
        use ProvisionState::{AdoptFailed, Adopting, DeployFailed};
        let is_waiting = self.current_step().is_some_and(|(plan, index, planned)| {
            plan.kind == PlanKind::Deploy && index == 0 && planned.status == StepStatus::Pending
        });
        let is_in_use = !is_waiting
            && self.pending_deployment().is_none()
            && ![DeployFailed, Adopting, AdoptFailed].contains(&self.provision.state);
        let deployment = self.deployment.as_deref().filter(|_| is_in_use)?;
        (deployment.spec.deploy_interface == DeployInterface::Ramdisk).then_some(deployment)
    }
}
