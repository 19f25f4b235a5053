//! Encryption of node secrets. They are sealed before they enter the log, so logs, events, backups
//! and exports have no plaintext. The conductor unseals them to access the hardware.
//!
//! [`bessemer_wire::mask::is_secret`] says which values are sealed, and [`node_values`] reads them.
//! Values that were stored before keys were configured are read as plaintext, and sealed at their
//! next write.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

mod config_drive;
mod keys;
mod pull_secret;
mod registry;
mod seal;
mod unusable;
mod values;

pub use self::config_drive::{has_unsealed_drive, opened_drive, requested_drive, shown_drive};
pub use self::keys::{InvalidKeyRing, KeyRing, generate_key};
pub use self::registry::{check_pull_secrets, explain_login, registry_login};
pub use self::seal::{NotOpened, has_unsealed, keys_needed, opened, opened_step};
pub use self::unusable::unusable_keys;
pub use self::values::{Section, node_values};
