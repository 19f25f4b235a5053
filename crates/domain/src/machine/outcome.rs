//! What became of commands: the replicated memory that makes each of them happen once.

use std::hash::BuildHasher;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hashbrown::DefaultHashBuilder;
use imbl::Vector;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::machine::{Command, Subject};
use crate::model::ids::CommandId;
use crate::model::{Rejection, Revision, Timestamp};

/// The first, and only, outcome of a command.
pub type Outcome = Result<Accepted, Rejection>;

/// A command that was accepted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted {
    /// Everything the command did is visible from this revision on.
    pub revision: Revision,
    /// What the command was about.
    pub subject: Option<Subject>,
    /// The subject's version right after the command.
    pub version: u64,
}

/// How long an outcome is remembered, by the log's own time: far longer than any client retries.
pub const RETENTION: Duration = Duration::from_secs(600);

/// Bound on remembered outcomes, whatever their age: about 25 MB, and 13 s at 20,000 commands a second.
pub const OUTCOMES_MAX: usize = 262_144;

/// One remembered outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Remembered {
    command_id: CommandId,
    fingerprint: u64,
    at: Timestamp,
    /// Rejections are rare, and several times as large.
    outcome: Result<Accepted, Arc<Rejection>>,
}

/// Outcomes by command id, oldest first out.
#[derive(Debug, Default)]
pub(crate) struct Outcomes {
    oldest_first: Vector<Remembered>,
    /// Copies of a state are mostly there to be looked at: one that is asked for an outcome makes its own.
    places: OnceLock<Places>,
}

/// Where outcomes are, by the hashes of their command ids: a table with linear probing. Every command asks it, and mostly needs
/// one line of the processor's cache for that. Nothing is removed from it; when it is full, a new one is made.
#[derive(Debug)]
struct Places {
    /// A power of two of them. Each is 0, or some bits of a hash above [`PLACE_MASK`] and a place within it, counted from 1 for
    /// the outcome that was the oldest when the table was made.
    slots: Vec<u32>,
    taken: u32,
    hasher: DefaultHashBuilder,
    /// Outcomes that were forgotten since.
    forgotten: u32,
}

const PLACE_MASK: u32 = Places::slots_for(OUTCOMES_MAX) as u32 - 1;

impl Places {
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

    /// What marks a command's slot, and the slots that it may have, in order and without end.
    fn probe(&self, command_id: CommandId) -> (u32, impl Iterator<Item = usize> + use<>) {
        let (hash, last) = (self.hasher.hash_one(command_id), self.slots.len() - 1);
        ((hash >> 32) as u32 & !PLACE_MASK, (hash as usize & last..).map(move |at| at & last))
    }

    /// Notes the newest outcome. There must be room.
    fn push(&mut self, command_id: CommandId) {
        let (mark, mut probed) = self.probe(command_id);
        let free = probed.find(|at| self.slots[*at] == 0).expect("probing has no end");
        self.taken += 1;
        self.slots[free] = mark | self.taken;
    }

    /// Where among those that are remembered a command's outcome may be.
    fn candidates(&self, command_id: CommandId) -> impl Iterator<Item = usize> {
        let (mark, probed) = self.probe(command_id);
        let taken = probed.map(|at| self.slots[at]).take_while(|slot| *slot != 0);
        taken
            .filter(move |slot| slot & !PLACE_MASK == mark)
            .filter_map(|slot| Some((slot & PLACE_MASK).checked_sub(self.forgotten + 1)? as usize))
    }
}

impl Clone for Outcomes {
    fn clone(&self) -> Self {
        Self { oldest_first: self.oldest_first.clone(), places: OnceLock::new() }
    }
}

impl Outcomes {
    /// The first outcome of the command, if it was applied before; a rejection if its id was used for another one.
    pub(crate) fn first(&self, command_id: CommandId, fingerprint: u64) -> Option<Outcome> {
        let places = self.places.get_or_init(|| Places::of(&self.oldest_first));
        let mut candidates = places.candidates(command_id).map(|place| &self.oldest_first[place]);
        let first = candidates.find(|candidate| candidate.command_id == command_id)?;
        if first.fingerprint != fingerprint {
            return Some(Err(Rejection::CommandIdReused { command_id }));
        }
        Some(first.outcome.clone().map_err(Arc::unwrap_or_clone))
    }

    /// Remembers the outcome of a command that has none yet, and forgets those that are too old or too many. Returns the
    /// time of the newest of these.
    pub(crate) fn remember(
        &mut self,
        command: &Command,
        now: Timestamp,
        outcome: &Outcome,
    ) -> Option<Timestamp> {
        self.oldest_first.push_back(Remembered {
            command_id: command.id,
            fingerprint: command.fingerprint,
            at: now,
            outcome: outcome.clone().map_err(Arc::new),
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
                places.push(command.id);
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
    use crate::machine::CommandBody;
    use crate::model::FeatureLevel;

    fn command(number: u64, at: Timestamp) -> Command {
        let id = CommandId::new(Uuid::from_u128(number.into()));
        let body = CommandBody::RaiseFeatureLevel { to: FeatureLevel(0) };
        Command::new(id, String::new(), at, body)
    }

    fn accepted(revision: u64) -> Outcome {
        Ok(Accepted { revision: Revision(revision), subject: None, version: 0 })
    }

    proptest! {
        #[test]
        fn outcomes_are_found_as_a_plain_map_finds_them(
            steps in prop::collection::vec((0..200_u64, 0..20_u64, prop::bool::weighted(0.01)), 0..1000),
        ) {
            let (mut outcomes, mut model) = (Outcomes::default(), BTreeMap::new());
            let mut now = Timestamp::default();
            for (step, (number, seconds, is_copied)) in (0..).zip(steps) {
                now = now + Duration::from_secs(seconds);
                let command = command(number, now);
                let expected = model.get(&number).map(|(step, _)| accepted(*step));
                prop_assert_eq!(&outcomes.first(command.id, 0), &expected);
                if expected.is_none() {
                    outcomes.remember(&command, now, &accepted(step));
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
    fn of_too_many_the_newest_are_remembered() {
        let (mut outcomes, now) = (Outcomes::default(), Timestamp::default());
        let kept = OUTCOMES_MAX as u64;
        for number in 0..2 * kept {
            let command = command(number, now);
            assert_eq!(outcomes.first(command.id, 0), None);
            outcomes.remember(&command, now, &accepted(number));
        }
        for number in 0..2 * kept {
            let expected = (number >= kept).then(|| accepted(number));
            assert_eq!(outcomes.first(command(number, now).id, 0), expected);
        }
    }
}
