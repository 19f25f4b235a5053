//! Compares the transitions for every provision state, verb and outcome with a golden file, so that
//! any change to the state machine is visible in review.

use std::fmt::Write;
use std::path::Path;

use bessemer_domain::node::{ProvisionState, TRANSITIONS, Trigger, Verb};

use crate::generated::assert_stored;

fn table() -> String {
    let verbs = Verb::ALL.iter().copied().map(Trigger::Verb);
    let outcomes = [
        Trigger::Done,
        Trigger::Fail,
        Trigger::Wait,
        Trigger::Resume,
        Trigger::Hold,
        Trigger::Clean,
        Trigger::Manage,
        Trigger::Stage,
        Trigger::Revert,
    ];
    let triggers: Vec<_> = verbs.chain(outcomes).collect();
    let mut table = String::new();
    for state in ProvisionState::ALL {
        for trigger in &triggers {
            let to = state.after(*trigger).map_or("-", ProvisionState::as_str);
            table.push_str(&format!("{:14} | {:8} | {to}\n", state.as_str(), trigger.to_string()));
        }
    }
    table
}

/// Renders the transitions as `docs/reference/provision-states.md`.
fn page() -> String {
    let mut page = String::from(
        "# Provision states\n\n\
         Every state of a node and every move between them, written from the table that decides them. The names are \
         Ironic's. A move is made by an operation of a user, such as `deploy`, or by how the work goes: `done`, `fail`, `wait` (the \
         agent's turn), `resume` (the conductor's turn again), `hold` (a person's turn, which `unhold` ends). `stage` starts \
         [staging an image](../guides/fast-deployments.md#staging), and `revert` ends one that failed or was aborted. \
         `revert` to `active` is an `abort` after a failure that has [destroyed nothing](../guides/safety.md#the-system-on-the-machine).\n\n\
         ```mermaid\nstateDiagram-v2\n",
    );
    for row in TRANSITIONS {
        let (from, to) = (name(row.from), name(row.to));
        writeln!(page, "    {from} --> {to}: {}", row.trigger).unwrap();
    }
    page.push_str(
        "```\n\n| state | on its way to | operations | moves by itself |\n|---|---|---|---|\n",
    );
    for state in ProvisionState::ALL {
        let rows = TRANSITIONS.iter().filter(|row| row.from == *state);
        let (verbs, outcomes): (Vec<_>, Vec<_>) =
            rows.partition(|row| matches!(row.trigger, Trigger::Verb(_)));
        let list = |rows: Vec<&bessemer_domain::node::Transition>| {
            let moves: Vec<_> =
                rows.iter().map(|row| format!("{} → `{}`", row.trigger, row.to)).collect();
            moves.join(", ")
        };
        let target = state.target().map(|target| format!("`{target}`")).unwrap_or_default();
        writeln!(page, "| `{state}` | {target} | {} | {} |", list(verbs), list(outcomes)).unwrap();
    }
    page
}

/// The state's identifier in the diagram.
fn name(state: ProvisionState) -> String {
    state.as_str().replace([' ', '-'], "_")
}

#[test]
fn transitions_match_golden_file() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    assert_stored(&tests.join("golden/provision_table.txt"), &table());
}

#[test]
fn documentation_matches_transitions() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    assert_stored(&docs.join("reference/provision-states.md"), &page());
}
