//! The conditions that a node must meet to be allocated. One list both chooses the nodes and
//! explains a shortage.

use std::collections::BTreeSet;

use crate::allocation::{AddressRange, AllocationSpec, Placement, Shortage};
use crate::machine::State;
use crate::machine::decide::guards::known;
use crate::model::RequestError;
use crate::model::ids::NodeId;
use crate::node::{Node, ProvisionState, Trait};
use crate::selector::{NodeKey, Requirement};
use crate::site::settings::EXCLUDE_CRITICAL;

pub(super) enum Condition<'a> {
    Owner,
    Candidate(BTreeSet<NodeId>),
    ResourceClass,
    Trait(&'a Trait),
    Selector(&'a Requirement),
    /// The node has one value for the key of `same` or `spread`.
    HasKey(&'a NodeKey),
    /// The node has a port for an address of the range.
    HasPort(&'a AddressRange),
    Unallocated,
    NotRetired,
    Available,
    NoMaintenance,
    NoHold,
    Cleaned,
    NoDuplicate,
    Controlled,
    Healthy,
}

/// A request for nodes, against a state.
pub(super) struct Search<'a> {
    pub(super) state: &'a State,
    pub(super) spec: &'a AllocationSpec,
    /// Set for a project's request, whose errors must not count other projects' nodes.
    pub(super) own_nodes_only: bool,
    /// The conditions on the kind of machine. Waiting does not help with these, so they come first.
    requested: Vec<Condition<'a>>,
    /// The conditions on a machine's present state.
    current: Vec<Condition<'a>>,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        state: &'a State,
        spec: &'a AllocationSpec,
        placement: &'a Placement,
        own_nodes_only: bool,
    ) -> Result<Self, RequestError> {
        let mut requested = Vec::new();
        if !spec.candidate_nodes.is_empty() {
            let ids = spec.candidate_nodes.iter().map(|id| Ok(known(state, *id)?.id));
            requested.push(Condition::Candidate(ids.collect::<Result<_, RequestError>>()?));
        }
        requested.extend((!spec.resource_class.is_empty()).then_some(Condition::ResourceClass));
        requested.extend(spec.traits.iter().map(Condition::Trait));
        requested.extend(placement.selector.requirements.iter().map(Condition::Selector));
        requested.push(Condition::Owner);
        requested.extend(placement.same.iter().chain(&placement.spread).map(Condition::HasKey));
        let current = vec![
            Condition::Unallocated,
            Condition::NotRetired,
            Condition::Available,
            Condition::NoMaintenance,
            Condition::NoHold,
            Condition::Cleaned,
            Condition::NoDuplicate,
            Condition::Controlled,
            Condition::Healthy,
        ];
        Ok(Self { state, spec, own_nodes_only, requested, current })
    }

    /// The same search, for nodes that are to get an address of the range.
    pub(super) fn with_port_for(mut self, range: Option<&'a AddressRange>) -> Self {
        self.requested.extend(range.map(Condition::HasPort));
        self
    }

    /// The nodes that meet all conditions, each once, in order of preference: the one with the
    /// allocation's name, and then the candidates, or else those that have been available longest.
    /// Of the latter, those that need a full erasure for this owner come last.
    pub(super) fn eligible(&self) -> impl Iterator<Item = &'a Node> {
        let Self { state, spec, .. } = *self;
        let needs_erasure = move |node: &Node| state.needs_erasure_for(node, &spec.owner);
        let others: Box<dyn Iterator<Item = &Node>> = if !spec.candidate_nodes.is_empty() {
            Box::new(spec.candidate_nodes.iter().filter_map(|id| state.node(*id)))
        } else if !spec.resource_class.is_empty() {
            let offered = move |erases| {
                state.offered(&spec.resource_class).filter(move |it| needs_erasure(it) == erases)
            };
            Box::new(offered(false).chain(offered(true)))
        } else {
            let mut offered: Vec<_> = state.nodes().filter(|it| it.is_offered()).collect();
            offered.sort_by_cached_key(|it| (needs_erasure(it), it.provision.since, it.id));
            Box::new(offered.into_iter())
        };
        let named = spec.name.as_ref().and_then(|name| state.node_by_name(name));
        let mut seen = BTreeSet::new();
        let all = named.into_iter().chain(others);
        all.filter(move |node| self.first_unmet(node).is_none() && seen.insert(node.id))
    }

    /// The nodes of the requested kind, whether or not they are free now.
    pub(super) fn matching(&self) -> impl Iterator<Item = &'a Node> {
        self.state.nodes().filter(|node| self.requested.iter().all(|it| self.meets(it, node)))
    }

    pub(super) fn first_unmet(&self, node: &Node) -> Option<&Condition<'a>> {
        self.requested.iter().chain(&self.current).find(|it| !self.meets(it, node))
    }

    /// The first condition that leaves fewer than `needed` nodes, if any does.
    pub(super) fn shortage(&self, needed: usize) -> Option<Shortage> {
        let is_visible = |node: &&Node| {
            !self.own_nodes_only
                || [&node.spec.owner, &node.spec.lessee].contains(&&self.spec.owner)
        };
        let mut left: Vec<_> = self.state.nodes().filter(is_visible).collect();
        for condition in self.requested.iter().chain(&self.current) {
            let before = left.len();
            let excluded: Vec<_> = left.extract_if(.., |it| !self.meets(condition, it)).collect();
            if left.len() >= needed {
                continue;
            }
            let (name, demand) = self.describe(condition);
            let details = match excluded.first() {
                None => format!("a node must {demand}, and there are no others"),
                Some(node) if matches!(condition, Condition::Cleaned) => {
                    format!("node {} {}", node.label(), self.state.uncleaned_reason(node))
                }
                Some(node) => format!(
                    "a node must {demand}, which excludes {} of {before}, such as {}",
                    excluded.len(),
                    node.label()
                ),
            };
            return Some(Shortage { condition: name.into(), found: left.len(), needed, details });
        }
        None
    }

    fn meets(&self, condition: &Condition<'_>, node: &Node) -> bool {
        let Self { state, spec, .. } = self;
        match condition {
            Condition::Owner => {
                let tenant = node.spec.tenant();
                tenant == spec.owner || (tenant.is_empty() && !self.own_nodes_only)
            }
            Condition::Candidate(ids) => ids.contains(&node.id),
            Condition::ResourceClass => node.spec.resource_class == spec.resource_class,
            Condition::Trait(name) => node.spec.traits.contains(name),
            Condition::Selector(requirement) => state.meets(requirement, node),
            Condition::HasKey(key) => state.values_of(key, node).len() == 1,
            Condition::HasPort(range) => state.links_for(node, range).is_some(),
            Condition::NotRetired => node.spec.retired.is_none(),
            Condition::Unallocated => node.allocation.is_none(),
            Condition::Available => node.provision.state == ProvisionState::Available,
            Condition::NoMaintenance => node.maintenance.is_none(),
            Condition::NoHold => !state.is_held(node.id),
            Condition::Cleaned => !state.is_uncleaned_for(node, &spec.owner),
            Condition::NoDuplicate => state.duplicate(node.id).is_none(),
            Condition::Controlled => !state.is_observe_only(&node.spec),
            Condition::Healthy => state.unfit_by(node).is_none(),
        }
    }

    /// The condition's stable name, and the words that follow "a node must". Both are stored.
    fn describe(&self, condition: &Condition<'_>) -> (&'static str, String) {
        let AllocationSpec { owner, resource_class, .. } = self.spec;
        match condition {
            Condition::Owner if owner.is_empty() => {
                ("owner", "have no owner or lessee, unless the request names it as `owner`".into())
            }
            Condition::Owner => ("owner", format!("belong to no other project than `{owner}`")),
            Condition::Candidate(_) => ("candidate_nodes", "be among the candidates".into()),
            Condition::ResourceClass => {
                ("resource_class", format!("have the resource class `{resource_class}`"))
            }
            Condition::Trait(name) => ("traits", format!("have the trait {name}")),
            Condition::Selector(requirement) => ("selector", format!("match `{requirement}`")),
            Condition::HasKey(key) => ("placement_key", format!("have one value for `{key}`")),
            Condition::HasPort(range) => match range.physical_network.as_str() {
                "" => ("port", "have a port for its address".into()),
                network => ("port", format!("have a port on the physical network `{network}`")),
            },
            Condition::NotRetired => ("retired", "not be retired".into()),
            Condition::Unallocated => ("unallocated", "have no allocation".into()),
            Condition::Available => ("available", "be `available`".into()),
            Condition::NoMaintenance => ("maintenance", "not be in maintenance".into()),
            Condition::NoHold => {
                ("restore_hold", "not be held since a restore (`bessemer cluster holds`)".into())
            }
            Condition::Cleaned => ("cleaned", "be cleaned since its last tenant".into()),
            Condition::NoDuplicate => ("duplicate", "not be a duplicate of another".into()),
            Condition::Controlled => ("observe_only", "not be observe_only".into()),
            Condition::Healthy => {
                ("health", format!("have no critical alert (`{EXCLUDE_CRITICAL}`)"))
            }
        }
    }
}
