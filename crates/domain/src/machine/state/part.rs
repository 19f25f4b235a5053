//! Shares: partial states with only some subjects, and the changes that keep them current.

use crate::machine::{Event, EventRecord, State, Subject, Tip};
use crate::model::{EventHash, Invalid};
use crate::node::Node;
use crate::resource::fold::copy_entry;

/// A [`Delta`](crate::conductor::queries::Delta) with its content.
#[derive(Debug)]
pub struct Change<'a, E> {
    /// Subjects that have left the share.
    pub forgotten: &'a [Subject],
    /// Events in order of revision.
    pub events: E,
    /// Subjects that have entered the share, as they are at `tip`.
    pub gained: Option<&'a State>,
    /// The newest event of the whole state.
    pub tip: Tip,
}

/// An event that does not follow the last one of its subject. The share must be fetched again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("event {sequence} of {subject} does not follow version {version}")]
pub struct Gap {
    subject: Subject,
    sequence: u64,
    version: u64,
}

impl State {
    /// A state with only these subjects.
    #[must_use]
    pub fn part(&self, subjects: impl IntoIterator<Item = Subject>) -> Self {
        let mut part = Self { tip: self.tip, now: self.now, ..Self::default() };
        part.copy_all(self, subjects);
        part
    }

    /// The node that an order's events are about, and a state with only that node after them.
    pub(crate) fn dry_run(&self, events: &[(Subject, Event)]) -> Result<(&Node, Self), Invalid> {
        let no_order = || Invalid::new("action", "", "is not an operation on a node");
        let Some((subject @ Subject::Node(id), _)) = events.first() else { return Err(no_order()) };
        let mut after = self.part([Subject::Cluster, subject.clone()]);
        // The cleaning that follows an undeployment can have a runbook.
        after.templates = self.templates.clone();
        for (_, event) in events.iter().filter(|(other, _)| other == subject) {
            after.suppose(subject.clone(), event.clone());
        }
        let before = self.node(*id).filter(|_| after.node(*id).is_some()).ok_or_else(no_order)?;
        Ok((before, after))
    }

    /// Applies a change to a share. `observe` sees the state after each event.
    ///
    /// # Errors
    /// [`Gap`]. The share is then incomplete, and its tip has not moved.
    pub fn advance<'a>(
        &mut self,
        change: Change<'a, impl Iterator<Item = &'a EventRecord>>,
        mut observe: impl FnMut(&Self, &EventRecord),
    ) -> Result<(), Gap> {
        if !change.forgotten.is_empty() {
            self.copy_all(&Self::default(), change.forgotten.iter().cloned());
        }
        for record in change.events {
            let version = self.version_of(&record.subject);
            // A share does not know how far the history of a forgotten allocation has gone.
            let is_reused = version == 0 && matches!(record.event, Event::AllocationCreated { .. });
            if record.sequence != version + 1 && !is_reused {
                return Err(Gap {
                    subject: record.subject.clone(),
                    sequence: record.sequence,
                    version,
                });
            }
            self.now = self.now.max(record.at);
            self.fold(record, EventHash::default());
            observe(self, record);
        }
        if let Some(gained) = change.gained {
            self.copy_all(
                gained,
                gained.subjects().filter(|subject| gained.version_of(subject) > 0),
            );
        }
        self.forgotten_allocations.clear();
        self.tip = change.tip;
        Ok(())
    }

    /// Copies each subject from `source`, or removes it if `source` lacks it.
    fn copy_all(&mut self, source: &Self, subjects: impl IntoIterator<Item = Subject>) {
        let mut has_conductors = false;
        for subject in subjects {
            has_conductors |= matches!(subject, Subject::Conductor(_));
            self.copy(source, subject);
        }
        if has_conductors {
            self.rebuild_rings();
        }
    }

    /// Of the derived indexes, only the rings and those of ports and networks are kept: conductors read no
    /// others.
    fn copy(&mut self, source: &Self, subject: Subject) {
        match subject {
            Subject::Cluster => {
                self.cluster_id = source.cluster_id;
                self.cluster_version = source.cluster_version;
                self.converted_at = source.converted_at;
                self.cleaning = source.cleaning;
                self.automated_clean = source.automated_clean;
                self.restored = source.restored;
                self.site = source.site.clone();
            }
            Subject::Node(id) => {
                match source.records.get(&id) {
                    Some(record) => self.records.insert(id, record.without_hashes()),
                    None => self.records.remove(&id),
                };
                copy_entry(&mut self.deleted_nodes, &source.deleted_nodes, id);
                crate::network::rules::index::renew(self, id);
            }
            Subject::Allocation(id) => {
                copy_entry(&mut self.allocations, &source.allocations, id);
                copy_entry(&mut self.deleted_allocations, &source.deleted_allocations, id);
            }
            Subject::Rollout(id) => {
                copy_entry(&mut self.rollouts, &source.rollouts, id);
                copy_entry(&mut self.forgotten_rollouts, &source.forgotten_rollouts, id);
            }
            Subject::Conductor(id) => {
                copy_entry(
                    &mut self.forgotten_conductors,
                    &source.forgotten_conductors,
                    id.clone(),
                );
                copy_entry(&mut self.conductors, &source.conductors, id);
            }
            Subject::Port(id) => self.ports.copy(&source.ports, id),
            Subject::Portgroup(id) => self.portgroups.copy(&source.portgroups, id),
            Subject::VolumeTarget(id) => self.volume_targets.copy(&source.volume_targets, id),
            Subject::VolumeConnector(id) => {
                self.volume_connectors.copy(&source.volume_connectors, id)
            }
            Subject::Chassis(id) => self.chassis.copy(&source.chassis, id),
            Subject::Template(id) => self.templates.copy(&source.templates, id),
            Subject::InspectionRule(id) => self.inspection_rules.copy(&source.inspection_rules, id),
        }
    }
}
