//! The invariants, one in each file, and the hooks through which the simulation checks them.

pub(crate) mod allocations_are_whole;
pub(crate) mod copies_agree;
pub(crate) mod deployed_as_asked;
pub(crate) mod failures_have_a_cause;
pub(crate) mod history_is_whole;
pub(crate) mod members_agree;
pub(crate) mod no_half_image;
pub(crate) mod one_driver;
pub(crate) mod outcomes_once;
pub(crate) mod rollouts_in_bounds;
pub(crate) mod steps_once;
pub(crate) mod stream_in_order;
pub(crate) mod waiting_is_explained;

use std::cell::RefCell;

use allocations_are_whole::AllocationsAreWhole;
use bessemer_domain::{Command, Outcome, SealedEvent};
use copies_agree::CopiesAgree;
use deployed_as_asked::DeployedAsAsked;
use failures_have_a_cause::FailuresHaveACause;
use history_is_whole::HistoryIsWhole;
use members_agree::MembersAgree;
use no_half_image::NoHalfImage;
use one_driver::OneDriver;
use outcomes_once::OutcomesOnce;
use rollouts_in_bounds::RolloutsInBounds;
use steps_once::StepsOnce;
use stream_in_order::StreamInOrder;
use waiting_is_explained::WaitingIsExplained;

use crate::world::World;

/// A command's position in the log: its entry, and its index in that entry.
pub(crate) type LogPosition = (usize, usize);

/// A broken invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Violation {
    /// The invariant's name, which is also that of its file.
    pub(crate) invariant: &'static str,
    /// The observation that contradicts it.
    pub(crate) what: String,
}

impl Violation {
    pub(crate) fn new(invariant: &'static str, what: impl Into<String>) -> Self {
        Self { invariant, what: what.into() }
    }
}

/// The result of checking an invariant.
pub(crate) type Verdict = Result<(), Violation>;

#[derive(Debug, Default)]
pub(crate) struct Invariants {
    pub(crate) allocations_are_whole: RefCell<AllocationsAreWhole>,
    pub(crate) outcomes_once: RefCell<OutcomesOnce>,
    pub(crate) members_agree: RefCell<MembersAgree>,
    /// Only in the runs that compare copies, because that is slow.
    pub(crate) copies_agree: RefCell<Option<CopiesAgree>>,
    pub(crate) history_is_whole: HistoryIsWhole,
    pub(crate) one_driver: RefCell<OneDriver>,
    pub(crate) steps_once: RefCell<StepsOnce>,
    pub(crate) rollouts_in_bounds: RefCell<RolloutsInBounds>,
    pub(crate) no_half_image: NoHalfImage,
    pub(crate) waiting_is_explained: WaitingIsExplained,
    pub(crate) failures_have_a_cause: RefCell<FailuresHaveACause>,
    pub(crate) stream_in_order: RefCell<StreamInOrder>,
    pub(crate) deployed_as_asked: DeployedAsAsked,
}

impl World {
    /// Called when a member has applied a command.
    pub(crate) fn applied(
        &self,
        member: usize,
        position: LogPosition,
        command: &Command,
        outcome: &Outcome,
        events: &[SealedEvent],
    ) {
        let all = &self.invariants;
        let state = self.members[member].state.borrow();
        self.check(all.outcomes_once.borrow_mut().applied(position, command.id, outcome, events));
        let is_first = !all.members_agree.borrow().knows(position);
        self.check(all.members_agree.borrow_mut().applied(member, position, &state, outcome));
        if !is_first {
            return;
        }
        self.note(&format!("log {}: {} {}", position.0, command.actor, summary(outcome)));
        self.check(all.allocations_are_whole.borrow_mut().applied(command, events));
        if let Some(copies) = &mut *all.copies_agree.borrow_mut() {
            self.check(copies.applied(&state, events));
        }
        for event in events {
            self.note(&format!("  {} {}", event.record.subject, event.record.event.name()));
            let now = self.exec.now();
            self.check(all.failures_have_a_cause.borrow_mut().happened(now, event));
            all.steps_once.borrow_mut().happened(event);
            self.check(all.rollouts_in_bounds.borrow_mut().happened(&state, event));
            self.check(all.waiting_is_explained.check(&state, &event.record.subject));
        }
    }

    /// Called when the sender of a command receives its outcome.
    pub(crate) fn answered(&self, command: &Command, outcome: &Outcome) {
        self.check(self.invariants.outcomes_once.borrow_mut().answered(command.id, outcome));
    }

    /// Checks the invariants that must hold once the cluster is quiescent.
    pub(crate) fn check_final_state(&self) {
        let all = &self.invariants;
        for (index, member) in self.members.iter().enumerate() {
            self.check(all.history_is_whole.check(
                index,
                &member.history.borrow(),
                &member.state.borrow(),
            ));
            let applied = *member.applied.get();
            self.check(all.members_agree.borrow_mut().compare_bytes(
                index,
                (applied, 0),
                &member.state.borrow(),
            ));
        }
        let state = self.members[0].state.borrow();
        self.check(all.stream_in_order.borrow().complete(&state));
        for machine in &self.machines {
            self.check(all.deployed_as_asked.check(&state, machine));
        }
    }
}

fn summary(outcome: &Outcome) -> String {
    match outcome {
        Ok(accepted) => format!("-> {}", accepted.revision),
        Err(rejection) => format!("-> refused: {rejection}"),
    }
}
