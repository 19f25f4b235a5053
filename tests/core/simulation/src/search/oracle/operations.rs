//! Each operation ends, and its result agrees with the node that it leaves.

use bessemer_domain::bmc::{PowerState, PowerTarget};
use bessemer_domain::node::{ProvisionState, Verb};
use bessemer_domain::order::operation::{Ending, OperationKind};
use bessemer_domain::{Event, SealedEvent, State, Subject};

use crate::invariants::{Verdict, Violation};

const INVARIANT: &str = "operations_have_their_results";

pub(super) fn check(events: &[SealedEvent], after: &State) -> Verdict {
    for record in events.iter().map(|it| &it.record) {
        let Subject::Node(id) = record.subject else { continue };
        let mut running = after.operations().running_on(id);
        let node = after.node(id);
        let has_work = node.is_some_and(|node| {
            node.provision.target.is_some()
                || node.power.request.is_some()
                || !node.management.requests.is_empty()
        });
        if let Some(left) = running.next().filter(|_| !has_work) {
            let problem = format!("`{}` still runs on a node without work", left.order.kind);
            return Err(Violation::new(INVARIANT, problem));
        }
        let Event::OperationEnded { operation, result } = &record.event else { continue };
        let Some((ended, node)) = after.operations().get(*operation).zip(node) else { continue };
        // A rollout can give the node its next order within the same command.
        if result.state != Ending::Succeeded || has_work {
            continue;
        }
        let state = node.provision.state;
        let is_done = match ended.order.kind {
            OperationKind::Provision(Verb::Deploy | Verb::Rebuild | Verb::Adopt) => {
                let held = node.deployment.as_ref().map(|it| it.id);
                state == ProvisionState::Active && held == ended.order.deployment
            }
            OperationKind::ProvideAndDeploy | OperationKind::Provision(Verb::Service) => {
                state == ProvisionState::Active
            }
            OperationKind::Provision(Verb::Undeploy) => node.deployment.is_none(),
            OperationKind::Power { target: PowerTarget::On | PowerTarget::Reboot, .. } => {
                node.power.state == Some(PowerState::On)
            }
            _ => true,
        };
        if !is_done {
            let problem = format!("`{}` succeeds, and the node is `{state}`", ended.order.kind);
            return Err(Violation::new(INVARIANT, problem));
        }
    }
    Ok(())
}
