//! A command has one outcome and causes its events once, however often it is sent and whichever
//! member responds.
//!
//! A client that retries after a timeout must not deploy twice or get a different outcome.

use std::collections::BTreeMap;

use bessemer_domain::model::ids::CommandId;
use bessemer_domain::{Outcome, SealedEvent};

use super::{LogPosition, Verdict, Violation};

const NAME: &str = "outcomes_once";

/// The first outcome of each command.
#[derive(Debug, Default)]
pub(crate) struct OutcomesOnce {
    outcomes: BTreeMap<CommandId, Outcome>,
    /// The log position at which each command caused its events.
    caused_at: BTreeMap<CommandId, LogPosition>,
}

impl OutcomesOnce {
    pub(crate) fn applied(
        &mut self,
        position: LogPosition,
        command: CommandId,
        outcome: &Outcome,
        events: &[SealedEvent],
    ) -> Verdict {
        if !events.is_empty() {
            let first = *self.caused_at.entry(command).or_insert(position);
            if first != position {
                let what = format!("command {command} caused events at {first:?} and {position:?}");
                return Err(Violation::new(NAME, what));
            }
        }
        self.answered(command, outcome)
    }

    pub(crate) fn answered(&mut self, command: CommandId, outcome: &Outcome) -> Verdict {
        let first = self.outcomes.entry(command).or_insert_with(|| outcome.clone());
        if first == outcome {
            return Ok(());
        }
        let what = format!("command {command} had outcome {first:?} and then {outcome:?}");
        Err(Violation::new(NAME, what))
    }
}
