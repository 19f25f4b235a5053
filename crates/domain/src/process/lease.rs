//! Conductor leases: the leader's side detects dead conductors, and the conductor's side decides
//! whether it may still act. This is soft state, never in the log.
//!
//! The caller passes in the time, as instants of its own process's monotonic clock. Two conductors
//! never drive the same node, because a conductor stops itself before any leader can reassign its
//! nodes, whichever heartbeats that leader received.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::machine::State;
use crate::model::ids::{ConductorId, Incarnation};

/// The percentage of the lease after which a conductor without a renewal stops. It must stop before
/// the leader reassigns its nodes, however the leader's clock measures the time since the last
/// heartbeat.
const SAFE_LEASE_PERCENT: u32 = 80;

/// The number of expiry checks by the leader per lease period. An expired lease is detected at most
/// a quarter of a period late.
pub const CHECKS_PER_LEASE: u32 = 4;

/// The member's side: the last heartbeat of each online conductor.
#[derive(Debug, Default)]
pub struct Leases {
    last_heartbeat: BTreeMap<ConductorId, (Incarnation, Instant)>,
    /// The time of this member's last expiry check, if it was the leader then.
    last_check: Option<Instant>,
}

impl Leases {
    /// Records a heartbeat. Returns `false` and records nothing if the conductor must register
    /// first.
    pub fn renew(
        &mut self,
        state: &State,
        conductor: &ConductorId,
        incarnation: Incarnation,
        now: Instant,
    ) -> bool {
        let registered =
            RegistrationStatus::of(state, conductor, incarnation) == RegistrationStatus::Registered;
        if registered {
            self.last_heartbeat.insert(conductor.clone(), (incarnation, now));
        }
        registered
    }

    /// The conductors whose leases have expired; none unless this member is the leader. Call it
    /// [`CHECKS_PER_LEASE`] times per lease period.
    pub fn expired(
        &mut self,
        leads: bool,
        state: &State,
        lease: Duration,
        now: Instant,
    ) -> Vec<(ConductorId, Incarnation)> {
        // A new leader does not know which heartbeats its predecessor received, and a stalled one
        // could not receive any.
        if self.last_check.is_none_or(|last_check| now.duration_since(last_check) > lease / 2) {
            self.last_heartbeat.clear();
        }
        self.last_check = leads.then_some(now);
        if leads { self.overdue(state, lease, now) } else { Vec::new() }
    }

    /// The online conductors without a heartbeat for a lease period. One that is not tracked yet
    /// gets a full period first.
    fn overdue(
        &mut self,
        state: &State,
        lease: Duration,
        now: Instant,
    ) -> Vec<(ConductorId, Incarnation)> {
        let online: BTreeMap<_, _> = state
            .conductors()
            .filter(|conductor| conductor.online)
            .map(|conductor| (&conductor.id, conductor.registration.incarnation))
            .collect();
        self.last_heartbeat.retain(|id, (incarnation, _)| online.get(id) == Some(incarnation));
        let mut overdue = Vec::new();
        for (id, incarnation) in online {
            let (_, heard) = *self.last_heartbeat.entry(id.clone()).or_insert((incarnation, now));
            if now.duration_since(heard) >= lease {
                overdue.push((id.clone(), incarnation));
            }
        }
        overdue
    }
}

/// The conductor's side: the deadline until which its nodes cannot be reassigned.
#[derive(Debug, Clone, Copy, Default)]
pub struct OwnLease {
    valid_until: Option<Instant>,
}

impl OwnLease {
    /// Records a lease that the leader granted for a heartbeat sent at `sent`. Other members grant
    /// none, because a heartbeat that they received does not keep the leader from reassigning the
    /// nodes. The leader grants a lease once it has received the heartbeat and a quorum has then
    /// confirmed its leadership; any later leader waits a full lease period from then on.
    pub fn granted(&mut self, sent: Instant, lease: Duration) {
        self.valid_until = Some(sent + lease * SAFE_LEASE_PERCENT / 100);
    }

    /// Whether the lease is held at `now`. This uses the clock rather than a cached status, so a
    /// process that resumes after a suspension detects the expiry before it acts.
    #[must_use]
    pub fn is_held(&self, now: Instant) -> bool {
        self.valid_until.is_some_and(|until| now < until)
    }
}

/// The registration status of a conductor process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegistrationStatus {
    /// Online with this incarnation.
    Registered,
    /// Online with another incarnation: an earlier run, or a second process with the same name.
    Replaced,
    /// Not online.
    Unknown,
}

