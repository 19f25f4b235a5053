//! Findings about clocks, and about the ledger's time. Pure.

use bessemer_domain::process::clocks::AHEAD_MAX;
use bessemer_domain::site::Host;
use bessemer_domain::{State, Timestamp};
use bessemer_wire::{quantity, time};

use super::finding::{Finding, Subject};
use super::observations::Observations;
use crate::handlers::site::clocks::describe_offset;

pub(super) const ADVICE: &str = "synchronize it with NTP; `timedatectl` shows its state";

/// `hosts` are those with a wrong clock.
pub(super) fn findings(
    seen: &Observations,
    state: &State,
    hosts: &[(u64, String)],
) -> Vec<Finding> {
    let mut subject = Subject("clocks", Vec::new());
    let now = Timestamp::from(seen.now);
    for (id, offset) in hosts {
        let advice = format!("{ADVICE}. Until then, the host may refuse the others' certificates");
        subject.warn(format!("the clock of host {id} is {offset}"), advice);
    }
    for conductor in &seen.conductors {
        if hosts.iter().all(|(id, _)| Host::name(*id) != conductor.id)
            && let Some(at) = conductor.condition.and_then(|it| it.said_at)
            && let Some(offset) = describe_offset(time::from_proto(&at), now)
        {
            subject.warn(format!("the clock of conductor {} is {offset}", conductor.id), ADVICE);
        }
    }
    let ahead = state.now().since(now);
    if ahead > AHEAD_MAX {
        subject.warn(
            format!("the time of new events is {} ahead of the clocks", quantity::duration(ahead)),
            "check the clocks; if they are right, the leader sets the time back within a minute"
                .to_owned(),
        );
    }
    subject.1
}
