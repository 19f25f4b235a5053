//! The effects of plans on the deployed system's power and boot settings since the node was last
//! `active`, from feature level 7.

use serde::Deserialize;

use crate::bmc::ManagementChange;
use crate::identity::BootChangeCause;
use crate::machine::{BootSettings, Event};
use crate::migrate::level_7::{Change, LEVEL_7};
use crate::node::{Node, ProvisionState, Trigger};
use crate::plan::Step;

/// The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
pub(super) struct Interruption {
    /// Whether a step may have stopped the system, or changed what the machine boots.
    pub(super) is_touched: bool,
    pub(super) settings: BootSettings,
    /// Whether the node has its previous deployment again, which is yet to be booted.
    pub(super) is_reverted: bool,
}

/// `is_stopped` is whether a revert now would have to boot the previous system.
pub(super) fn fold(
    own: &mut Option<Interruption>,
    node: &Node,
    is_stopped: bool,
    change: &Change<'_>,
) {
    if change.level < LEVEL_7 {
        return;
    }
    match change.event() {
        Event::ProvisionStateChanged { from: ProvisionState::Active, .. } => {
            let machine = &node.machine;
            let settings =
                BootSettings { mode: machine.boot_mode, secure_boot: machine.secure_boot };
            own.get_or_insert_with(|| Interruption { settings, ..Interruption::default() });
        }
        Event::DeploymentReverted {} if is_stopped => {
            let interruption = own.get_or_insert_default();
            interruption.is_touched = true;
            interruption.is_reverted = true;
        }
        // The plan that boots a stopped system follows.
        Event::ProvisionStateChanged { to: ProvisionState::Active, trigger, .. } => {
            own.take_if(|it| *trigger != Trigger::Revert || !it.is_reverted);
        }
        Event::DeploymentCleared {} => *own = None,
        _ => own.iter_mut().for_each(|it| it.follow(node, change)),
    }
}

impl Interruption {
    fn follow(&mut self, node: &Node, change: &Change<'_>) {
        let step = change.step(node);
        let BootSettings { mode, secure_boot } = &mut self.settings;
        match change.event() {
            Event::SystemInterrupted {} | Event::AgentBound { .. } => self.is_touched = true,
            Event::InterruptionRefused {} => self.is_touched = false,
            // Moves of ports and writing steps act without a request to the BMC.
            Event::StepStarted { .. } => {
                self.is_touched |= step.is_some_and(|it| it.network().is_some() || it.may_write());
            }
            Event::StepCompleted { .. } => {
                self.is_touched |= step.is_some_and(Step::touches_machine)
            }
            // A later reading may show a change by the plan itself.
            Event::BootModeChanged { mode: seen, cause: BootChangeCause::Observed }
                if !self.is_touched || mode.is_none() =>
            {
                *mode = Some(*seen);
            }
            Event::SecureBootChanged { enabled, cause: BootChangeCause::Observed }
                if !self.is_touched || secure_boot.is_none() =>
            {
                *secure_boot = Some(*enabled);
            }
            Event::ManagementChanged { change: ManagementChange::BootMode(wanted) } => {
                *mode = Some(*wanted);
            }
            Event::ManagementChanged { change: ManagementChange::SecureBoot(wanted) } => {
                *secure_boot = Some(*wanted);
            }
            _ => {}
        }
    }
}
