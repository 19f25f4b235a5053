//! Records the phases of a [kexec](crate::boot::kexec).

use crate::boot::kexec::KexecPhase;
use crate::machine::{Event, State, Subject};
use crate::model::ids::CommandId;
use crate::model::{Invalid, RequestError};
use crate::node::{Node, ProvisionState};
use crate::order::DeployOrder;
use crate::plan::Step;

/// The request for kexec, if `events` deploy the node and the order or the node asks for it. The
/// node's request is read only now, so that all steps of the deployment agree on it.
pub(crate) fn requested(
    node: &Node,
    order: &DeployOrder,
    events: &[(Subject, Event)],
) -> Option<Event> {
    let deploys =
        events.iter().any(|(_, event)| matches!(event, Event::DeploymentRequested { .. }));
    let adopts = events.iter().any(|(_, event)| {
        matches!(event, Event::ProvisionStateChanged { to: ProvisionState::Adopting, .. })
    });
    let is_asked = order.options.kexec || node.spec.kexec() == Ok(Some(true));
    (is_asked && deploys && !adopts)
        .then_some(Event::KexecAdvanced { phase: KexecPhase::Requested })
}

/// Turns the request among the events of a rollout's turn into that of a canary.
pub(crate) fn mark_canary(events: &mut [(Subject, Event)]) {
    for (_, event) in events {
        if let Event::KexecAdvanced { phase } = event {
            *phase = KexecPhase::Canary;
        }
    }
}

/// Of the system's call and the conductor's timeout, the first one counts. A late call is refused
/// until the machine is rebooted, so that the system begins no work that this would interrupt.
pub(crate) fn advance(
    state: &State,
    node: &Node,
    deployment: CommandId,
    phase: KexecPhase,
) -> Result<Option<Event>, RequestError> {
    use KexecPhase::{Abandoned, Loaded, Requested, Started};
    let is_current = node.deployment.as_ref().is_some_and(|it| it.id == deployment);
    let recorded = state.kexec(node.id).filter(|_| is_current);
    let step = node.current_step().map(|(.., planned)| &planned.step);
    match (recorded, phase, step) {
        (Some(Requested), Loaded, Some(Step::TearDownAgent))
        | (Some(Loaded), Started | Abandoned, Some(Step::BootInstance)) => {
            Ok(Some(Event::KexecAdvanced { phase }))
        }
        (Some(Abandoned), Started, Some(Step::BootInstance)) => {
            Err(Invalid::new("kexec", "", "was abandoned, and the machine is rebooted").into())
        }
        _ => Ok(None),
    }
}
