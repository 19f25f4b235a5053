//! The access rules that come from the ledger, and change while a service runs.

use std::collections::{BTreeSet, HashMap};

use crate::TokenEntry;

/// The site's rules for a [`crate::Guard`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct SiteRules {
    /// Requests that name another cluster are refused.
    pub cluster_id: Option<String>,
    /// The tokens that are valid besides those of the token file, by SHA-256 in hexadecimal.
    pub tokens: HashMap<String, TokenEntry>,
    /// The hashes of tokens that are refused, even if the token file lists them.
    pub revoked_tokens: BTreeSet<String>,
    /// A certificate is refused if its last URI is one of these.
    pub refused_certificates: BTreeSet<String>,
}
