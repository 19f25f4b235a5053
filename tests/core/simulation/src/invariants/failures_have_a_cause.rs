//! A step fails only because of a permanent fault, or after its full timeout.
//!
//! A deployment must survive crashed processes, delayed messages and clock jumps.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::{Event, SealedEvent, Subject};

use super::{Verdict, Violation};
use crate::clock::CLOCK_SKEW_MAX;

const NAME: &str = "failures_have_a_cause";

/// For each node's current step: its index, the virtual time of its first start, and its timeout.
#[derive(Debug, Default)]
pub(crate) struct FailuresHaveACause {
    begun: BTreeMap<NodeId, (usize, Duration, Duration)>,
}

impl FailuresHaveACause {
    pub(crate) fn happened(&mut self, now: Duration, event: &SealedEvent) -> Verdict {
        let Subject::Node(node) = event.record.subject else { return Ok(()) };
        match &event.record.event {
            Event::StepStarted { index, attempt: 1, until, .. } => {
                self.begun.insert(node, (*index, now, until.since(event.record.at)));
                Ok(())
            }
            Event::StepFailed { reason, .. } if reason == "IMAGE_CHECKSUM_MISMATCH" => Ok(()),
            Event::StepFailed { index, reason, step, .. } if reason == "TIMED_OUT" => {
                let known = self.begun.get(&node).filter(|(begun, ..)| begun == index);
                let is_early = known.is_none_or(|(_, since, limit)| {
                    now.saturating_sub(*since) + CLOCK_SKEW_MAX * 2 < *limit
                });
                if is_early {
                    let what =
                        format!("node {node}: {step} timed out early: {known:?}, now {now:?}");
                    return Err(Violation::new(NAME, what));
                }
                Ok(())
            }
            Event::StepFailed { reason, message, step, .. } => {
                let what = format!("node {node}: {step} failed with {reason}: {message}");
                Err(Violation::new(NAME, what))
            }
            _ => Ok(()),
        }
    }
}
