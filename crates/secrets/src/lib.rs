//! Secrets of nodes: sealed before they enter the log, so that neither logs, events, backups nor exports hold them, and opened
//! by the conductor that speaks with the hardware.
//!
//! What is a secret is told by its key, as everywhere ([`bessemer_wire::mask`]). What was stored in the clear before there were
//! keys is read as it is, and sealed when it is written again.
//!
//! This crate is internal. Its items of version 0.2.0 stay, and newer ones may change in any
//! release; programs should use `bessemer-client` and `bessemer-proto`.

mod keys;
mod pull_secret;
mod registry;
mod seal;
mod unusable;

pub use self::keys::{InvalidKeyRing, KeyRing, draw_key, generate_key};
pub use self::registry::{check_pull_secrets, explain_login, registry_login};
pub use self::seal::{
    NotOpened, has_unsealed, keys_needed, opened, opened_instance_info, opened_step,
};
pub use self::unusable::unusable_keys;
