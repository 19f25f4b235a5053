//! The erasure rule: a machine serves a tenant only once its disks hold no other tenant's data.
//!
//! [`Item::Data`] names the tenures whose data the disks may hold. An erasure of metadata leaves it.
//!
//! | when | if the disks have another tenant's data |
//! |---|---|
//! | an automated cleaning | it runs `erase_devices` |
//! | a deployment to a free machine | it starts with `erase_devices` |
//! | the same, if the data is on a disk that was added after the cleaning | it fails, and the next cleaning erases that disk |
//! | a rebuild for a new tenant | it is refused |
//! | a project's console, medium or adoption | it is refused |

use std::collections::BTreeSet;

use crate::deployment::DeploymentSpec;
use crate::machine::State;
use crate::model::ids::{CommandId, PlanId};
use crate::model::{Cause, RequestError};
use crate::node::{Node, ProvisionState};
use crate::plan::{Plan, PlanKind};
use crate::tenant::{InheritedLabels, Item, Label, Party, Tenure};

/// An owner gets the site's data with the machine, as it gets the site's deployment.
fn is_foreign(data: &Tenure, user: &Tenure) -> bool {
    data.tenant != user.tenant && (data.tenant != Party::Site || user.is_lease())
}

impl State {
    /// The tenure that a system with this label serves. On an unleased node, that is the project of
    /// the instance or of the allocation.
    pub(crate) fn served(&self, node: &Node, system: &Tenure) -> Tenure {
        match self.customer_of(node).filter(|_| !system.is_lease()) {
            Some(customer) => Tenure { tenant: Party::named(customer), ..system.clone() },
            None => system.clone(),
        }
    }

    fn users_of_system(&self, node: &Node, id: CommandId) -> Label {
        let users = self.label(node, &Item::System(id)).iter().map(|it| self.served(node, it));
        Vec::from_iter(users).iter().collect()
    }

    /// The users of the node's deployment that the label of the disks lacks.
    pub(crate) fn unrecorded_users(&self, node: &Node) -> Vec<Tenure> {
        let users = self.deployments(node).last().map(|id| self.users_of_system(node, id));
        let data = self.label(node, &Item::Data);
        let is_new = |user: &&Tenure| data.iter().all(|it| it != *user);
        users.iter().flat_map(Label::iter).filter(is_new).cloned().collect()
    }

    /// Whether the node's deployment has the disks, so that their data goes with its system.
    pub(crate) fn occupies_disks(&self, node: &Node) -> bool {
        self.deployments(node).next().is_some() && self.unrecorded_users(node).is_empty()
    }

    /// Whether the node's deployment has failed on a machine that had no system.
    pub(crate) fn has_failed_to_install(&self, node: &Node) -> bool {
        node.provision.state == ProvisionState::DeployFailed && self.installs_first_system(node)
    }

    /// Whether the node has a deployment that has neither succeeded nor replaces a system.
    pub(crate) fn installs_first_system(&self, node: &Node) -> bool {
        node.deployment.is_some()
            && node.pending_deployment().is_none()
            && self.system(node).is_none()
            && !self.replaces_system(node)
    }

    /// A staged image counts, unless the deployment `spec` uses it.
    fn has_foreign_data(&self, node: &Node, user: &Tenure, spec: Option<&DeploymentSpec>) -> bool {
        let tenures = self.tenures(node);
        let staged = tenures.staged.iter().filter(|_| !spec.is_some_and(|it| node.has_staged(it)));
        tenures.label(&Item::Data).iter().chain(staged).any(|it| is_foreign(it, user))
    }

    /// False if the site has chosen to pass disks on without a full erasure.
    fn erases_between_tenants(&self, node: &Node) -> bool {
        self.cleaning.erases_between_tenants() && self.cleans_automatically(node)
    }

    /// Whether an automated cleaning erases all data, because the machine leaves its tenant.
    pub(crate) fn cleaning_changes_tenant(&self, node: &Node) -> bool {
        let tenure = Tenure::of(&node.spec);
        let next = match node.pending_deployment() {
            Some(_) => self.served(node, &tenure),
            None if self.has_automatic_lessee(node) => tenure.of_owner(),
            None => tenure,
        };
        let is_used =
            !self.label(node, &Item::Data).is_empty() || self.tenures(node).staged.is_some();
        self.erases_between_tenants(node)
            && (self.has_foreign_data(node, &next, None)
                || (is_used && node.spec.retired.is_some()))
    }

    /// Whether the node's running erasure is for another tenant, or for its retirement.
    #[must_use]
    pub fn erasure_changes_tenant(&self, node: &Node) -> bool {
        node.plan.as_ref().is_some_and(|plan| {
            plan.kind == PlanKind::Deploy
                || (plan.kind == PlanKind::Clean && self.cleaning_changes_tenant(node))
        })
    }

    /// Whether a deployment for this project would start with a full erasure. An empty name stands
    /// for the node's own tenant.
    pub(crate) fn needs_erasure_for(&self, node: &Node, project: &str) -> bool {
        let mut user = Tenure::of(&node.spec);
        if !user.is_lease() && !project.is_empty() {
            user.tenant = Party::named(project);
        }
        self.has_foreign_data(node, &user, None) && self.erases_between_tenants(node)
    }

