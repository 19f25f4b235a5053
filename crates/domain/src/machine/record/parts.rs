//! The private parts of a node's record, and the order of their folds.

use std::sync::{Arc, LazyLock, OnceLock};

use super::agent::Agent;
use super::disks::Disks;
use super::erasure::Erasures;
use super::firmware::FirmwareUpdates;
use super::identity::Identity;
use super::inheritance::Inheritance;
use super::interruption::{self, Interruption};
use super::source_rights::{self, RightsById};
use super::system::System;
use super::tenancy::Tenancy;
use super::warnings::{self, Warnings};
use super::work::Work;
use super::{NodeChange, StepProgress, bmc, faults, hold, network};
use crate::machine::{Event, Hold, StoredParts};
use crate::model::network::Attachment;
use crate::model::node::{Deployment, Node};

/// The private parts of a node's record.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Parts {
    pub(crate) identity: Identity,
    pub(crate) agent: Agent,
    pub(crate) disks: Disks,
    pub(crate) system: System,
    pub(crate) interruption: Option<Interruption>,
    pub(crate) inheritance: Inheritance,
    pub(crate) is_power_from_backup: bool,
    pub(crate) firmware: FirmwareUpdates,
    pub(crate) network: Attachment,
    pub(crate) tenancy: Tenancy,
    pub(crate) source_rights: RightsById,
    pub(crate) erasure: Erasures,
    pub(crate) work: Work,
    pub(crate) hold: Option<Hold>,
    pub(crate) warnings: Warnings,
    /// Built on demand for the released `State::facts`, which returns a reference.
    pub(crate) released_view: OnceLock<Box<StoredParts>>,
}

impl Parts {
    pub(crate) fn empty() -> &'static Self {
        static EMPTY: LazyLock<Parts> = LazyLock::new(Parts::default);
        &EMPTY
    }

    /// Whether the node has left `active`, and its system is known to run as it did then.
    pub(crate) fn is_untouched(&self) -> bool {
        self.interruption.as_ref().is_some_and(|it| !it.is_touched)
    }

    /// The previous deployment, if a return to it needs a boot.
    pub(crate) fn stopped_deployment(&self) -> Option<&Deployment> {
        let is_touched = self.interruption.as_ref().is_some_and(|it| it.is_touched);
        self.system.previous_deployment().filter(|_| is_touched || self.system.was_stopped())
    }

    /// A subject that reads another one comes before it.
    pub(super) fn fold(&mut self, node: &mut Node, change: &NodeChange<'_>) {
        self.tenancy.fold(node, self.system.previous_deployment(), change);
        source_rights::fold(
            &mut self.source_rights,
            node,
            self.system.previous_deployment(),
            change,
        );
        self.firmware.fold(node, &self.work.step_notes, change);
        warnings::fold(&mut self.warnings, node, change);
        let is_stopped = self.stopped_deployment().is_some();
        let ended =
            self.system.fold(node, &self.disks, self.hold.as_ref(), self.is_untouched(), change);
        self.inheritance.fold(node, ended, &self.tenancy, change);
        interruption::fold(&mut self.interruption, node, is_stopped, change);
        self.disks.fold(node, change);
        self.agent.fold(node, self.hold.as_ref(), &mut self.warnings, change);
        faults::fold(node, change);
        bmc::fold(node, self.hold.as_ref(), &self.tenancy, change);
        super::power::fold(&mut self.is_power_from_backup, change);
        self.identity.fold(node, change);
        network::fold(&mut self.network, node, change);
        self.erasure.fold(change);
        hold::fold(&mut self.hold, change);
        self.work.fold(node, change);
        if let Event::NodeUpdated { name, spec } = change.event() {
            node.name.clone_from(name);
            node.spec = Arc::clone(spec);
        }
    }
}

impl Parts {
    /// Without the step's progress, which snapshots have in a map of its own.
    pub(crate) fn to_stored(&self) -> StoredParts {
        // No pattern has `..`, so a new field does not compile until it is stored.
        let Self {
            identity: Identity { of_agent, duplicate, moved_to },
            agent: Agent { revoked_tokens, is_outdated, boot },
            disks: Disks { protected, await_confirmation, survey, missing, unaffected, previewed },
            system:
                System {
                    root_disk,
                    keeps_root_disk,
                    source_checksum,
                    previous,
                    is_from_backup,
                    url_secrets,
                    replaced,
                    adopted,
                    abandoned,
                },
            interruption,
            inheritance,
            is_power_from_backup,
            firmware: FirmwareUpdates { may_be_running, installed },
            network,
            tenancy,
            source_rights,
            erasure: Erasures { last, ordered_by },
            work: Work { progress: _, step_notes, inspected_at },
            hold,
            warnings,
            released_view: _,
        } = self.clone();
        StoredParts {
            agent_identity: of_agent,
            revoked_tokens,
            warnings,
            hold,
            has_restored_deployment: is_from_backup,
            is_idle_agent_outdated: is_outdated,
            root_disk,
            keeps_root_disk,
            protected_disks: protected,
            source_checksum,
            previous,
            expects_disks: await_confirmation,
            last_erasure: last,
            cleaning_ordered_by: ordered_by,
            step_notes,
            may_be_flashing: may_be_running,
            flashed: installed,
            inspected_at,
            network,
            handover: tenancy,
            url_secrets,
            survey,
            missing_disks: missing,
            unaffected_disks: unaffected,
            previewed_disks: previewed,
            replaced,
            adopted,
            abandoned,
            interruption,
            inheritance,
            duplicate,
            moved_to,
            is_power_from_backup,
            agent_boot: boot,
            source_rights,
        }
    }

    pub(super) fn from_stored(stored: StoredParts, progress: Option<StepProgress>) -> Self {
        Self {
            identity: Identity {
                of_agent: stored.agent_identity,
                duplicate: stored.duplicate,
                moved_to: stored.moved_to,
            },
            agent: Agent {
                revoked_tokens: stored.revoked_tokens,
                is_outdated: stored.is_idle_agent_outdated,
                boot: stored.agent_boot,
            },
            disks: Disks {
                protected: stored.protected_disks,
                await_confirmation: stored.expects_disks,
                survey: stored.survey,
                missing: stored.missing_disks,
                unaffected: stored.unaffected_disks,
                previewed: stored.previewed_disks,
            },
            system: System {
                root_disk: stored.root_disk,
                keeps_root_disk: stored.keeps_root_disk,
                source_checksum: stored.source_checksum,
                previous: stored.previous,
                is_from_backup: stored.has_restored_deployment,
                url_secrets: stored.url_secrets,
                replaced: stored.replaced,
                adopted: stored.adopted,
                abandoned: stored.abandoned,
            },
            interruption: stored.interruption,
            inheritance: stored.inheritance,
            is_power_from_backup: stored.is_power_from_backup,
            firmware: FirmwareUpdates {
                may_be_running: stored.may_be_flashing,
                installed: stored.flashed,
            },
            network: stored.network,
            tenancy: stored.handover,
            source_rights: stored.source_rights,
            erasure: Erasures { last: stored.last_erasure, ordered_by: stored.cleaning_ordered_by },
            work: Work {
                progress,
                step_notes: stored.step_notes,
                inspected_at: stored.inspected_at,
            },
            hold: stored.hold,
            warnings: stored.warnings,
            released_view: OnceLock::new(),
        }
    }
}
