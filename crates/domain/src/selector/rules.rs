//! Evaluates selectors, for lists, watches and allocations.

use std::borrow::Cow;

use crate::inspection::Inventory;
use crate::machine::State;
use crate::node::Node;
use crate::selector::matching::values_of;
use crate::selector::{Field, NodeKey, Requirement, Selector};

impl State {
    /// Whether the node meets all requirements of the selector.
    #[must_use]
    pub fn selects(&self, selector: &Selector, node: &Node) -> bool {
        selector.requirements.iter().all(|it| self.meets(it, node))
    }

    pub(crate) fn meets(&self, requirement: &Requirement, node: &Node) -> bool {
        requirement.holds(&node.spec.extra, |field| self.values_of_field(field, node))
    }

    /// The node's values for a key. Only traits, alerts and lists in `extra`, have several. An empty text
    /// is no value.
    #[must_use]
    pub fn values_of<'a>(&self, key: &NodeKey, node: &'a Node) -> Vec<Cow<'a, str>> {
        values_of(key, &node.spec.extra, |field| self.values_of_field(field, node))
    }

    fn values_of_field<'a>(&self, field: Field, node: &'a Node) -> Vec<Cow<'a, str>> {
        fn displayed<'a>(value: Option<impl ToString>) -> Vec<Cow<'a, str>> {
            value.iter().map(|it| it.to_string().into()).collect()
        }
        let spec = &node.spec;
        let flag = |is_set: bool| if is_set { "true" } else { "false" };
        let text = match field {
            Field::Trait => return spec.traits.iter().map(|it| it.as_str().into()).collect(),
            Field::Conductor => return displayed(self.owner(node)),
            Field::ParentNode => return displayed(spec.parent_node),
            Field::Chassis => return displayed(spec.chassis),
            Field::Alert => return node.machine.alerts.keys().map(Cow::from).collect(),
            Field::Gpus => return displayed(node.inventory.as_deref().map(Inventory::gpu_count)),
            Field::Allocation => {
                return displayed(node.allocation.map(|id| self.allocation_label(id)));
            }
            Field::Group => {
                let membership = self.place_in_group(node).and_then(|it| it.membership.as_ref());
                return displayed(membership.map(|membership| &membership.group));
            }
            Field::Availability => self.availability(node).into_str(),
            Field::Tenant => spec.tenant(),
            Field::State => node.provision.state.into_str(),
            Field::Name => node.name.as_ref().map_or("", |it| it.as_str()),
            Field::Driver => &spec.driver,
            Field::ResourceClass => &spec.resource_class,
            Field::ConductorGroup => &spec.conductor_group,
            Field::Owner => &spec.owner,
            Field::Lessee => &spec.lessee,
            Field::Shard => &spec.shard,
            Field::Fault => node.fault.map_or("", |it| it.into_str()),
            Field::Health => node.health().map_or("", |it| it.into_str()),
            Field::Drift => self.drift(node).map_or("", |it| it.into_str()),
            Field::Maintenance => flag(node.maintenance.is_some()),
            Field::Protected => flag(spec.protected.is_some()),
            Field::Retired => flag(spec.retired.is_some()),
            Field::Allocated => flag(node.allocation.is_some()),
            Field::ObserveOnly => flag(self.is_observe_only(spec)),
            Field::Failed => flag(node.has_failed()),
        };
        vec![text.into()]
    }
}
