//! Histories of the core as text. Each release freezes some, as the input and the oracle of later
//! conversions.
//!
//! Each line is a word, a space and JSON:
//!
//! | word | content |
//! |---|---|
//! | `history` | a name; the lines that follow start from an empty state |
//! | `command`, `restore` | an input; a restore has its id and time |
//! | `event` | a stored event that the last input caused |
//! | `snapshot` | the state at its own level, if that is below the recording release's |
//! | `expected` | the same state at the recording release's level |

use bessemer_domain::{Command, State};
use serde_json::{Value, json};

/// The input that writes a snapshot and reads it.
pub const RESTART: &str = "restart";
/// The prefix of a restore, whose id and time follow as a JSON array. Any other input is a command.
pub const RESTORE: &str = "restore ";
/// The actor of a restore.
pub const RESTORER: &str = "restore";

/// The number of inputs between two recorded states.
const INPUTS_PER_STATE: usize = 40;

/// The state as a snapshot stores it.
#[must_use]
pub fn encode(state: &State) -> Vec<u8> {
    serde_json::to_vec(state).expect("a state is plain data")
}

/// The lines of a history with these inputs.
///
/// # Errors
/// If the core cannot read an input.
pub fn record(name: &str, inputs: &[String]) -> Result<Vec<String>, serde_json::Error> {
    let (mut state, mut lines) = (State::default(), vec![format!("history {name}")]);
    for inputs in inputs.chunks(INPUTS_PER_STATE) {
        for input in inputs.iter().filter(|it| *it != RESTART) {
            let events = if let Some(restore) = input.strip_prefix(RESTORE) {
                let (id, at) = serde_json::from_str(restore)?;
                lines.push(input.clone());
                vec![state.restore(id, state.tip().revision, at, RESTORER)]
            } else {
                lines.push(format!("command {input}"));
                state.apply(&serde_json::from_str::<Command>(input)?).1
            };
            lines.extend(
                events.iter().map(|it| format!("event {}", String::from_utf8_lossy(&it.bytes))),
            );
        }
        let mut stored = json!(state);
        // Outcomes are most of a small state, and are not derived from events.
        stored["outcomes"] = Value::Array(Vec::new());
        lines.push(format!("expected {stored}"));
    }
    Ok(lines)
}
