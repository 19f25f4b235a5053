//! Access control: user and service identities, local and OIDC tokens, the permission table, rate
//! limits, and the guard that enforces them.
//!
//! A caller authenticates by certificate or token; a self-declared name grants nothing. A call that
//! is missing from the table is denied.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

mod guard;
mod identity;
pub mod keystone;
mod layer;
mod limit;
pub mod oidc;
mod refusal;
mod site;
pub mod table;
mod token;
mod token_error;

pub use guard::{Guard, SiteToken, Who};
pub use identity::{Identity, InvalidIdentity, Role};
pub use layer::GuardLayer;
pub use limit::{RateLimit, RateLimits};
pub use refusal::{Refusal, Refused};
pub use site::{ClusterChannel, OwnCluster, RuleSource, SiteRules};
pub use token::{InvalidTokenFile, NewToken, TokenEntry, Tokens, token_hash};
