//! BMC behaviours that the release notes of sushy and Ironic report, from 2024 to October 2026.
//!
//! A row's source is a Launchpad bug, or else a commit or a release. Where a note does not record
//! the BMC's exact response, the row has a plausible one.

mod boot;
mod firmware;
mod media;
mod mock;
mod protocol;
mod resources;

use futures::future::join_all;

use self::mock::{Call, Mock};

/// The result of a row's last call in its `Debug` form, or the first permanent error.
type Outcome = Result<String, String>;

struct Row {
    source: &'static str,
    behaviour: &'static str,
    arrange: fn(&Mock),
    calls: &'static [Call],
    is_right: fn(&Mock, &Outcome) -> bool,
}

fn succeeds(_: &Mock, outcome: &Outcome) -> bool {
    outcome.is_ok()
}

fn shows(outcome: &Outcome, text: &str) -> bool {
    outcome.as_ref().is_ok_and(|it| it.contains(text))
}

fn fails_with(outcome: &Outcome, text: &str) -> bool {
    outcome.as_ref().is_err_and(|it| it.contains(text))
}

#[tokio::test]
async fn handles_reported_bmc_behaviours() {
    let rows = [media::ROWS, boot::ROWS, protocol::ROWS, firmware::ROWS, resources::ROWS];
    let run = async |row: &Row| {
        let mock = Mock::start().await;
        (row.arrange)(&mock);
        let outcome = mock.run(row.calls).await;
        let Row { source, behaviour, .. } = row;
        let is_right = (row.is_right)(&mock, &outcome);
        (!is_right).then(|| format!("{source}: {behaviour}\n  {outcome:?}\n  {:?}", mock.orders()))
    };
    let results = join_all(rows.into_iter().flatten().map(run)).await;
    let failures: Vec<_> = results.iter().flatten().map(String::as_str).collect();
    let count = results.len();
    assert!(failures.is_empty(), "{} of {count} fail:\n{}", failures.len(), failures.join("\n"));
}
