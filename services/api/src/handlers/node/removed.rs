//! Reports what a change of owner or lessee removes from a node, and what it leaves closed.

use bessemer_domain::State;
use bessemer_domain::disk::DiskPolicy;
use bessemer_domain::node::{FieldChange, Node, NodeSpec, ProvisionState};

use crate::handlers::project::View;

/// The names of a node's items that can end with a tenure.
pub(super) struct Holdings {
    names: Vec<String>,
    owner: String,
}

impl Holdings {
    /// The items that the caller sees, and that the changes alone would leave.
    pub(super) fn of(
        project: Option<&str>,
        state: &State,
        node: &Node,
        changes: &[FieldChange],
    ) -> Self {
        let view = View::new(project, state, node);
        let node = view.node();
        let mut spec = NodeSpec::clone(&node.spec);
        changes.iter().for_each(|change| change.apply(&mut None, &mut spec));
        let mut names = Vec::new();
        for (field, map) in [
            ("instance_info", &spec.instance_info),
            ("driver_info", &spec.driver_info),
            ("extra", &spec.extra),
        ] {
            names.extend(map.keys().map(|key| format!("{field}.{key}")));
        }
        names.extend((!spec.instance_name.is_empty()).then(|| "instance_name".to_owned()));
        names.extend(view.attachment().vifs.iter().map(|it| format!("VIF {}", it.id)));
        names.extend(node.allocation.map(|id| match project {
            Some(_) => format!("allocation {id}"),
            None => format!("allocation {}", state.allocation_label(id)),
        }));
        names.extend(node.management.keeps_medium().then(|| "the virtual medium".to_owned()));
        Self { names, owner: node.spec.owner.clone() }
    }

    /// The warnings for the node after the change.
    pub(super) fn warnings(
        mut self,
        project: Option<&str>,
        state: &State,
        node: &Node,
    ) -> Vec<String> {
        let kept = Self::of(project, state, node, &[]).names;
        self.names.retain(|it| !kept.contains(it));
        let removed = (!self.names.is_empty()).then(|| {
            format!(
                "the change of owner or lessee has removed {}; set again what the next project needs",
                self.names.join(", ")
            )
        });
        let tenant = node.spec.tenant();
        let is_closed = !tenant.is_empty()
            && node.provision.state != ProvisionState::Deleting
            && View::new(Some(tenant), state, node).hides_system();
        let closed = is_closed.then(|| {
            format!(
                "the node runs an earlier tenant's system, which {tenant} cannot use; undeploy it, \
                 or repeat the change with `bessemer node set --keep-system` to give it to {tenant}"
            )
        });
        let is_protected = DiskPolicy::of(&node.spec).is_ok_and(|it| it.protects_disks());
        let has_new_owner = !["", &node.spec.owner].contains(&self.owner.as_str());
        let uncleaned = (is_protected && has_new_owner && project.is_none()).then(|| {
            "properties.skip_block_devices has kept disks from cleaning, so they may hold the \
             previous owner's data; unless it goes with the node, unset that and clean the node"
                .to_owned()
        });
        let own = [removed, closed, uncleaned].into_iter().flatten();
        own.chain(state.tenure_warnings(node)).collect()
    }
}