    /// Whether the node's deployment is for a tenant that must not get the data of the owner or the site.
    pub(crate) fn withholds_owners_data(&self, node: &Node) -> bool {
        let Some(deployment) = node.deployment.as_ref() else { return false };
        self.users_of_system(node, deployment.id).iter().any(Tenure::is_lease)
            && self.erases_between_tenants(node)
    }

    /// Whether the disks hold data that the project may not read, and that awaits its erasure.
    pub(crate) fn awaits_erasure_for(&self, node: &Node, project: &str) -> bool {
        let is_own = |it: &Tenure| {
            it.admits(project) || (it.tenant == Party::Site && node.spec.owner == project)
        };
        let tenures = self.tenures(node);
        !tenures.label(&Item::Data).iter().chain(&tenures.staged).all(is_own)
            && (awaits_erasure(node)
                || !self.occupies_disks(node)
                || self.has_failed_to_install(node))
            && self.erases_between_tenants(node)
    }

    /// Whether the disks hold data of a project that has no part in a change from `old` to `new`.
    /// Data that the running plan will erase does not count, nor data over which `old` has
    /// since adopted or written a system.
    pub(crate) fn holds_data_of_third(&self, node: &Node, old: &Tenure, new: &Tenure) -> bool {
        let is_third = |data: &Tenure| match &data.tenant {
            Party::Project(name) => !old.admits(name) && !new.admits(name),
            Party::Site | Party::Unknown => false,
        };
        let data = self.label(node, &Item::Data);
        let is_erased_first = awaits_erasure(node) || node.pending_deployment().is_some();
        let is_taken_over = data.iter().any(|it| it.has_tenant_of(old));
        data.iter().any(is_third)
            && !is_erased_first
            && !is_taken_over
            && self.erases_between_tenants(node)
    }

    /// The plan of a deployment, which first erases the data of other tenants on a free machine.
    pub(crate) fn deploy_plan(&self, id: PlanId, node: &Node, spec: &DeploymentSpec) -> Plan {
        let spec = &spec.detected();
        let mut plan = Plan::deploy(id, spec);
        let users = match node.pending_deployment() {
            Some(pending) => self.users_of_system(node, pending.id),
            None => self.served(node, &Tenure::of(&node.spec)).into(),
        };
        let is_cleaning = node.current_step().is_some_and(|it| it.0.awaits_erasure());
        if spec.installs_system()
            && (is_free(self, node) || self.has_failed_to_install(node))
            && !is_cleaning
            && users.iter().any(|it| self.has_foreign_data(node, it, Some(spec)))
            && self.erases_between_tenants(node)
        {
            plan.erase_first();
        }
        plan
    }

    /// Whether the label of the data tells which instance's project the system has served. An
    /// adoption erases nothing, so the label may then also name a project that had the disks before.
    fn data_names_customer(&self, node: &Node) -> bool {
        let tenants = self.label(node, &Item::Data).iter().map(|it| &it.tenant);
        let is_mixed = BTreeSet::from_iter(tenants.filter(|it| **it != Party::Site)).len() > 1;
        self.customer_of(node).is_some()
            && !(is_mixed && self.system(node).is_some_and(|it| it.is_adopted))
    }

    /// Refuses a deployment in the place of another if it gives the disks to a new tenant. A rebuild
    /// erases no other disk, and only the caller knows whether their data should go with it.
    pub(crate) fn check_same_tenant(
        &self,
        node: &Node,
        labels: Option<&InheritedLabels>,
    ) -> Result<(), RequestError> {
        if is_free(self, node) || !self.cleans_automatically(node) {
            return Ok(());
        }
        let present = Label::from(Tenure::of(&node.spec));
        let inherited = labels.map(|it| &it.system).filter(|it| !it.is_empty());
        let systems = self.deployments(node).map(|id| self.label(node, &Item::System(id)));
        let mut known: Vec<_> = systems.flat_map(Label::iter).collect();
        // A lessee's system has all disks, whoever had them before its adoption.
        if !known.iter().any(|it| it.is_lease()) && self.data_names_customer(node) {
            known.extend(self.label(node, &Item::Data).iter());
        }
        // What is inherited from an ended lease does not make the instance that lessee's.
        let for_customer =
            present.iter().filter(|it| !it.is_lease() && self.customer_of(node).is_some());
        let users = inherited.unwrap_or(&present).iter().chain(for_customer);
        let mut users = users.map(|it| self.served(node, it));
        if users.all(|user| known.iter().any(|it| !is_foreign(it, &user))) {
            return Ok(());
        }
        let reason = "holds an earlier tenant's data, and a rebuild erases no other disk. Undeploy \
                      it first, or hand it over with its data by `node set --lessee NAME --keep-system`";
        Err(RequestError::of_node(&node.label(), Cause::NodeNotCleaned, reason))
    }
}

/// Whether the node's last plan, running or failed, has yet to erase all data.
pub(crate) fn awaits_erasure(node: &Node) -> bool {
    node.plan.as_ref().is_some_and(Plan::awaits_erasure)
}

/// Whether no system has had the disks since their cleaning.
fn is_free(state: &State, node: &Node) -> bool {
    node.deployment.is_none()
        || node.pending_deployment().is_some()
        || (node.provision.state == ProvisionState::DeployFailed && awaits_erasure(node))
        || (node.provision.state == ProvisionState::Error && !state.occupies_disks(node))
}
