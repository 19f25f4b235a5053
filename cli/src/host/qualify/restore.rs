//! Saves the machine's state before the first change, and returns to it at the end.

use std::time::{Duration, Instant};

use bessemer_domain::identity::{SystemIdentity, differs};
use bessemer_hardware::SystemInfo;
use bessemer_hardware::redfish::{SavedState, transcript};
use serde_json::Value;
use tokio::time::sleep;

use super::archive::{TREE_AFTER, TREE_BEFORE};
use super::interrupts::note;
use super::read::Server;
use super::report::{Check, Outcome, Row};
use super::run::Run;
use super::services::Services;
use crate::commands::bmc::failure;
use crate::failure::Failure;

/// The time that a BMC gets to finish a change that it has not confirmed.
const SETTLE_TIME: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Settings that no check changes, but that a boot can: it applies the changes that were pending.
const WATCHED: [&str; 5] =
    ["/Attributes", "/BiosVersion", "/FirmwareVersion", "/SecureBootEnable", "/Boot/BootOrder"];

pub(super) async fn save(run: &Run<'_>, server: &Server) -> Option<SavedState> {
    let work = async {
        let saved = server.machine.save_state().await.map_err(failure)?;
        if saved.media().any(|url| url.contains("/v1/deploy-isos/")) {
            return Err(Failure::failed(
                "a deploy ISO of Bessemer is inserted, so a site or another `qualify` may be using \
                 the machine; if none is, eject it in the BMC",
            ));
        }
        let detail = saved.describe();
        // For the operator of a process that is killed.
        note(&format!("  to be restored: {detail}"));
        saved.media().for_each(|url| note(&format!("  medium: {url}")));
        Ok((saved, detail))
    };
    run.check(Check::SavedState, work).await
}

/// Stops the services, restores the machine, and records the BMC again.
pub(super) async fn finish(
    run: &Run<'_>,
    server: &Server,
    services: Services,
    saved: Option<&SavedState>,
) {
    let abandon = &run.interrupts.abandon;
    let started = Instant::now();
    let quiet = async {
        run.collect_logs(&services.client).await;
        // A cancelled request could take effect after the restoration.
        while transcript::read(|all| all.iter().any(|it| it.is_change() && it.elapsed.is_none())) {
            sleep(POLL_INTERVAL).await;
        }
    };
    abandon.run_until_cancelled(Box::pin(quiet)).await;
    services.stop().await;
    let Some(saved) = saved else { return };
    if !transcript::read(|all| all.iter().any(transcript::Entry::is_change)) {
        return run.record(Check::Restoration, Outcome::Ok, "no change was sent");
    }
    note("restoring the machine");
    let left = abandon.run_until_cancelled(Box::pin(restore(run, server, saved))).await;
    let left = left.unwrap_or_else(|| vec![format!("skipped; it had {}", saved.describe())]);
    run.report.borrow_mut().not_restored.extend(left);
    let (result, detail) = if run.report.borrow().not_restored.is_empty() {
        (Outcome::Ok, format!("read back: {}", saved.describe()))
    } else {
        (Outcome::Failed, "see NOT RESTORED".to_owned())
    };
    let seconds = Some(started.elapsed().as_secs_f64());
    run.report.borrow_mut().record(Row { check: Check::Restoration, result, seconds, detail });
    note("recording the BMC again");
    match abandon.run_until_cancelled(Box::pin(server.machine.record())).await {
        Some(Ok(tree)) => compare(run, Value::from_iter(tree)),
        Some(Err(error)) => run.add_note(format!("the BMC was not recorded again: {error}")),
        None => {}
    }
}

async fn restore(run: &Run<'_>, server: &Server, saved: &SavedState) -> Vec<String> {
    sleep(transcript::read(time_to_settle)).await;
    let is_same = |info: &SystemInfo| {
        !differs(&server.identity, &SystemIdentity::new(&info.uuid, &info.serials))
    };
    let has_booted = run.result(Check::AgentBoot) != Outcome::NotRun;
    let on_retry = |error: &str| note(&format!("  retrying {error}"));
    server.machine.restore(saved, has_booted, &is_same, &on_retry).await
}

/// The conductor waits for the effect of each change, so only its last can be outstanding.
fn time_to_settle(all: &[transcript::Entry]) -> Duration {
    let Some(index) = all.iter().rposition(transcript::Entry::is_change) else {
        return Duration::ZERO;
    };
    let change = &all[index];
    let was_shown =
        |key: &str, value: Value| all[index..].iter().any(|it| it.response[key] == value);
    let is_settled = match (change.status, change.request["ResetType"].as_str()) {
        (None | Some(500..), _) => false,
        (Some(300..), _) => true,
        (_, Some("On" | "ForceOn")) => was_shown("PowerState", "On".into()),
        (_, Some(_)) => was_shown("PowerState", "Off".into()),
        _ if change.request["Image"].is_string() => was_shown("Inserted", true.into()),
        _ if change.path.contains("Eject") => was_shown("Inserted", false.into()),
        (Some(202), _) => was_shown("TaskState", "Completed".into()),
        _ => true,
    };
    let since = change.sent_at.elapsed().saturating_sub(change.elapsed.unwrap_or_default());
    if is_settled { Duration::ZERO } else { SETTLE_TIME.saturating_sub(since) }
}

fn compare(run: &Run<'_>, after: Value) {
    let mut changed = Vec::new();
    if let Some(Value::Object(before)) = run.evidence.borrow().documents.get(TREE_BEFORE) {
        for (path, old) in before {
            let differs = |it: &&str| {
                old.pointer(it).zip(after[path].pointer(it)).is_some_and(|it| it.0 != it.1)
            };
            changed.extend(WATCHED.into_iter().filter(differs).map(|it| format!("{path}#{it}")));
        }
    }
    if !changed.is_empty() {
        run.add_note(format!(
            "these differ after the boots; see the archive: {}",
            changed.join(", ")
        ));
    }
    run.attach(TREE_AFTER, after);
}
