//! Tracks firmware changes that can outlive their step.

use crate::machine::{Event, Facts};
use crate::model::node::{Node, Trigger};
use crate::model::observation::updated_note;
use crate::model::{Timestamp, Topic};

impl Facts {
    /// Records the components of an update whose new version the step has read back.
    pub(super) fn fold_flashed(&mut self, node: &Node, event: &Event, at: Timestamp) {
        if matches!(event, Event::MachineAccepted { .. }) {
            self.flashed.clear();
        }
        let Event::FirmwareRecorded { firmware } = event else { return };
        let Some((_, index, _)) = node.current_step() else { return };
        for component in &firmware.components {
            let note = updated_note(&component.name, &component.version);
            if self.step_notes.iter().any(|it| it.0 == index && it.1.eq_ignore_ascii_case(&note)) {
                self.flashed.insert(component.name.clone(), (component.version.clone(), at));
            }
        }
    }

    pub(crate) fn fold_firmware(&mut self, event: &Event) {
        if let Event::PlanStarted { plan } = event {
            self.may_be_flashing |= plan.steps.iter().any(|it| it.step.interface() == "firmware");
        }
        if matches!(event, Event::ProvisionStateChanged { trigger: Trigger::Done, .. }) {
            self.may_be_flashing = false;
        }
        if matches!(event, Event::SecureBootChanged { .. } | Event::MachineAccepted { .. }) {
            self.warnings.remove(&Topic::SecureBoot);
        }
    }
}
