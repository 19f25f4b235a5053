//! Inspection: what the BMC tells and the agent found, and what hooks and inspection rules make of it.

use bessemer_domain::ids::PortId;
use bessemer_domain::inspection::findings;
use bessemer_domain::node::{Inspected, Inventory, StepResult};
use uuid::Uuid;

use super::{Failure, Job, boot_agent, firmware, node_of};
use crate::Context;

/// Boots the agent, and judges the machine by the rules as they are when it has called back.
pub(super) async fn run(context: &Context, job: &Job, resume: bool) -> Result<StepResult, Failure> {
    let firmware = firmware::inspected(context, job).await;
    let inventory = match boot_agent::run(context, job, resume).await? {
        StepResult::Agent(inventory) if inventory != Inventory::default() => inventory,
        _ => {
            let message = "the agent did not say what the machine is made of; ironic-python-agent does so with \
                           `ipa-inspection-collectors=default` on its command line";
            return Err(Failure::new("NO_INVENTORY", message));
        }
    };
    let node = node_of(context, job)?;
    let state = context.replica.state();
    let rules = state.inspection_rules().iter().map(|rule| &rule.spec);
    let found = findings(&context.inspection.hooks, rules, &node, &inventory)
        .map_err(|reason| Failure::new("INSPECTION_RULE", reason))?;
    for message in &found.messages {
        tracing::info!(node.id = %node.id, message, "inspection rule");
    }
    let ports = found.ports.into_iter().map(|address| (PortId::new(Uuid::now_v7()), address));
    let (changes, ports) = (found.changes, ports.collect());
    let inspected = Inspected { inventory, changes, ports, firmware };
    Ok(StepResult::Inspected(Box::new(inspected)))
}
