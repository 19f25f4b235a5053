//! Access tokens.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bessemer_access::{Identity, InvalidIdentity, RuleSource, SiteRules, TokenEntry};
use bessemer_domain::site::{Grant, JoinToken, Site, SiteCommand, Token};
use bessemer_domain::{ErrorKind, Invalid, RequestError, Timestamp};
use bessemer_proto::{message, v1};
use bessemer_wire::time;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::parse_hash;
use crate::handlers::api::{Api, now};
use crate::handlers::caller::Requester;

impl Api {
    pub(crate) async fn issue_token(
        &self,
        requester: &Requester,
        request: v1::IssueTokenRequest,
    ) -> Result<v1::AccessTokens, RequestError> {
        let (caller, request) = requester.identify("issue_token", request)?;
        if !self.transport.is_secure() {
            return Err(
                Invalid::new("token", "", "requires TLS, which this site does not use").into()
            );
        }
        let token = request.token.unwrap_or_default();
        let sha256 = parse_hash("token.sha256", &token.sha256)?;
        let grant = message!(Grant {
            name: token.name,
            role: token.role,
            project: Some(token.project).filter(|it| !it.is_empty()),
            expires_at: token.expires_at.as_ref().map(time::from_proto),
        });
        let entry = entry(&grant).map_err(|it| Invalid::new("token", &it.given, it.reason))?;
        if !entry.identity.role.is_of_a_person() {
            return Err(Invalid::new(
                "token.role",
                &grant.role,
                "must be admin, operator, auditor or reader",
            )
            .into());
        }
        self.change_site(caller, SiteCommand::IssueToken { sha256: sha256.clone(), grant }).await?;
        Ok(list(self.site().tokens.get_key_value(&sha256)))
    }

    pub(crate) async fn list_tokens(
        &self,
        _requester: &Requester,
        _request: v1::ListTokensRequest,
    ) -> Result<v1::AccessTokens, RequestError> {
        let site = self.latest_site().await?;
        let mut tokens = list(&site.tokens);
        tokens.join_tokens.extend(site.join_tokens.iter().map(|it| join_to_proto(&site, it)));
        Ok(tokens)
    }

    pub(crate) async fn revoke_token(
        &self,
        requester: &Requester,
        request: v1::RevokeTokenRequest,
    ) -> Result<v1::AccessTokens, RequestError> {
        let (caller, mut request) = requester.identify("revoke_token", request)?;
        // A token that is given by mistake must not enter the log.
        let hash = bessemer_access::token_hash(&request.token);
        let site = self.latest_site().await?;
        if site.tokens.contains_key(&hash) {
            request.token = hash;
        }
        if site.find_tokens(&request.token).next().is_none() {
            if let Some(found) = site.find_join_token(&request.token) {
                self.change_site(caller, SiteCommand::RevokeJoinToken { sha256: found.0.clone() })
                    .await?;
                let mut token = join_to_proto(&site, found);
                "revoked".clone_into(&mut token.state);
                return Ok(message!(v1::AccessTokens { join_tokens: vec![token] }));
            }
            let shown = if ["bsm_", "bsmjoin"].iter().any(|it| request.token.contains(it)) {
                "bsm_…"
            } else {
                &request.token
            };
            return Err(RequestError::not_found("token", shown));
        }
        self.change_site(caller, SiteCommand::RevokeToken { token: request.token.clone() }).await?;
        Ok(list(self.site().find_tokens(&request.token)))
    }

    /// The tokens in this member's token file, by hash.
    pub(crate) fn file_tokens(&self) -> BTreeMap<String, Grant> {
        let grant = |TokenEntry { identity, expires_unix_seconds, .. }| {
            let (role, name) = (identity.role.into_str(), identity.name.as_str());
            message!(Grant {
                name: name.to_owned(),
                role: role.to_owned(),
                project: identity.project,
                expires_at: expires_unix_seconds
                    .map(|it| Timestamp::from_micros(it.saturating_mul(1_000_000))),
            })
        };
        self.guard.file_tokens().into_iter().map(|(hash, entry)| (hash, grant(entry))).collect()
    }

