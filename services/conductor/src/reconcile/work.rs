//! Keeps exactly the work running that the state requires.
//!
//! [`bessemer_domain::process::workload`] has the rules; this module executes its runs as tasks.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::plan::Step;
use bessemer_domain::plan::queries::{Effect, Touched};
use bessemer_domain::process::admission::{ConcurrencyLimits, QueuePosition};
use bessemer_domain::process::task::task_id;
use bessemer_domain::process::workload::{RunId, UnwantedTask, Workload};
use bessemer_proto::v1::{Progress, Turn};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use super::perform::{Workers, perform};
use crate::agent::sessions::{Agents, Sessions};
use crate::cluster::Cluster;
use crate::cluster::epoch::Epoch;
use crate::metrics::Metrics;
use crate::progress::ProgressBoard;
use crate::traces::Traces;

/// The interval at which queue positions are reported.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// Only this many positions of each queue are reported. Later nodes wait too long for theirs to
/// matter.
const POSITIONS_MAX: usize = 500;

/// The work in progress on this conductor's nodes.
pub(crate) struct Work {
    cluster: Cluster,
    workers: Arc<Workers>,
    sessions: Sessions,
    progress: ProgressBoard,
    metrics: Metrics,
    workload: Workload,
    traces: Traces,
    tasks: JoinSet<(NodeId, RunId)>,
    /// The cancellation token of each task.
    stops: HashMap<RunId, CancellationToken>,
}

impl Work {
    pub(crate) fn new(
        workers: Workers,
        sessions: Sessions,
        metrics: Metrics,
        at_once: ConcurrencyLimits,
    ) -> Self {
        let cluster = workers.steps.cluster.clone();
        let workload = Workload::new(cluster.own.id.clone(), cluster.own.incarnation, at_once);
        Self {
            cluster,
            progress: workers.steps.progress.clone(),
            workers: Arc::new(workers),
            sessions,
            metrics,
            workload,
            traces: Traces::default(),
            tasks: JoinSet::new(),
            stops: HashMap::new(),
        }
    }

    /// Runs until `changes` closes. No work runs without the lease, because another conductor may
    /// have the nodes.
    pub(crate) async fn run(mut self, mut changes: mpsc::Receiver<Vec<Touched>>) {
        let mut lease = self.cluster.lease.clone();
        let mut tell = interval(REPORT_INTERVAL);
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
                _ = tell.tick() => self.report_positions(),
            }
        }
    }

    fn reconsider(&mut self, touched: &[Touched]) {
        let held = self.cluster.has_lease();
        let lease_changed = self.workload.note_lease(held);
        if lease_changed {
            tracing::info!(held, "lease changed");
        }
        if lease_changed && !held {
            // The agents then look up their nodes' current conductors.
            self.sessions.end_all();
        }
        if lease_changed || touched.contains(&Touched::Every) {
            let state = self.cluster.replica.state();
            let nodes: Vec<_> = state.nodes().map(|node| node.id).collect();
            let gone: Vec<_> =
                self.workload.nodes().filter(|id| state.node(*id).is_none()).collect();
            nodes.into_iter().chain(gone).for_each(|node| self.reconcile_node(node));
            return;
        }
        for touched in touched {
            if let Touched::Node(node) = touched {
                self.reconcile_node(*node);
            }
        }
    }

    /// Reconciles a node's work with the state, and then that of any node that gets the freed slot.
    fn reconcile_node(&mut self, id: NodeId) {
        let mut next = Some(id);
        while let Some(id) = next {
            next = self.reconcile_one(id);
        }
    }

    /// Returns the queued node that gets a freed slot, if any.
    fn reconcile_one(&mut self, id: NodeId) -> Option<NodeId> {
        let state = self.cluster.replica.state();
        self.traces.follow(&state, id, &self.cluster.own.id);
        self.workers.steps.consoles.record_system(id);
        let difference = self.workload.reconsider(&state, id);
        if let Some(stop) = difference.stop.and_then(|run| self.stops.remove(&run)) {
            stop.cancel();
            self.progress.clear(id);
        }
        if let Some(UnwantedTask { epoch, plan, index }) = difference.cancel {
            self.sessions.cancel(id, task_id(plan, index), Epoch(epoch));
        }
        if difference.end_session {
            self.sessions.end(id);
        }
        if let Some((run, effect)) = difference.begin {
            self.begin(id, run, effect);
        }
        difference.next
    }

    fn report_positions(&self) {
        let waiting = self.workload.positions(1).map(|first| first.waiting).sum();
        self.metrics.work(self.workload.busy(), waiting);
        let state = self.cluster.replica.state();
        let told = self.workload.positions(POSITIONS_MAX).filter_map(|place| {
            let (.., planned) = state.node(place.node)?.current_step()?;
            Some((place.node, in_line(place, &planned.step)))
        });
        self.progress.note_waiting(told.collect());
    }

    fn begin(&mut self, node: NodeId, run: RunId, effect: Effect) {
        let stop = CancellationToken::new();
        let workers = Arc::clone(&self.workers);
        let stopped = stop.clone();
        self.tasks.spawn(async move {
            stopped.run_until_cancelled(Box::pin(perform(&workers, node, effect))).await;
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

fn in_line(place: QueuePosition, step: &Step) -> Progress {
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let turn = Turn {
        position: count(place.position),
        waiting: count(place.waiting),
        at_once: count(place.at_once),
    };
    Progress {
        step: step.to_string(),
        at: Some(bessemer_runtime::clock::now().into()),
        turn: Some(turn),
        ..Progress::default()
    }
}
