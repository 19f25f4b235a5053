//! Rules that are functions of the state. `decide` and the queries share them.

pub(crate) mod allocation;
mod baseline;
pub(crate) mod cleaning;
mod content;
mod disks;
mod erasure;
pub(crate) mod expectation;
pub(crate) mod grants;
pub mod hold;
pub(crate) mod holder;
pub mod identity;
mod inheritance;
mod kexec;
pub mod network;
pub mod observe_only;
pub mod power;
pub(crate) mod previewed_work;
pub mod rollout;
mod selector;
pub(crate) mod sources;
pub mod system;
pub mod tenancy;
