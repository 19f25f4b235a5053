//! The machine's firmware, and updates that can outlive their step. Writes `firmware`.

mod values;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::firmware::FirmwareComponent;
use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::model::Timestamp;
use crate::model::json::is_default;
use crate::node::observation::updated_note;
use crate::node::{Node, Trigger};
use crate::plan::PlanKind;
use crate::plan::progress::Checkpoint;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FirmwareUpdates {
    /// Whether a plan with an update has started, and no plan has succeeded since.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) may_be_running: bool,
    /// The version that an update has last installed, and when, by component.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) installed: BTreeMap<String, (String, Timestamp)>,
    /// The digest of the recorded values. Conductors have only this.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) digest: Option<String>,
    /// Whether the last plan is a service or a manual cleaning that has started the machine.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) has_restarted: bool,
    /// Whether the last plan has sent an image.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) has_flashed: bool,
    /// Whether the last plan has changed the BMC's password or settings.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) has_changed_bmc: bool,
}

impl FirmwareUpdates {
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    pub(crate) fn fold(
        &mut self,
        node: &mut Node,
        step_notes: &[(usize, String)],
        change: &NodeChange<'_>,
    ) {
        match change.event() {
            Event::FirmwareRecorded { firmware } => {
                node.firmware = Some(change.record.revision);
                self.digest = Some(firmware.digest());
                let Some((_, index, _)) = node.current_step() else { return };
                // The step notes each component whose new version it has read back.
                for FirmwareComponent { name, version, .. } in &firmware.components {
                    let note = updated_note(name, version);
                    if step_notes.iter().any(|it| it.0 == index && it.1.eq_ignore_ascii_case(&note))
                    {
                        self.installed.insert(name.clone(), (version.clone(), change.at()));
                    }
                }
            }
            Event::CheckpointReached { checkpoint } if checkpoint.name == Checkpoint::RESTART => {
                let kind = node.plan.as_ref().map(|plan| plan.kind);
                self.has_restarted =
                    matches!(kind, Some(PlanKind::Service | PlanKind::ManualClean));
            }
            Event::CheckpointReached { checkpoint } => {
                self.has_flashed |= checkpoint.name == Checkpoint::SENDS_FIRMWARE;
                self.has_changed_bmc |= [Checkpoint::PASSWORD_CHANGED, Checkpoint::CHANGES_BMC]
                    .contains(&checkpoint.name.as_str());
            }
            Event::PlanStarted { plan } => {
                (self.has_restarted, self.has_flashed, self.has_changed_bmc) =
                    (false, false, false);
                self.may_be_running |=
                    plan.steps.iter().any(|it| it.step.interface() == "firmware");
            }
            Event::ProvisionStateChanged { trigger: Trigger::Done, .. } => {
                self.may_be_running = false;
            }
            Event::MachineAccepted { .. } => {
                self.installed.clear();
                self.digest = None;
            }
            _ => {}
        }
    }
}
