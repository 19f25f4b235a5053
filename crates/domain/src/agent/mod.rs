//! The agent: the program in the ramdisk that works on a machine's disks.
//!
//! A lookup binds an agent to its node by a token, and the end of its work revokes that token. An
//! [`IdleAgent`] is kept from the last plan, and an [`EarlyBoot`] starts one before the step that
//! needs it. Its plug-ins can add an [`OfferedStep`] to a plan.

pub(crate) mod decide;
pub(crate) mod fold;
mod offered_step;
mod standby;

pub use self::offered_step::{Argument, ArgumentType, OfferedStep, check_offered};
pub use self::standby::{EarlyBoot, IdleAgent};
