//! Compares the transitions for every provision state, verb and outcome with a golden file, so that
//! any change to the state machine is visible in review.

use std::fmt::Write;
use std::path::Path;

use bessemer_domain::node::{ProvisionState, TRANSITIONS, Trigger, Verb};
use strum::VariantArray;

use crate::generated::assert_stored;

const INTRODUCTION: &str = "\
# Provision states

A node's *provision state* says where it is in its life. [Concepts](../guides/concepts.md#the-life-of-a-machine) explains the main states. This page lists every state, and every transition between two states. The names are Ironic's.

A user starts some transitions with a command, such as `bessemer node deploy`. The others follow from the work:

| transition | meaning |
|---|---|
| `done` | The operation has succeeded. |
| `fail` | The operation has failed. |
| `wait` | The conductor starts to wait for the machine's agent. |
| `resume` | That wait has ended, and the conductor continues. |
| `hold` | A step pauses the operation until a user runs `bessemer node unhold`. |
| `stage` | An `available` node starts [staging an image](../guides/fast-deployments.md#staging), which passes through `cleaning`. |
| `revert` | The node returns to its earlier state: to `available` after a staging has failed or was aborted, or to `active` when a user aborts a failed operation that has [destroyed nothing](../guides/safety.md#the-system-on-the-machine). |
";

fn table() -> String {
    let verbs = Verb::VARIANTS.iter().copied().map(Trigger::Verb);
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
    for state in ProvisionState::VARIANTS {
        for trigger in &triggers {
            let to = state.after(*trigger).map_or("-", |it| it.into_str());
            table.push_str(&format!(
                "{:14} | {:8} | {to}\n",
                state.into_str(),
                trigger.to_string()
            ));
        }
    }
    table
}

/// Renders the transitions as `docs/reference/provision-states.md`.
fn page() -> String {
    let mut page = format!("{INTRODUCTION}\n```mermaid\nstateDiagram-v2\n");
    for row in TRANSITIONS {
        let (from, to) = (name(row.from), name(row.to));
        writeln!(page, "    {from} --> {to}: {}", row.trigger).unwrap();
    }
    page.push_str(
        "```\n\n| state | on its way to | operations | moves by itself |\n|---|---|---|---|\n",
    );
    for state in ProvisionState::VARIANTS {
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
    state.into_str().replace([' ', '-'], "_")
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
