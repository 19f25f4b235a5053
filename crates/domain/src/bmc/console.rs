//! The log of a deployed system's serial console.
//!
//! A tenant asks for it with a key of `instance_info`. A log belongs to one deployment under one
//! tenure, and is known by the time at which it began. Conductors keep its lines.

use crate::model::json::{parse_bool, text_of};
use crate::node::{Node, ProvisionState};
use crate::plan::{PlanKind, Step};

/// The key of `instance_info` that asks for the log.
pub const RECORD_KEY: &str = "record_console";

impl Node {
    /// Whether its console is to be logged.
    #[must_use]
    pub fn asks_for_console_log(&self) -> bool {
        let text = self.spec.instance_info.get(RECORD_KEY).and_then(text_of);
        text.and_then(|text| parse_bool(&text)) == Some(true)
    }

    /// Whether its console shows its deployment's system, and neither an agent nor an earlier system.
    #[must_use]
    pub fn shows_own_system(&self) -> bool {
        let Some((plan, _, planned)) = self.current_step() else {
            return self.provision.state == ProvisionState::Active;
        };
        let starts = planned.step.boots_instance()
            || matches!(planned.step, Step::WaitForBoot(_) | Step::WaitForSystem);
        starts || (plan.kind == PlanKind::Service && !plan.uses_agent())
    }
}
