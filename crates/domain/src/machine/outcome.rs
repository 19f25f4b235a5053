//! Command outcomes: the replicated record that makes commands idempotent.

use std::hash::BuildHasher;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hashbrown::DefaultHashBuilder;
use imbl::Vector;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::machine::Subject;
use crate::model::ids::CommandId;
use crate::model::{Details, ErrorKind, RequestError, Revision, Timestamp};

/// The first, and only, outcome of a command.
pub type Outcome = Result<Accepted, RequestError>;

/// A command that was accepted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted {
    /// Everything the command did is visible from this revision on.
    pub revision: Revision,
    /// The command's subject.
    pub subject: Option<Subject>,
    /// The subject's version right after the command.
    pub version: u64,
}

/// The retention of an outcome, in log time: far longer than any client retries.
pub const RETENTION: Duration = Duration::from_secs(600);

/// Bound on remembered outcomes, whatever their age: about 25 MB, and 13 s at 20,000 commands a
/// second.
pub const OUTCOMES_MAX: usize = 262_144;

/// One remembered outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Remembered {
    command_id: CommandId,
    fingerprint: u64,
    at: Timestamp,
    /// Rejections are rare, and several times as large.
    outcome: Result<Accepted, Arc<ErrorKind>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    details: Option<Box<Details>>,
}

/// Outcomes by command id. The oldest is evicted first.
#[derive(Debug, Default)]
pub(crate) struct Outcomes {
    oldest_first: Vector<Remembered>,
    /// Built on the first lookup and not cloned: most copies of a state never look up an outcome.
    places: OnceLock<OutcomeIndex>,
}

/// A hash table with linear probing, from command id to position. Every command queries it, usually
/// touching one cache line. Entries are never removed; a full table is rebuilt.
#[derive(Debug)]
struct OutcomeIndex {
    /// The length is a power of two. A slot is 0 (empty), or holds hash bits above
    /// [`POSITION_MASK`] and a position within it. Position 1 is the outcome that was oldest when
    /// the table was built.
    slots: Vec<u32>,
    taken: u32,
    hasher: DefaultHashBuilder,
    /// The number of outcomes evicted since the table was built.
    forgotten: u32,
}

const POSITION_MASK: u32 = OutcomeIndex::slots_for(OUTCOMES_MAX) as u32 - 1;

impl OutcomeIndex {
    const fn slots_for(outcomes: usize) -> usize {
        (outcomes * 3 + 1).next_power_of_two()
    }

    fn of(oldest_first: &Vector<Remembered>) -> Self {
        let slots = vec![0; Self::slots_for(oldest_first.len())];
        let mut places =
            Self { slots, taken: 0, hasher: DefaultHashBuilder::default(), forgotten: 0 };
        oldest_first.iter().for_each(|remembered| places.push(remembered.command_id));
        places
    }

    const fn is_full(&self) -> bool {
        self.taken as usize >= self.slots.len() * 3 / 4
    }

    /// A command's hash tag, and its infinite probe sequence.
    fn probe(&self, command_id: CommandId) -> (u32, impl Iterator<Item = usize> + use<>) {
        let (hash, last) = (self.hasher.hash_one(command_id), self.slots.len() - 1);
        ((hash >> 32) as u32 & !POSITION_MASK, (hash as usize & last..).map(move |at| at & last))
    }

    /// Adds the newest outcome. The table must not be full.
    fn push(&mut self, command_id: CommandId) {
        let (mark, mut probed) = self.probe(command_id);
        let free = probed.find(|at| self.slots[*at] == 0).expect("probing has no end");
        self.taken += 1;
        self.slots[free] = mark | self.taken;
    }

    /// The positions among the retained outcomes that may hold this command's.
    fn candidates(&self, command_id: CommandId) -> impl Iterator<Item = usize> {
        let (mark, probed) = self.probe(command_id);
        let taken = probed.map(|at| self.slots[at]).take_while(|slot| *slot != 0);
        taken.filter(move |slot| slot & !POSITION_MASK == mark).filter_map(|slot| {
            Some((slot & POSITION_MASK).checked_sub(self.forgotten + 1)? as usize)
        })
    }
}

impl Clone for Outcomes {
    fn clone(&self) -> Self {
        Self { oldest_first: self.oldest_first.clone(), places: OnceLock::new() }
    }
}

