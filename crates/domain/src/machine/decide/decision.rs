//! The result of deciding a command.

use crate::machine::{Event, Subject};
use crate::model::RequestError;

/// The events of a command, in order, or its rejection.
pub(crate) type Decision = Result<Vec<(Subject, Event)>, RequestError>;
