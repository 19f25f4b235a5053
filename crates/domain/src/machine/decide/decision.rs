//! The result of deciding a command.

use crate::machine::{Event, Subject};
use crate::model::Rejection;

/// What a command leads to, in order.
pub(crate) type Decision = Result<Vec<(Subject, Event)>, Rejection>;
