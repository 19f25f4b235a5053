//! The system on the machine.
//!
//! | from | event | to |
//! |---|---|---|
//! | any | a deployment succeeds, or an adoption starts | `Running` |
//! | `Empty` | the node is created with a system | `Running` |
//! | `Running` | a step acts on the machine | `Stopped` |
//! | `Stopped` | `abort` gives the node its deployment back | `Returning` |
//! | `Stopped`, `Returning` | the system is booted | `Running` |
//! | those three | a rebuild starts to write | `Overwriting` |
//! | any | an undeployment ends | `Empty` |
//!
//! The system's disk passes from each state to the next. A write sets it, and the erasure of a free
//! machine clears it.

use serde::{Deserialize, Serialize};

use super::DeploymentParts;
use crate::deployment::{DeployInterface, Deployment, DeploymentSpec, ImageChecksum};
use crate::disk::fold::Disks;
use crate::disk::selection::Hints;
use crate::disk::survey::{Home, Place, Source, Writer};
use crate::inspection::Disk;
use crate::machine::Event;
use crate::machine::record::{BootSettings, Hold, NodeChange};
use crate::node::{Node, ProvisionState, Trigger};
use crate::plan::{PlanKind, Step, StepResult};

/// The names of this and the following types are stored.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum System {
    /// The machine has no system to keep. Without a cleaning, the last one is still on its disk.
    Empty(Option<Home>),
    /// No step has acted on it since the node was last `active`.
    Running(Installed),
    /// The system is intact, but a step may have stopped it, or changed what the machine boots.
    Stopped(Installed),
    /// The system is stopped, and is to be booted with the settings that it had.
    Returning(Installed),
    /// A rebuild has begun to write. The system that it replaces was on the `former` disk.
    Overwriting { home: Option<Home>, former: Option<Box<Disk>> },
    /// The record comes from a backup, so the machine may run another system.
    Restored(Box<Self>),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Installed {
    pub(crate) deployment: Origin,
    /// A system that runs from memory keeps the disk of the one before it.
    pub(crate) home: Option<Home>,
    pub(crate) writer: Writer,
    /// Recorded when the node leaves `active`.
    pub(crate) boot_settings: Option<BootSettings>,
}

/// The deployment that has made a system.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Origin {
    /// The node's.
    Own,
    /// The one that an order is replacing or removing, with the digest from its checksum file.
    Previous(Box<Deployment>, Option<ImageChecksum>),
    /// That of a failed adoption, after `manage` has removed it from the node, or of one that the
    /// node's creator has announced.
    Abandoned(Box<Deployment>),
}

impl Default for System {
    fn default() -> Self {
        Self::Empty(None)
    }
}

