//! The settings of the BMC, and the requests to change them. Writes `power`, `management`, and the
//! boot settings and health in `machine`.

pub(crate) mod console;
pub(crate) mod login;
pub(crate) mod power;

use crate::bmc::{ManagementChange, ManagementRequest, PowerRequest, PowerTarget};
use crate::identity::BootChangeCause;
use crate::machine::record::NodeChange;
use crate::machine::{Event, Hold};
use crate::node::{Node, ProvisionState};
use crate::plan::PlanKind;

#[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
pub(crate) fn fold(
    node: &mut Node,
    hold: Option<&Hold>,
    has_remains: bool,
    change: &NodeChange<'_>,
) {
    let at = change.at();
    node.power.state = change.power_state().or(node.power.state);
    match change.event() {
        Event::PowerRequested { target, until, boot_device } => {
            node.power.request = Some(PowerRequest {
                target: *target,
                boot_device: *boot_device,
                since: at,
                until: *until,
                is_begun: false,
            });
            if boot_device.is_some() {
                free_drive(node, change);
            }
        }
        Event::PowerBegun {} => node.power.request.iter_mut().for_each(|it| it.is_begun = true),
        Event::PowerChanged { .. } | Event::PowerFailed { .. } => node.power.request = None,
        Event::ManagementRequested { change, until } => {
            let request = ManagementRequest { change: change.clone(), since: at, until: *until };
            node.management.enqueue(request);
        }
        Event::ManagementChanged { change } => fold_management_change(node, change),
        Event::ManagementFailed { change, message } => node.management.failed(change, message),
        Event::BootModeChanged { mode, .. } => node.machine.boot_mode = Some(*mode),
        Event::SecureBootChanged { enabled, cause } => {
            node.machine.secure_boot = Some(*enabled);
            node.machine.secure_boot_by_deployment =
                *enabled && *cause == BootChangeCause::Deployment;
        }
        Event::HealthChanged { health } => node.machine.health = Some(*health),
        Event::PlanStarted { plan } => {
            // A pending power-off stays, because the plan may end before it touches the machine.
            node.power.request.take_if(|request| request.target != PowerTarget::Off);
            if !matches!(plan.kind, PlanKind::Verify | PlanKind::Adopt) {
                free_drive(node, change);
            }
        }
        // An earlier detach may have failed.
        Event::ProvisionStateChanged { to: ProvisionState::Available, .. }
            if has_remains && node.management.has_medium() =>
        {
            free_drive(node, change);
        }
        Event::HoldReleased { resume: false } if hold.is_some_and(|hold| hold.has_work) => {
            node.power.request = None;
            node.management.requests.clear();
        }
        _ => {}
    }
}

/// The drive of an observed node may hold the other system's medium by now. It is freed by the
/// first plan after the takeover.
pub(crate) fn free_drive(node: &mut Node, change: &NodeChange<'_>) {
    if !change.is_observe_only {
        node.management.free_drive(change.at());
    }
}

fn fold_management_change(node: &mut Node, change: &ManagementChange) {
    node.management.made(change);
    match change {
        ManagementChange::BootMode(mode) => node.machine.boot_mode = Some(*mode),
        ManagementChange::SecureBoot(enabled) => {
            node.machine.secure_boot = Some(*enabled);
            node.machine.secure_boot_by_deployment = false;
        }
        ManagementChange::Indicator(_) | ManagementChange::VirtualMedia(_) => {}
    }
}
