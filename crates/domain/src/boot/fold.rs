//! The boot settings of a deployed system, with which `abort` starts it again, and the last boot
//! that an agent has reported.

use serde::{Deserialize, Serialize};

use crate::bmc::ManagementChange;
use crate::boot::{BootMode, SeenBoot};
use crate::identity::BootChangeCause;
use crate::machine::Event;
use crate::node::Node;

/// The boot settings with which a system ran. An unknown one is `None`. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BootSettings {
    /// The boot mode.
    pub mode: Option<BootMode>,
    /// Whether Secure Boot was enabled.
    pub secure_boot: Option<bool>,
}

impl BootSettings {
    pub(crate) const fn of(node: &Node) -> Self {
        Self { mode: node.machine.boot_mode, secure_boot: node.machine.secure_boot }
    }

    /// Once the system is stopped, a reading may show a change by the plan itself.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    pub(crate) const fn follow(&mut self, event: &Event, is_stopped: bool) {
        match event {
            Event::BootModeChanged { mode, cause: BootChangeCause::Observed }
                if !is_stopped || self.mode.is_none() =>
            {
                self.mode = Some(*mode);
            }
            Event::SecureBootChanged { enabled, cause: BootChangeCause::Observed }
                if !is_stopped || self.secure_boot.is_none() =>
            {
                self.secure_boot = Some(*enabled);
            }
            Event::ManagementChanged { change: ManagementChange::BootMode(mode) } => {
                self.mode = Some(*mode);
            }
            Event::ManagementChanged { change: ManagementChange::SecureBoot(enabled) } => {
                self.secure_boot = Some(*enabled);
            }
            _ => {}
        }
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
pub(crate) fn fold_seen_boot(seen: &mut Option<SeenBoot>, event: &Event) {
    match event {
        Event::BootSeen { boot } => *seen = Some(*boot),
        Event::BootModeChanged { mode, .. }
        | Event::ManagementChanged { change: ManagementChange::BootMode(mode) } => {
            seen.take_if(|it| it.mode != *mode);
        }
        Event::MachineAccepted { .. } | Event::MachineMoved { .. } => *seen = None,
        _ => {}
    }
}
