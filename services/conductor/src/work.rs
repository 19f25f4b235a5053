//! Keeping the right work in progress: what the state asks for, no more and no less.
//!
//! The rules are [`bessemer_domain::workload`]'s; here its runs are tasks.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bessemer_domain::Timestamp;
use bessemer_domain::command::CommandBody;
use bessemer_domain::effects::{Effect, Touched};
use bessemer_domain::ids::NodeId;
use bessemer_domain::lease::OwnLease;
use bessemer_domain::node::{BootOnce, PowerState, PowerTarget, ProvisionState, Step};
use bessemer_domain::task::task_id;
use bessemer_domain::turn::Place;
use bessemer_domain::workload::{RunId, UnwantedTask, Workload};
use bessemer_hardware::HardwareError;
use bessemer_proto::v1::{Progress, Turn};
use bessemer_runtime::chain;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use crate::steps::{self, Job, RETRY_PAUSE, RETRY_PAUSE_MAX, once};
use crate::{Context, management};

/// Pause before work that ended without changing the state is begun again; only trouble gets here.
const AGAIN_AFTER: Duration = Duration::from_millis(500);

/// How often it is told who waits in line.
const TELL_EVERY: Duration = Duration::from_millis(500);

/// So many of each line are told; who comes after them waits long enough not to count.
const PLACES_TOLD: usize = 500;

/// How long an order to a BMC may take to be carried out after whoever sent it was stopped.
const ORDER_LIMIT: Duration = Duration::from_millis(200);

/// How long a BMC may say that a machine is off after it was switched on.
const BMC_LAG: Duration = Duration::from_secs(5);

/// The work in progress on this conductor's nodes.
pub(crate) struct Work {
    context: Arc<Context>,
    workload: Workload,
    tasks: JoinSet<(NodeId, RunId)>,
    /// How each task is stopped.
    stops: HashMap<RunId, CancellationToken>,
}

impl Work {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        let workload =
            Workload::new(context.own.id.clone(), context.own.incarnation, context.at_once);
        Self { context, workload, tasks: JoinSet::new(), stops: HashMap::new() }
    }

    /// Runs until the changes end. While the lease is not held, nothing is in progress: another conductor may be at
    /// the same nodes.
    pub(crate) async fn run(
        mut self,
        mut changes: mpsc::Receiver<Vec<Touched>>,
        mut lease: watch::Receiver<OwnLease>,
    ) {
        let mut tell = interval(TELL_EVERY);
        tell.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                touched = changes.recv() => match touched {
                    Some(touched) => self.reconsider(&touched),
                    None => return,
                },
                Some(ended) = self.tasks.join_next() => {
                    if let Ok((node, run)) = ended {
                        self.ended(node, run);
                    }
                }
                Ok(()) = lease.changed() => self.reconsider(&[]),
                _ = tell.tick() => self.tell_places(),
            }
        }
    }

    fn reconsider(&mut self, touched: &[Touched]) {
        let held = self.context.has_lease();
        let lease_changed = self.workload.note_lease(held);
        if lease_changed {
            tracing::info!(held, "lease changed");
        }
        if lease_changed && !held {
            // Their agents look for whoever drives the nodes now.
            self.context.sessions.end_all();
        }
        if lease_changed || touched.contains(&Touched::Every) {
            let state = self.context.replica.state();
            let nodes: Vec<_> = state.nodes().map(|node| node.id).collect();
            let gone: Vec<_> =
                self.workload.nodes().filter(|id| state.node(*id).is_none()).collect();
            nodes.into_iter().chain(gone).for_each(|node| self.look_at(node));
            return;
        }
        for touched in touched {
            if let Touched::Node(node) = touched {
                self.look_at(*node);
            }
        }
    }

    /// Makes what is running agree with what the state asks for, also on the nodes whose turn comes by that.
    fn look_at(&mut self, id: NodeId) {
        let mut next = Some(id);
        while let Some(id) = next {
            next = self.look_at_one(id);
        }
    }

    /// The node whose turn has come by that.
    fn look_at_one(&mut self, id: NodeId) -> Option<NodeId> {
        let state = self.context.replica.state();
        let difference = self.workload.reconsider(&state, id);
        if let Some(stop) = difference.stop.and_then(|run| self.stops.remove(&run)) {
            stop.cancel();
            self.context.progress.clear(id);
        }
        if let Some(UnwantedTask { epoch, plan, index }) = difference.cancel {
            self.context.sessions.cancel(id, task_id(plan, index), epoch);
        }
        if difference.end_session {
            self.context.sessions.end(id);
        }
        if let Some((run, effect)) = difference.begin {
            self.begin(id, run, effect);
        }
        difference.next
    }

    fn tell_places(&self) {
        let waiting = self.workload.places(1).map(|first| first.waiting).sum();
        self.context.metrics.work(self.stops.len(), waiting);
        let state = self.context.replica.state();
        let told = self.workload.places(PLACES_TOLD).filter_map(|place| {
            let (.., planned) = state.node(place.node)?.current_step()?;
            Some((place.node, in_line(place, &planned.step)))
        });
        self.context.progress.note_waiting(told.collect());
    }

    fn begin(&mut self, node: NodeId, run: RunId, effect: Effect) {
        let stop = CancellationToken::new();
        let context = Arc::clone(&self.context);
        let stopped = stop.clone();
        self.tasks.spawn(async move {
            stopped.run_until_cancelled(Box::pin(perform(&context, node, effect))).await;
            (node, run)
        });
        self.stops.insert(run, stop);
    }

    fn ended(&mut self, node: NodeId, run: RunId) {
        self.stops.remove(&run);
        if self.workload.ended(node, run) {
            self.reconsider(&[Touched::Node(node)]);
        }
    }
}

