//! Encryption of node secrets. They are sealed before they enter the log, so logs, events, backups
//! and exports have no plaintext. The conductor unseals them to access the hardware.
//!
//! [`bessemer_domain::model::secret`] lists the values that are sealed, and [`node_values`] reads them.
//! Values that were stored before keys were configured are read as plaintext, until the leader has
//! sealed them.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

mod config_drive;
mod keys;
mod password;
mod private_text;
mod pull_secret;
mod registry;
mod request;
mod seal;
mod unusable;
mod values;

pub use self::config_drive::{has_unsealed_drive, opened_drive, shown_drive};
pub use self::keys::{InvalidKeyRing, KeyRing, generate_key};
pub use self::password::stored_password;
pub use self::private_text::{
    change_requested, has_unsealed_text, open_text, opened_whole, sealed_parts, shown_node,
};
pub use self::registry::{check_pull_secrets, explain_login, registry_login};
pub use self::request::{has_unsealed_request, is_partly_unsealed};
pub use self::seal::{NotOpened, has_unsealed, keys_needed, open_template, opened, opened_step};
pub use self::unusable::unusable_keys;
pub use self::values::{Section, node_values};
