//! The site: its settings, tokens, hosts and credentials.

pub(crate) mod clocks;
mod hosts;
pub(crate) mod inventory;
mod outside;
mod reboot;
mod rotation;
mod settings;
mod tokens;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::site::{Site, SiteCommand};
use bessemer_domain::{CommandBody, Invalid, RequestError};

pub(crate) use self::tokens::LedgerRules;
use super::api::{Api, Freshness};
use super::caller::Caller;

const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// Busy members then confirm their state once a second, and not for each command.
const STALENESS_MAX: Duration = Duration::from_secs(1);

/// With less free space, a snapshot may stop a member.
pub(crate) const FREE_BYTES_MIN: u64 = 64 << 20;

impl Api {
    /// This member's copy of the site.
    pub(crate) fn site(&self) -> Arc<Site> {
        self.ledger.look(|state| Arc::clone(state.site()))
    }

    async fn latest_site(&self) -> Result<Arc<Site>, RequestError> {
        self.look(Freshness::Latest, |state| Arc::clone(state.site())).await
    }

    /// Makes sure that this member's settings and tokens are recent, before a command depends on
    /// them.
    pub(crate) async fn confirm_site(&self) -> Result<(), RequestError> {
        if !self.ledger.is_fresh_within(STALENESS_MAX) {
            self.look(Freshness::Latest, |_| ()).await?;
        }
        Ok(())
    }

    /// For reads that must also work without a quorum. Returns whether the state is current.
    pub(super) async fn try_catch_up(&self) -> bool {
        matches!(tokio::time::timeout(CATCH_UP_TIMEOUT, self.ledger.catch_up()).await, Ok(Ok(())))
    }

    pub(crate) fn is_leader(&self) -> bool {
        *self.ledger.leadership().borrow()
    }

    pub(crate) fn member_ids(&self) -> BTreeSet<u64> {
        self.ledger.status().members.iter().map(|member| member.id.0).collect()
    }

    pub(crate) fn own_caller(&self) -> Caller {
        Caller::once(format!("member/{}", self.config.member_id))
    }

    pub(crate) async fn change_site(
        &self,
        caller: Caller,
        change: SiteCommand,
    ) -> Result<(), RequestError> {
        self.submit(caller, CommandBody::ChangeSite { changes: vec![change] }).await?;
        self.refresh_access();
        Ok(())
    }

    /// Submits this member's observations, if there are any.
    pub(crate) async fn report_site(&self, changes: Vec<SiteCommand>) -> Result<(), RequestError> {
        if !changes.is_empty() {
            self.submit(self.own_caller(), CommandBody::ChangeSite { changes }).await?;
        }
        Ok(())
    }
}

fn parse_hash(field: &str, text: &str) -> Result<String, Invalid> {
    // The value is not shown: it may be the token itself.
    hex::decode_to_slice(text, &mut [0; 32])
        .map(|()| text.to_ascii_lowercase())
        .map_err(|_| Invalid::new(field, "", "must be a SHA-256 in 64 hexadecimal digits"))
}