fn in_line(place: Place, step: &Step) -> Progress {
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let turn = Turn {
        position: count(place.position),
        waiting: count(place.waiting),
        at_once: count(place.at_once),
    };
    Progress {
        step: step.to_string(),
        at: Some(SystemTime::now().into()),
        turn: Some(turn),
        ..Progress::default()
    }
}

async fn perform(context: &Context, node: NodeId, effect: Effect) {
    match effect {
        Effect::Claim => claim(context, node).await,
        Effect::Release { epoch } => release(context, node, epoch).await,
        Effect::RunStep { epoch, plan, index, step } => {
            steps::run(context, &Job::new(node, epoch, plan, index, step)).await;
        }
        Effect::SetPower { epoch, target, requested_at, until, boot_device } => {
            let result = if target == PowerTarget::Nmi {
                inject_nmi(context, node, epoch, requested_at, until).await
            } else {
                set_power(context, node, epoch, target, boot_device, until).await
            };
            let requested_at = Some(requested_at);
            tell(context, node, CommandBody::ReportPower { node, epoch, requested_at, result })
                .await;
        }
        Effect::SetManagement { epoch, request } => {
            let failure = management::carry_out(context, node, epoch, &request).await.err();
            let request = Box::new(request);
            tell(context, node, CommandBody::ReportManagement { node, epoch, request, failure })
                .await;
        }
    }
}

