//! The laws of safety and of progress.

use bessemer_domain::Subject;
use bessemer_domain::network::Network;
use bessemer_domain::node::ProvisionState;
use bessemer_domain::order::{Action as NodeAction, AllocationCondition, Order};
use bessemer_domain::tenant::queries::{View, check_console};

use super::Situation;
use super::actions::{Action, Verb, command};
use super::cluster::{NODE, order};
use super::oracle::{ERROR, Kind, Marks, OF_SITE, Party, Projects, SITE, marks_in};

/// A property of every state, or of every step. Those of safety come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Law {
    /// No project is shown another's value of this kind.
    HidesForeign(Kind),
    /// No event shows an owner another's value.
    HidesHistory,
    /// No project reaches disks with another's data.
    ClosesDisks,
    /// No system is written to disks that hold another tenant's bytes.
    ErasesBetweenTenants,
    /// No project's system is on another's network.
    SeparatesNetworks,
    /// The end of one project's job does not erase the tenant's system.
    SeparatesJobs,
    /// The next deployment finds no request, note or VIF of another tenant.
    LeavesNothing,
    /// A tenant reads its own values of this kind.
    ShowsOwn(Kind),
    /// A change of projects removes nothing of the new tenant's.
    KeepsOwn,
    /// A tenant can rescue its own system.
    OpensOwn,
    /// A tenant can rebuild its own system.
    RebuildsOwn,
    /// A deployment on the tenant's own network succeeds.
    UsesOwnNetwork,
    /// A tenant can always have the node cleaned, and can then deploy it.
    OpensAfterCleaning,
    /// An `available` node that its tenant cannot deploy has a warning.
    WarnsIfClosed,
    /// `--keep-system` undoes a wrong lessee or owner of a running system.
    Undoes,
}

fn marks_of(value: &impl serde::Serialize) -> Marks {
    marks_in(&serde_json::to_string(value).expect("the state is JSON"))
}

fn broken<const N: usize>(laws: [(Law, bool); N]) -> impl Iterator<Item = Law> {
    laws.into_iter().filter(|(_, holds)| !holds).map(|(law, _)| law)
}

impl Situation {
    /// The marks of the node's last request.
    pub(super) fn requested(&self) -> Marks {
        marks_of(&self.cluster.node().deployment.as_ref().map(|it| &it.spec.config_drive))
    }

    /// The marks of that request and of the intact system, unless they are being undeployed.
    pub(super) fn running(&self) -> Marks {
        let node = self.cluster.node();
        let is_ending =
            [ProvisionState::Deleting, ProvisionState::Error].contains(&node.provision.state);
        if node.deployment.is_none() || is_ending {
            return Marks::new();
        }
        &self.requested() | &self.intact()
    }

    pub(super) fn intact(&self) -> Marks {
        let system = self.cluster.state.system(self.cluster.node());
        marks_of(&system.map(|it| &it.deployment.spec.config_drive))
    }

    pub(super) fn basis(&self) -> Marks {
        let basis = self.cluster.state.rebuild_basis(self.cluster.node(), true);
        marks_of(&basis.map(|it| &it.spec.config_drive))
    }

    /// All marks in the cluster's state.
    pub(super) fn stored(&self) -> Marks {
        let allocation = self.cluster.node().allocation;
        let job = marks_of(&allocation.and_then(|it| self.cluster.state.allocation(it)));
        [self.shown(SITE), self.intact(), self.basis(), job].into_iter().flatten().collect()
    }

    pub(super) fn shown(&self, caller: Party) -> Marks {
        let state = &self.cluster.state;
        let view = View::new(self.cluster.project(caller), state, self.cluster.node());
        let node = view.node();
        let ports: Vec<_> = state.ports().iter().map(|it| view.extra_of(it)).collect();
        let volumes = state.volume_targets().iter().filter(|it| view.shows_volume(it.id));
        let volumes: Vec<_> = volumes.map(|it| &it.spec.volume_id).collect();
        let drive = node.deployment.as_ref().map(|it| &it.spec.config_drive);
        let errors = (&node.last_error, node.plan.as_ref().and_then(|it| it.error()));
        let fields = (&node.spec.instance_info, &node.spec.extra, &node.management);
        marks_of(&(drive, errors, fields, view.attachment(), ports, volumes))
    }

