//! The events that a project reads: those of the nodes that it owns, and the changes of state and
//! power of those that it leases, from the start of the lease.

use std::collections::HashMap;

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::{Event, RequestError, Revision, State, Subject};
use bessemer_ledger::Ledger;
use bessemer_proto::v1;

use super::{View, is_lessee, is_seen};
use crate::handlers::event::filter;
use crate::handlers::ledger_error;
use crate::handlers::reference::NodeReference;

/// These say nothing of a deployment or of the node's settings.
const LESSEE_TYPES: [&str; 5] = [
    "node.provision_state_changed",
    "node.power_requested",
    "node.power_changed",
    "node.maintenance_set",
    "node.maintenance_cleared",
];

/// These name other projects.
const LABEL_TYPES: [&str; 2] = ["node.labelled", "node.handed_over"];

const BATCH: usize = 1000;

/// Selects the events of one request or stream.
pub(crate) struct ProjectEvents {
    ledger: Ledger,
    project: Option<String>,
    leases: HashMap<NodeId, Lease>,
}

/// A lease, as far as the node's history has been read.
#[derive(Default)]
struct Lease {
    /// The sequence number of the last event read.
    sequence: u64,
    /// The first revision of the lease. `None` if no retained event has a lessee.
    start: Option<u64>,
}

impl ProjectEvents {
    /// Refuses a filter for another project's node as for a node that does not exist.
    pub(crate) fn try_new(
        project: Option<&str>,
        ledger: &Ledger,
        state: &State,
        wanted: Option<&v1::EventFilter>,
    ) -> Result<Self, RequestError> {
        if let Some(wanted) = wanted.filter(|_| project.is_some()) {
            if !wanted.node.is_empty() {
                wanted.node.parse::<NodeReference>()?.find_for(project, state)?;
            }
            if let Ok(Subject::Node(id)) = wanted.subject.parse() {
                NodeReference::Id(id).find_for(project, state)?;
            }
        }
        Ok(Self {
            ledger: ledger.clone(),
            project: project.map(str::to_owned),
            leases: HashMap::new(),
        })
    }

    /// Whether the caller may read the event, by the node's owner and lessee as they are now.
    pub(crate) fn shows(&mut self, event: &v1::Event) -> Result<bool, RequestError> {
        if self.project.is_none() {
            return Ok(true);
        }
        let Ok(Subject::Node(id)) = event.subject.parse() else { return Ok(false) };
        self.shows_of_node(id, &event.r#type, Revision(event.revision))
    }

    /// [`Self::shows`] for a node's event of this type.
    pub(crate) fn shows_of_node(
        &mut self,
        id: NodeId,
        kind: &str,
        revision: Revision,
    ) -> Result<bool, RequestError> {
        let project @ Some(_) = self.project.as_deref() else { return Ok(true) };
        let lease_version = self.ledger.look(|state| {
            let node = state.node(id).filter(|node| is_seen(project, node))?;
            let view = View::new(project, state, node);
            let is_restricted = LABEL_TYPES.contains(&kind) || view.is_partial_at(revision);
            if is_restricted && !LESSEE_TYPES.contains(&kind) {
                return None;
            }
            let is_leased = is_lessee(project, node);
            (is_leased || !view.is_of_earlier_owner(revision))
                .then_some(is_leased.then_some(node.version))
        });
        match lease_version {
            None => Ok(false),
            Some(None) => Ok(true),
            Some(Some(version)) => Ok(revision.0 >= self.lease_start(id, version)?),
        }
    }

    fn lease_start(&mut self, node: NodeId, version: u64) -> Result<u64, RequestError> {
        let lease = self.leases.entry(node).or_default();
        while lease.sequence < version {
            let batch =
                self.ledger.subject_events_after(&Subject::Node(node), lease.sequence, BATCH);
            let batch = batch.map_err(ledger_error::loading)?;
            if batch.is_empty() {
                break;
            }
            for stored in &batch {
                let record = filter::record(stored)?;
                lease.sequence = record.sequence;
                if let Event::NodeCreated { spec, .. } | Event::NodeUpdated { spec, .. } =
                    record.event
                {
                    let start = lease.start.unwrap_or(u64::MAX).min(record.revision.0);
                    let is_leased = self.project.as_ref() == Some(&spec.lessee);
                    lease.start = Some(if is_leased { start } else { u64::MAX });
                }
            }
        }
        Ok(lease.start.unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use strum::VariantNames;

    use super::*;

    #[test]
    fn listed_types_exist() {
        assert!(LESSEE_TYPES.iter().chain(&LABEL_TYPES).all(|name| Event::VARIANTS.contains(name)));
    }
}