    /// Gives the guard the site's current rules. Under the state's lock, so that they stay in
    /// order.
    pub(crate) fn refresh_access(&self) {
        self.ledger.look(|state| {
            let mut rules = SiteRules::default();
            let cluster_id = state.cluster_id().map(|id| id.as_uuid()).or(self.config.cluster_id);
            rules.cluster_id = cluster_id.map(|id| id.to_string());
            rules.refused_certificates = state.site().refused_certificates();
            for (hash, token) in &state.site().tokens {
                // Removing a line from the own file takes effect even without a quorum.
                let is_own = token.files.contains(&self.config.member_id);
                if token.is_revoked {
                    rules.revoked_tokens.insert(hash.clone());
                } else if token.is_site_wide && !is_own {
                    rules.tokens.extend(entry(&token.grant).map(|entry| (hash.clone(), entry)));
                }
            }
            self.guard.follow(rules);
        });
    }
}

/// The ledger as the source of the guard's rules.
#[derive(Debug)]
pub(crate) struct LedgerRules {
    api: Weak<Api>,
    /// The site from which this last gave the guard its rules.
    applied: Mutex<Arc<Site>>,
}

impl LedgerRules {
    pub(crate) fn new(api: &Arc<Api>) -> Self {
        Self { api: Arc::downgrade(api), applied: Mutex::default() }
    }
}

impl RuleSource for LedgerRules {
    fn refresh(&self) -> BoxFuture<'_, Result<(), RequestError>> {
        Box::pin(async {
            let api = self.api.upgrade().ok_or(ErrorKind::Stopping)?;
            api.confirm_site().await?;
            let mut applied = self.applied.lock();
            let site = api.site();
            if !Arc::ptr_eq(&applied, &site) {
                api.refresh_access();
                *applied = site;
            }
            Ok(())
        })
    }
}

fn entry(grant: &Grant) -> Result<TokenEntry, InvalidIdentity> {
    let identity = Identity::parse(&grant.role, &grant.name, grant.project.as_deref())?;
    let expiry = grant.expires_at.map(|at| Duration::from_micros(at.as_micros()).as_secs());
    Ok(TokenEntry::new(identity, expiry))
}

fn list<'a>(tokens: impl IntoIterator<Item = (&'a String, &'a Token)>) -> v1::AccessTokens {
    let mut tokens: Vec<_> =
        tokens.into_iter().map(|(hash, token)| to_proto(hash, token)).collect();
    tokens.sort_by(|one, other| one.name.cmp(&other.name));
    message!(v1::AccessTokens { tokens })
}

fn to_proto(hash: &str, token: &Token) -> v1::AccessToken {
    let Grant { name, role, project, expires_at, .. } = token.grant.clone();
    let state = match token {
        Token { is_revoked: true, .. } => "revoked",
        _ if expires_at.is_some_and(|at| at <= now()) => "expired",
        Token { is_site_wide: true, .. } => "valid",
        _ => "local",
    };
    message!(v1::AccessToken {
        sha256: hash.to_owned(),
        name,
        role,
        project: project.unwrap_or_default(),
        expires_at: expires_at.map(time::to_proto),
        state: state.to_owned(),
        file_members: token.files.iter().copied().collect(),
    })
}

fn join_to_proto(site: &Site, (hash, token): (&String, &JoinToken)) -> v1::AccessToken {
    let state = match token {
        _ if token.expires_at <= now() => "expired",
        _ if site.has_lost_issuer(token, now()) => "revoked",
        JoinToken { used_by: Some(_), .. } => "used",
        _ => "valid",
    };
    message!(v1::AccessToken {
        sha256: hash.clone(),
        name: token.issuer.as_ref().map(|it| it.name.clone()).unwrap_or_default(),
        role: "join".to_owned(),
        expires_at: Some(time::to_proto(token.expires_at)),
        state: state.to_owned(),
    })
}
