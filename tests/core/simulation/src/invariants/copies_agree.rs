//! Every copy of a node equals the member's record, after its trip through bytes.
//!
//! Conductors choose disks from their copies, and auditors read a node's past. Records are compared
//! in memory, because two different ones can have the same stored form.

use std::collections::BTreeMap;

use bessemer_domain::conductor::queries::{Follower, deltas, share};
use bessemer_domain::machine::Change;
use bessemer_domain::migrate::past::{self, Hashed, History};
use bessemer_domain::model::ids::{NodeId, RestorationId};
use bessemer_domain::{EventRecord, SealedEvent, State, Subject};
use serde::Serialize;
use serde::de::DeserializeOwned;
use uuid::Uuid;

use super::{Verdict, Violation};
use crate::Sabotage;
use crate::transcript::encode;

pub(crate) const NAME: &str = "copies_agree";

#[derive(Debug)]
pub(crate) struct CopiesAgree {
    /// The member's state before the next command.
    before: State,
    /// Each conductor that has ever registered, and the share that it has followed since.
    followers: Vec<Follower>,
    shares: Vec<State>,
    events: Events,
    sabotage: Option<Sabotage>,
}

/// The events as they are read from their bytes, by subject.
#[derive(Debug, Default)]
struct Events(BTreeMap<Subject, Vec<Hashed>>);

impl History for Events {
    type Error = std::convert::Infallible;

    fn after(&self, subject: &Subject, sequence: u64) -> Result<Vec<Hashed>, Self::Error> {
        let all = self.0.get(subject).into_iter().flatten();
        Ok(all.filter(|it| it.0.sequence > sequence).cloned().collect())
    }
}

impl CopiesAgree {
    pub(crate) fn new(sabotage: Option<Sabotage>) -> Self {
        Self {
            before: State::default(),
            followers: Vec::new(),
            shares: Vec::new(),
            events: Events::default(),
            sabotage,
        }
    }

    /// Checks every kind of copy after a command, whose events have led to `member`.
    pub(crate) fn applied(&mut self, member: &State, events: &[SealedEvent]) -> Verdict {
        let decode = |it: &SealedEvent| EventRecord::decode(&it.bytes).expect("it was encoded");
        let records: Vec<_> = events.iter().map(decode).collect();
        for (record, event) in records.iter().zip(events) {
            let of_subject = self.events.0.entry(record.subject.clone()).or_default();
            of_subject.push((record.clone(), event.hash));
        }
        if records.is_empty() {
            return Ok(());
        }
        let is_changed = |id: &NodeId| self.before.record(*id) != member.record(*id);
        let changed: Vec<_> = member.nodes().map(|it| it.id).filter(is_changed).collect();
        self.follow_shares(member, &records)?;
        if changed.is_empty() {
            return Ok(());
        }
        snapshot_and_backup(member)?;
        changed.into_iter().try_for_each(|id| {
            gained(member, id, self.sabotage)?;
            found(member, id)?;
            self.past(member, id)
        })
    }

    fn follow_shares(&mut self, member: &State, records: &[EventRecord]) -> Verdict {
        let before = std::mem::replace(&mut self.before, member.clone());
        let subjects: Vec<_> = records.iter().map(|it| it.subject.clone()).collect();
        let deltas = deltas(&before, member, &subjects, &self.followers);
        for (copy, delta) in self.shares.iter_mut().zip(deltas) {
            let gained = (!delta.gained.is_empty()).then(|| sent(&member.part(delta.gained)));
            let change = Change {
                forgotten: &delta.forgotten,
                events: delta.events.iter().map(|index| &records[*index]),
                gained: gained.as_ref(),
                tip: member.tip(),
            };
            copy.advance(change, |_, _| {}).map_err(|gap| Violation::new(NAME, gap.to_string()))?;
        }
        for conductor in member.conductors() {
            let follower = Follower { conductor: conductor.id.clone(), publishes: false };
            if !self.followers.contains(&follower) {
                self.shares.push(sent(&share(member, &follower)));
                self.followers.push(follower);
            }
        }
        for (follower, followed) in self.followers.iter().zip(&self.shares) {
            let fetched = sent(&share(member, follower));
            let owned = member.nodes().filter(|it| member.owner(it) == Some(&follower.conductor));
            for node in owned.chain(followed.nodes()).chain(fetched.nodes()) {
                same_for_conductor(
                    "a share that has followed its changes",
                    followed,
                    member,
                    node.id,
                )?;
                same_for_conductor("a share that was just fetched", &fetched, member, node.id)?;
            }
        }
        Ok(())
    }

