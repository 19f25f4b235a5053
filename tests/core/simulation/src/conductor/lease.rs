//! Registration, heartbeats and the lease. A conductor without a lease stops its work.

use std::rc::Rc;
use std::time::Duration;

use bessemer_domain::CommandBody;
use bessemer_domain::conductor::Registration;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::process::lease::{OwnLease, RegistrationStatus};
use futures::FutureExt;
use futures::future::join_all;

use super::{Conductor, work};
use crate::network::Host;
use crate::sabotage::Sabotage;
use crate::world::MEMBERS;

const HEARTBEAT: Duration = Duration::from_millis(300);

const RESPONSE_TIMEOUT: Duration = Duration::from_millis(900);

impl Conductor {
    pub(super) async fn keep_lease(self: Rc<Self>) {
        let mut own = OwnLease::default();
        let exec = Rc::clone(&self.world.exec);
        loop {
            let next_beat = exec.now() + HEARTBEAT;
            let sent = self.world.instant();
            if let Some(granted) = self.heartbeat().await {
                own.granted(sent, granted);
            }
            let standing = RegistrationStatus::of(&self.replica.get(), &self.id, self.incarnation);
            let is_registered = standing == RegistrationStatus::Registered;
            self.lease.set(if is_registered { own } else { OwnLease::default() });
            self.changes.push(work::Change::Lease);
            if !is_registered {
                self.register().await;
            }
            exec.sleep_until(next_beat).await;
        }
    }

    pub(super) fn has_lease(&self) -> bool {
        self.is_held(&self.lease.get())
    }

    fn is_held(&self, lease: &OwnLease) -> bool {
        lease.is_held(self.world.instant())
            || self.world.is_sabotaged(Sabotage::ConductorIgnoresLease)
    }

    /// The fence check before an order under the claim with `epoch`. Waits for the lease, and stays
    /// pending if the claim is lost.
    pub(super) async fn check_fence(&self, node: NodeId, epoch: u64) {
        self.lease.until(|lease| self.is_held(lease).then_some(())).await;
        let is_own =
            self.replica.get().node(node).and_then(|node| node.claim.as_ref()).is_some_and(
                |claim| claim.epoch == epoch && claim.is_held_by(&self.id, self.incarnation),
            );
        if !is_own {
            std::future::pending::<()>().await;
        }
    }

    /// Sends a heartbeat to every member. Returns the lease that the leader granted.
    async fn heartbeat(self: &Rc<Self>) -> Option<Duration> {
        let send = |member| {
            let (world, id, incarnation) =
                (Rc::clone(&self.world), self.id.clone(), self.incarnation);
            let serve = move || {
                Rc::clone(&world).heartbeat_at(member, id.clone(), incarnation).boxed_local()
            };
            self.world.call(self.host(), Host::Member(member), RESPONSE_TIMEOUT, serve)
        };
        join_all((0..MEMBERS).map(send)).await.into_iter().flatten().flatten().min()
    }

    async fn register(self: &Rc<Self>) {
        let registration = Registration {
            incarnation: self.incarnation,
            conductor_group: String::new(),
            hardware_types: ["fake".to_owned()].into(),
            address: self.id.to_string(),
            settings: Default::default(),
        };
        let body = CommandBody::RegisterConductor {
            conductor: self.id.clone(),
            registration: Box::new(registration),
        };
        if let Err(rejection) = self.propose(body).await {
            self.note(&format!("not registered: {rejection}"));
        }
    }
}
