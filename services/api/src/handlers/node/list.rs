//! Pages and selections of nodes.

use std::sync::Arc;

use bessemer_access::Who;
use bessemer_domain::fitness::queries::{Counts, count_by};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::node::queries::{check_selector, of_selector};
use bessemer_domain::selector::queries::Impact;
use bessemer_domain::selector::{NodeKey, Selector};
use bessemer_domain::{Cause, Invalid, RequestError, State};
use bessemer_proto::{message, v1};
use bessemer_secrets::has_unsealed;
use bessemer_wire::mask::CONFIG_DRIVE;
use bessemer_wire::{filter, redact};

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::handlers::{page, project};

/// The most keys by which nodes are counted.
const KEYS_MAX: usize = 8;

/// The optional parts of a listed node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shown {
    pub(crate) problems: bool,
    pub(crate) config_drive: bool,
}

/// `None` if the node has none.
fn without_config_drive(node: &Node) -> Option<Node> {
    let is_deployed = node.deployment.as_ref().is_some_and(|it| it.spec.config_drive.is_some());
    let is_requested = node.spec.instance_info.contains_key(CONFIG_DRIVE);
    let mut bare = (is_deployed || is_requested).then(|| node.clone())?;
    bare.deployment.iter_mut().for_each(|deployment| deployment.spec.config_drive = None);
    if is_requested {
        Arc::make_mut(&mut bare.spec).instance_info.remove(CONFIG_DRIVE);
    }
    Some(bare)
}

impl Api {
    pub(super) async fn node_page(
        &self,
        request: v1::ListNodesRequest,
        who: &Who,
    ) -> Result<v1::ListNodesResponse, RequestError> {
        let size = page::size(request.page_size);
        let after = page::after(&request.page_token)?.map(NodeId::new);
        let shown =
            Shown { problems: request.with_problems, config_drive: !request.without_config_drives };
        let filter = Filter::try_new(request.filter.unwrap_or_default())?;
        let state = self.state(Freshness::unless_stale_ok(request.stale_ok)).await?;
        let nodes = state
            .nodes_of(who.project(), after)
            .filter(|node| filter.matches(who.project(), &state, node))
            .map(|node| (node.id.as_uuid(), self.listed(who.project(), &state, node, shown)));
        let (nodes, next_page_token, revision) =
            page::fill_at(&state, &request.page_token, nodes, size);
        let history_id = history_id(&state);
        Ok(v1::ListNodesResponse {
            nodes,
            next_page_token,
            revision,
            history_id,
            selector_applied: filter.has_selector,
        })
    }

    pub(crate) async fn select_nodes(
        &self,
        requester: &Requester,
        request: v1::SelectNodesRequest,
    ) -> Result<v1::SelectNodesResponse, RequestError> {
        if request.selector.trim().is_empty() {
            return Err(
                Invalid::new("selector", "", "is required; ListNodes lists all nodes").into()
            );
        }
        let filter = Filter { selector: request.selector.parse()?, has_selector: true };
        let impact: Impact = request.action.parse()?;
        let unallocated = impact.skips_allocated(Some(&filter.selector));
        let project = requester.who.project();
        let state = self.state(Freshness::Latest).await?;
        let nodes = state
            .nodes_of(project, None)
            .filter(|node| filter.matches(project, &state, node))
            .map(|node| {
                let cause =
                    impact.skips(&state, node, Some(&filter.selector)).map_or("", Cause::as_str);
                message!(v1::SelectedNode {
                    id: node.id.to_string(),
                    label: node.label(),
                    skip_cause: cause.to_owned()
                })
            });
        let warnings = judge_selector(project, &state, &filter.selector, impact)?;
        Ok(message!(v1::SelectNodesResponse { nodes: nodes.collect(), unallocated, warnings }))
    }

