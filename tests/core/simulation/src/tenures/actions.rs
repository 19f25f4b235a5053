//! The actions of operators, projects and the machine, and their effects on the oracle.

use bessemer_domain::CommandBody;
use bessemer_domain::allocation::AllocationSpec;
use bessemer_domain::bmc::{ManagementChange, PowerState, PowerTarget};
use bessemer_domain::deployment::{ConfigDrive, DeploymentSpec};
use bessemer_domain::model::JsonMap;
use bessemer_domain::network::Vif;
use bessemer_domain::network::port::PortChange;
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::{Action as NodeAction, DeployOrder, Order, Part};
use bessemer_domain::plan::{Step, StepReport};
use bessemer_domain::resource::Edit;
use bessemer_domain::resource::volume::VolumeTargetSpec;
use serde_json::json;
use uuid::Uuid;

use super::cluster::{NODE, PORT, order};
use super::laws::{self, Law};
use super::oracle::{ERROR, Kind, Mark, Party, Projects, SITE, Usage, Value, text};
use super::{Search, Situation};
use crate::search::plain_deployment;

#[derive(Debug, Clone, Copy)]
pub(super) enum Action {
    Set(Projects),
    HandOver(Projects),
    Write(Kind, Party),
    Order(Verb, Party, Until),
    /// The plan that was paused goes on.
    Continue(Until),
    Fail,
    DetachMedium,
    Power(PowerTarget),
    /// The cluster is restored from a backup of this moment, and the node is released.
    Restore,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Deploy,
    Adopt,
    /// A rebuild that resets all private parts.
    Replace,
    /// A rebuild that adds to the config drive.
    Merge,
    /// A rebuild that names only an image.
    Update,
    /// A rebuild without a request.
    Repeat,
    Undeploy,
    Abort,
    Manage,
    Provide,
    ProvideUncleaned,
}

/// The point at which a plan pauses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Until {
    Ordered,
    /// A step has begun to write or to erase.
    Writing,
    Done,
}

impl Action {
    pub(super) fn possible(search: &Search, situation: &Situation) -> Vec<Self> {
        use Verb::{
            Abort, Adopt, Deploy, Manage, Merge, Provide, Repeat, Replace, Undeploy, Update,
        };
        let Projects { owner, lessee } = situation.oracle.projects;
        let node = situation.cluster.node();
        let has_room = situation.oracle.values.len() < search.values;
        let mut callers = vec![SITE];
        callers.extend([owner, lessee].into_iter().filter(|it| *it != SITE));
        callers.dedup();
        let mut all = Vec::new();
        if situation.changes_left != Some(0) {
            let projects = Projects::all().filter(|it| !search.fixed_owner || it.owner == SITE);
            all.extend(projects.flat_map(|it| [Self::Set(it), Self::HandOver(it)]));
        }
        let mut until = Until::Done;
        let mut verbs = vec![Deploy, Replace, Undeploy];
        match search.world {
            Kind::System => {
                until = Until::Ordered;
                verbs.extend([Adopt, Update, Repeat, Abort, Manage, Provide]);
                verbs.extend((lessee != SITE).then_some(Merge));
                all.extend(
                    (node.provision.state == ProvisionState::Active).then_some(Self::Restore),
                );
            }
            Kind::Error => {
                verbs = vec![Undeploy];
                all.extend(has_room.then_some(Self::Order(Deploy, SITE, Until::Ordered)));
            }
            Kind::Medium => {
                verbs = vec![Manage, Provide, Verb::ProvideUncleaned];
                all.push(Self::DetachMedium);
                all.extend([PowerTarget::On, PowerTarget::Off].map(Self::Power));
            }
            _ => {}
        }
        if node.current_step().is_some() {
            all.extend([Self::Continue(Until::Writing), Self::Continue(Until::Done), Self::Fail]);
            return all;
        }
        verbs.retain(|it| has_room || ![Deploy, Adopt, Replace, Merge].contains(it));
        for caller in callers {
            all.extend(verbs.iter().map(|it| Self::Order(*it, caller, until)));
            all.extend(has_room.then_some(Self::Write(search.world, caller)));
        }
        all
    }
}

