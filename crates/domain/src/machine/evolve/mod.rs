//! Folds events into the state. Events are facts, so nothing is validated here.

mod clock;

use std::sync::Arc;

use uuid::Uuid;

use crate::machine::record::{NodeChange, NodeRecord};
use crate::machine::{Event, EventRecord, Restored, SealedEvent, State, Subject, Tip};
use crate::model::EventHash;
use crate::model::ids::{CommandId, NodeId};
use crate::network::rules::index;
use crate::site::{Credential, Phase};

/// A resource's spec after an event; `None` if the event deletes it.
macro_rules! spec_after {
    ($record:ident, $created:ident, $updated:ident) => {
        if let Event::$created { spec } | Event::$updated { spec } = &$record.event {
            Some(&**spec)
        } else {
            None
        }
    };
}

impl State {
    /// Folds a stored event. Used by replicas and to replay the history.
    ///
    /// # Panics
    /// If the event does not follow the tip, which is a bug in the caller.
    pub fn evolve(&mut self, sealed: &SealedEvent) {
        assert_eq!(
            sealed.record.revision,
            self.tip.revision.next(),
            "events must be folded in order"
        );
        self.evolve_subject(&sealed.record, sealed.hash);
        self.tip = Tip { revision: sealed.record.revision, hash: sealed.hash };
    }

    pub(crate) fn seal(
        &mut self,
        actor: &str,
        command_id: CommandId,
        subject: Subject,
        event: Event,
    ) -> SealedEvent {
        let record = self.next_record(actor, command_id, subject, event);
        let bytes = record.encode();
        let hash = self.tip.hash.chain(&bytes);
        let sealed = SealedEvent { record, bytes, hash };
        self.evolve(&sealed);
        sealed
    }

    /// Folds an event into a copy of the state that is only examined, and so needs no hashes.
    pub(crate) fn suppose(&mut self, subject: Subject, event: Event) {
        let record = self.next_record("", CommandId::new(Uuid::nil()), subject, event);
        self.evolve_subject(&record, self.tip.hash);
        self.tip.revision = record.revision;
    }

    fn next_record(
        &self,
        actor: &str,
        command_id: CommandId,
        subject: Subject,
        event: Event,
    ) -> EventRecord {
        EventRecord {
            revision: self.tip.revision.next(),
            sequence: self.version_of(&subject) + 1,
            subject,
            at: self.now,
            actor: actor.to_owned(),
            command_id,
            event,
        }
    }

    /// Folds an event into a read-only state that has only some subjects, and so no tip. A
    /// subject's events must come in order, from its first.
    pub fn evolve_subject(&mut self, record: &EventRecord, hash: EventHash) {
        self.now = self.now.max(record.at);
        self.fold_operations(record);
        self.fold_firmware(record);
        self.fold(record, hash);
    }

    pub(crate) fn fold(&mut self, record: &EventRecord, hash: EventHash) {
        match &record.subject {
            Subject::Cluster => self.fold_cluster(record),
            Subject::Node(id) => self.fold_node(*id, record, hash, NodeRecord::fold),
            Subject::Conductor(id) => self.fold_conductor(id, record),
            Subject::Allocation(id) => self.fold_allocation(*id, record),
            Subject::Port(id) => {
                self.ports.fold(*id, spec_after!(record, PortCreated, PortUpdated), record);
            }
            Subject::Portgroup(id) => {
                let spec = spec_after!(record, PortgroupCreated, PortgroupUpdated);
                self.portgroups.fold(*id, spec, record);
            }
            Subject::VolumeTarget(id) => {
                let spec = spec_after!(record, VolumeTargetCreated, VolumeTargetUpdated);
                self.volume_targets.fold(*id, spec, record);
            }
            Subject::VolumeConnector(id) => {
                let spec = spec_after!(record, VolumeConnectorCreated, VolumeConnectorUpdated);
                self.volume_connectors.fold(*id, spec, record);
            }
            Subject::Chassis(id) => {
                let spec = spec_after!(record, ChassisCreated, ChassisUpdated);
                self.chassis.fold(*id, spec, record);
            }
            Subject::Template(id) => {
                self.templates.fold(
                    *id,
                    spec_after!(record, TemplateCreated, TemplateUpdated),
                    record,
                );
                self.index_baseline(*id);
            }
            Subject::InspectionRule(id) => {
                let spec = spec_after!(record, InspectionRuleCreated, InspectionRuleUpdated);
                self.inspection_rules.fold(*id, spec, record);
            }
            Subject::Rollout(id) => self.fold_rollout(*id, record),
        }
    }

