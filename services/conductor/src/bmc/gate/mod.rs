//! The gate for BMC requests: it checks the claim and the machine's identity before each change.

mod calls;
mod login;

use std::sync::Arc;

use bessemer_domain::State;
use bessemer_domain::boot::BootMode;
use bessemer_domain::boot::url_secrets::UrlSecrets;
use bessemer_domain::model::ids::{ConductorId, NodeId, PlanId};
use bessemer_domain::network::queries::may_start_agent;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::node::{Node, NodeSpec};
use bessemer_domain::plan::StepStatus;
use bessemer_hardware as hardware;
use bessemer_hardware::{HardwareError, Scope};
use bessemer_secrets::KeyRing;

pub(crate) use self::login::Knowledge;
use self::login::Turns;
use super::identity::{self, BmcError, Permit, Unidentified};
use crate::cluster::Cluster;
use crate::cluster::epoch::Epoch;

/// Creates the client for a node's BMC.
pub(crate) trait Drivers: Send + Sync {
    fn machine(
        &self,
        state: &State,
        node: NodeId,
        own: &ConductorId,
        epoch: Epoch,
    ) -> Result<Box<dyn hardware::Bmc>, HardwareError>;

    /// The client for a Redfish BMC, with another password than the node's.
    fn with_password(
        &self,
        node: &Node,
        password: &str,
    ) -> Result<Box<dyn hardware::Bmc>, HardwareError>;

    /// The keys that seal and derive passwords.
    fn keys(&self) -> Option<&KeyRing>;
}

/// The origin of the medium in a virtual drive, as far as the conductor knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Medium {
    /// An agent was booted from it just now. Some BMCs do not show its URL as it was given.
    Own,
    /// An operator may have mounted it since.
    Unknown,
}

/// All access to a node's BMC goes through this type.
#[derive(Clone)]
pub(crate) struct Gate {
    pub(super) cluster: Cluster,
    drivers: Arc<dyn Drivers>,
    turns: Arc<Turns>,
}

impl Gate {
    pub(crate) fn new(cluster: Cluster, drivers: Arc<dyn Drivers>) -> Self {
        Self { cluster, drivers, turns: Arc::default() }
    }

    pub(crate) fn keys(&self) -> Option<&KeyRing> {
        self.drivers.keys()
    }

    /// Whether the node's record passes `check`.
    pub(super) fn has(&self, node: NodeId, check: impl FnOnce(&Node) -> bool) -> bool {
        self.cluster.replica.look(|state| state.node(node).is_some_and(check))
    }

    /// [`Self::bmc`], after a doubt about the login has been settled.
    pub(crate) async fn connect(
        &self,
        node: NodeId,
        epoch: Epoch,
    ) -> Result<Bmc<'_>, HardwareError> {
        if self.doubt(node).is_some() {
            Box::pin(self.settle_login(node, epoch, Knowledge::None)).await?;
        }
        self.bmc(node, epoch)
    }

    /// The node's BMC, for requests under the claim with `epoch`. Fails while its login is in doubt.
    pub(crate) fn bmc(&self, node: NodeId, epoch: Epoch) -> Result<Bmc<'_>, HardwareError> {
        match self.doubt(node) {
            Some(doubt) => Err(login::held_back(&doubt)),
            None => self.bmc_with_stored_password(node, epoch),
        }
    }

    /// For the change of the password, which has just tried the stored one.
    pub(crate) fn bmc_with_stored_password(
        &self,
        node: NodeId,
        epoch: Epoch,
    ) -> Result<Bmc<'_>, HardwareError> {
        let cluster = &self.cluster;
        let mut machine =
            self.drivers.machine(&cluster.replica.state(), node, &cluster.own.id, epoch)?;
        machine.enter(Scope::default());
        Ok(Bmc { cluster, node, epoch, plan: None, is_starting: false, machine })
    }
}

/// A machine's BMC under a claim. Each changing request waits for the lease, and is not sent once
/// the claim is lost, even in the middle of a call.
pub(crate) struct Bmc<'a> {
    cluster: &'a Cluster,
    node: NodeId,
    epoch: Epoch,
    /// The plan whose step makes the calls.
    plan: Option<PlanId>,
    /// Whether the calls prepare a start that a power request has asked for.
    is_starting: bool,

    machine: Box<dyn bessemer_hardware::Bmc>,
}