/// All drives have one entry in common.
pub(super) fn command(verb: Verb, mark: Mark) -> CommandBody {
    let mut drive = ConfigDrive::default();
    drive.meta_data.insert("zone".to_owned(), "hall-1".into());
    let key = if verb == Verb::Merge { "added" } else { "key" };
    drive.meta_data.insert(key.to_owned(), text(mark).into());
    let config_drive = (verb != Verb::Update).then_some(drive);
    let spec = Box::new(DeploymentSpec { config_drive, ..plain_deployment() });
    let mut body = order(match verb {
        Verb::Deploy => NodeAction::Deploy((*spec).into()),
        Verb::Adopt => NodeAction::Adopt((*spec).into()),
        Verb::Replace | Verb::Merge | Verb::Update => NodeAction::Rebuild(
            Some(spec).map_or_else(bessemer_domain::order::DeployOrder::repeat, |it| (*it).into()),
        ),
        Verb::Repeat => NodeAction::Rebuild(DeployOrder::repeat()),
        Verb::Undeploy => NodeAction::Undeploy,
        Verb::Abort => NodeAction::Abort,
        Verb::Manage => NodeAction::Manage,
        Verb::Provide | Verb::ProvideUncleaned => NodeAction::Provide,
    });
    if verb == Verb::Replace
        && let Some(order) = body.deployment_mut()
    {
        order.reset = [Part::ConfigDrive, Part::DeploySteps, Part::Options].into();
    }
    body
}

const fn update(changes: Vec<FieldChange>) -> CommandBody {
    CommandBody::UpdateNode { node: NODE, expected_version: None, changes }
}

fn medium(url: Option<String>) -> CommandBody {
    let change = ManagementChange::VirtualMedia(url);
    CommandBody::from(Order::new(NODE, NodeAction::Management(change)))
}

impl Situation {
    /// The next situation, and the laws that the step breaks. `None` if the action is refused.
    pub(super) fn after(&self, action: Action) -> Option<(Self, Vec<Law>)> {
        let mut next = self.clone();
        next.path.push(action);
        next.act(action)?;
        if next.world == Kind::Vlan && matches!(action, Action::Set(_) | Action::HandOver(_)) {
            let mut systems = self.intact().into_iter();
            let of_site = systems.find(|it| self.oracle.values[it].users.tenant == SITE);
            of_site.into_iter().for_each(|it| next.oracle.follow_system(it));
        }
        if next.cluster.node().current_step().is_none() {
            next.work(Until::Done);
        }
        if next.cluster.node().deployment.is_none() {
            if next.cluster.node().allocation.is_none() {
                // A change that ends the allocation has named the lessee itself.
                if matches!(action, Action::Set(_) | Action::HandOver(_)) {
                    next.oracle.leased_to = None;
                }
                next.oracle.end_lease();
            }
            next.oracle.undeployed();
        } else {
            next.oracle.deployed();
        }
        let stored = next.stored();
        let mut broken = laws::of_step(self, action, &next, &stored);
        broken.append(&mut next.broken);
        let oracle = &mut next.oracle;
        oracle.values.retain(|mark, _| stored.contains(mark) || oracle.disks.contains(mark));
        next.cluster.events = Vec::new();
        Some((next, broken))
    }

