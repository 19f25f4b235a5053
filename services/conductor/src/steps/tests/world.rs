//! The ledger, and the record of the calls that conductors make.

use std::sync::Arc;

use bessemer_domain::conductor::Registration;
use bessemer_domain::model::ids::{ClusterId, CommandId, ConductorId, Incarnation, PortId};
use bessemer_domain::node::{Node, NodeSpec};
use bessemer_domain::plan::{PlanKind, Step};
use bessemer_domain::{Command, CommandBody, FeatureLevel, Outcome, State, Timestamp};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use uuid::Uuid;

use super::scenarios::NODE;
use crate::agent::sessions::Sessions;
use crate::cluster::Identity;

/// A place at which a step can be interrupted.
pub(super) struct Point {
    pub(super) plan: PlanKind,
    pub(super) step: Step,
    pub(super) call: String,
}

#[derive(Default)]
pub(super) struct Log {
    /// Set while points are recorded: the index of the one to interrupt at.
    pub(super) watch: Option<usize>,
    pub(super) step: Option<(PlanKind, Step)>,
    pub(super) points: Vec<Point>,
    pub(super) faults: Vec<String>,
    /// The sessions of the current conductor.
    pub(super) sessions: Option<Sessions>,
    conductor: Option<Incarnation>,
    commands: u128,
}

pub(super) struct World {
    pub(super) state: watch::Sender<State>,
    pub(super) interruption: Notify,
    pub(super) started: Instant,
    log: Mutex<Log>,
}

impl World {
    pub(super) fn new(spec: NodeSpec) -> Arc<Self> {
        let world = Self {
            state: watch::Sender::new(State::default()),
            interruption: Notify::new(),
            started: Instant::now(),
            log: Mutex::default(),
        };
        let cluster_id = ClusterId::new(Uuid::nil());
        world
            .apply(CommandBody::InitialiseCluster {
                cluster_id,
                feature_level: FeatureLevel::CURRENT,
            })
            .unwrap();
        world.register();
        let ports = vec![(PortId::new(Uuid::from_u128(1)), "52:54:00:00:00:01".parse().unwrap())];
        world
            .apply(CommandBody::CreateNode {
                node: NODE,
                name: None,
                spec: Box::new(spec),
                ports,
                has_system: false,
                has_automatic_lessee: false,
            })
            .unwrap();
        Arc::new(world)
    }

    pub(super) fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock()
    }

    pub(super) fn sessions(&self) -> Sessions {
        self.log().sessions.clone().unwrap()
    }

    pub(super) fn node(&self) -> Node {
        self.state.borrow().node(NODE).unwrap().clone()
    }

    pub(super) fn now(&self) -> Timestamp {
        Timestamp::from_micros(1) + self.started.elapsed()
    }

    pub(super) fn apply(&self, body: CommandBody) -> Outcome {
        self.log().commands += 1;
        let id = CommandId::new(Uuid::from_u128(self.log().commands));
        let command = Command::new(id, "test", self.now(), body);
        let mut outcome = None;
        self.state.send_modify(|state| outcome = Some(state.apply(&command).0));
        outcome.unwrap()
    }

    /// Registers a new incarnation of the conductor.
    pub(super) fn register(&self) -> Identity {
        let id = ConductorId::try_new("c1").unwrap();
        let incarnation = Incarnation::new(Uuid::new_v4());
        let registration = Box::new(Registration {
            incarnation,
            conductor_group: String::new(),
            hardware_types: ["redfish".to_owned()].into(),
            address: "http://c1".to_owned(),
            settings: Default::default(),
        });
        self.apply(CommandBody::RegisterConductor { conductor: id.clone(), registration }).unwrap();
        self.log().conductor = Some(incarnation);
        Identity { id, incarnation }
    }

    pub(super) fn is_current(&self, conductor: Incarnation) -> bool {
        self.log().conductor == Some(conductor)
    }

    /// Records a fault if a conductor that was replaced has changed something.
    pub(super) fn check_sender(&self, conductor: Incarnation, call: &str) {
        if !self.is_current(conductor) {
            self.log().faults.push(format!("{call} under the old epoch"));
        }
    }

    /// Makes an outside call, with a point before and after it.
    pub(super) async fn call<T>(&self, name: &str, call: impl Future<Output = T>) -> T {
        self.point(format!("before {name}")).await;
        let result = call.await;
        self.point(format!("after {name}")).await;
        result
    }

    async fn point(&self, call: String) {
        {
            let mut log = self.log();
            let Some(index) = log.watch else { return };
            let (plan, step) = log.step.clone().unwrap();
            log.points.push(Point { plan, step, call });
            if log.points.len() <= index {
                return;
            }
            log.watch = None;
        }
        self.interruption.notify_one();
        tokio::task::yield_now().await;
    }
}
