//! From a command to its events, or to a rejection.
//!
//! [`decide`] dispatches the command to the file of its subject. The stages after that apply the
//! rules that hold for every command, whichever file has decided it.

mod accept;
mod agent;
pub(crate) mod allocation;
mod chassis;
mod cluster;
mod conductor;
mod decision;
mod dispatch;
pub(crate) mod duplicates;
mod firmware;
mod guards;
mod hold;
mod inspected_ports;
mod inspection_rule;
mod installer;
mod invariants;
mod kexec;
mod machine;
mod management;
pub(crate) mod network;
mod node;
mod observation;
mod observe_only;
mod occupant;
pub(crate) mod operation;
mod order;
mod owners_ramdisk;
mod port;
mod portgroup;
mod power;
mod provide_and_deploy;
pub(crate) mod provision;
mod reboot;
pub(crate) mod request;
mod reseal;
pub(crate) mod rollout;
mod rules;
mod site;
mod stage;
mod step;
mod template;
pub(crate) mod tenure;
mod volume;

use self::decision::Decision;
use crate::machine::{Command, State};
use crate::model::{Cause, RequestError};

/// Decides a command without changing the state.
pub(crate) fn decide(state: &State, command: &Command) -> Decision {
    run_stages(state, command).map_err(RequestError::decided)
}

fn run_stages(state: &State, command: &Command) -> Decision {
    let order = command.body.order();
    if let Some(order) = order {
        hold::check(state, order)?;
    }
    let mut events = dispatch::dispatch(state, command)?;
    observe_only::check(state, &command.body, &events)?;
    if let Some(order) = order {
        order::check_allocation(state, order)?;
    }
    network::check_edits(state, &events)?;
    network::complete_plans(state, &mut events);
    events.extend(network::detach_vifs(state, &events));
    match order {
        Some(order) => order::bind(state, order, &mut events)?,
        None => events.extend(rollout::resolved_content(state, &events)),
    }
    events.extend(occupant::cancel_deferred_orders(state, &events));
    tenure::complete(state, command, &mut events)?;
    invariants::check(state, &command.body, &events)
        .map_err(|conflict| RequestError::new(conflict, Cause::NetworkConflict))?;
    if let Some(order) = order {
        operation::start_for_order(state, command, order, &mut events);
    }
    events.extend(state.forgetting(&events));
    Ok(events)
}