    fn act(&mut self, action: Action) -> Option<()> {
        match action {
            Action::Set(to) => {
                self.count_change();
                let node = self.cluster.node();
                let job = node.allocation.and_then(|it| self.cluster.state.allocation(it));
                let job = job.map_or(SITE, |it| &it.spec.owner);
                let is_erasing = node.current_step().is_some_and(|(plan, index, _)| {
                    plan.steps.iter().skip(index).any(|it| it.step == Step::EraseDevices)
                });
                let usage = match node.deployment {
                    None => Usage::Free,
                    Some(_) if is_erasing => Usage::Erasing,
                    Some(_) => Usage::Deployed,
                };
                self.oracle.change(to, &self.running(), usage, job);
                let owner = FieldChange::Owner(to.owner.to_owned());
                self.cluster
                    .send(SITE, update(vec![owner, FieldChange::Lessee(to.lessee.into())]))?;
            }
            Action::HandOver(to) => {
                self.count_change();
                self.oracle.hand_over(to, &self.running());
                let [owner, lessee] = [to.owner, to.lessee].map(|it| Some(it.to_owned()));
                let body = CommandBody::HandOverNodes { nodes: vec![NODE], owner, lessee };
                self.cluster.send(SITE, body)?;
            }
            Action::Write(kind, caller) => self.write(kind, caller)?,
            Action::Order(verb, caller, until) => {
                self.give(verb, caller)?;
                self.work(until);
            }
            Action::Continue(until) => self.work(until),
            Action::Fail => self.fail(),
            Action::DetachMedium => self.cluster.send(SITE, medium(None))?,
            Action::Power(target) => {
                self.cluster.expect(CommandBody::from(Order::new(NODE, NodeAction::power(target))))
            }
            Action::Restore => {
                let state = &mut self.cluster.state;
                state.restore(Uuid::max().into(), state.tip().revision, state.now(), "search");
                let nodes = vec![NODE];
                let release =
                    CommandBody::ReleaseHolds { nodes, resume: false, keep_available: true };
                self.cluster.expect(release);
            }
        }
        Some(())
    }

    fn count_change(&mut self) {
        let counts = u8::from(!self.oracle.values.is_empty() || !self.oracle.remains.is_empty());
        self.changes_left = self.changes_left.map(|it| it.saturating_sub(counts));
    }

    fn write(&mut self, kind: Kind, caller: Party) -> Option<()> {
        if kind == Kind::Allocation {
            self.oracle.allocate("@a");
        }
        let Projects { owner, lessee } = self.oracle.projects;
        let is_free = lessee == SITE && self.cluster.node().deployment.is_none();
        let can_be_prepared = [Kind::Request, Kind::Volume, Kind::Vlan].contains(&kind);
        let prepares = kind == Kind::Medium || (caller == SITE && can_be_prepared);
        let mark = self.oracle.write(kind, is_free && prepares);
        let failed = self.requested().pop_first().filter(|_| kind == Kind::Vlan);
        if [Kind::Vlan, Kind::Vif].contains(&kind)
            && let Some(system) = self.intact().pop_first().or(failed)
        {
            self.oracle.connect(mark, system);
        }
        let value = text(mark);
        let id = Uuid::from_u128(3);
        let body = match kind {
            Kind::Request => {
                update(vec![FieldChange::InstanceInfoKey("configdrive".into(), Some(value.into()))])
            }
            Kind::Note if ![SITE, owner].contains(&caller) => {
                update(vec![FieldChange::ExtraKey("note".into(), Some(value.into()))])
            }
            Kind::Volume => {
                let spec = Box::new(VolumeTargetSpec {
                    node: NODE,
                    volume_type: "iscsi".to_owned(),
                    boot_index: 1,
                    volume_id: value,
                    properties: JsonMap::new(),
                    extra: JsonMap::new(),
                });
                let id = id.into();
                CommandBody::VolumeTarget(match self.cluster.state.volume_targets().get(id) {
                    Some(_) => Edit::Update { id, expected_version: None, spec },
                    None => Edit::Create { id, spec },
                })
            }
            Kind::Vlan => {
                let setting = json!({"mode": "access", "native_vlan": mark});
                let changes = vec![PortChange::ExtraKey("switchport".to_owned(), Some(setting))];
                CommandBody::UpdatePort { port: PORT, expected_version: None, changes }
            }
            Kind::Vif => {
                let vif = Vif { id: value, ..Vif::default() };
                CommandBody::AttachVif { node: NODE, vif, physical_networks: Vec::new() }
            }
            Kind::Medium => {
                // The site's own media close the node to nobody.
                self.oracle.disks.extend((self.oracle.tenant() != SITE).then_some(mark));
                self.oracle.written.extend((self.oracle.tenant() != SITE).then_some(mark));
                medium(Some(format!("http://media/{value}")))
            }
            Kind::Allocation if self.cluster.node().deployment.is_none() => {
                let mut spec = Box::<AllocationSpec>::default();
                self.oracle.tenant().clone_into(&mut spec.owner);
                spec.extra.insert("job".to_owned(), value.into());
                CommandBody::CreateAllocation { allocation: id.into(), spec, node: Some(NODE) }
            }
            Kind::System | Kind::Error | Kind::Note | Kind::Allocation => return None,
        };
        self.cluster.send(caller, body)
    }

