//! The state machine: the state, commands, events, `decide` and `evolve`. Imports only the model.

mod apply;
mod chain;
mod command;

pub(crate) mod decide;
mod ended_allocations;
mod event;
mod evolve;

mod indexes;

mod operations;
pub mod outcome;
pub(crate) mod record;
mod resources;
pub mod ring;
pub mod rules;
mod state;

pub use self::chain::{BrokenChain, ChainVerifier};
pub use self::command::{Command, CommandBody};
pub use self::event::{Event, EventRecord, RecordedBinding, RecordedRollout, SealedEvent, Subject};

pub use self::operations::Operations;
pub use self::outcome::{Accepted, Outcome};

pub use self::record::{BootSettings, Hold, NodeRecord};
pub use self::resources::Resources;
pub use self::state::{Change, Gap, Restored, State, Tip};
