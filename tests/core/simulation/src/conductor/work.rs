//! Starts and stops work to match the state, with the core's `Workload`.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bessemer_domain::bmc::{PowerState, PowerTarget};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::ProvisionState;
use bessemer_domain::plan::queries::{Effect, Touched};
use bessemer_domain::process::admission::ConcurrencyLimits;
use bessemer_domain::process::task::task_id;
use bessemer_domain::process::workload::{RunId, UnwantedTask, Workload};
use bessemer_domain::{CommandBody, Timestamp};

use super::Conductor;
use super::steps::{Job, RETRY_PAUSE, RETRY_PAUSE_MAX};
use crate::machine::Order;

/// The delay before retrying work that ended without changing the state.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// How long a BMC order can still take effect after its sender was cancelled.
const ORDER_LIMIT: Duration = Duration::from_millis(200);

/// Low limits, so that some nodes have to queue.
const CONCURRENCY: ConcurrencyLimits = ConcurrencyLimits { deploys: 2, cleans: 1 };

/// A reason to reconcile nodes.
#[derive(Debug)]
pub(super) enum Change {
    Touched(Vec<Touched>),
    Lease,
    Ended(NodeId, RunId),
}

impl Conductor {
    pub(super) async fn work(self: Rc<Self>) {
        let mut workload = Workload::new(self.id.clone(), self.incarnation, CONCURRENCY);
        let mut tasks = BTreeMap::new();
        loop {
            let touched = match self.changes.pop().await {
                Change::Touched(touched) => touched,
                Change::Lease => Vec::new(),
                Change::Ended(node, run) => {
                    tasks.remove(&run);
                    workload.ended(node, run).then_some(Touched::Node(node)).into_iter().collect()
                }
            };
            let is_held = self.has_lease();
            let lease_changed = workload.note_lease(is_held);
            if lease_changed {
                self.note(if is_held { "holds its lease" } else { "has no valid lease" });
            }
            if lease_changed && !is_held {
                // The agents then look up their nodes' current conductors.
                self.sessions.end_all();
            }
            let nodes = if lease_changed || touched.contains(&Touched::Every) {
                self.all_nodes(&workload)
            } else {
                touched.iter().filter_map(node_of).collect()
            };
            for node in nodes {
                self.reconcile(&mut workload, &mut tasks, node);
            }
        }
    }

    fn all_nodes(&self, workload: &Workload) -> Vec<NodeId> {
        let state = self.replica.get();
        let gone = workload.nodes().filter(|id| state.node(*id).is_none());
        state.nodes().map(|node| node.id).chain(gone).collect()
    }

    fn reconcile(
        self: &Rc<Self>,
        workload: &mut Workload,
        tasks: &mut BTreeMap<RunId, u64>,
        node: NodeId,
    ) {
        let mut next = Some(node);
        while let Some(node) = next {
            next = self.reconcile_one(workload, tasks, node);
        }
    }

    /// Reconciles one node. Returns the queued node that gets a slot as a result.
    fn reconcile_one(
        self: &Rc<Self>,
        workload: &mut Workload,
        tasks: &mut BTreeMap<RunId, u64>,
        node: NodeId,
    ) -> Option<NodeId> {
        let difference = workload.reconsider(&self.replica.get(), node);
        if let Some(task) = difference.stop.and_then(|run| tasks.remove(&run)) {
            self.world.exec.abort(task);
        }
        if let Some(UnwantedTask { epoch, plan, index }) = difference.cancel {
            self.sessions.cancel(node, task_id(plan, index), epoch);
        }
        if difference.end_session {
            self.sessions.end(node);
        }
        if let Some((run, effect)) = difference.begin {
            let this = Rc::clone(self);
            let task = self.world.exec.spawn(&self.process, async move {
                this.perform(node, effect).await;
                this.changes.push(Change::Ended(node, run));
            });
            tasks.insert(run, task);
        }
        difference.next
    }

    async fn perform(self: &Rc<Self>, node: NodeId, effect: Effect) {
        match effect {
            Effect::Claim => self.claim(node).await,
            Effect::Release { epoch } => self.release(node, epoch).await,
            Effect::RunStep { epoch, plan, index, step } => {
                self.run_step(&Job { node, epoch, plan, index, step }).await;
            }
            Effect::SetManagement { .. } => unreachable!("simulated users change no BMC settings"),
            Effect::MoveNetwork { .. } => unreachable!("simulated nodes have no switch ports"),
            Effect::Idle { .. } => unreachable!("simulated conductors keep no agents"),
            Effect::SetPower { epoch, target, requested_at, until, .. } => {
                let result = self.set_power(node, epoch, target, until).await;
                let requested_at = Some(requested_at);
                let body = CommandBody::ReportPower { node, epoch, requested_at, result };
                if let Err(rejection) = self.propose(body).await {
                    self.note(&format!("power report rejected: {rejection}"));
                    self.world.exec.sleep(RETRY_AFTER).await;
                }
            }
        }
    }

    async fn claim(self: &Rc<Self>, node: NodeId) {
        let body = CommandBody::ClaimNode {
            node,
            conductor: self.id.clone(),
            incarnation: self.incarnation,
        };
        if let Err(rejection) = self.propose(body).await {
            self.note(&format!("node not claimed: {rejection}"));
            self.world.exec.sleep(RETRY_AFTER).await;
        }
    }

    /// Releases a node's claim once no BMC order can be in flight.
    async fn release(self: &Rc<Self>, node: NodeId, epoch: u64) {
        self.world.exec.sleep(ORDER_LIMIT).await;
        if let Err(rejection) = self.propose(CommandBody::ReleaseNode { node, epoch }).await {
            self.note(&format!("node not released: {rejection}"));
            self.world.exec.sleep(RETRY_AFTER).await;
        }
    }

    async fn set_power(
        self: &Rc<Self>,
        node: NodeId,
        epoch: u64,
        target: PowerTarget,
        until: Timestamp,
    ) -> Result<PowerState, String> {
        let is_left_running = target == PowerTarget::Off
            && self
                .replica
                .get()
                .node(node)
                .is_some_and(|node| node.provision.state != ProvisionState::Active);
        let mut pause = RETRY_PAUSE;
        let mut last_error = "the request timed out before it started".to_owned();
        let mut is_due = is_left_running || self.now() < until;
        while is_due {
            match self.change_power(node, epoch, target).await {
                Ok(()) => return Ok(target.state()),
                Err(error) => last_error = error,
            }
            if target == PowerTarget::Nmi {
                break;
            }
            self.world.exec.sleep(pause).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
            is_due = self.now() < until;
        }
        Err(last_error)
    }

    async fn change_power(
        self: &Rc<Self>,
        node: NodeId,
        epoch: u64,
        target: PowerTarget,
    ) -> Result<(), String> {
        let goes_off = !matches!(target, PowerTarget::On | PowerTarget::Nmi);
        let comes_on = target.state() == PowerState::On && target != PowerTarget::Nmi;
        if goes_off {
            self.check_fence(node, epoch).await;
            self.world.bmc(self.machine(node), epoch, Order::Power(PowerState::Off)).await?;
            self.sessions.end(node);
        }
        if comes_on {
            self.check_fence(node, epoch).await;
            self.world.bmc(self.machine(node), epoch, Order::Power(PowerState::On)).await?;
        }
        Ok(())
    }
}

fn node_of(touched: &Touched) -> Option<NodeId> {
    match touched {
        Touched::Node(node) => Some(*node),
        Touched::None | Touched::Every => None,
    }
}
