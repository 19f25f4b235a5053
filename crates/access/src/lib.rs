//! Who may do what, and how much: identities of people and services, their tokens, ours and an identity provider's, one table of
//! calls and roles, rate limits, and the guard that holds services to them.
//!
//! A caller is known by its certificate or by a token; what it says of itself counts for nothing. A call that the table does
//! not hold is refused.
//!
//! This crate is internal. Its items of version 0.2.0 stay, and newer ones may change in any
//! release; programs should use `bessemer-client` and `bessemer-proto`.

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

pub use guard::{Guard, SiteToken, Who};
pub use identity::{AUDITOR, Identity, InvalidIdentity, Role};
pub use layer::GuardLayer;
pub use limit::{RateLimit, RateLimits};
pub use refusal::{Refusal, Refused};
pub use site::{ClusterChannel, OwnCluster, RuleSource, SiteRules};
pub use token::{InvalidTokenFile, NewToken, TokenEntry, Tokens, token_hash};
