//! The access rule, applied to the labels of a node's items.

use std::sync::Arc;

use super::{Inherited, Past};
use crate::bmc::ManagementChange;
use crate::deployment::Deployment;
use crate::machine::State;
use crate::machine::record::Tenures;
use crate::model::{Problem, Reason, Revision};
use crate::network::rules::shared_vlans;
use crate::network::{Backend, Switchport, Vif};
use crate::node::Node;
use crate::tenant::fold::is_routine;
use crate::tenant::{Item, Label, Party, Tenure};

impl Tenures {
    /// The tenures of the data that is part of no deployment. An owner prepares the machine for
    /// all of its lessees, but not for the next owner.
    fn remains(&self, node: &Node) -> impl Iterator<Item = &Tenure> {
        let prepared = self.label(&Item::Preparation).iter();
        self.label(&Item::Disks)
            .iter()
            .chain(prepared.filter(|it| it.owner.name() != node.spec.owner))
    }

    /// Whether a network was set for another tenant than that of the node's system.
    fn is_foreign(&self, state: &State, node: &Node, network: &Item) -> bool {
        let user = state.user_of(node);
        let prepared = Tenure::of(&node.spec).prepared();
        self.label(network).iter().any(|it| it.tenant.name() != user && *it != prepared)
    }

    /// The node without the items whose labels fail the test.
    fn restricted(&self, state: &State, node: &Node, test: impl Fn(&Label) -> bool) -> Node {
        let shows = |item| test(self.label(&item));
        let mut seen = node.clone();
        let spec = Arc::make_mut(&mut seen.spec);
        spec.instance_info.retain(|key, _| shows(Item::InstanceInfo(key.clone())));
        spec.extra.retain(|key, _| shows(Item::Extra(key.clone())));
        if !shows(Item::InstanceName) {
            spec.instance_name.clear();
        }
        let has_system = state.deployments(node).all(|id| shows(Item::System(id)));
        if seen.deployment.take_if(|it| !(has_system && shows(Item::Deployment(it.id)))).is_some() {
            seen.allocation = None;
        }
        let has_failed = node.plan.as_ref().is_some_and(|it| it.error().is_some());
        let plan =
            seen.plan.take_if(|it| !shows(Item::Plan) && (has_failed || !is_routine(it.kind)));
        // A later error repeats that of the plan.
        seen.last_error.take_if(|_| !shows(Item::Error) || (has_failed && plan.is_some()));
        let management = &mut seen.management;
        management.virtual_media.take_if(|_| !shows(Item::Medium));
        management.failure.take_if(|_| !shows(Item::ManagementError));
        management.requests.retain(|it| {
            !matches!(it.change, ManagementChange::VirtualMedia(Some(_)))
                || shows(Item::MediumRequest)
        });
        seen
    }

    /// Whether the project may read, inherit or enter the item.
    pub(crate) fn admits(&self, node: &Node, project: &str, item: &Item) -> bool {
        if *item == Item::Disks {
            return self.remains(node).all(|it| it.admits(project));
        }
        self.label(item).admits(project)
    }

    /// The node without the items that the project may not read.
    pub(crate) fn seen_by(&self, state: &State, node: &Node, project: &str) -> Node {
        let mut seen = self.restricted(state, node, |it| it.admits(project));
        for alert in seen.machine.alerts.values_mut() {
            if alert.tenure.take_if(|tenure| !tenure.admits(project)).is_some() {
                alert.message.clear();
            }
        }
        seen
    }

    pub(crate) fn since_handover(&self, state: &State, node: &Node) -> Node {
        let current = Tenure::of(&node.spec);
        let is_prepared = |it: &Label| !current.is_lease() && it.belongs_to(&current.prepared());
        self.restricted(state, node, |it| it.belongs_to(&current) || is_prepared(it))
    }

    pub(crate) fn past(&self, owner: &str, revision: Revision) -> Past {
        self.history.past(owner, revision)
    }

    pub(crate) fn inherited(&self, state: &State, node: &Node) -> Option<Inherited> {
        let current = Tenure::of(&node.spec);
        let is_foreign = |item: fn(_) -> Item| {
            state.deployments(node).any(|id| !self.label(&item(id)).belongs_to(&current))
        };
        if is_foreign(Item::System) {
            return Some(Inherited::FromLessee);
        }
        is_foreign(Item::Deployment).then_some(Inherited::FromOwner)
    }

    /// The project whose system a deployment installs. `None` stands for the node's tenant.
    pub(crate) fn user_of(&self, deployment: &Deployment, node: &Node) -> Option<&str> {
        let mut users = self.label(&Item::System(deployment.id)).iter().map(|it| it.tenant.name());
        users.find(|it| *it != node.spec.tenant() && !node.is_staging())
    }

    pub(crate) fn former_user<'a>(&'a self, state: &'a State, node: &Node) -> Option<&'a str> {
        let previous = state.storage(node.id).previous_deployment();
        self.user_of(previous.or(node.deployment.as_deref())?, node)
    }

    /// Whether a project has left data on the disks that is part of no deployment.
    pub(crate) fn has_remains(&self, node: &Node) -> bool {
        self.remains(node).any(|it| *it != Tenure::SITE)
    }

    /// Whether such data is not the present tenant's.
    pub(crate) fn awaits_cleaning(&self, node: &Node) -> bool {
        self.remains(node).any(|it| it.tenant.name() != node.spec.tenant())
    }

    /// An operator allocates the site's own nodes for any project.
    pub(crate) fn is_uncleaned_for(&self, node: &Node, project: &str) -> bool {
        self.awaits_cleaning(node) && !self.remains(node).all(|it| it.admits(project))
    }

    /// Whether the VIF is not that of the system which the node is to run.
    pub(crate) fn is_left_over(&self, state: &State, node: &Node, vif: &Vif) -> bool {
        self.is_foreign(state, node, &Item::Vif(vif.id.clone()))
    }

    /// Checks that no port still has the setting of an earlier tenant. The tenant reads the message,
    /// so it does not name the VLAN.
    pub(crate) fn check_switchports(&self, state: &State, node: &Node) -> Result<(), Problem> {
        let applies = node.spec.network_backend() == Some(Backend::SwitchService);
        // The site may use any tenant's VLAN, but not on behalf of another project.
        let is_foreign = |item: Item| match Party::named(state.user_of(node)) {
            Party::Site => state.customer_of(node).is_some_and(|customer| {
                self.label(&item).iter().any(|it| it.tenant != Party::Site && !it.admits(customer))
            }),
            Party::Project(_) | Party::Unknown => self.is_foreign(state, node, &item),
        };
        for port in state.ports().of(node.id).filter(|_| applies) {
            if let Ok(Some(setting)) = Switchport::of(&port.spec)
                && is_foreign(Item::Switchport(port.id))
                && !shared_vlans(state).is_superset(&setting.vlans().collect())
            {
                let message = format!(
                    "port {address} has the VLAN of the node's previous tenant; an operator must \
                     set it again, to the same VLAN or another: bessemer port set {address} \
                     --switchport access/native_vlan=N",
                    address = port.spec.address
                );
                return Err(Problem { reason: Reason::NetworkOfAnother, message });
            }
        }
        Ok(())
    }
}
