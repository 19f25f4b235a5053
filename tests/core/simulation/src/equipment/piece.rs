//! Runs one effect on a new conductor, against a model that answers at once.
//!
//! The conductor is dropped afterwards, so each step also shows that it needs nothing but the state.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bessemer_conductor::embedded::{Embedded, PortChange, PrepareError, Surroundings};
use bessemer_domain::deployment::ResolvedImage;
use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId};
use bessemer_domain::network::Binding;
use bessemer_domain::node::Node;
use bessemer_domain::plan::StepReport;
use bessemer_domain::plan::queries::Effect;
use bessemer_domain::process::lease::OwnLease;
use bessemer_domain::{CommandBody, Outcome, State, Timestamp};
use bessemer_hardware::{Bmc, HardwareError};
use bessemer_proto::v1;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_update::Update;
use send_wrapper::SendWrapper;
use serde_json::json;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use super::bmc::{self, Request, Status};
use super::{agent, virtual_time};

/// No step takes this long without an operator.
const PATIENCE: Duration = Duration::from_hours(48);

/// The ledger, and the machine and the services of one node.
pub(crate) trait Model: 'static {
    fn state(&self) -> &State;
    fn now(&self) -> Timestamp;
    fn apply(&mut self, body: CommandBody) -> Outcome;
    /// `None` if the node's address leads to no BMC.
    fn obey(&mut self, request: Request) -> Option<Status>;
    /// The greeting of the node's agent, if one is running.
    fn hello(&mut self) -> Option<v1::AgentMessage>;
    fn perform(&mut self, task: &Task) -> Update;
    fn image(&mut self) -> ResolvedImage;
    fn change_port(&mut self, _: &Binding, _: PortChange) {}
    fn run_playbook(&mut self) {}
}

/// The end that a piece of work is given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Completes,
    /// The conductor stops once a step is recorded as started.
    StopsAtStart,
    /// The conductor stops after this many calls to the machine and to other services.
    StopsAfter(u32),
    /// The calls after this many fail for good.
    FailsAfter(u32),
}

/// Returns the model after the work.
pub(crate) fn run<M: Model>(
    model: M,
    own: (ConductorId, Incarnation),
    node: NodeId,
    effect: Effect,
    fate: Fate,
) -> M {
    let piece = Rc::new(Piece {
        state: watch::Sender::new(model.state().clone()),
        model: RefCell::new(model),
        node,
        fate,
        calls: Cell::default(),
        stopped: Notify::new(),
        switched: Notify::new(),
    });
    virtual_time().block_on(piece.perform(own, effect));
    Rc::into_inner(piece).expect("the runtime has ended all tasks").model.into_inner()
}

struct Piece<M> {
    model: RefCell<M>,
    node: NodeId,
    fate: Fate,
    calls: Cell<u32>,
    state: watch::Sender<State>,
    stopped: Notify,
    /// The machine has been switched on or off.
    switched: Notify,
}

impl<M: Model> Piece<M> {
    async fn perform(self: &Rc<Self>, own: (ConductorId, Incarnation), effect: Effect) {
        let mut lease = OwnLease::default();
        lease.granted(Instant::now().into_std(), PATIENCE);
        let lease = watch::Sender::new(lease);
        // The playbook only has to exist.
        let ansible =
            json!({"playbooks_dir": env!("CARGO_MANIFEST_DIR"), "deploy_playbook": "Cargo.toml"});
        let conductor = Embedded::new(
            Link(SendWrapper::new(Rc::clone(self))),
            own,
            self.state.subscribe(),
            lease.subscribe(),
            Default::default(),
            serde_json::from_value(ansible).ok(),
        );
        tokio::select! {
            biased;
            () = self.stopped.notified() => {}
            () = conductor.perform(self.node, effect.clone()) => {}
            () = self.serve_agents(&conductor) => {}
            () = sleep(PATIENCE) => panic!("{effect:?} does not end"),
        }
    }

    /// Changes the model, and shows the conductor the new state.
    fn change<T>(&self, change: impl FnOnce(&mut M) -> T) -> T {
        let model = &mut *self.model.borrow_mut();
        let result = change(model);
        if model.state().tip() != self.state.borrow().tip() {
            self.state.send_replace(model.state().clone());
        }
        result
    }

    async fn stop(&self) {
        self.stopped.notify_one();
        std::future::pending::<()>().await;
    }

    /// Makes a call to the outside. Returns `None` if it fails.
    async fn call<T>(&self, call: impl FnOnce(&mut M) -> T) -> Option<T> {
        let earlier = self.calls.replace(self.calls.get() + 1);
        match self.fate {
            Fate::StopsAfter(count) if earlier >= count => self.stop().await,
            Fate::FailsAfter(count) if earlier >= count => return None,
            _ => {}
        }
        Some(self.change(call))
    }

    /// Runs the agent of the node's machine, whenever that has one. Never returns.
    async fn serve_agents(&self, conductor: &Embedded) {
        let perform = async |task| {
            let update = self.call(|model| model.perform(&task)).await;
            update.unwrap_or_else(|| agent::failed("DISK_IO", "the disk does not respond"))
        };
        loop {
            let session = async {
                let Some(hello) = self.change(M::hello) else {
                    return std::future::pending().await;
                };
                agent::serve(conductor, hello, &perform).await;
                sleep(Duration::from_secs(1)).await;
            };
            tokio::select! {
                biased;
                () = self.switched.notified() => {}
                () = session => {}
            }
        }
    }

    async fn obey(self: Rc<Self>, request: Request) -> Result<Status, HardwareError> {
        let status = self.call(|model| model.obey(request)).await.flatten();
        if [Request::PowerOn, Request::PowerOff].contains(&request) {
            self.switched.notify_one();
        }
        status.ok_or_else(|| bmc::error(false))
    }
}

struct Link<M>(SendWrapper<Rc<Piece<M>>>);

#[tonic::async_trait]
impl<M: Model> Surroundings for Link<M> {
    async fn propose(&self, body: CommandBody) -> Outcome {
        let starts = matches!(body, CommandBody::ReportStep { report: StepReport::Started, .. });
        let outcome = self.0.change(|model| model.apply(body));
        if starts && self.0.fate == Fate::StopsAtStart {
            SendWrapper::new(self.0.stop()).await;
        }
        outcome
    }

    fn now(&self) -> Timestamp {
        self.0.model.borrow().now()
    }

    fn bmc(&self, _: &Node, _: u64) -> Result<Box<dyn Bmc>, HardwareError> {
        let piece = Rc::clone(&*self.0);
        Ok(bmc::bmc(move |request| Rc::clone(&piece).obey(request)))
    }

    async fn prepare(&self, _: &str) -> Result<v1::ResolvedImage, PrepareError> {
        let image = SendWrapper::new(self.0.call(M::image)).await.ok_or_else(|| {
            let [reason, message] = ["IMAGE_SOURCE_REFUSED", "it is refused"].map(str::to_owned);
            PrepareError::Refused { reason, message }
        })?;
        Ok(bessemer_wire::deployment::resolved_image_to_proto(&image))
    }

    async fn connect(&self, binding: &Binding, change: PortChange) -> Result<(), String> {
        let changed = SendWrapper::new(self.0.call(|model| model.change_port(binding, change)));
        changed.await.ok_or_else(|| "the switch refuses".to_owned())
    }

    async fn run_playbook(&self) -> String {
        self.0.change(M::run_playbook);
        format!("{} : ok=1 changed=1", self.0.node)
    }
}