impl Bmc<'_> {
    pub(crate) fn for_plan(self, plan: PlanId) -> Self {
        Self { plan: Some(plan), ..self }
    }

    pub(crate) fn within(mut self, scope: Scope) -> Self {
        self.machine.enter(scope);
        self
    }

    pub(super) fn for_start(self) -> Self {
        Self { is_starting: true, ..self }
    }

    pub(super) fn node(&self) -> Option<Arc<Node>> {
        self.cluster.replica.look(|state| state.shared_node(self.node).cloned())
    }

    pub(super) fn may_start_agent(&self) -> bool {
        let may =
            |state: &State| state.node(self.node).is_some_and(|it| may_start_agent(state, it));
        self.cluster.replica.look(may)
    }

    pub(super) fn url_secrets(&self) -> UrlSecrets {
        self.cluster.replica.url_secrets(self.node)
    }

    fn has(&self, test: impl FnOnce(&NodeSpec) -> bool) -> bool {
        self.cluster
            .replica
            .look(|state| state.node(self.node).is_some_and(|node| test(&node.spec)))
    }

    /// Fails unless the BMC reports the node's machine and the node is that machine's holder.
    pub(crate) async fn confirm(&self) -> Result<(), BmcError> {
        Box::pin(identity::confirm_holder(self.cluster, self.node, self.epoch, &*self.machine))
            .await
    }

    /// Whether the BMC reports the node's machine. False if it reports no identity.
    pub(super) async fn is_identified(&self) -> Result<bool, BmcError> {
        match Box::pin(identity::confirm(self.cluster, self.node, self.epoch, &*self.machine)).await
        {
            Err(BmcError::Unidentified(_)) => Ok(false),
            confirmed => confirmed.map(|()| true),
        }
    }

    /// Obtained for each call, because an address can move to another machine between attempts.
    async fn permit(&self) -> Result<Permit<'_>, BmcError> {
        self.permit_for(Unidentified::Refused).await
    }

    /// Whether the calls are for a plan that has confirmed the machine.
    fn has_confirmed(&self) -> bool {
        self.cluster.replica.look(|state| {
            let plan = state.node(self.node).and_then(|node| node.plan.as_ref());
            let mut steps =
                plan.filter(|it| Some(it.id) == self.plan).into_iter().flat_map(|it| &it.steps);
            steps.any(|it| it.status != StepStatus::Pending && it.step.touches_machine())
        })
    }

    /// For a call that changes only the power, or what the machine boots. A plan has confirmed the
    /// machine before its first step, and may have powered it off since.
    async fn boot_permit(&self) -> Result<Permit<'_>, BmcError> {
        if !self.has_confirmed() && !self.is_starting {
            return self.permit().await;
        }
        self.permit_for(Unidentified::AcceptedIfOff).await
    }

    async fn permit_for(&self, unidentified: Unidentified) -> Result<Permit<'_>, BmcError> {
        let bmc = &*self.machine;
        match Box::pin(Permit::new(self.cluster, self.node, self.epoch, bmc, unidentified)).await {
            Err(BmcError::Unidentified(message)) if self.has_confirmed() => {
                Err(BmcError::IdentityLost(message))
            }
            permit => permit,
        }
    }

    /// For a call that stops the deployed system, or changes what it boots. The ledger learns of
    /// the first one before it is sent, so that a plan that ends earlier leaves the system running.
    async fn interrupting_permit(&self) -> Result<Permit<'_>, BmcError> {
        let permit = self.boot_permit().await?;
        let Some(plan) = self.plan else { return Ok(permit) };
        let has_ended = self.cluster.replica.look(|state| {
            let step = state.node(self.node).and_then(Node::current_step);
            step.is_none_or(|(running, ..)| running.id != plan)
        });
        let is_first = self.is_system_untouched();
        let record = self.cluster.observe(self.node, self.epoch, Observation::Interrupting(plan));
        if has_ended || (is_first && Box::pin(record).await.is_err()) {
            // The step is about to be cancelled.
            std::future::pending::<()>().await;
        }
        Ok(permit)
    }

    fn is_system_untouched(&self) -> bool {
        self.cluster.replica.look(|state| state.is_system_untouched(self.node))
    }

    /// Whether a call that fails halfway may have ejected the medium of the running system.
    fn runs_from_medium(&self) -> bool {
        self.cluster.replica.look(|state| {
            let system = state.node(self.node).and_then(|node| state.system(node));
            system.is_some_and(|it| !it.deployment.spec.uses_disks())
        })
    }

    /// Retracts the recorded interruption if the BMC has refused the plan's first call.
    async fn note_refusal(
        &self,
        is_first: bool,
        result: Result<(), HardwareError>,
    ) -> Result<(), BmcError> {
        if let (Some(plan), Err(error)) = (self.plan, &result)
            && is_first
            && !error.is_retryable()
            && self.is_on().await.is_ok_and(|is_on| is_on)
        {
            let refused = Observation::InterruptionRefused(plan);
            Box::pin(self.cluster.observe(self.node, self.epoch, refused)).await.ok();
        }
        Ok(result?)
    }

    /// A firmware update continues on the BMC after its step has failed or timed out.
    async fn power_permit(&self) -> Result<Permit<'_>, BmcError> {
        if self.cluster.replica.look(|state| state.may_be_flashing(self.node)) {
            match self.running_update().await {
                Ok(Some(update)) => return Err(BmcError::Flashing(update)),
                Err(error) if error.is_retryable() => return Err(error.into()),
                Ok(None) | Err(_) => {}
            }
        }
        self.interrupting_permit().await
    }

    /// Whether the operator has set the boot order. With virtual media, setting the boot device
    /// also attaches and ejects them.
    fn leaves_boot_order(&self) -> bool {
        self.has(|spec| {
            spec.interface("management") == "noop" && !spec.boot_interface().is_virtual_media()
        })
    }

    /// Whether the node has `disable_power_off`. Then [`Self::power_off`] does nothing.
    pub(crate) fn stays_on(&self) -> bool {
        self.has(|spec| spec.disable_power_off)
    }
}

pub(crate) const fn boot_mode_to_hardware(mode: BootMode) -> hardware::BootMode {
    match mode {
        BootMode::Bios => hardware::BootMode::Bios,
        BootMode::Uefi => hardware::BootMode::Uefi,
    }
}

pub(crate) const fn boot_mode_from_hardware(mode: hardware::BootMode) -> BootMode {
    match mode {
        hardware::BootMode::Bios => BootMode::Bios,
        hardware::BootMode::Uefi => BootMode::Uefi,
    }
}