impl System {
    /// The state, whether or not it comes from a backup.
    pub(crate) fn recorded(&self) -> &Self {
        if let Self::Restored(system) = self { system } else { self }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the other variants are all treated alike")]
    pub(crate) fn installed(&self) -> Option<&Installed> {
        match self.recorded() {
            Self::Running(it) | Self::Stopped(it) | Self::Returning(it) => Some(it),
            _ => None,
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the other variants are all treated alike")]
    pub(crate) fn home(&self) -> Option<&Home> {
        match self.recorded() {
            Self::Empty(home) | Self::Overwriting { home, .. } => home.as_ref(),
            other => other.installed()?.home.as_ref(),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the other variants are all treated alike")]
    pub(crate) fn former_disk(&self) -> Option<&Disk> {
        match self.recorded() {
            Self::Overwriting { former, .. } => former.as_deref(),
            other => other.home()?.disk(),
        }
    }

    fn home_mut(&mut self) -> &mut Option<Home> {
        match self {
            Self::Empty(home) | Self::Overwriting { home, .. } => home,
            Self::Running(it) | Self::Stopped(it) | Self::Returning(it) => &mut it.home,
            Self::Restored(system) => system.home_mut(),
        }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        matches!(self.recorded(), Self::Stopped(_) | Self::Returning(_))
    }

    pub(crate) fn previous(&self) -> Option<(&Deployment, Option<&ImageChecksum>)> {
        let Origin::Previous(deployment, digest) = &self.installed()?.deployment else {
            return None;
        };
        Some((deployment, digest.as_ref()))
    }

    /// The deployment of the intact system, unless that is the node's.
    pub(crate) fn former_deployment(&self) -> Option<&Deployment> {
        match &self.installed()?.deployment {
            Origin::Own => None,
            Origin::Previous(deployment, _) | Origin::Abandoned(deployment) => Some(deployment),
        }
    }

    pub(crate) fn former_deployment_mut(&mut self) -> Option<&mut Deployment> {
        let installed = match self {
            Self::Running(it) | Self::Stopped(it) | Self::Returning(it) => it,
            Self::Restored(system) => return system.former_deployment_mut(),
            Self::Empty(_) | Self::Overwriting { .. } => return None,
        };
        match &mut installed.deployment {
            Origin::Own => None,
            Origin::Previous(deployment, _) | Origin::Abandoned(deployment) => Some(deployment),
        }
    }

    /// Whether the node's order replaces or removes a system.
    pub(crate) fn is_replaced(&self) -> bool {
        self.previous().is_some() || matches!(self.recorded(), Self::Overwriting { .. })
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the other variants are all treated alike")]
    pub(crate) fn restored(self, node: &Node) -> Self {
        match self {
            Self::Restored(system) => system.restored(node),
            system if node.deployment.is_none() => system,
            // The plan may have run further than the backup shows.
            Self::Running(it) if it.boot_settings.is_some() && node.current_step().is_some() => {
                Self::Restored(Box::new(Self::Stopped(it)))
            }
            system => Self::Restored(Box::new(system)),
        }
    }

    /// The state after the event, and the origin that the system has lost by it.
    pub(crate) fn after(
        self,
        node: &Node,
        own: &DeploymentParts,
        disks: &Disks,
        hold: Option<&Hold>,
        change: &NodeChange<'_>,
    ) -> (Self, Option<Origin>) {
        if let Self::Restored(system) = self {
            let (system, lost) = system.after(node, own, disks, hold, change);
            let is_current = change.replaces_deployment();
            return (if is_current { system } else { Self::Restored(Box::new(system)) }, lost);
        }
        // After a restore, the plan may have run further than the backup shows.
        let may_have_written = hold.is_some_and(|it| it.has_work) && node.current_step().is_some();
        let (mut system, lost) = match self.successor(node, disks, may_have_written, change) {
            Some(successor) => (successor, self.installed().map(|it| it.deployment.clone())),
            None => self.follow(node, own, change),
        };
        system.follow_disk(node, own.root_disk.as_deref(), change);
        (system, lost)
    }

    /// The state that takes the place of this system, if the event ends it.
    fn successor(
        &self,
        node: &Node,
        disks: &Disks,
        may_have_written: bool,
        change: &NodeChange<'_>,
    ) -> Option<Self> {
        let home = || self.home().cloned();
        let running = |writer, home| {
            Self::Running(Installed { deployment: Origin::Own, home, writer, boot_settings: None })
        };
        let origin = self.installed().map(|it| &it.deployment);
        let writes = change.may_start_writing(node);
        Some(match (change.event(), origin) {
            (Event::ProvisionStateChanged { to: ProvisionState::Adopting, .. }, _) => {
                let hints = node.deployment.as_ref()?.spec.root_device.clone();
                running(Writer::Adoption, Some(Home::new(Place::Unknown(Writer::Adoption), hints)))
            }
            (Event::SystemDeclared {}, _) => {
                let unknown =
                    Deployment::new(change.record.command_id, DeploymentSpec::noop(), change.at());
                Self::Running(Installed {
                    deployment: Origin::Abandoned(Box::new(unknown)),
                    home: Some(Home::new(Place::Unknown(Writer::Adoption), Hints::new())),
                    writer: Writer::Adoption,
                    boot_settings: None,
                })
            }
            _ if change.completes_deployment(node) => {
                running(writer_of(node.deployment.as_ref()?, disks), home())
            }
            (_, Some(Origin::Abandoned(_))) => {
                let ends = writes || change.state_after(node) == ProvisionState::Available;
                ends.then(|| Self::Empty(home()))?
            }
            (Event::DeploymentCleared {}, _)
                if node.provision.state != ProvisionState::AdoptFailed =>
            {
                Self::Empty(home())
            }
            (_, Some(Origin::Previous(..))) if writes || may_have_written => {
                let former = self.home().and_then(Home::disk).cloned().map(Box::new);
                Self::Overwriting { home: home(), former }
            }
            _ => return None,
        })
    }

    /// The effects of orders and steps on a system that stays intact.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other variants are all treated alike")]
    fn follow(
        self,
        node: &Node,
        own: &DeploymentParts,
        change: &NodeChange<'_>,
    ) -> (Self, Option<Origin>) {
        let is_stopped = self.is_stopped();
        let (mut next, mut installed): (fn(Installed) -> Self, _) = match self {
            Self::Running(it) => (Self::Running, it),
            Self::Stopped(it) => (Self::Stopped, it),
            Self::Returning(it) => (Self::Returning, it),
            other => return (other, None),
        };
        let event = change.event();
        let settings = &mut installed.boot_settings;
        if let Event::ProvisionStateChanged { from: ProvisionState::Active, .. } = event {
            settings.get_or_insert_with(|| BootSettings::of(node));
        }
        settings.iter_mut().for_each(|it| it.follow(event, is_stopped));
        let is_own = installed.deployment == Origin::Own;
        // An adoption moves the ports of a system that keeps running.
        let is_at_risk = installed.boot_settings.is_some()
            || matches!(installed.deployment, Origin::Previous(..));
        let mut lost = None;
        match (event, node.deployment.as_ref().filter(|_| is_own)) {
            // A failed adoption is being repeated.
            (Event::DeploymentRequested { .. }, _)
                if node.provision.state != ProvisionState::Active => {}
            (
                Event::DeploymentRequested { .. }
                | Event::ProvisionStateChanged { to: ProvisionState::Deleting, .. },
                Some(held),
            ) => {
                installed.deployment = Origin::Previous(held.clone(), own.source_checksum.clone());
            }
            (Event::DeploymentCleared {}, Some(held)) => {
                installed.deployment = Origin::Abandoned(held.clone());
            }
            (Event::DeploymentReverted {}, _) => {
                lost = Some(std::mem::replace(&mut installed.deployment, Origin::Own));
                next = if is_stopped { Self::Returning } else { Self::Running };
            }
            // After a revert, the plan that boots a stopped system follows.
            (Event::ProvisionStateChanged { to: ProvisionState::Active, trigger, .. }, _)
                if *trigger != Trigger::Revert || !is_stopped =>
            {
                installed.boot_settings = None;
                next = Self::Running;
            }
            (Event::InterruptionRefused {}, _) => next = Self::Running,
            _ if is_at_risk && !is_stopped && change.acts_on_machine(node) => next = Self::Stopped,
            _ => {}
        }
        (next(installed), lost)
    }

    /// `chosen` is the disk of the node's deployment.
    fn follow_disk(&mut self, node: &Node, chosen: Option<&Disk>, change: &NodeChange<'_>) {
        let is_free = matches!(self, Self::Empty(_));
        if (is_free && change.completes_erasure(node)) || change.replaces_arrays(node) {
            *self.home_mut() = None;
        }
        if let (Event::SystemDiskFound { disk }, Some(home)) = (change.event(), self.home_mut()) {
            home.place = Place::on(Disk::clone(disk));
        }
        let Some(own) = node.deployment.as_ref().filter(|it| it.spec.uses_disks()) else { return };
        // The hints for staging an image do not apply to a later deployment.
        let stages = node.plan.as_ref().is_some_and(|it| it.kind == PlanKind::Stage);
        if stages && !own.hinted_by_node && !own.spec.root_device.is_empty() {
            return;
        }
        let is_custom = own.spec.deploy_interface == DeployInterface::CustomAgent;
        let writes =
            |step: &Step| step.writes_system() || (is_custom && step.requested().is_some());
        let is_written = change.completes_deployment(node)
            || matches!(change.result(), Some(StepResult::Written(_) | StepResult::Installed(_)));
        let is_open = own.leaves_disks_to(own.ks_template.as_deref().unwrap_or_default());
        let place = match chosen.filter(|_| !is_open) {
            Some(disk) if is_written || change.step(node).is_some_and(writes) => {
                Place::on(disk.clone())
            }
            None if is_written => Place::Unknown(Writer::External),
            _ => return,
        };
        *self.home_mut() = Some(Home::new(place, own.spec.root_device.clone()));
    }
}

/// Each boot of Bessemer's agent records a survey. ironic-python-agent has none of its own.
fn writer_of(deployment: &Deployment, disks: &Disks) -> Writer {
    let source = disks.survey.as_ref().map(|it| it.source);
    match (deployment.spec.deploy_interface, source) {
        (DeployInterface::Noop, _) => Writer::Adoption,
        (
            DeployInterface::Direct | DeployInterface::Bootc,
            Some(Source::Agent | Source::Inventory),
        ) => Writer::Agent,
        _ => Writer::External,
    }
}
