//! The commands that change the site.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{Credential, Grant, HostState, Issuer, Phase, Reboot, Service, Site};
use crate::model::{RequestError, Timestamp};

/// A change of the site. `members` are the ids of the Raft members, which the state does not hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum SiteCommand {
    /// Sets settings, or with `None` resets them.
    Set { values: BTreeMap<String, Option<String>> },
    /// Reports the settings in a member's configuration file.
    ReportSettings { member: u64, values: BTreeMap<String, String>, members: BTreeSet<u64> },
    /// Adds an access token.
    IssueToken { sha256: String, grant: Grant },
    /// Revokes the tokens of a holder, or the one whose hash begins with `token`.
    RevokeToken { token: String },
    /// Reports the tokens in a member's token file, by hash.
    ReportTokens { member: u64, tokens: BTreeMap<String, Grant>, members: BTreeSet<u64> },
    /// Adds a token with which one host can join.
    IssueJoinToken { sha256: String, expires_at: Timestamp },
    /// Assigns an id to a new host. Without a token, the caller has authenticated the host.
    AddHost { address: IpAddr, token_sha256: Option<String>, members: BTreeSet<u64> },
    /// Reports a host that has its id, and the services that it can run.
    ReportHost { id: u64, address: IpAddr, services: BTreeSet<Service>, is_upgraded: bool },
    /// Advances the retirement of a host.
    RetireHost { id: u64, state: HostState },
    /// After a restore: makes one host the only one. `lost` are the other members of the backup.
    KeepOnlyHost { id: u64, address: IpAddr, lost: Vec<(u64, IpAddr)> },
    /// Starts or advances the rotation of a credential.
    Rotate { credential: Credential, id: String, phase: Phase },
    /// Names an image, unless the name was given to another one after `at`.
    NameImage { name: String, image: String, at: Timestamp },
    /// Drops a name whose image no cache has, unless it was given again after `at`.
    ForgetImageName { name: String, at: Timestamp },
    /// Pins or unpins an image.
    PinImage { image: String, pinned: bool },
    /// Reports that a cache has an image pinned, or that none has.
    ReportPin { image: String, pinned: bool },
    /// Records the caches that missed the eviction of an image.
    EvictImage { image: String, missed: BTreeSet<String> },
    /// Reports that a cache no longer has to evict an image.
    FinishEviction { image: String, cache: String },
    /// Gives hosts new addresses.
    MoveHosts { addresses: Vec<(u64, IpAddr)> },
    /// Starts a host's planned reboot, or with `None` ends it.
    SetReboot { id: u64, reboot: Option<Reboot> },
    /// Adds a join token and records its issuer.
    IssueJoinTokenAs { sha256: String, expires_at: Timestamp, issuer: Issuer },
    /// Removes a join token.
    RevokeJoinToken { sha256: String },
}

impl SiteCommand {}

impl Site {
    /// Whether the command would be accepted and change something.
    #[must_use]
    pub fn is_changed_by(&self, command: &SiteCommand, now: Timestamp) -> bool {
        let mut after = self.clone();
        after.execute(command.clone(), now).is_ok() && after != *self
    }

    pub(crate) fn execute(
        &mut self,
        command: SiteCommand,
        now: Timestamp,
    ) -> Result<(), RequestError> {
        match command {
            SiteCommand::Set { values } => self.set(values),
            SiteCommand::ReportSettings { member, values, members } => {
                self.adopt_settings(member, values, &members);
            }
            SiteCommand::IssueToken { sha256, grant } => self.issue_token(sha256, grant, now)?,
            SiteCommand::RevokeToken { token } => self.revoke_token(&token)?,
            SiteCommand::ReportTokens { member, tokens, members } => {
                self.adopt_tokens(member, tokens, &members);
            }
            SiteCommand::IssueJoinToken { sha256, expires_at } => {
                self.issue_join_token(sha256, expires_at, None, now);
            }
            SiteCommand::IssueJoinTokenAs { sha256, expires_at, issuer } => {
                self.issue_join_token(sha256, expires_at, Some(issuer), now);
            }
            SiteCommand::RevokeJoinToken { sha256 } => drop(self.join_tokens.remove(&sha256)),
            SiteCommand::AddHost { address, token_sha256, members } => {
                self.add_host(address, token_sha256.as_deref(), &members, now)?;
            }
            SiteCommand::ReportHost { id, address, services, is_upgraded } => {
                self.report_host(id, address, services, is_upgraded)?;
            }
            SiteCommand::RetireHost { id, state } => self.retire_host(id, state)?,
            SiteCommand::MoveHosts { addresses } => self.move_hosts(&addresses)?,
            SiteCommand::SetReboot { id, reboot } => self.set_reboot(id, reboot)?,
            SiteCommand::KeepOnlyHost { id, address, lost } => {
                self.keep_only_host(id, address, &lost)
            }
            SiteCommand::Rotate { credential, id, phase } => self.rotate(credential, id, phase)?,
            SiteCommand::NameImage { name, image, at } => self.name_image(name, image, at),
            SiteCommand::ForgetImageName { name, at } => {
                self.image_names.retain(|other, named| *other != name || named.at > at);
            }
            SiteCommand::PinImage { image, pinned } => drop(self.image_pins.insert(image, pinned)),
            SiteCommand::ReportPin { image, pinned } => self.report_pin(image, pinned),
            SiteCommand::EvictImage { image, missed } => self.evict_image(image, missed),
            SiteCommand::FinishEviction { image, cache } => self.finish_eviction(&image, &cache),
        }
        Ok(())
    }
}
