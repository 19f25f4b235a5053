//! A model of the conductors: each call does one piece of the work that the state asks for.

use std::collections::BTreeSet;
use std::sync::Arc;

use bessemer_domain::bmc::{ManagementChange, PowerState, PowerTarget};
use bessemer_domain::identity::rules::completed_identity;
use bessemer_domain::identity::{Likeness, likeness};
use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId, PlanId};
use bessemer_domain::network::Binding;
use bessemer_domain::network::queries::{check_start, may_start_agent};
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::queries::{Effect, effect};
use bessemer_domain::plan::{Step, StepReport, StepStatus};
use bessemer_domain::{CommandBody, Reason, Timestamp};

use super::fleet::{MACHINES, PORTS, Running, machine_of, switch_port};
use super::run::Run;
use crate::Sabotage;

/// A step in progress under a claim.
pub(super) struct Job {
    pub(super) node: Arc<Node>,
    pub(super) epoch: u64,
    pub(super) plan: PlanId,
    pub(super) index: usize,
    pub(super) step: Step,
}

/// A step that did not succeed.
pub(super) struct StepFailure(pub(super) Reason, pub(super) String);

impl Run {
    /// The conductor that has work for the slot's node, and that work.
    pub(super) fn next_effect(&self) -> Option<(ConductorId, Incarnation, Effect)> {
        let node = self.state.node(self.node_id())?;
        self.state.conductors().filter(|it| it.online).find_map(|conductor| {
            let incarnation = conductor.registration.incarnation;
            let effect = effect(&self.state, node, &conductor.id, incarnation)?;
            Some((conductor.id.clone(), incarnation, effect))
        })
    }

    /// Does one piece of work for the slot's node, which fails with a chance of `failures` percent.
    pub(super) fn work(&mut self, failures: u32) {
        let Some((conductor, incarnation, effect)) = self.next_effect() else { return };
        let Some(known) = self.node() else { return };
        let node = known.id;
        let failure = self.chance(failures).then(|| "the BMC does not respond".to_owned());
        self.oracle.effect_starts(&known, &effect);
        match effect {
            Effect::Claim => self.report(CommandBody::ClaimNode { node, conductor, incarnation }),
            Effect::Release { epoch } => self.report(CommandBody::ReleaseNode { node, epoch }),
            Effect::MoveNetwork { epoch, id, .. } => {
                if failure.is_none() {
                    self.move_ports(node);
                }
                self.observe(node, epoch, Observation::NetworkMoved { id, failure })
            }
            Effect::RunStep { epoch, plan, index, step } => {
                self.run_step(&Job { node: known, epoch, plan, index, step }, failure)
            }
            Effect::SetPower { epoch, target, requested_at, .. } => {
                self.set_power(&known, epoch, target, requested_at, failure)
            }
            Effect::SetManagement { epoch, request } => {
                let failure =
                    failure.or_else(|| self.manage(&known, &request.change).err().map(|it| it.1));
                let request = Box::new(request);
                self.report(CommandBody::ReportManagement { node, epoch, request, failure })
            }
            Effect::Idle { .. } => false,
        };
    }

    /// Works on the slot's node until it is at rest, without a failure.
    pub(super) fn finish(&mut self) {
        for _ in 0..40 {
            let revision = self.state.tip().revision;
            self.work(0);
            if self.state.tip().revision == revision {
                return;
            }
        }
    }

    pub(super) fn observe(&mut self, node: NodeId, epoch: u64, observation: Observation) -> bool {
        self.report(CommandBody::Observe { node, epoch, observation: Box::new(observation) })
    }

