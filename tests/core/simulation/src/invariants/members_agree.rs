//! Members that have applied the same entries have the same state.
//!
//! The next leader decides from its own copy, so a divergent copy would lose or invent facts.

use std::collections::BTreeMap;

use bessemer_domain::{Outcome, State, Tip};

use super::{LogPosition, Verdict, Violation};

const NAME: &str = "members_agree";

/// The number of entries between comparisons of whole states. The newest event's hash is compared
/// after every entry.
const WHOLE_STATE_EVERY: usize = 200;

/// The results of the first member that applied each entry.
#[derive(Debug, Default)]
pub(crate) struct MembersAgree {
    after: BTreeMap<LogPosition, (Tip, Outcome)>,
    whole: BTreeMap<LogPosition, Vec<u8>>,
}

impl MembersAgree {
    pub(crate) fn knows(&self, position: LogPosition) -> bool {
        self.after.contains_key(&position)
    }

    pub(crate) fn applied(
        &mut self,
        member: usize,
        position: LogPosition,
        state: &State,
        outcome: &Outcome,
    ) -> Verdict {
        let now = (state.tip(), outcome.clone());
        let first = self.after.entry(position).or_insert_with(|| now.clone());
        if *first != now {
            let what = format!("after {position:?} member {member} has {now:?}, another {first:?}");
            return Err(Violation::new(NAME, what));
        }
        if position.0.is_multiple_of(WHOLE_STATE_EVERY) {
            return self.compare_bytes(member, position, state);
        }
        Ok(())
    }

    pub(crate) fn compare_bytes(
        &mut self,
        member: usize,
        position: LogPosition,
        state: &State,
    ) -> Verdict {
        let bytes = serde_json::to_vec(state).expect("a state is plain data");
        let first = self.whole.entry(position).or_insert_with(|| bytes.clone());
        if *first == bytes {
            return Ok(());
        }
        let what = format!("after {position:?} the state of member {member} differs");
        Err(Violation::new(NAME, what))
    }
}
