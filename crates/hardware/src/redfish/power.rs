//! Power (DSP0268, `ComputerSystem.Reset`).

use reqwest::StatusCode;
use serde_json::json;

use super::action::Action;
use super::answer::Answer;
use super::resource::Resource;
use super::service::Service;
use crate::poll::{POWER_LIMIT, until};
use crate::{FenceCheck, HardwareError};

const ON: &str = "On";
pub(super) const OFF: &str = "Off";

/// A change of power state.
pub(super) struct Transition {
    /// The target `PowerState`.
    wanted: &'static str,
    /// Reset types in order of preference. `PushPowerButton` is never used, because it toggles and
    /// so is not idempotent.
    pub(super) resets: &'static [&'static str],
    /// The `PowerState` that shows this change in progress, in which no request is needed.
    on_the_way: Option<&'static str>,
}

pub(super) const SWITCH_ON: Transition =
    Transition { wanted: ON, resets: &["On", "ForceOn"], on_the_way: Some("PoweringOn") };
/// Forces the power off, even from `PoweringOff`, because a graceful shutdown may hang.
pub(super) const SWITCH_OFF: Transition =
    Transition { wanted: OFF, resets: &["ForceOff"], on_the_way: None };
/// A graceful shutdown.
pub(super) const SHUT_DOWN: Transition =
    Transition { wanted: OFF, resets: &["GracefulShutdown"], on_the_way: Some("PoweringOff") };

pub(super) fn state(system: &Resource) -> Result<&str, HardwareError> {
    let state = system.text("/PowerState")?;
    // BMCs leave it empty until they have first read the machine's state.
    system.required("/PowerState", state, true)
}

/// Changes the power state and verifies it, because some BMCs accept any request.
pub(super) async fn switch(
    service: &Service,
    system: Resource,
    Transition { wanted, resets, on_the_way }: Transition,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let now = state(&system)?;
    if now == wanted {
        return Ok(());
    }
    let mut request = system.request.clone();
    if Some(now) != on_the_way {
        let answer = send(service, &system, resets, entitled).await?;
        request = answer.request.clone();
        if answer.status.is_client_error() && answer.status != StatusCode::UNAUTHORIZED {
            // A BMC refuses if the machine is already in that state, after a button press or a slow
            // earlier request, or if another transition is in progress.
            let now = service.get(&system.path).await?;
            match state(&now)? {
                now if now == wanted => return Ok(()),
                ON | OFF => drop(answer.accepted()?),
                now => {
                    let words = format!("{}: {} (PowerState {now})", answer.status, answer.words());
                    return Err(request.failed(words, true));
                }
            }
        } else {
            answer.accepted()?;
        }
    }
    let timeout = service.change_timeout(POWER_LIMIT);
    let reached = until(timeout, || async {
        Ok((state(&service.reread(&system.path).await?)? == wanted).then_some(()))
    });
    reached.await?.ok_or_else(|| {
        let limit = timeout.as_secs();
        request.failed(format!("accepted, but {limit} s later PowerState is not {wanted}"), true)
    })
}

/// See [`crate::Bmc::request_shutdown`].
pub(super) async fn request_shutdown(
    service: &Service,
    system: &Resource,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    if [Some(OFF), SHUT_DOWN.on_the_way].contains(&Some(state(system)?)) {
        return Ok(());
    }
    send(service, system, SHUT_DOWN.resets, entitled).await?.accepted().map(drop)
}

/// See [`crate::Bmc::force_off`].
pub(super) async fn force_off(
    service: &Service,
    system: Resource,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    if state(&system)? != OFF {
        return switch(service, system, SWITCH_OFF, entitled).await;
    }
    // A BMC whose machine is really off may refuse, or not list the reset type.
    let action = Action::required(&system, "ComputerSystem.Reset")?;
    let answer = service.post(&action.target, &json!({"ResetType": "ForceOff"}), entitled).await?;
    match answer.status.as_u16() {
        200..300 => tokio::time::sleep(crate::poll::FORCE_OFF_DELAY).await,
        // These say that the BMC has not looked at the request.
        401 | 403 | 429 | 502..=504 => drop(answer.accepted()?),
        _ => {}
    }
    Ok(())
}

/// Sends a non-maskable interrupt.
pub(super) async fn inject_nmi(
    service: &Service,
    system: Resource,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let now = state(&system)?;
    if now != ON {
        let answer = format!("PowerState is {now}; an NMI requires {ON}");
        return Err(system.request.failed(answer, false));
    }
    send(service, &system, &["Nmi"], entitled).await?.accepted().map(drop)
}

async fn send(
    service: &Service,
    system: &Resource,
    resets: &[&'static str],
    entitled: FenceCheck<'_>,
) -> Result<Answer, HardwareError> {
    let (target, reset) = choose(service, system, resets).await?;
    service.post(&target, &json!({"ResetType": reset}), entitled).await
}

/// The action's target, and the first of `resets` that the BMC allows.
pub(super) async fn choose(
    service: &Service,
    system: &Resource,
    resets: &[&'static str],
) -> Result<(String, &'static str), HardwareError> {
    let action = Action::required(system, "ComputerSystem.Reset")?.with_info(service).await?;
    let reset = resets.iter().copied().find(|reset| action.allows("ResetType", reset)).ok_or_else(
        || {
            let (wanted, allowed) = (resets.join(" or "), action.allowed("ResetType").join(", "));
            system
                .request
                .failed(format!("no ResetType {wanted} is allowed, only: {allowed}"), false)
        },
    )?;
    Ok((action.target, reset))
}

pub(super) async fn reset(
    service: &Service,
    system: &Resource,
    gracefully: bool,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let resets = [if gracefully { "GracefulRestart" } else { "ForceRestart" }];
    send(service, system, &resets, entitled).await?.accepted().map(drop)
}