    fn fold_cluster(&mut self, record: &EventRecord) {
        if let Event::ClusterInitialised { cluster_id, .. } = &record.event {
            self.cluster_id = Some(*cluster_id);
        }
        if let Event::FeatureLevelRaised { .. } = record.event {
            self.converted_at = Some(record.revision);
        }
        if let Event::CleaningConfigured { policy } = &record.event {
            self.cleaning = *policy;
        }
        if let Event::ClusterRestored { restoration, from_revision } = &record.event {
            self.restored = Some(Restored { id: *restoration, from_revision: *from_revision });
            let ids: Vec<_> = self.records.keys().copied().collect();
            for id in ids {
                self.records[&id].mark_restored(record.at);
            }
            index::renew_all(self);
            // The hosts may have newer credentials, and a join token may have been used since.
            let site = Arc::make_mut(&mut self.site);
            if let Some(rotation) = site.rotations.get(&Credential::Authority)
                && rotation.phase == Phase::Complete
            {
                site.earlier_authority_rotation = Some(rotation.id.clone());
            }
            site.rotations.clear();
            site.join_tokens.clear();
        }
        if let Event::ClockCorrected { to } = record.event {
            self.set_time_back(to);
        }
        if let Event::AllocationsForgotten { allocations } = &record.event {
            self.forget_allocations(allocations);
        }
        if let Event::SiteChanged { change } = &record.event {
            Arc::make_mut(&mut self.site).fold(change);
        }
        if let Event::AutomatedCleanSet { enabled } = record.event {
            self.automated_clean = Some(enabled);
        }
        if let Event::HttpUrlChanged { conductor, url } = &record.event
            && let Some(conductor) = self.conductors.get_mut(conductor)
        {
            conductor.http_url.clone_from(url);
        }
        self.cluster_version = record.sequence;
    }

    /// Keeps the indexes current while `fold` changes the node's record.
    pub(crate) fn fold_node(
        &mut self,
        id: NodeId,
        record: &EventRecord,
        hash: EventHash,
        fold: impl FnOnce(&mut NodeRecord, &NodeChange<'_>),
    ) {
        let is_observe_only = if let Event::NodeUpdated { spec, .. } = &record.event {
            self.is_observe_only(spec)
        } else {
            self.node(id).is_some_and(|node| self.is_observe_only(&node.spec))
        };
        let Self { records, indexes, .. } = self;
        if let Event::NodeCreated { name, spec } = &record.event {
            let created = NodeRecord::new(id, name.clone(), Arc::clone(spec), record.at);
            indexes.add_node(&created.node);
            records.insert(id, created);
        }
        if matches!(record.event, Event::NodeDeleted {}) {
            if let Some(deleted) = records.remove(&id) {
                indexes.remove_node(&deleted.node);
                indexes.mark_duplicate(id, deleted.holder(), None);
            }
            self.deleted_nodes.insert(id, record.sequence);
            return index::renew(self, id);
        }
        let known = records.get_mut(&id).expect("a node's first event creates it");
        let node = &known.node;
        if let Event::NodeUpdated { name, spec } = &record.event {
            indexes.rename(id, node.name.as_ref(), name.as_ref());
            indexes.adopt(id, node.spec.parent_node, spec.parent_node);
            indexes.update_bmc(id, Some(&node.spec), Some(spec));
            indexes.update_projects(id, Some(&node.spec), Some(spec));
        }
        if let Event::ProvisionStateChanged { to, .. } = &record.event {
            indexes.recount(Some(node.provision.state), Some(*to));
        }
        if let Event::DuplicateChanged { duplicate } = &record.event {
            indexes.mark_duplicate(id, known.holder(), duplicate.as_ref().map(|it| it.of));
        }
        let may_change_uuid = matches!(
            record.event,
            Event::NodeUpdated { .. }
                | Event::IdentityRecorded { .. }
                | Event::MachineAccepted { .. }
                | Event::MachineMoved { .. }
        );
        let old_uuid = may_change_uuid.then(|| node.system_uuid());
        if matches!(record.event, Event::NodeTimesCorrected {}) {
            clock::correct_node(Arc::make_mut(&mut known.node), record.at);
        }
        fold(known, &NodeChange { record, hash, is_observe_only });
        if let Some(old_uuid) = old_uuid {
            indexes.identify(id, old_uuid, known.node.system_uuid());
        }
        indexes.offer(id, known.node.offer_key());
        index::renew(self, id);
    }
}
