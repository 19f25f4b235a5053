//! Power changes.

use std::sync::Arc;
use std::time::Duration;

use crate::bmc::rules::{is_power_change, needs_power_sync};
use crate::bmc::{BootOnce, POWER_CHANGE_LIMIT, PowerCause, PowerRequest, PowerState, PowerTarget};
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::{Invalid, RequestError, Timestamp};
use crate::node::{Fault, Node, NodeSpec};

/// The longest timeout allowed for a power change: one day.
const LIMIT_SECONDS_MAX: u32 = 24 * 60 * 60;

pub(crate) fn request(
    state: &State,
    node: &Node,
    target: PowerTarget,
    limit_seconds: Option<u32>,
    boot_device: Option<BootOnce>,
) -> Decision {
    crate::machine::decide::guards::check_idle(node, format_args!("power {target}"))?;
    if node.spec.disable_power_off && target.state() == PowerState::Off {
        return Err(Invalid::new(
            "spec.disable_power_off",
            "true",
            "forbids powering the machine off; reboot it, or unset the field",
        )
        .into());
    }
    let limit = match limit_seconds {
        None if target == PowerTarget::ShutDown => POWER_CHANGE_LIMIT + state.shutdown_time(node),
        None => POWER_CHANGE_LIMIT,
        Some(seconds) if (1..=LIMIT_SECONDS_MAX).contains(&seconds) => {
            Duration::from_secs(seconds.into())
        }
        Some(seconds) => {
            let reason = format!("is not between 1 and {LIMIT_SECONDS_MAX}");
            return Err(Invalid::new("limit_seconds", &seconds.to_string(), reason).into());
        }
    };
    if let Some(device) = boot_device {
        check_boots(node, target, device)?;
    }
    let next = node.spec.boot_device.filter(|next| check_boots(node, target, *next).is_ok());
    let (until, boot_device) = (state.now() + limit, boot_device.or(next));
    // A ramdisk has nothing to shut down, and may ignore the power button.
    let target = match target {
        PowerTarget::SoftOff | PowerTarget::ShutDown if node.has_idle_agent() => PowerTarget::Off,
        PowerTarget::SoftReboot if node.has_idle_agent() => PowerTarget::Reboot,
        PowerTarget::On
        | PowerTarget::Off
        | PowerTarget::Reboot
        | PowerTarget::SoftOff
        | PowerTarget::SoftReboot
        | PowerTarget::ShutDown
        | PowerTarget::Nmi => target,
    };
    let mut events = vec![Event::PowerRequested { target, until, boot_device }];
    if next.is_some() && !node.spec.boot_device_persistent {
        let spec = Arc::new(NodeSpec { boot_device: None, ..NodeSpec::clone(&node.spec) });
        events.push(Event::NodeUpdated { name: node.name.clone(), spec });
    }
    Ok(events.into_iter().map(|event| (Subject::Node(node.id), event)).collect())
}

/// A boot device applies only to a request that starts or restarts the machine.
fn check_boots(node: &Node, target: PowerTarget, device: BootOnce) -> Result<(), RequestError> {
    let refuse = |reason: &str| Err(Invalid::new("boot_device", device.into_str(), reason).into());
    match target {
        PowerTarget::Reboot | PowerTarget::SoftReboot => Ok(()),
        PowerTarget::On if node.power.state != Some(PowerState::On) => Ok(()),
        PowerTarget::On => {
            refuse("is booted from the next start on, and the machine is on; reboot it")
        }
        PowerTarget::Off | PowerTarget::SoftOff | PowerTarget::ShutDown | PowerTarget::Nmi => {
            refuse("is only for power on and reboot")
        }
    }
}

/// Records that the request is being sent, so that a conductor that takes over knows that the
/// machine may have received it.
pub(crate) fn begin(node: &Node, requested_at: Timestamp) -> Vec<(Subject, Event)> {
    let is_new = |it: &&PowerRequest| it.since == requested_at && !it.is_begun;
    let pending = node.power.request.as_ref().filter(is_new);
    pending.map(|_| (Subject::Node(node.id), Event::PowerBegun {})).into_iter().collect()
}

/// A failure ends the request. An unchanged reading, or the result of an earlier request, produces
/// no event.
pub(crate) fn report(
    node: &Node,
    requested_at: Option<Timestamp>,
    result: &Result<PowerState, String>,
) -> Vec<(Subject, Event)> {
    let pending = node.power.request.as_ref().map(|request| request.since);
    if requested_at.is_some() && requested_at != pending {
        return Vec::new();
    }
    let event = match result {
        Ok(state) => {
            if node.power.request.is_none() && node.power.state == Some(*state) {
                return Vec::new();
            }
            Event::PowerChanged { state: *state, cause: PowerCause::Request }
        }
        Err(message) => Event::PowerFailed { message: message.clone() },
    };
    vec![(Subject::Node(node.id), event)]
}

/// Records a power poll of an idle node. An unresponsive BMC puts the node into maintenance until
/// the BMC responds again.
pub(crate) fn sync(
    state: &State,
    node: &Node,
    seen: &Result<PowerState, String>,
    force: bool,
) -> Vec<(Subject, Event)> {
    if !needs_power_sync(node) || !is_power_change(node, seen) {
        return Vec::new();
    }
    let force = force
        && !state.is_held(node.id)
        && !state.is_observe_only(&node.spec)
        && !state.parts(node.id).is_power_from_backup
        && state.duplicate(node.id).is_none();
    let mut events = Vec::new();
    match seen {
        Err(reason) => {
            events.push(Event::MaintenanceSet { reason: reason.clone(), fault: Some(Fault::Power) })
        }
        Ok(seen) => {
            let recorded = node.power.state.filter(|recorded| recorded != seen);
            if node.power.state != Some(*seen) {
                events.push(Event::PowerChanged { state: *seen, cause: PowerCause::Outside });
            }
            if node.maintenance.is_some() {
                events.push(Event::MaintenanceCleared { until: None });
            } else if let Some(recorded) = recorded
                .filter(|_| force && !node.spec.disable_power_off && node.machine.idle.is_none())
            {
                let until = state.now() + POWER_CHANGE_LIMIT;
                let target = recorded.target();
                events.push(Event::PowerRequested { target, until, boot_device: None });
            }
        }
    }
    events.into_iter().map(|event| (Subject::Node(node.id), event)).collect()
}