    fn run_step(&mut self, job: &Job, failure: Option<String>) -> bool {
        let is_pending =
            job.node.current_step().is_some_and(|(.., it)| it.status == StepStatus::Pending);
        let refusal =
            (is_pending && job.step.touches_machine()).then(|| self.permit(&job.node).err());
        let report = if let Some(StepFailure(reason, message)) = refusal.flatten() {
            StepReport::Failed { reason: reason.as_str().to_owned(), message }
        } else if is_pending {
            StepReport::Started
        } else if let Some(message) = failure {
            // A slow machine has failed after it was given more time.
            let extension =
                Observation::StepNeedsTime { plan: job.plan, index: job.index, seconds: 7200 };
            // A transcript goes to a release's core, which cannot parse this.
            if self.inputs.is_none() {
                self.observe(job.node.id, job.epoch, extension);
            }
            if job.step.boots_agent() && self.state.is_system_untouched(job.node.id) {
                self.observe(job.node.id, job.epoch, Observation::Interrupting(job.plan));
                self.observe(job.node.id, job.epoch, Observation::InterruptionRefused(job.plan));
            }
            StepReport::Failed { reason: Reason::Hardware.as_str().to_owned(), message }
        } else {
            match self.perform_step(job) {
                Ok(Some(result)) => StepReport::Completed(Box::new(result)),
                Ok(None) => return false,
                Err(StepFailure(reason, message)) => {
                    StepReport::Failed { reason: reason.as_str().to_owned(), message }
                }
            }
        };
        let Job { epoch, plan, index, .. } = *job;
        let is_accepted =
            self.report(CommandBody::ReportStep { node: job.node.id, epoch, plan, index, report });
        let is_running = self.node().is_some_and(|it| it.current_step().is_some());
        if let Some(machine) = machine_of(&job.node).filter(|_| is_pending && is_running) {
            self.oracle.step_starts(&job.node, machine, &job.step);
        }
        is_accepted
    }

    /// The node's machine, unless its BMC reports another one than the node has on record.
    pub(super) fn verified_machine(&mut self, node: &Node) -> Result<usize, StepFailure> {
        self.identified_machine(node, false)
    }

    fn identified_machine(
        &mut self,
        node: &Node,
        stops_nothing: bool,
    ) -> Result<usize, StepFailure> {
        let missing = || StepFailure(Reason::Hardware, "the node has no BMC".to_owned());
        let machine = machine_of(node).ok_or_else(missing)?;
        let seen = self.machines[machine].reported_identity();
        let recorded = &node.machine.identity;
        let likeness = likeness(recorded, &seen);
        let is_new = completed_identity(recorded, seen.clone()) != *recorded;
        if likeness != Likeness::Same || is_new {
            self.observe(node.id, node.epoch(), Observation::BmcIdentity(seen));
        }
        if likeness == Likeness::Same || (likeness == Likeness::Unknown && stops_nothing) {
            return Ok(machine);
        }
        Err(StepFailure(Reason::MachineChanged, "the BMC reports another machine".to_owned()))
    }

    /// The gate that each changing call passes.
    pub(super) fn permit(&mut self, node: &Node) -> Result<usize, StepFailure> {
        self.permit_for(node, false)
    }

    fn permit_for(&mut self, node: &Node, stops_nothing: bool) -> Result<usize, StepFailure> {
        let machine = self.identified_machine(node, stops_nothing);
        let duplicate = self.state.blocking_duplicate(node.id);
        duplicate.map_or(machine, |it| Err(StepFailure(Reason::BmcShared, it.message.clone())))
    }

    fn manage(&mut self, node: &Node, change: &ManagementChange) -> Result<(), StepFailure> {
        let machine = self.permit(node)?;
        if let ManagementChange::BootMode(mode) = change {
            self.machines[machine].boot_mode = *mode;
            self.oracle.systems.boot_mode_requested(&self.machines[machine]);
        }
        Ok(())
    }

    pub(super) fn stop(&mut self, node: &Node, machine: usize, by_step: bool) {
        if let Some((plan, ..)) =
            node.current_step().filter(|_| by_step && self.state.is_system_untouched(node.id))
        {
            self.observe(node.id, node.epoch(), Observation::Interrupting(plan.id));
        }
        self.oracle.machine_stops(node, &self.machines[machine], by_step);
        self.machines[machine].running = Running::Off;
    }

