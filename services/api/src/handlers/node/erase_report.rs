//! Reads a node's erase reports: the last from the state, and earlier ones from the history.

use bessemer_domain::disk::erasure::ChainedReport;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::{RequestError, Revision, Subject};
use bessemer_proto::v1;
use bessemer_wire::erasure;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::handlers::event::filter;
use crate::handlers::ledger_error;
use crate::handlers::reference::NodeReference;

impl Api {
    pub(crate) async fn get_erase_report(
        &self,
        requester: &Requester,
        request: v1::GetEraseReportRequest,
    ) -> Result<v1::NodeEraseReport, RequestError> {
        let project = requester.who.project();
        let state = self.state(Freshness::Latest).await?;
        let id = match request.node.parse()? {
            // The history outlives a node.
            NodeReference::Id(id) if request.revision > 0 && project.is_none() => id,
            reference => {
                let node = reference.find_for(project, &state)?;
                node.id
            }
        };
        let mut found = state
            .last_erasure(id)
            .cloned()
            .filter(|it| [0, it.revision.0].contains(&request.revision));
        // A project learns nothing about the node's earlier users.
        if found.is_none() && request.revision > 0 && project.is_none() {
            found = self.earlier_report(id, request.revision)?;
        }
        let name = match request.revision {
            0 => request.node,
            revision => format!("{}@{revision}", request.node),
        };
        let mut report = erasure::to_proto(
            &found.ok_or_else(|| RequestError::not_found("erase report of node", &name))?,
        );
        report.node_id = id.to_string();
        report.cluster_id = state.cluster_id().map(|it| it.to_string()).unwrap_or_default();
        if project.is_some() {
            report.ordered_by.clear();
            report.previous_revision = 0;
        }
        Ok(report)
    }

    fn earlier_report(
        &self,
        node: NodeId,
        revision: u64,
    ) -> Result<Option<ChainedReport>, RequestError> {
        let stored =
            self.ledger.events_after(Revision(revision - 1), 1).map_err(ledger_error::loading)?;
        let Some(stored) = stored.first().filter(|it| it.revision.0 == revision) else {
            return Ok(None);
        };
        let record = filter::record(stored)?;
        let mut found =
            record.erase_report(stored.hash).filter(|_| record.subject == Subject::Node(node));
        found.iter_mut().for_each(|it| it.is_outdated = true);
        Ok(found)
    }
}
