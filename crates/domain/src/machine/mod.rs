//! The state machine: the state, commands and events, and the order in which the subjects decide a
//! command and fold an event.

mod apply;
mod chain;
mod command;
pub(crate) mod decide;
mod event;
mod evolve;
mod indexes;
mod invariants;
pub mod outcome;
pub(crate) mod record;
mod state;

pub use self::chain::{BrokenChain, ChainVerifier};
pub use self::command::{Command, CommandBody};
pub use self::event::{Event, EventRecord, RecordedBinding, RecordedRollout, SealedEvent, Subject};

pub use self::outcome::{Accepted, Outcome};
pub use crate::order::fold::Operations;

pub use self::record::{BootSettings, Hold, NodeRecord};
pub use self::state::{Change, Gap, Restored, State, Tip};
pub use crate::resource::fold::Resources;