    /// `node show --at`, with the newest revision.
    fn past(&self, member: &State, id: NodeId) -> Verdict {
        let Ok(past) = past::of_node(&self.events, member, id, member.tip().revision);
        let past = past.map_err(|it| Violation::new(NAME, format!("its past lacks {it}")))?.state;
        same("its past", &past.record(id), &member.record(id))?;
        let running =
            |state: &State| state.operations().running_on(id).cloned().collect::<Vec<_>>();
        same("its past operations", &running(&past), &running(member))
    }
}

fn sent(state: &State) -> State {
    State::decode(&encode(state)).expect("a state that was written can be read")
}

/// A node that moves to a conductor whose share has only the cluster.
fn gained(member: &State, id: NodeId, sabotage: Option<Sabotage>) -> Verdict {
    let ports = member.ports().of(id).map(|it| Subject::Port(it.id));
    let mut gained = sent(&member.part(ports.chain([Subject::Node(id)])));
    if sabotage == Some(Sabotage::GainedNodesLackPrivateParts) {
        let mut stored = serde_json::json!(gained);
        stored["records"][id.to_string()]["parts"].take();
        gained =
            State::decode(stored.to_string().as_bytes()).expect("a node can have no private parts");
    }
    let mut copy = member.part([Subject::Cluster]);
    let change = Change {
        forgotten: &[],
        events: std::iter::empty(),
        gained: Some(&gained),
        tip: member.tip(),
    };
    copy.advance(change, |_, _| {}).expect("there are no events, and so no gap");
    same_for_conductor("a gained node", &copy, member, id)
}

/// The values that `FindNode` sends as JSON.
fn found(member: &State, id: NodeId) -> Verdict {
    fn survives<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(it: &T) -> Verdict {
        let bytes = serde_json::to_vec(it).expect("it is plain data");
        same("a node that was looked up", &serde_json::from_slice(&bytes).ok().as_ref(), &Some(it))
    }
    member.node(id).map_or(Ok(()), survives)?;
    survives(member.url_secrets(id))
}

/// A backup has the state in the form of a snapshot, and a restore then holds every node.
fn snapshot_and_backup(member: &State) -> Verdict {
    let same_nodes = |copy_name, copy: &State, original: &State| {
        let mut ids = original.nodes().chain(copy.nodes()).map(|it| it.id);
        ids.try_for_each(|id| same(copy_name, &copy.record(id), &original.record(id)))
    };
    let (mut copy, mut original) = (sent(member), member.clone());
    same_nodes("a snapshot", &copy, &original)?;
    for state in [&mut copy, &mut original] {
        state.restore(RestorationId::new(Uuid::nil()), state.tip().revision, member.now(), "");
    }
    same_nodes("a restored backup", &sent(&copy), &original)
}

fn same_for_conductor(copy_name: &str, copy: &State, member: &State, id: NodeId) -> Verdict {
    same(copy_name, &copy.record(id), &member.record(id).map(|it| it.without_hashes()).as_ref())?;
    let ports = |state: &State| state.ports().of(id).cloned().collect::<Vec<_>>();
    same(copy_name, &ports(copy), &ports(member))
}

/// The message has the first line in which the two differ.
fn same<T: PartialEq + std::fmt::Debug>(copy_name: &str, copy: &T, original: &T) -> Verdict {
    if copy == original {
        return Ok(());
    }
    let (copy, original) = (format!("{copy:#?}"), format!("{original:#?}"));
    let mut lines = copy.lines().map(str::trim).zip(original.lines().map(str::trim));
    let (found, expected) = lines.find(|(one, other)| one != other).unwrap_or_default();
    Err(Violation::new(NAME, format!("{copy_name} has `{found}`, the member `{expected}`")))
}