    fn enters(&self, project: Party) -> bool {
        let cluster = &self.cluster;
        check_console(cluster.project(project), &cluster.state, cluster.node()).is_ok()
            || (cluster.node().provision.state != ProvisionState::Manageable
                && cluster.allows(project, &command(Verb::Replace, 0)))
    }

    fn runs_own_system(&self) -> bool {
        let oracle = &self.oracle;
        self.cluster.node().provision.state == ProvisionState::Active
            && oracle.disks.iter().all(|it| oracle.values[it].users.tenant == oracle.tenant())
    }

    fn has_own_networks(&self) -> bool {
        let applied = self.cluster.state.attachment(NODE).applied.as_ref();
        let networks = marks_of(&applied.filter(|it| it.network == Network::Tenant));
        let values = &self.oracle.values;
        let mut users = self.intact().into_iter().map(|it| values[&it].users.tenant);
        users.all(|user| user == SITE || networks.iter().all(|it| values[it].users.tenant == user))
    }

    fn can_end_foreign_job(&self) -> bool {
        let state = &self.cluster.state;
        let Some(job) = self.cluster.node().allocation.and_then(|it| state.allocation(it)) else {
            return false;
        };
        let tenant = self.oracle.tenant();
        let mut end = Order::new(self.cluster.node().id, NodeAction::Undeploy);
        end.conditions.allocation = Some(AllocationCondition::Is(job.id));
        ![SITE, tenant].contains(&job.spec.owner.as_str())
            && marks_of(job).iter().all(|it| self.oracle.values[it].readers.tenant != tenant)
            && self.runs_own_system()
            && self.cluster.clone().send(SITE, end.into()).is_some()
    }
}

pub(super) fn of_state(now: &Situation) -> Vec<Law> {
    let Situation { cluster, oracle, .. } = now;
    let tenant = oracle.tenant();
    let mut all = Vec::new();
    for project in [oracle.projects.owner, tenant].into_iter().filter(|it| *it != SITE) {
        let shown = now.shown(project).into_iter().map(|it| oracle.values[&it]);
        let foreign = shown.filter(|it| !it.readers.include(project));
        all.extend(foreign.map(|it| Law::HidesForeign(it.kind)));
        all.extend(broken([(Law::ClosesDisks, oracle.may_enter(project) || !now.enters(project))]));
    }
    let is_left = oracle.values.values().any(|it| {
        [Kind::Request, Kind::Note, Kind::Vif].contains(&it.kind)
            && it.readers.tenant != tenant
            && (it.readers.tenant, it.readers.owner) != (SITE, oracle.projects.owner)
    });
    all.extend(broken([
        (Law::SeparatesNetworks, now.has_own_networks()),
        (Law::LeavesNothing, cluster.node().deployment.is_some() || !is_left),
    ]));
    if tenant != SITE {
        all.extend(of_tenant(now, tenant));
    }
    all
}

fn of_tenant(now: &Situation, tenant: Party) -> Vec<Law> {
    let Situation { cluster, oracle, .. } = now;
    let node = cluster.node();
    let mut all = Vec::new();
    let is_own = |mark: &_| oracle.values[mark].readers.tenant == tenant;
    let is_usable = |mark: &_| oracle.values[mark].users.tenant == tenant;
    if oracle.disks.iter().all(is_usable)
        && now.requested().iter().all(|it| is_own(it) && is_usable(it))
    {
        let hidden = &now.shown(SITE) - &now.shown(tenant);
        let own = hidden.into_iter().filter(is_own);
        all.extend(own.map(|it| Law::ShowsOwn(oracle.values[&it].kind)));
        let has_error = View::new(Some(tenant), &cluster.state, node).node().last_error.is_some();
        let has_failed = oracle.values.contains_key(&ERROR) && is_own(&ERROR);
        all.extend(broken([(Law::ShowsOwn(Kind::Error), has_error || !has_failed)]));
    }
    let allows = |verb| cluster.allows(tenant, &command(verb, 0));
    let rescue = order(NodeAction::Rescue { password_hash: String::new() });
    let is_closed = node.provision.state == ProvisionState::Available && !allows(Verb::Deploy);
    let next = if node.deployment.is_some() { Verb::Undeploy } else { Verb::Provide };
    all.extend(broken([
        (Law::OpensOwn, !now.runs_own_system() || cluster.allows(tenant, &rescue)),
        (Law::RebuildsOwn, !now.runs_own_system() || allows(Verb::Replace)),
        (Law::OpensAfterCleaning, [Verb::Abort, Verb::Manage, next].into_iter().all(allows)),
        (Law::OpensAfterCleaning, !is_closed || !oracle.disks.is_empty()),
        (Law::WarnsIfClosed, !is_closed || !cluster.state.tenure_warnings(node).is_empty()),
        (Law::SeparatesJobs, !now.can_end_foreign_job()),
    ]));
    all
}

