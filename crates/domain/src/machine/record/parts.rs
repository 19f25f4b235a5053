//! The private parts of a node's record, and the order of their folds.

use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

use super::sparse::Sparse;
use super::{NodeChange, Storage};
use crate::agent::fold::Agent;
use crate::bmc;
use crate::bmc::login::Login;
use crate::boot::SeenBoot;
use crate::deployment::fold::inheritance::Inheritance;
use crate::deployment::fold::source_rights::{self, RightsById};
use crate::deployment::{ConfigDrive, Deployment, DriveSlot, StoredRequest};
use crate::disk::fold::erasure::Erasures;
use crate::firmware::fold::FirmwareUpdates;
use crate::fitness::fold::Fitness;
use crate::identity::fold::Identity;
use crate::machine::{Event, Hold};
use crate::model::Timestamp;
use crate::model::ids::CommandId;
use crate::model::json::is_default;
use crate::network::{self, Attachment};
use crate::node::Node;
use crate::node::fold::warnings::{self, Warnings};
use crate::node::fold::{faults, hold};
use crate::plan::PlanKind;
use crate::plan::fold::Work;
use crate::tenant::fold::{Tenures, deployments};

/// The private parts of a node's record. Snapshots store the names of all their fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Parts {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) identity: Identity,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) agent: Agent,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) storage: Storage,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) inheritance: Inheritance,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_power_from_backup: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) seen_boot: Option<SeenBoot>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) firmware: FirmwareUpdates,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) network: Sparse<Attachment>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) tenures: Tenures,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) source_rights: RightsById,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) erasure: Erasures,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) work: Work,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) hold: Option<Hold>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) warnings: Warnings,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) fitness: Fitness,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) login: Login,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) console_log_since: Option<Timestamp>,
}

impl Parts {
    pub(crate) fn empty() -> &'static Self {
        static EMPTY: LazyLock<Parts> = LazyLock::new(Parts::default);
        &EMPTY
    }

    /// The deployments whose requests are recorded: the node's, the intact one, and the one from
    /// which a rebuild inherits.
    pub(crate) fn requests(&self, node: &Node) -> [Option<CommandId>; 3] {
        let intact = self.storage.intact(node).map(|it| it.deployment);
        let earlier = self.inheritance.earlier.as_deref();
        [node.deployment.as_deref(), intact, earlier].map(|it| it.map(|it| it.id))
    }

    /// A recorded deployment.
    pub(crate) fn deployment<'a>(
        &'a self,
        node: &'a Node,
        slot: DriveSlot,
    ) -> Option<&'a Deployment> {
        match slot {
            DriveSlot::Current => node.deployment.as_deref(),
            DriveSlot::System => self.storage.system.former_deployment(),
            DriveSlot::Earlier => self.inheritance.earlier.as_deref(),
        }
    }

    pub(crate) fn deployment_mut<'a>(
        &'a mut self,
        node: &'a mut Node,
        slot: DriveSlot,
    ) -> Option<&'a mut Deployment> {
        match slot {
            DriveSlot::Current => node.deployment.as_deref_mut(),
            DriveSlot::System => self.storage.system.former_deployment_mut(),
            DriveSlot::Earlier => self.inheritance.earlier.as_deref_mut(),
        }
    }

    pub(super) fn set_request(&mut self, node: &mut Node, slot: DriveSlot, request: StoredRequest) {
        let Some(deployment) = self.deployment_mut(node, slot) else { return };
        (deployment.spec, deployment.ks_template) = (request.spec, request.ks_template);
        let id = deployment.id;
        if let Some(secret) = request.url_secret {
            self.storage.deployment.url_secrets.replace(id, secret);
        }
    }

    pub(super) fn fold(&mut self, node: &mut Node, change: &NodeChange<'_>) {
        let previous = self.storage.previous_deployment();
        // A deployment that waits for a cleaning, or leaves another intact, has written nothing.
        let waits = node
            .plan
            .as_ref()
            .is_some_and(|it| [PlanKind::Clean, PlanKind::Stage].contains(&it.kind));
        let written = deployments(node, previous).next().filter(|_| !waits);
        let of_console_log = self.console_log_since.and_then(|_| bmc::fold::console::owner(node));
        self.tenures.fold(node, change);
        self.fold_subjects(node, change);
        bmc::fold::console::fold(&mut self.console_log_since, &of_console_log, node, change.at());
        let mut held = deployments(node, self.storage.previous_deployment());
        self.tenures.finish(node, written.filter(|id| held.all(|it| it != *id)), change);
        // The label of a deployment arrives before the deployment.
        if !matches!(change.event(), Event::OperationStarted { .. }) {
            self.tenures.forget(node, &self.requests(node));
        }
    }

    /// A subject that reads another one comes before it.
    fn fold_subjects(&mut self, node: &mut Node, change: &NodeChange<'_>) {
        source_rights::fold(
            &mut self.source_rights,
            node,
            self.storage.previous_deployment(),
            change,
        );
        self.firmware.fold(node, &self.work.step_notes, change);
        warnings::fold(&mut self.warnings, node, change);
        let ended = self.storage.fold(node, self.hold.as_ref(), change);
        self.inheritance.fold(node, ended, &self.tenures, change);
        self.agent.fold(node, self.hold.as_ref(), &mut self.warnings, change);
        faults::fold(node, change);
        bmc::fold::fold(node, self.hold.as_ref(), self.tenures.has_remains(node), change);
        crate::bmc::fold::power::fold(&mut self.is_power_from_backup, change);
        bmc::fold::login::fold(&mut self.login, node, change);
        network::fold::fold(&mut self.network, change);
        self.fold_last_subjects(node, change);
    }

    /// The subjects that the others read, or that stand alone.
    pub(crate) fn fold_last_subjects(&mut self, node: &mut Node, change: &NodeChange<'_>) {
        crate::boot::fold::fold_seen_boot(&mut self.seen_boot, change.event());
        self.identity.fold(node, change);
        self.erasure.fold(node, change);
        self.fitness.fold(node, change);
        hold::fold(&mut self.hold, change);
        self.work.fold(node, change);
        match change.event() {
            Event::NodeAllocated { allocation } => node.allocation = Some(*allocation),
            Event::ConfigDriveResealed { slot, config_drive } => {
                if let Some(deployment) = self.deployment_mut(node, *slot) {
                    deployment.spec.config_drive = Some(ConfigDrive::clone(config_drive));
                }
            }
            Event::RequestResealed { slot, request } => {
                self.set_request(node, *slot, StoredRequest::clone(request));
            }
            Event::NodeReturned {} => node.allocation = None,
            Event::NodeUpdated { name, spec } => {
                node.name.clone_from(name);
                node.spec = Arc::clone(spec);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    /// A member holds one for each node, and two while it writes a snapshot.
    #[test]
    fn parts_fit_an_allocation_of_1024_bytes() {
        let counters_bytes = 2 * size_of::<usize>();
        assert!(size_of::<super::Parts>() + counters_bytes <= 1024);
    }
}
