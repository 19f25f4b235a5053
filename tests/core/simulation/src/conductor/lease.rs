//! Registration, heartbeats and the lease. A conductor without a lease stops its work.

use std::rc::Rc;
use std::time::Duration;

use bessemer_domain::CommandBody;
use bessemer_domain::conductor::Registration;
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
            let standing =
                RegistrationStatus::of(&self.replica.borrow(), &self.id, self.incarnation);
            let is_registered = standing == RegistrationStatus::Registered;
            let mut lease = if is_registered { own } else { OwnLease::default() };
            if self.world.is_sabotaged(Sabotage::ConductorIgnoresLease) {
                lease.granted(sent, Duration::from_hours(24));
            }
            self.lease.send_replace(lease);
            self.changes.push(work::Change::Lease);
            if !is_registered {
                self.register().await;
            }
            exec.sleep_until(next_beat).await;
        }
    }

    pub(super) fn has_lease(&self) -> bool {
        self.lease.borrow().is_held(self.world.instant())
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
            hardware_types: ["redfish".to_owned()].into(),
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
