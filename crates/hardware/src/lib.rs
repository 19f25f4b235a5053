//! Out-of-band management: power, boot device, virtual media, indicator, firmware and serial
//! console. There is one module for each hardware type, and none depends on deployments.
//!
//! Every hardware type implements the contract of [`Bmc`]. `tests/hardware/conformance` tests that
//! against third-party simulators.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

mod account;
mod address;
mod bmc;
mod component;
mod console;
mod driver_info;
mod error;
pub mod fake;
mod firmware;
#[cfg(test)]
mod fuzz;
mod health;
mod inventory;
pub mod ipmi;
pub mod manual;
mod poll;
mod profile;
mod raid;
pub mod redfish;
mod scope;
mod ssh;
mod system;
mod update;

pub use account::{Account, BmcSettings, LoginAnswer};
pub use address::check_address;
pub use bmc::{Bmc, BootDevice, FenceCheck, Indicator, NetworkProtocol, unclaimed};
pub use component::{Component, Role};
pub use console::SerialConsole;
pub use error::{HardwareError, Reaction};
pub use firmware::{Firmware, FirmwareChange, PendingSettings, StagedTask, Subscriptions, Upkeep};
pub use health::{Health, HealthReport, LogEntry, Sensor};
pub use inventory::{Disk, Interface, Inventory, Module, Summary};
pub use raid::{Condition, StorageListing, Volume, WantedVolume};
pub use scope::{Exchange, Scope};
pub use system::{BootMode, BootModes, BootPhase, BootStatus, SystemInfo};
pub use update::{Activation, FirmwareFile, Progress, Traces, Update, UpdateRules, Written};
