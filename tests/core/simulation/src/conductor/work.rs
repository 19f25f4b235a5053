//! Starts and stops work to match the state, with the core's `Workload`.

use std::collections::BTreeMap;
use std::rc::Rc;

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::plan::queries::Touched;
use bessemer_domain::process::admission::ConcurrencyLimits;
use bessemer_domain::process::workload::{RunId, Workload};

use super::Conductor;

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
                self.real.end_sessions(None);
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
        let state = self.replica.borrow();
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
        let difference = workload.reconsider(&self.replica.borrow(), node);
        if let Some(task) = difference.stop.and_then(|run| tasks.remove(&run)) {
            self.world.exec.abort(task);
        }
        if let Some(task) = difference.cancel {
            self.real.cancel_task(node, task);
        }
        if difference.end_session {
            self.real.end_sessions(Some(node));
        }
        if let Some((run, effect)) = difference.begin {
            let this = Rc::clone(self);
            let task = self.world.exec.spawn(&self.process, async move {
                this.real.perform(node, effect).await;
                this.changes.push(Change::Ended(node, run));
            });
            tasks.insert(run, task);
        }
        difference.next
    }
}

fn node_of(touched: &Touched) -> Option<NodeId> {
    match touched {
        Touched::Node(node) => Some(*node),
        Touched::None | Touched::Every => None,
    }
}