    /// Starts the tenant's system, if the core allows that on the present network.
    pub(super) fn start_system(&mut self, node: &Node, machine: usize) -> Result<(), StepFailure> {
        check_start(&self.state, node)
            .map_err(|message| StepFailure(Reason::NetworkFailed, message))?;
        self.machines[machine].boots_agent &= !may_start_agent(&self.state, node);
        if self.machines[machine].boots_agent {
            self.machines[machine].boot_agent(&mut self.rng);
        } else {
            self.machines[machine].boot_system();
        }
        self.oracle.judge_isolation(&self.state, &self.machines);
        Ok(())
    }

    fn set_power(
        &mut self,
        node: &Node,
        epoch: u64,
        target: PowerTarget,
        requested_at: Timestamp,
        failure: Option<String>,
    ) -> bool {
        if target == PowerTarget::Nmi {
            self.report(CommandBody::BeginPower { node: node.id, epoch, requested_at });
        }
        let result = match failure {
            Some(message) => Err(message),
            None => self.switch(node, target).map_err(|StepFailure(_, message)| message),
        };
        let requested_at = Some(requested_at);
        self.report(CommandBody::ReportPower { node: node.id, epoch, requested_at, result })
    }

    fn switch(&mut self, node: &Node, target: PowerTarget) -> Result<PowerState, StepFailure> {
        let machine = self.permit_for(node, target == PowerTarget::On)?;
        if ![PowerTarget::On, PowerTarget::Nmi].contains(&target) {
            self.stop(node, machine, false);
        }
        match target {
            PowerTarget::On if self.machines[machine].running != Running::Off => {}
            PowerTarget::On | PowerTarget::Reboot | PowerTarget::SoftReboot => {
                self.start_system(node, machine)?;
            }
            PowerTarget::Off | PowerTarget::SoftOff | PowerTarget::ShutDown | PowerTarget::Nmi => {}
        }
        Ok(self.machines[machine].power())
    }

    /// Makes the calls of the node's pending move.
    pub(super) fn move_ports(&mut self, node: NodeId) {
        let Some(due) = self.state.attachment(node).due_move().cloned() else { return };
        let own = self.state.node(node).and_then(machine_of);
        let resets = due.resets.iter().map(|reset| (&reset.binding, true));
        for (binding, is_reset) in resets.chain(due.target.bindings.iter().map(|it| (it, false))) {
            match (binding, own.map(|it| &mut self.machines[it])) {
                (Binding::Vlans { link, setting }, _) => {
                    let vlan = due.idle_vlan.filter(|_| is_reset).unwrap_or(setting.native_vlan);
                    self.set_vlan(&link.port_id, vlan);
                }
                (Binding::Vif { id, .. }, Some(machine)) => bind(&mut machine.vifs, id, is_reset),
                (Binding::ServicePort { address, .. }, Some(machine)) => {
                    bind(&mut machine.service_ports, &address.to_string(), is_reset);
                }
                _ => {}
            }
            self.oracle.judge_isolation(&self.state, &self.machines);
        }
    }

    fn set_vlan(&mut self, name: &str, vlan: u16) {
        if self.is_sabotaged(Sabotage::SwitchDropsCalls) && self.chance(30) {
            return;
        }
        let mut ports = (0..MACHINES).flat_map(|it| (0..PORTS).map(move |port| (it, port)));
        if let Some((machine, port)) = ports.find(|it| switch_port(it.0, it.1) == name) {
            self.machines[machine].vlans[port] = vlan;
        }
    }
}

fn bind(bound: &mut BTreeSet<String>, port: &str, is_reset: bool) {
    if is_reset {
        bound.remove(port);
    } else {
        bound.insert(port.to_owned());
    }
}
