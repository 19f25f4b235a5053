//! Compares this member's clock with the other voters', and sets the ledger's time back when it is
//! ahead of them.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bessemer_domain::process::clocks::{is_ledger_ahead, majority};
use bessemer_domain::{CommandBody, State, Timestamp};
use bessemer_runtime::clock::{self, Reading};

use crate::handlers::api::Api;
use crate::upstream::members::ClockReader;

const INTERVAL: Duration = Duration::from_secs(1);

/// Commands wait for the first comparison.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);

/// Clocks that are behind for a moment must not leave a mark in the history.
const CORRECTION_DELAY: Duration = Duration::from_secs(15);

pub(crate) async fn run(api: Arc<Api>) {
    let has_compared = &api.commits.has_compared_clocks;
    let mut reader = ClockReader::default();
    let mut previous: Option<Reading> = None;
    let mut ahead_since = None;
    loop {
        let mut voters = api.ledger.status().members;
        voters.retain(|member| member.voter);
        let count = voters.len();
        voters.retain(|member| member.id.0 != api.config.member_id);
        let own_votes = count - voters.len();
        let needed = count / 2 + 1 - own_votes;
        let enough = if has_compared.initialized() { count } else { needed };
        let addresses = voters.into_iter().map(|member| member.address).collect();
        let readings = reader.read(&api.transport, addresses, enough).await;

        let own = std::iter::repeat_n(SystemTime::now(), own_votes);
        let others = readings.iter().flatten().filter_map(|reading| reading.now());
        let clocks: Vec<Timestamp> = own.chain(others).map(Into::into).collect();
        let carried = previous.and_then(Reading::now).map(Into::into);
        if let Some(time) = majority(&clocks, count, carried) {
            previous = Some(clock::set_majority(time.into()));
        }
        if readings.len() >= needed {
            has_compared.set(()).ok();
        }
        if !is_ledger_ahead(api.ledger.look(State::now), &clocks, count) {
            ahead_since = None;
        } else if ahead_since.get_or_insert_with(Instant::now).elapsed() > CORRECTION_DELAY {
            correct(&api).await;
        }
        tokio::time::sleep(if has_compared.initialized() { INTERVAL } else { FIRST_INTERVAL })
            .await;
    }
}

async fn correct(api: &Api) {
    if !api.is_leader() {
        return;
    }
    match api.submit(api.own_caller(), CommandBody::CorrectClock {}).await {
        Ok(_) => tracing::warn!("the site's time was ahead of the clocks, and has been set back"),
        Err(error) => tracing::warn!(%error, "cannot set the site's time back yet"),
    }
}
