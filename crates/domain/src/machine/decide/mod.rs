//! From a command to its events, or to a rejection.
//!
//! [`decide`] dispatches the command to the file of its subject. The stages after that apply the
//! rules that hold for every command, whichever file has decided it.

pub(crate) mod decision;
mod dispatch;
pub(crate) mod guards;

use self::decision::Decision;
use crate::machine::{Command, State};
use crate::model::{Cause, RequestError};
use crate::network::decide::invariants;
use crate::node::decide::{hold, observe_only};
use crate::order::decide::{occupant, operation};
use crate::{network, order, rollout, tenant};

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
        order::decide::check_allocation(state, order)?;
    }
    network::decide::check_edits(state, &events)?;
    network::decide::complete_plans(state, &mut events);
    events.extend(network::decide::detach_vifs(state, &events));
    match order {
        Some(order) => order::decide::bind(state, order, &mut events)?,
        None => events.extend(rollout::decide::resolved_content(state, &events)),
    }
    events.extend(occupant::cancel_deferred_orders(state, &events));
    tenant::decide::complete(state, command, &mut events)?;
    invariants::check(state, &command.body, &events)
        .map_err(|conflict| RequestError::new(conflict, Cause::NetworkConflict))?;
    if let Some(order) = order {
        operation::start_for_order(state, command, order, &mut events);
    }
    events.extend(state.forgetting(&events));
    Ok(events)
}