    pub(crate) async fn count_nodes(
        &self,
        requester: &Requester,
        request: v1::CountNodesRequest,
    ) -> Result<v1::CountNodesResponse, RequestError> {
        if request.keys.len() > KEYS_MAX {
            return Err(Invalid::new("keys", "", format!("are more than {KEYS_MAX}")).into());
        }
        let keys = request.keys.iter().map(|key| key.parse::<NodeKey>());
        let keys = keys
            .collect::<Result<Vec<_>, _>>()
            .map_err(|it| Invalid { field: "keys".to_owned(), ..it })?;
        let filter = Filter::try_new(request.filter.unwrap_or_default())?;
        let (project, state) = (requester.who.project(), self.state(Freshness::Latest).await?);
        let nodes =
            state.nodes_of(project, None).filter(|node| filter.matches(project, &state, node));
        let seen = Vec::from_iter(nodes.map(|node| project::view(project, &state, node)));
        let rows = count_by(&state, seen.iter().map(|node| &**node), &keys);
        let row = |(values, [free, leased, unfit, other]): (Vec<String>, Counts)| {
            let shown =
                request.keys.iter().zip(values).map(|(key, it)| redact::value_of_key(key, &it));
            message!(v1::NodeCount { values: shown.collect(), free, leased, unfit, other })
        };
        Ok(message!(v1::CountNodesResponse { counts: rows.into_iter().map(row).collect() }))
    }

    pub(crate) fn listed(
        &self,
        project: Option<&str>,
        state: &State,
        node: &Node,
        shown: Shown,
    ) -> v1::Node {
        let bare = if shown.config_drive { None } else { without_config_drive(node) };
        let mut message = self.node_message_for(project, state, bare.as_ref().unwrap_or(node));
        if let Some(status) =
            message.status.as_mut().filter(|_| shown.problems && !project::is_lessee(project, node))
        {
            status.problems = self
                .problems(state, &project::View::new(project, state, node).node_with_settings());
            status.has_unsealed_secrets =
                [&node.spec.driver_info, &node.spec.instance_info].into_iter().any(has_unsealed);
        }
        message
    }
}

/// Compares a selector with the nodes as the caller sees them, and returns the warnings.
fn judge_selector(
    project: Option<&str>,
    state: &State,
    selector: &Selector,
    impact: Impact,
) -> Result<Vec<String>, Invalid> {
    let may_be_wrong =
        selector.requirements.iter().any(|it| it.is_negated || matches!(it.key, NodeKey::Extra(_)));
    let seen =
        state.nodes().take_while(|_| may_be_wrong).filter(|it| project::is_seen(project, it));
    let nodes =
        Vec::from_iter(seen.map(|it| project::View::new(project, state, it).node_with_settings()));
    let specs = Vec::from_iter(nodes.iter().map(|it| &*it.spec));
    if impact != Impact::Reads {
        let used = |key: &NodeKey| {
            nodes.iter().flat_map(|it| state.values_of(key, it)).map(String::from).collect()
        };
        check_selector(selector, &specs, used)?;
    }
    Ok(of_selector(selector, &specs))
}

/// A request's filter, with its fields added to its selector.
pub(super) struct Filter {
    selector: Selector,
    pub(super) has_selector: bool,
}

impl Filter {
    pub(super) fn try_new(wanted: v1::NodeFilter) -> Result<Self, Invalid> {
        let has_selector = !wanted.selector.is_empty();
        let selector = filter::to_selector(wanted).map_err(|it| it.under("filter"))?;
        Ok(Self { selector, has_selector })
    }

    /// A project cannot select by the notes of another.
    pub(super) fn matches(&self, project: Option<&str>, state: &State, node: &Node) -> bool {
        let seen = || {
            let spec = project::View::new(project, state, node).node_with_settings().spec.clone();
            Node { spec, ..node.clone() }
        };
        match project {
            Some(_) if !project::is_seen(project, node) => false,
            Some(_) if self.has_selector => state.selects(&self.selector, &seen()),
            _ => state.selects(&self.selector, node),
        }
    }
}

/// Identifies the history in which revisions count. A restore reuses revisions.
pub(crate) fn history_id(state: &State) -> String {
    let restoration = state.restored().map(|it| it.id.to_string());
    restoration.or_else(|| state.cluster_id().map(|it| it.to_string())).unwrap_or_default()
}