    fn give(&mut self, verb: Verb, caller: Party) -> Option<()> {
        let mark = self.oracle.write(Kind::System, false);
        if verb == Verb::ProvideUncleaned {
            let set = |it| update(vec![FieldChange::AutomatedClean(it)]);
            self.cluster.expect(set(Some(false)));
            self.cluster.send(caller, command(verb, mark))?;
            self.cluster.expect(set(None));
            let node = self.cluster.node();
            if node.power.state != Some(PowerState::On) && node.management.virtual_media.is_none() {
                self.oracle.cleaned();
                self.oracle.uncleaned.append(&mut self.oracle.remains);
                self.oracle.disks.clear();
                self.oracle.written.clear();
            }
            return Some(());
        }
        self.cluster.send(caller, command(verb, mark))?;
        let requested = self.requested();
        if requested.contains(&mark) && self.oracle.tenant() == self.oracle.projects.owner {
            self.oracle.use_prepared();
        }
        // Without an intact system, nothing tells how far a deployment has come.
        let system = self.cluster.state.system(self.cluster.node());
        if system.is_none() || [Verb::Adopt, Verb::Deploy].contains(&verb) {
            self.oracle.disks.extend(requested);
        }
        Some(())
    }

    /// The error of a deployment belongs to the readers of its request.
    fn fail(&mut self) {
        let requested = self.requested().pop_first().map(|it| self.oracle.values[&it]);
        let own = requested.filter(|_| self.world == Kind::Error);
        self.oracle.values.extend(own.map(|it| (ERROR, Value { kind: Kind::Error, ..it })));
        let message = own.map_or_else(|| "failed".to_owned(), |_| text(ERROR));
        self.cluster.report(StepReport::Failed { reason: "IMAGE".to_owned(), message });
    }

    fn work(&mut self, until: Until) {
        while until != Until::Ordered
            && let Some(step) = self.cluster.next_step()
        {
            let writes =
                [Step::WriteImage, Step::EraseDevicesMetadata, Step::EraseDevices].contains(&step);
            if (writes || step == Step::BootInstance) && !self.cluster.start_step() {
                continue;
            }
            if step == Step::WriteImage {
                let job =
                    self.cluster.node().allocation.and_then(|it| self.cluster.state.allocation(it));
                let is_allowed =
                    self.oracle.may_serve(&self.requested(), job.map_or(SITE, |it| &it.spec.owner));
                self.broken.extend((!is_allowed).then_some(Law::ErasesBetweenTenants));
                self.oracle.disks.extend(self.requested());
                // From now on, the bytes go wherever the system goes.
                self.oracle.remains.clear();
                self.oracle.written.extend(self.requested());
            }
            if writes && until == Until::Writing {
                return;
            }
            if step == Step::BootInstance {
                self.oracle.placed();
            }
            let from = self.cluster.node().provision.state;
            self.cluster.finish_step();
            let error = &self.cluster.node().last_error;
            assert!(!writes || error.is_none(), "{step} fails after {:?}: {error:?}", self.path);
            if step == Step::EraseDevices {
                self.oracle.remains.clear();
                self.oracle.uncleaned.clear();
                self.oracle.written.clear();
            } else if step == Step::EraseDevicesMetadata {
                self.oracle.remains.append(&mut self.oracle.uncleaned);
            }
            // The caller of a finished deployment or adoption answers for all disks.
            let ends = [ProvisionState::Active, ProvisionState::Available];
            if ends.contains(&self.cluster.node().provision.state)
                && from != ProvisionState::Servicing
            {
                if self.cluster.node().deployment.is_none() {
                    self.oracle.cleaned();
                } else {
                    self.oracle.remains.clear();
                }
                self.oracle.written = self.requested();
                self.oracle.disks = self.requested();
            }
        }
    }
}