impl Outcomes {
    /// The command's first outcome, if it was already applied, or a rejection if a different
    /// command used its id.
    pub(crate) fn first(
        &self,
        command_id: CommandId,
        fingerprint: u64,
    ) -> Option<Result<Accepted, RequestError>> {
        let places = self.places.get_or_init(|| OutcomeIndex::of(&self.oldest_first));
        let mut candidates = places.candidates(command_id).map(|place| &self.oldest_first[place]);
        let first = candidates.find(|candidate| candidate.command_id == command_id)?;
        if first.fingerprint != fingerprint {
            return Some(Err(ErrorKind::CommandIdReused { command_id }.into()));
        }
        let refused = |kind| {
            RequestError::from_parts(Arc::unwrap_or_clone(kind), first.details.clone()).decided()
        };
        Some(first.outcome.clone().map_err(refused))
    }

    /// An outcome with a time in the future would keep all later ones from being evicted.
    pub(crate) fn set_time_back(&mut self, to: Timestamp) {
        self.oldest_first.iter_mut().for_each(|it| it.at = it.at.min(to));
    }

    /// Records a new command's outcome, and evicts outcomes beyond the age or count limit. Returns
    /// the time of the newest evicted one.
    pub(crate) fn remember(
        &mut self,
        command_id: CommandId,
        fingerprint: u64,
        now: Timestamp,
        outcome: &Result<Accepted, RequestError>,
    ) -> Option<Timestamp> {
        let (outcome, details) = match outcome.clone().map_err(RequestError::into_parts) {
            Ok(accepted) => (Ok(accepted), None),
            Err((kind, details)) => (Err(Arc::new(kind)), details),
        };
        self.oldest_first.push_back(Remembered {
            command_id,
            fingerprint,
            at: now,
            outcome,
            details,
        });
        let (mut forgotten, mut forgotten_upto) = (0, None);
        while let Some(oldest) = self.oldest_first.front()
            && (self.oldest_first.len() > OUTCOMES_MAX || now.since(oldest.at) > RETENTION)
        {
            forgotten_upto = Some(oldest.at);
            self.oldest_first.pop_front();
            forgotten += 1;
        }
        match self.places.get_mut() {
            Some(places) if !places.is_full() => {
                places.push(command_id);
                places.forgotten += forgotten;
            }
            Some(_) | None => self.places = OnceLock::new(),
        }
        forgotten_upto
    }
}

impl Serialize for Outcomes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.oldest_first.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Outcomes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self { oldest_first: Vector::deserialize(deserializer)?, ..Self::default() })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    fn id(number: u64) -> CommandId {
        CommandId::new(Uuid::from_u128(number.into()))
    }

    fn accepted(revision: u64) -> Result<Accepted, RequestError> {
        Ok(Accepted { revision: Revision(revision), subject: None, version: 0 })
    }

    proptest! {
        #[test]
        fn lookup_matches_reference_map(
            steps in prop::collection::vec((0..200_u64, 0..20_u64, prop::bool::weighted(0.01)), 0..1000),
        ) {
            let (mut outcomes, mut model) = (Outcomes::default(), BTreeMap::new());
            let mut now = Timestamp::default();
            for (step, (number, seconds, is_copied)) in (0..).zip(steps) {
                now = now + Duration::from_secs(seconds);
                let expected = model.get(&number).map(|(step, _)| accepted(*step));
                prop_assert_eq!(&outcomes.first(id(number), 0), &expected);
                if expected.is_none() {
                    outcomes.remember(id(number), 0, now, &accepted(step));
                    model.insert(number, (step, now));
                    model.retain(|_, (_, at)| now.since(*at) <= RETENTION);
                }
                if is_copied {
                    outcomes = outcomes.clone();
                }
            }
        }
    }

    #[test]
    fn remember_evicts_oldest_beyond_limit() {
        let (mut outcomes, now) = (Outcomes::default(), Timestamp::default());
        let kept = OUTCOMES_MAX as u64;
        for number in 0..2 * kept {
            assert_eq!(outcomes.first(id(number), 0), None);
            outcomes.remember(id(number), 0, now, &accepted(number));
        }
        for number in 0..2 * kept {
            let expected = (number >= kept).then(|| accepted(number));
            assert_eq!(outcomes.first(id(number), 0), expected);
        }
    }
}
