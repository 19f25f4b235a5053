//! The condition of an order on its node's allocation.

use crate::machine::State;
use crate::model::ids::AllocationId;
use crate::model::node::Node;
use crate::model::order::{AllocationCondition, Terms};

impl State {
    /// The name of an allocation, or else its id.
    #[must_use]
    pub fn allocation_label(&self, id: AllocationId) -> String {
        let name = self.allocations.get(&id).and_then(|it| it.spec.name.as_ref());
        name.map_or_else(|| id.to_string(), ToString::to_string)
    }

    /// The reason why the node fails the condition of `terms`. Events store this text.
    pub(crate) fn check_allocation(&self, node: &Node, terms: &Terms) -> Result<(), String> {
        match (terms.allocation, node.allocation) {
            (Some(AllocationCondition::Unallocated), Some(own)) => {
                Err(format!("is allocated to {}", self.allocation_label(own)))
            }
            (Some(AllocationCondition::Is(wanted)), _)
                if !self.allocations.contains_key(&wanted) =>
            {
                Err("is not the node of the order's allocation, which does not exist".to_owned())
            }
            (Some(AllocationCondition::Is(wanted)), own) if own != Some(wanted) => {
                Err(format!("is not the node of allocation {}", self.allocation_label(wanted)))
            }
            _ => Ok(()),
        }
    }
}