/// Puts the command that ends some work. If it is refused the work is begun again, but not at once.
async fn tell(context: &Context, node: NodeId, body: CommandBody) {
    let command = body.name();
    if let Err(rejection) = context.propose(body).await {
        tracing::info!(node.id = %node, command, %rejection, "command not taken");
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

async fn claim(context: &Context, node: NodeId) {
    let (conductor, incarnation) = (context.own.id.clone(), context.own.incarnation);
    tell(context, node, CommandBody::ClaimNode { node, conductor, incarnation }).await;
}

/// Lets go of a node. The work on it was stopped just now; what it had sent to the BMC may still be under way.
async fn release(context: &Context, node: NodeId, epoch: u64) {
    tokio::time::sleep(ORDER_LIMIT).await;
    tell(context, node, CommandBody::ReleaseNode { node, epoch }).await;
}

/// Changes the power, again and again until it is done or given up. What was asked for too long ago is not begun, unless it is
/// to switch off what a plan has left running.
async fn set_power(
    context: &Context,
    node: NodeId,
    epoch: u64,
    target: PowerTarget,
    boot_device: Option<BootOnce>,
    until: Timestamp,
) -> Result<PowerState, String> {
    let is_left_running = target == PowerTarget::Off
        && context
            .replica
            .state()
            .node(node)
            .is_some_and(|node| node.provision.state != ProvisionState::Active);
    if is_left_running && is_on(context, node, epoch).await == Some(false) {
        // It may have been switched on a moment ago, and its BMC not say so yet.
        tokio::time::sleep(BMC_LAG).await;
    }
    let is_late = || Timestamp::from(SystemTime::now()) >= until;
    let mut pause = RETRY_PAUSE;
    let mut trouble = "no conductor could see to it in time".to_owned();
    let mut is_due = is_left_running || !is_late() || was_begun(context, node, epoch, target).await;
    while is_due {
        let error = match change_power(context, node, epoch, target, boot_device).await {
            Ok(state) => return Ok(state),
            Err(error) => error,
        };
        trouble = chain(&error);
        if !error.is_retryable() {
            break;
        }
        tracing::warn!(node.id = %node, error = trouble, "power not changed; trying again");
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(RETRY_PAUSE_MAX);
        is_due = !is_late();
    }
    Err(format!("power {target} was given up: {trouble}"))
}

/// Sends an NMI, and never again: it may have come although its answer did not, and a second one would hit the crash dump. That
/// it is sent is recorded before.
async fn inject_nmi(
    context: &Context,
    node: NodeId,
    epoch: u64,
    requested_at: Timestamp,
    until: Timestamp,
) -> Result<PowerState, String> {
    let (is_begun, level) = {
        let state = context.replica.state();
        let request = state.node(node).and_then(|node| node.power.request.as_ref());
        (request.is_some_and(|request| request.is_begun), state.feature_level())
    };
    if is_begun {
        return Err("the NMI may have been sent: its conductor was stopped before it could tell; see whether the machine \
                    writes a crash dump before you ask for another one"
            .to_owned());
    }
    let given_up = |trouble: &str| format!("power nmi was given up: {trouble}");
    let is_late = || Timestamp::from(SystemTime::now()) >= until;
    let begin = CommandBody::BeginPower { node, epoch, requested_at };
    // Members that are still to be upgraded do not know it.
    if !is_late() && level >= begin.feature_level() {
        context.propose(begin).await.map_err(|rejection| given_up(&rejection.to_string()))?;
    }
    if is_late() {
        return Err(given_up("no conductor could see to it in time"));
    }
    let sent = change_power(context, node, epoch, PowerTarget::Nmi, None).await;
    sent.map_err(|error| {
        // Only its answer may have been lost.
        let doubt =
            if error.is_retryable() { "; the machine may have got it all the same" } else { "" };
        given_up(&format!("{}{doubt}", chain(&error)))
    })
}

/// Whether a conductor began to change the power and ended before it could say so: the machine is not as recorded, but as it
/// is first on the way to `target`.
async fn was_begun(context: &Context, node: NodeId, epoch: u64, target: PowerTarget) -> bool {
    let goes_on_first = match target {
        PowerTarget::On => true,
        PowerTarget::Off | PowerTarget::SoftOff | PowerTarget::Reboot | PowerTarget::SoftReboot => {
            false
        }
        PowerTarget::Nmi => return false,
    };
    let recorded = context.replica.state().node(node).and_then(|node| node.power.state);
    let was_on = recorded == Some(PowerState::On);
    was_on != goes_on_first && is_on(context, node, epoch).await == Some(goes_on_first)
}

/// As the BMC says now, if it does.
async fn is_on(context: &Context, node: NodeId, epoch: u64) -> Option<bool> {
    context.bmc(node, epoch).ok()?.is_on().await.ok()
}

async fn change_power(
    context: &Context,
    node: NodeId,
    epoch: u64,
    target: PowerTarget,
    boot_device: Option<BootOnce>,
) -> Result<PowerState, HardwareError> {
    let bmc = context.bmc(node, epoch)?;
    match target {
        PowerTarget::On => {}
        PowerTarget::Off | PowerTarget::Reboot => {
            bmc.power_off().await?;
            context.sessions.end(node);
        }
        PowerTarget::SoftOff | PowerTarget::SoftReboot => {
            bmc.shut_down().await?;
        }
        PowerTarget::Nmi => bmc.inject_nmi().await?,
    }
    if let Some(device) = boot_device
        && let Some(node) = context.replica.state().node(node)
    {
        bmc.set_boot_device(once(node, device)).await?;
    }
    match target {
        PowerTarget::On | PowerTarget::Reboot | PowerTarget::SoftReboot => {
            bmc.power_on().await?;
        }
        PowerTarget::Off | PowerTarget::SoftOff | PowerTarget::Nmi => {}
    }
    Ok(target.state())
}
