//! The requests that a BMC gets outside of plans: power, the indicator, media and boot settings.
//!
//! A command records a request on the node, and the node's conductor carries it out and reports the
//! result. The recorded [`Power`] is the last reading, and never the last request. A system whose
//! disks outlive the work is asked to shut down before it is stopped.

pub mod console;
pub(crate) mod decide;
pub(crate) mod fold;
pub mod login;
mod management;
mod power;
pub mod queries;
pub mod rules;

pub(crate) use self::management::MANAGEMENT_LIMIT;
pub use self::management::{IndicatorState, Management, ManagementChange, ManagementRequest};
pub(crate) use self::power::POWER_CHANGE_LIMIT;
pub use self::power::{BootOnce, Power, PowerCause, PowerRequest, PowerState, PowerTarget};
