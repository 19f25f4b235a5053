//! The progress of a node's plan that the ledger records besides the status of its steps.

use serde::{Deserialize, Serialize};

/// A part of a step that is done, and that a conductor must not repeat after a takeover.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Checkpoint {
    /// The checkpoint's name within the step, such as `restart`.
    pub name: String,
    /// Data that the rest of the step needs, such as the paths of BMC tasks.
    pub values: Vec<String>,
}

impl Checkpoint {
    /// The checkpoint that a step of controller RAID records before its first change. The
    /// system counts as intact until then.
    pub const CHANGES_VOLUMES: &'static str = "changes_volumes";

    /// The checkpoint that a step records before it sends its first firmware image.
    pub const SENDS_FIRMWARE: &'static str = "sends_firmware";

    /// The checkpoint that the ledger adds when the BMC has accepted a new password.
    pub const PASSWORD_CHANGED: &'static str = "password_changed";

    /// The checkpoint that a step records before it changes the BMC's own settings.
    pub const CHANGES_BMC: &'static str = "changes_bmc";

    /// The checkpoint with which a step starts or restarts the machine.
    pub const RESTART: &'static str = "restart";

    /// A checkpoint with this name and these values.
    #[must_use]
    pub fn new(name: &str, values: Vec<String>) -> Self {
        Self { name: name.to_owned(), values }
    }
}
