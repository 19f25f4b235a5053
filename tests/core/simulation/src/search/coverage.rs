//! Counts what the sequences have reached, to detect a search that passes without testing anything.

use std::collections::BTreeSet;
use std::fmt;

use bessemer_domain::node::ProvisionState;
use bessemer_domain::{CommandBody, Event, SealedEvent, Subject};
use strum::{VariantArray, VariantNames};

use super::generate;
use super::run::{Nodes, Role};

/// No command records these events. They come from a restore, a conversion or an older version.
const WITHOUT_COMMAND: [&str; 5] = [
    "cluster.restored",
    "cluster.feature_level_raised",
    "node.held",
    "node.config_drive_resealed",
    "rollout.config_drive_resealed",
];

/// The commands, events, states and ends of steps that have occurred.
#[derive(Debug, Default)]
pub struct Coverage {
    commands: u64,
    accepted: u64,
    kinds: BTreeSet<&'static str>,
    roles: BTreeSet<Role>,
    events: BTreeSet<&'static str>,
    states: BTreeSet<ProvisionState>,
    started: BTreeSet<String>,
    completed: BTreeSet<String>,
    failed: BTreeSet<String>,
    aborted: BTreeSet<String>,
}

impl Coverage {
    pub(super) fn record(
        &mut self,
        role: Role,
        body: &CommandBody,
        is_accepted: bool,
        before: &Nodes,
        events: &[SealedEvent],
    ) {
        self.commands += 1;
        if !is_accepted {
            return;
        }
        self.accepted += 1;
        self.roles.insert(role);
        self.kinds.insert(generate::kind(body));
        for SealedEvent { record, .. } in events {
            self.events.insert(record.event.name());
            match (&record.event, &record.subject) {
                (Event::NodeCreated { .. }, _) => self.states.extend([ProvisionState::Enroll]),
                (Event::ProvisionStateChanged { to, .. }, _) => self.states.extend([*to]),
                (Event::StepStarted { step, .. }, _) => self.started.extend([step.clone()]),
                (Event::StepCompleted { step, .. }, _) => self.completed.extend([step.clone()]),
                (Event::StepFailed { step, .. }, _) => self.failed.extend([step.clone()]),
                (Event::PlanAborted { .. }, Subject::Node(id)) => {
                    let current = before.node(*id).and_then(|node| node.current_step());
                    self.aborted.extend(current.map(|(.., planned)| planned.step.to_string()));
                }
                _ => {}
            }
        }
    }

    /// Adds the coverage of other sequences.
    pub fn add(&mut self, other: &Self) {
        self.commands += other.commands;
        self.accepted += other.accepted;
        self.kinds.extend(&other.kinds);
        self.roles.extend(&other.roles);
        self.events.extend(&other.events);
        self.states.extend(&other.states);
        self.started.extend(other.started.iter().cloned());
        self.completed.extend(other.completed.iter().cloned());
        self.failed.extend(other.failed.iter().cloned());
        self.aborted.extend(other.aborted.iter().cloned());
    }

    /// The number of commands that were sent.
    #[must_use]
    pub const fn commands(&self) -> u64 {
        self.commands
    }

    /// What has never occurred, by category. Empty categories are included.
    #[must_use]
    pub fn unreached(&self) -> Vec<(&'static str, Vec<String>)> {
        let kinds = generate::KINDS.iter().map(|it| it.0).filter(|it| !self.kinds.contains(it));
        let roles = Role::ALL.iter().filter(|it| !self.roles.contains(it));
        let events = Event::VARIANTS
            .iter()
            .filter(|it| !WITHOUT_COMMAND.contains(it) && !self.events.contains(*it));
        let states = ProvisionState::VARIANTS.iter().filter(|it| !self.states.contains(it));
        let steps = |ended| self.started.difference(ended).cloned().collect();
        vec![
            ("commands never accepted", kinds.map(str::to_owned).collect()),
            ("senders never accepted", roles.map(|role| format!("{role:?}")).collect()),
            ("events never recorded", events.map(ToString::to_string).collect()),
            ("states never reached", states.map(ToString::to_string).collect()),
            ("steps never completed", steps(&self.completed)),
            ("steps never failed", steps(&self.failed)),
            ("steps never aborted", steps(&self.aborted)),
        ]
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { commands, accepted, started, .. } = self;
        write!(f, "{commands} commands, {accepted} accepted, {} kinds of steps", started.len())?;
        self.unreached().iter().try_for_each(|(category, names)| {
            let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            write!(f, "\n{category}: {names}")
        })
    }
}