impl RegistrationStatus {
    /// The status of this `incarnation` of `conductor`.
    #[must_use]
    pub fn of(state: &State, conductor: &ConductorId, incarnation: Incarnation) -> Self {
        match state.conductor(conductor).filter(|known| known.online) {
            None => Self::Unknown,
            Some(known) if known.registration.incarnation == incarnation => Self::Registered,
            Some(_) => Self::Replaced,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use uuid::Uuid;

    use super::*;
    use crate::conductor::Registration;
    use crate::machine::{Command, CommandBody};
    use crate::model::Timestamp;
    use crate::model::ids::CommandId;

    const LEASE: Duration = Duration::from_secs(3);

    fn conductor(name: &str) -> ConductorId {
        ConductorId::try_new(name).unwrap()
    }

    fn incarnation(number: u128) -> Incarnation {
        Incarnation::new(Uuid::from_u128(number))
    }

    fn registered(state: &mut State, name: &str, number: u128) {
        let registration = Registration {
            incarnation: incarnation(number),
            conductor_group: String::new(),
            hardware_types: BTreeSet::from(["fake".to_owned()]),
            address: "http://127.0.0.1:1".into(),
            settings: Default::default(),
        };
        let command = Command::new(
            CommandId::new(Uuid::from_u128(number)),
            name,
            Timestamp::default(),
            CommandBody::RegisterConductor {
                conductor: conductor(name),
                registration: Box::new(registration),
            },
        );
        state.apply(&command).0.unwrap();
    }

    /// Runs expiry checks at a leader's rate, from `from` for `lasting`. Returns the result of the
    /// last one.
    fn run_checks(
        leases: &mut Leases,
        state: &State,
        from: Instant,
        lasting: Duration,
    ) -> Vec<(ConductorId, Incarnation)> {
        let every = LEASE / CHECKS_PER_LEASE;
        let mut at = from;
        while at + every <= from + lasting {
            assert_eq!(leases.expired(true, state, LEASE, at), [], "too early");
            at += every;
        }
        leases.expired(true, state, LEASE, from + lasting)
    }

    #[test]
    fn expiry_affects_only_conductor_without_heartbeat() {
        let (mut state, mut leases, start) = (State::default(), Leases::default(), Instant::now());
        registered(&mut state, "a", 1);
        registered(&mut state, "b", 2);
        run_checks(&mut leases, &state, start, LEASE / 2);
        assert!(leases.renew(&state, &conductor("a"), incarnation(1), start + LEASE / 2));
        let overdue = run_checks(&mut leases, &state, start + LEASE * 5 / 8, LEASE * 3 / 8);
        assert_eq!(overdue, [(conductor("b"), incarnation(2))]);
    }

    #[test]
    fn renew_rejects_unregistered_conductor() {
        let (mut state, mut leases, start) = (State::default(), Leases::default(), Instant::now());
        registered(&mut state, "a", 1);
        assert!(!leases.renew(&state, &conductor("a"), incarnation(2), start));
        assert!(!leases.renew(&state, &conductor("b"), incarnation(1), start));
    }

    #[test]
    fn new_incarnation_gets_full_lease() {
        let (mut state, mut leases, start) = (State::default(), Leases::default(), Instant::now());
        registered(&mut state, "a", 1);
        run_checks(&mut leases, &state, start, LEASE * 3 / 4);
        registered(&mut state, "a", 2);
        let overdue = run_checks(&mut leases, &state, start + LEASE, LEASE);
        assert_eq!(overdue, [(conductor("a"), incarnation(2))]);
    }

    #[test]
    fn new_or_stalled_leader_restarts_all_leases() {
        let (mut state, mut leases, start) = (State::default(), Leases::default(), Instant::now());
        registered(&mut state, "a", 1);
        run_checks(&mut leases, &state, start, LEASE * 3 / 4);
        assert_eq!(leases.expired(false, &state, LEASE, start + LEASE), [], "not the leader");
        assert_eq!(leases.expired(true, &state, LEASE, start + LEASE), [], "new leader");
        assert_eq!(leases.expired(true, &state, LEASE, start + LEASE * 2), [], "stalled leader");
    }

    #[test]
    fn own_lease_expires_before_granted_period() {
        let (mut own, sent) = (OwnLease::default(), Instant::now());
        assert!(!own.is_held(sent));
        own.granted(sent, LEASE);
        assert!(own.is_held(sent + LEASE * 3 / 4));
        assert!(!own.is_held(sent + LEASE * 4 / 5));
    }
}
