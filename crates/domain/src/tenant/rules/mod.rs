//! The questions about a node's tenants that other rules ask.

pub(crate) mod erasure;
pub(crate) mod grants;
mod labels;
mod rebuild;

pub use self::rebuild::Derivation;
use crate::machine::State;
use crate::machine::record::Tenures;
use crate::model::ids::CommandId;
use crate::network::SWITCHPORT;
use crate::node::{Node, ProvisionState};
use crate::tenant::fold::{deployments, is_present, may_be_running};
use crate::tenant::{Item, Label, Tenure};

/// The origin of a deployment that is older than the node's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Inherited {
    /// The owner or an operator made it. The lessee may use the system.
    FromOwner,
    /// The system holds the data of another lessee, or of a former owner.
    FromLessee,
}

/// The share of a node's events at some revision that its owner reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Past {
    Hidden,
    /// The changes of state and power.
    Partial,
    Whole,
}

impl State {
    pub(crate) fn tenures(&self, node: &Node) -> &Tenures {
        &self.parts(node.id).tenures
    }

    pub(crate) fn label(&self, node: &Node, item: &Item) -> &Label {
        self.tenures(node).label(item)
    }

    /// The intact deployment that an order replaces, if any, and then the node's own.
    pub(crate) fn deployments<'a>(
        &'a self,
        node: &'a Node,
    ) -> impl Iterator<Item = CommandId> + Clone {
        deployments(node, self.storage(node.id).previous_deployment())
    }

    /// All recorded deployments, also those from which a rebuild would only inherit.
    pub(crate) fn requests(&self, node: &Node) -> impl Iterator<Item = CommandId> + use<> {
        self.parts(node.id).requests(node).into_iter().flatten()
    }

    /// All items of the node, except for its history.
    pub(crate) fn items(&self, node: &Node) -> Vec<Item> {
        let mut all = vec![
            Item::InstanceName,
            Item::Disks,
            Item::Data,
            Item::Preparation,
            Item::Plan,
            Item::Error,
            Item::Medium,
            Item::MediumRequest,
            Item::ManagementError,
            Item::Allocation,
        ];
        all.retain(|it| is_present(node, it));
        all.extend(node.spec.instance_info.keys().cloned().map(Item::InstanceInfo));
        all.extend(node.spec.extra.keys().cloned().map(Item::Extra));
        all.extend(self.requests(node).flat_map(|id| [Item::Deployment(id), Item::System(id)]));
        all.extend(self.attachment(node.id).vifs.iter().map(|it| Item::Vif(it.id.clone())));
        let ports = self.ports().of(node.id).filter(|it| it.spec.extra.contains_key(SWITCHPORT));
        all.extend(ports.map(|it| Item::Switchport(it.id)));
        all.extend(self.volume_targets().of(node.id).map(|it| Item::Volume(it.id)));
        all
    }

    /// The origin of the node's deployment, if that was not made for its present lessee.
    #[must_use]
    pub fn inherited(&self, node: &Node) -> Option<Inherited> {
        self.tenures(node).inherited(self, node)
    }

    /// The node with the data from before its current lease removed.
    #[must_use]
    pub fn since_handover(&self, node: &Node) -> Node {
        self.tenures(node).since_handover(self, node)
    }

    /// Whether another lessee's deployment has ended, and no cleaning has succeeded since.
    #[must_use]
    pub fn awaits_cleaning_for_lessee(&self, node: &Node) -> bool {
        self.tenures(node).awaits_cleaning(node)
    }

    /// Whether the node's lease ends with its deployment.
    #[must_use]
    pub fn has_automatic_lessee(&self, node: &Node) -> bool {
        self.tenures(node).automatic_lessee.as_ref() == Some(&node.spec.lessee)
    }

    /// Whether the node's allocation is a job of another project than its tenant.
    pub(crate) fn has_foreign_allocation(&self, node: &Node) -> bool {
        let holder = node.allocation.and_then(|id| self.allocation(id)).map(|it| &*it.spec.owner);
        holder.is_some_and(|it| !["", node.spec.tenant()].contains(&it))
            && !self.label(node, &Item::Allocation).belongs_to(&Tenure::of(&node.spec))
    }

    /// Whether the tenant's system was neither deployed in the tenure of the node's allocation, nor
    /// by an order that named it.
    pub(crate) fn has_stale_allocation(&self, node: &Node) -> bool {
        let allocation = self.label(node, &Item::Allocation);
        let is_later = |request: &Tenure| request.is_lease() && !allocation.belongs_to(request);
        let mut requests = self.deployments(node).map(|id| self.label(node, &Item::Deployment(id)));
        let holder = node.allocation.and_then(|id| self.allocation(id)).map(|it| &*it.spec.owner);
        match holder {
            Some("") => requests.any(|label| label.iter().any(is_later)),
            _ => self.has_foreign_allocation(node) && self.user_of(node) == node.spec.tenant(),
        }
    }

    /// The project for which an operator or a scheduler uses the node: the holder of an ownerless
    /// node's allocation, or the one that Nova has named. It need not be the node's tenant.
    pub(crate) fn customer_of<'a>(&'a self, node: &'a Node) -> Option<&'a str> {
        let allocation = node.allocation.filter(|_| node.spec.owner.is_empty());
        let holder = allocation.and_then(|id| self.allocation(id)).map(|it| &*it.spec.owner);
        holder.into_iter().chain(node.spec.instance_project()).find(|it| !it.is_empty())
    }

    /// The project whose system the node runs or is to run.
    pub(crate) fn user_of<'a>(&'a self, node: &'a Node) -> &'a str {
        let previous = self.storage(node.id).previous_deployment();
        let intact = previous.filter(|_| self.has_failed_before_writing(node));
        let deployment = intact.or(node.deployment.as_deref());
        let user = deployment.and_then(|it| self.tenures(node).user_of(it, node));
        user.unwrap_or_else(|| node.spec.tenant())
    }

    /// The project whose system is on the machine, if that is no longer the node's tenant.
    pub(crate) fn former_user(&self, node: &Node) -> Option<&str> {
        self.tenures(node).former_user(self, node)
    }

    /// Whether a project could not deploy the node before a cleaning.
    pub(crate) fn is_uncleaned_for(&self, node: &Node, project: &str) -> bool {
        !project.is_empty() && self.tenures(node).is_uncleaned_for(node, project)
    }

    /// Whether `provide` would leave the machine running from a tenant's data.
    pub(crate) fn needs_power_off(&self, node: &Node) -> bool {
        node.deployment.is_none()
            && may_be_running(node)
            && !crate::plan::rules::is_cleaned(self, node)
    }

    /// The reason for which an uncleaned node is refused, with the verbs that open it.
    pub(crate) fn uncleaned_reason(&self, node: &Node) -> String {
        let verb = match node.deployment {
            Some(_) => "undeploy",
            None if node.provision.state == ProvisionState::Available => "manage and provide",
            None => "provide",
        };
        let remedy = if self.needs_power_off(node) {
            format!("power it off, and then {verb} it")
        } else {
            format!("{verb} it first")
        };
        format!("has not been cleaned since an earlier tenant had it; {remedy}")
    }

    /// The obstacles that earlier tenants have left to the deployment of an unused node.
    #[must_use]
    pub fn tenure_warnings(&self, node: &Node) -> Vec<String> {
        let tenures = self.tenures(node);
        let is_deployed = self.node(node.id).is_none_or(|it| it.deployment.is_some());
        if tenures.is_empty() || is_deployed {
            return Vec::new();
        }
        let waits = tenures.awaits_cleaning(node) && !node.provision.state.is_transient();
        let cleaning = waits.then(|| format!("the node {}", self.uncleaned_reason(node)));
        let port = tenures.check_switchports(self, node).err().map(|it| it.message);
        cleaning.into_iter().chain(port).collect()
    }
}
