//! The account with which a node logs in to its BMC, and the BMC's own settings.

use std::ops::RangeInclusive;

/// A BMC's answer to one login.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoginAnswer {
    /// The password is right, even if the BMC demands a new one.
    Accepted,
    Rejected,
}

/// The node's own account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    /// The lengths of a password that the BMC allows, as far as it states them.
    pub lengths: RangeInclusive<u64>,
    pub(crate) path: String,
    pub(crate) way: PasswordWay,
}

/// The request that sets a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PasswordWay {
    /// A PATCH of `Password`, with this ETag.
    Property(Option<String>),
    /// The action `ChangePassword`.
    Action,
    /// A PATCH of an iDRAC's attributes, which is all that its default password allows.
    DellAttribute,
}

/// The settings of a BMC itself. One that is unset is not reported, or is to stay as it is.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BmcSettings {
    /// In lower case. Empty if NTP is off.
    pub ntp_servers: Option<Vec<String>>,
    /// Whether IPMI is served over the network.
    pub ipmi_enabled: Option<bool>,
}

impl BmcSettings {
    /// Those of these settings that `found` does not have.
    #[must_use]
    pub fn missing_from(&self, found: &Self) -> Self {
        Self {
            ntp_servers: self.ntp_servers.clone().filter(|_| self.ntp_servers != found.ntp_servers),
            ipmi_enabled: self.ipmi_enabled.filter(|_| self.ipmi_enabled != found.ipmi_enabled),
        }
    }
}
