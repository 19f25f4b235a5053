//! Finds out which password a BMC has, while the ledger has its login in doubt.
//!
//! [`bessemer_domain::bmc::login`] has the model. Each login is recorded before it is sent, so that
//! no crash and no takeover can add to the failures that the BMC counts.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bessemer_domain::RequestError;
use bessemer_domain::bmc::login::{
    self, ATTEMPT_PERIOD, Candidate, Doubt, DoubtCause, LoginReport, PASSWORD_KEY,
};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::observation::Observation;
use bessemer_hardware::{HardwareError, LoginAnswer};
use bessemer_secrets::{KeyRing, stored_password};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::Gate;
use crate::cluster::epoch::Epoch;

/// How long a BMC may still carry out a request for a new password that it has not refused.
const CHANGE_TIME: Duration = Duration::from_secs(120);

/// The pauses before the second login and before a later one. A BMC that restarts rejects any.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(30)];

/// What the caller knows about the change that has caused a doubt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Knowledge {
    None,
    /// The caller goes on with the change if the BMC has not made it.
    WillRepeat,
    /// The BMC has refused it.
    Refused,
}

/// Lets one task at a time check a node's login.
#[derive(Debug, Default)]
pub(super) struct Turns(Mutex<HashMap<NodeId, Weak<tokio::sync::Mutex<()>>>>);

impl Turns {
    fn of(&self, node: NodeId) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = self.0.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(&node).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(node, Arc::downgrade(&turn));
        turn
    }
}

/// The error of a request that is not sent because of a doubt.
pub(super) fn held_back(doubt: &Doubt) -> HardwareError {
    let reason = match doubt.cause {
        _ if doubt.is_rejected => login::REJECTED,
        DoubtCause::Change => "the BMC's password is being changed",
        DoubtCause::Restore | DoubtCause::Recovery => "the BMC's password is being checked",
    };
    HardwareError::LoginInDoubt { reason: reason.to_owned(), retryable: !doubt.is_rejected }
}

fn not_recorded(error: &RequestError) -> HardwareError {
    HardwareError::LoginInDoubt { reason: error.to_string(), retryable: true }
}

fn unusable(error: &impl std::fmt::Display) -> HardwareError {
    HardwareError::Secret { reason: error.to_string() }
}

impl Gate {
    /// The doubt about the node's login. Without keys, no password can have been derived.
    pub(crate) fn doubt(&self, node: NodeId) -> Option<Box<Doubt>> {
        self.keys()?;
        self.cluster.replica.look(|state| {
            login::username(&state.node(node)?.spec)?;
            state.login(node).doubt.clone()
        })
    }

    /// Sends logins until the BMC accepts one, and records its password. Does nothing without a
    /// doubt.
    pub(crate) async fn settle_login(
        &self,
        node: NodeId,
        epoch: Epoch,
        knowledge: Knowledge,
    ) -> Result<(), HardwareError> {
        let Some(keys) = self.keys().filter(|_| self.doubt(node).is_some()) else { return Ok(()) };
        let turn = self.turns.of(node);
        let _turn = turn.lock().await;
        let mut rejected = Vec::new();
        while let Some(doubt) = self.doubt(node) {
            let now = self.cluster.now();
            let may_still_change = doubt.cause == DoubtCause::Change
                && knowledge != Knowledge::Refused
                && now.since(doubt.since) < CHANGE_TIME;
            // The step may be about to send its request.
            let is_up_to_step = doubt.cause == DoubtCause::Change
                && self.has(node, |node| node.is_changing_password() && node.maintenance.is_none());
            let waits = knowledge == Knowledge::None
                && (is_up_to_step || (doubt.is_unchanged && may_still_change));
            if doubt.is_rejected || waits {
                return Err(held_back(&doubt));
            }
            let is_likely_stored = (knowledge == Knowledge::Refused
                || (knowledge == Knowledge::WillRepeat && doubt.is_unchanged))
                && rejected.is_empty()
                && doubt.allows(Candidate::Stored, now);
            let next = if is_likely_stored { Some(Candidate::Stored) } else { doubt.next(now) };
            let is_hopeless = match doubt.cause {
                DoubtCause::Recovery => !rejected.is_empty(),
                DoubtCause::Change | DoubtCause::Restore => {
                    next.is_none()
                        && [Candidate::Stored, Candidate::Derived]
                            .iter()
                            .all(|it| rejected.contains(it))
                }
            };
            if is_hopeless {
                self.report(node, epoch, LoginReport::Rejected).await?;
                continue;
            }
            let Some(candidate) = next else {
                let reason = format!(
                    "the BMC's password is in doubt, and the last logins got no answer; the next is \
                     sent within {} minutes, so that the account does not lock",
                    ATTEMPT_PERIOD.as_secs() / 60
                );
                return Err(HardwareError::LoginInDoubt { reason, retryable: true });
            };
            if let Some(pause) = PAUSES.iter().take(rejected.len()).next_back() {
                sleep(*pause).await;
            }
            let attempt = Attempt { keys, node, epoch, candidate, is_final: !may_still_change };
            match Box::pin(self.attempt(attempt, &doubt)).await? {
                LoginAnswer::Accepted => return Ok(()),
                LoginAnswer::Rejected => rejected.push(candidate),
            }
        }
        Ok(())
    }

    async fn attempt(
        &self,
        attempt: Attempt<'_>,
        doubt: &Doubt,
    ) -> Result<LoginAnswer, HardwareError> {
        let Attempt { keys, node: id, epoch, candidate, is_final } = attempt;
        let state = self.cluster.replica.state();
        let Some(node) = state.node(id) else { return Err(held_back(doubt)) };
        let stored = stored_password(Some(keys), node).map_err(|error| unusable(&error))?;
        let password = match candidate {
            Candidate::Stored => stored.clone(),
            Candidate::Derived => keys
                .derived_password(node, state.login(id), &doubt.derivation)
                .map_err(|error| unusable(&error))?,
        };
        let machine = self.drivers.with_password(node, &password)?;
        // A BMC that is down costs no attempt.
        machine.reach().await?;
        self.report(id, epoch, LoginReport::Trying(candidate)).await?;
        if machine.try_login().await? == LoginAnswer::Rejected {
            return Ok(LoginAnswer::Rejected);
        }
        let report = if password == stored {
            LoginReport::Unchanged { is_final }
        } else {
            let sealed = keys.sealed_password(id, &password);
            LoginReport::Changed {
                former: node.spec.driver_info.get(PASSWORD_KEY).cloned().unwrap_or_default(),
                sealed: sealed.ok_or_else(|| unusable(&"the new password cannot be sealed"))?,
                digest: login::digest(&password),
            }
        };
        self.report(id, epoch, report).await.map(|()| LoginAnswer::Accepted)
    }

    async fn report(
        &self,
        node: NodeId,
        epoch: Epoch,
        report: LoginReport,
    ) -> Result<(), HardwareError> {
        let recorded = self.cluster.observe(node, epoch, Observation::Login(report)).await;
        recorded.map_err(|error| not_recorded(&error))
    }
}

/// One login.
#[derive(Clone, Copy)]
struct Attempt<'a> {
    keys: &'a KeyRing,
    node: NodeId,
    epoch: Epoch,
    candidate: Candidate,
    /// Whether the stored password, if the BMC accepts it, is going to stay.
    is_final: bool,
}