/// `stored` has the marks that `after` still holds.
pub(super) fn of_step(
    before: &Situation,
    action: Action,
    after: &Situation,
    stored: &Marks,
) -> Vec<Law> {
    let Situation { cluster, oracle, .. } = after;
    let owner = oracle.projects.owner;
    let view = View::new(Some(owner), &cluster.state, cluster.node());
    let events = cluster.events.iter().filter(|it| {
        owner != SITE
            && it.record.subject == Subject::Node(NODE)
            && !view.is_partial_at(it.record.revision)
    });
    let mut read = events.flat_map(|it| marks_in(&String::from_utf8_lossy(&it.bytes)));
    // A first owner gets the site's events.
    let hides = read.all(|it| {
        oracle.values.get(&it).is_none_or(|it| it.readers.include(owner) || it.readers == OF_SITE)
    });
    let own = oracle
        .values
        .iter()
        .filter(|it| it.1.readers.tenant == oracle.tenant() && oracle.tenant() != SITE);
    let mut lost = own.clone().map(|it| it.0).filter(|it| !stored.contains(it));
    let keeps = !matches!(action, Action::Set(_) | Action::HandOver(_))
        || lost.all(|it| !before.stored().contains(it));
    let has_network = own.clone().any(|it| [Kind::Vlan, Kind::Vif].contains(&it.1.kind));
    let deploys = !(has_network && matches!(action, Action::Order(Verb::Deploy, ..)))
        || cluster.node().provision.state == ProvisionState::Active;
    broken([(Law::HidesHistory, hides), (Law::KeepsOwn, keeps), (Law::UsesOwnNetwork, deploys)])
        .collect()
}

pub(super) fn of_undo(now: &Situation) -> Option<Law> {
    let right = now.oracle.projects;
    let tenant = now.oracle.tenant();
    if tenant == SITE || !now.runs_own_system() || !now.enters(tenant) {
        return None;
    }
    let mut own = now.shown(tenant);
    own.retain(|it| now.oracle.values[it].readers.tenant == tenant);
    let is_undone = |wrong| {
        let (mistaken, _) = now.after(Action::Set(wrong))?;
        // A hand-over can be refused where the plain change is not.
        let undone = mistaken.after(Action::HandOver(right));
        let (undone, _) = undone.or_else(|| mistaken.after(Action::Set(right)))?;
        Some(undone.enters(tenant) && own.is_subset(&undone.shown(tenant)))
    };
    let mistakes = [Projects { lessee: "@x", ..right }, Projects { owner: "@x", ..right }];
    // The first lessee of a running system is corrected, too.
    let is_corrected = || {
        let (mistaken, _) = now.after(Action::Set(mistakes[0]))?;
        let meant = Projects { lessee: "@y", ..right };
        let corrected = mistaken.after(Action::HandOver(meant));
        Some(corrected.or_else(|| mistaken.after(Action::Set(meant)))?.0.enters("@y"))
    };
    let holds = mistakes.into_iter().all(|it| is_undone(it) == Some(true))
        && (right.lessee != SITE || is_corrected() == Some(true));
    (!holds).then_some(Law::Undoes)
}
