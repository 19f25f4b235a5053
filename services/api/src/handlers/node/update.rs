//! Updates a node's name and spec.

use std::sync::Arc;

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::{FieldChange, Node, NodeSpec};
use bessemer_domain::{CommandBody, ErrorKind, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::spec;

use super::removed::Holdings;
use super::{Api, Freshness, Requester, expected, known, order};
use crate::handlers::project::View;

/// The core records this field with the node's tenure, and not in its spec.
const AUTOMATIC_LESSEE: &str = "spec.automatic_lessee";

impl Api {
    pub(crate) async fn update_node(
        &self,
        requester: &Requester,
        request: v1::UpdateNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, mut request) = requester.identify("update_node", request)?;
        self.confirm_site().await?;
        self.fill_in(request.spec.get_or_insert_default());
        let project = requester.who.project();
        let depends_on_current = project.is_some() || spec::depends_on_current(&request);
        let sets_project = names(&request, "spec.owner") || names(&request, "spec.lessee");
        let freshness =
            if depends_on_current || sets_project { Freshness::Latest } else { Freshness::Any };
        let mut before = None;
        let node = self
            .mutate(caller, &request.node, freshness, |state, node| {
                // A mask must not stand for a value that the caller cannot read.
                let current = match depends_on_current {
                    true => View::new(project, state, known(state, node)?)
                        .node_with_settings()
                        .spec
                        .clone(),
                    false => Arc::default(),
                };
                let mut changes = self.field_changes(state, node, &request, &current)?;
                let mut expected_version = expected(request.version);
                if project.is_some() {
                    spec::check_destination(&request, &changes, &current)?;
                    if changes.iter().any(is_of_driver) {
                        expected_version =
                            Some(validated_version(known(state, node)?, request.version)?);
                    }
                }
                let changed = state.node(node).filter(|_| changes.iter().any(is_of_project));
                before = changed.map(|it| Holdings::of(project, state, it, &changes));
                changes.extend(automatic_lessee(&request).map(FieldChange::AutomaticLessee));
                Ok(CommandBody::UpdateNode { node, expected_version, changes })
            })
            .await?;
        let warnings =
            self.ledger.look(|state| Some(before?.warnings(project, state, state.node(node)?)));
        let mut warnings = warnings.unwrap_or_default();
        let written = request.update_mask.map(|it| it.paths).unwrap_or_default();
        warnings.extend(self.mistakes_of(requester, node, &written));
        Ok(order::with_warnings(self.committed_node(requester, node)?, warnings))
    }

    pub(super) fn field_changes(
        &self,
        state: &State,
        node: NodeId,
        request: &v1::UpdateNodeRequest,
        current: &NodeSpec,
    ) -> Result<Vec<FieldChange>, RequestError> {
        if names(request, AUTOMATIC_LESSEE) {
            let mut others = request.clone();
            let paths = &mut others.update_mask.get_or_insert_default().paths;
            paths.retain(|it| it != AUTOMATIC_LESSEE);
            return match paths.is_empty() {
                true => Ok(Vec::new()),
                false => self.field_changes(state, node, &others, current),
            };
        }
        let changes = spec::changes_from_proto(request, current)?;
        for change in &changes {
            if let FieldChange::DeployInterface(Some(interface)) = change
                && known(state, node)?.spec.deploy_interface != Some(*interface)
            {
                self.check_enabled("spec.deploy_interface", *interface)?;
            }
        }
        Ok(changes)
    }
}

fn names(request: &v1::UpdateNodeRequest, path: &str) -> bool {
    request.update_mask.iter().flat_map(|it| &it.paths).any(|it| it == path)
}

/// A client that replaces the whole spec may not know the field, and must not clear it.
fn automatic_lessee(request: &v1::UpdateNodeRequest) -> Option<bool> {
    let is_set = request.spec.as_ref()?.automatic_lessee;
    (names(request, AUTOMATIC_LESSEE) || (is_set && names(request, "spec"))).then_some(is_set)
}

const fn is_of_project(change: &FieldChange) -> bool {
    matches!(change, FieldChange::Owner(_) | FieldChange::Lessee(_))
}

/// Whether a change affects the BMC's connection settings or secrets.
const fn is_of_driver(change: &FieldChange) -> bool {
    matches!(
        change,
        FieldChange::Driver(_) | FieldChange::DriverInfo(_) | FieldChange::DriverInfoKey(..)
    )
}

/// The expected version for changes that were validated against the current node, so that no other
/// change can intervene. `version` is the caller's expected version, or 0 for any.
pub(super) fn validated_version(node: &Node, version: u64) -> Result<u64, RequestError> {
    // A future version could only be reached by an intervening change.
    if version > node.version {
        return Err(ErrorKind::VersionConflict {
            node: node.label(),
            expected: version,
            current: node.version,
        }
        .into());
    }
    Ok(expected(version).unwrap_or(node.version))
}
