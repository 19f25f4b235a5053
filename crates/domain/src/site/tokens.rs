//! Access tokens, issued by command or found in the members' token files.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{JoinToken, Site};
use crate::model::{Invalid, RequestError, Timestamp};

/// The shortest prefix of a hash that selects a token.
const ID_DIGITS_MIN: usize = 8;

/// The holder of a token and their rights.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Grant {
    /// The holder's name.
    pub name: String,
    /// `admin`, `operator`, `reader` or `auditor`.
    pub role: String,
    /// The project to which the token is limited.
    pub project: Option<String>,
    /// The expiry time.
    pub expires_at: Option<Timestamp>,
}

/// An access token.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Token {
    /// Its holder and rights.
    pub grant: Grant,
    /// Whether all members accept it. Otherwise only those in `files` do.
    pub is_site_wide: bool,
    /// Whether all members refuse it, even those in `files`.
    pub is_revoked: bool,
    /// The members whose token file lists it.
    pub files: BTreeSet<u64>,
}

impl Site {
    pub(super) fn issue_token(
        &mut self,
        sha256: String,
        grant: Grant,
        now: Timestamp,
    ) -> Result<(), Invalid> {
        if self.tokens.contains_key(&sha256) {
            return Err(Invalid::new("sha256", &sha256, "is the hash of an existing token"));
        }
        self.tokens
            .retain(|_, it| !it.files.is_empty() || it.grant.expires_at.is_none_or(|at| at > now));
        self.tokens.insert(sha256, Token { grant, is_site_wide: true, ..Token::default() });
        Ok(())
    }

    /// The tokens of a holder, or else the one whose hash begins with `reference`.
    pub fn find_tokens(&self, reference: &str) -> impl Iterator<Item = (&String, &Token)> {
        let is_name = self.tokens.values().any(|token| token.grant.name == reference);
        self.tokens.iter().filter(move |(sha256, token)| {
            token.grant.name == reference
                || (!is_name && reference.len() >= ID_DIGITS_MIN && sha256.starts_with(reference))
        })
    }

    /// The join token whose hash begins with `reference`.
    #[must_use]
    pub fn find_join_token(&self, reference: &str) -> Option<(&String, &JoinToken)> {
        let mut tokens = self.join_tokens.iter().filter(|_| reference.len() >= ID_DIGITS_MIN);
        tokens.find(|(sha256, _)| sha256.starts_with(reference))
    }

    pub(super) fn revoke_token(&mut self, reference: &str) -> Result<(), RequestError> {
        let hashes: Vec<_> = self.find_tokens(reference).map(|(hash, _)| hash.clone()).collect();
        if hashes.is_empty() {
            return Err(RequestError::not_found("token", reference));
        }
        for hash in hashes {
            self.tokens.entry(hash).and_modify(|token| token.is_revoked = true);
        }
        Ok(())
    }

    /// A token becomes site-wide once all files agree on it, and stops being so when one drops it.
    pub(super) fn adopt_tokens(
        &mut self,
        member: u64,
        listed: BTreeMap<String, Grant>,
        members: &BTreeSet<u64>,
    ) {
        for (sha256, token) in &mut self.tokens {
            if !listed.contains_key(sha256) && token.files.remove(&member) {
                token.is_site_wide = false;
            }
        }
        for (sha256, grant) in listed {
            let token = self.tokens.entry(sha256).or_default();
            if token.grant != grant {
                token.is_site_wide = false;
                token.files.remove(&member);
                if !token.files.is_disjoint(members) {
                    continue;
                }
                token.grant = grant;
            }
            if token.files.insert(member) {
                token.is_site_wide |= token.files.is_superset(members);
            }
        }
        self.tokens.retain(|_, it| it.is_site_wide || it.is_revoked || !it.files.is_empty());
    }
}
