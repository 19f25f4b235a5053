//! The login to a Redfish BMC, and the change of its password.
//!
//! A new password is derived from a sealing key and the stored password, so a site that has lost
//! the record of a change can compute it again. From the start of a change, and after a restore,
//! the login is in [`Doubt`]: the BMC has either the stored password or the derived one. The
//! conductor then sends nothing but single logins, and records each before it is sent. BMCs commonly
//! lock an account at the third failure, so [`Doubt::allows`] keeps the failures at two.
//!
//! The names of all types here are stored.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::identity::BmcTarget;
use crate::model::Timestamp;
use crate::model::json::is_default;
use crate::node::{HardwareType, Node, NodeSpec};
use crate::plan::StepStatus;

/// The key of the password in `driver_info`.
pub const PASSWORD_KEY: &str = "redfish_password";

/// The key of the user name in `driver_info`.
pub const USERNAME_KEY: &str = "redfish_username";

/// The lengths of the passwords that can be derived.
pub const LENGTHS: RangeInclusive<u8> = 12..=32;

/// The length that all known BMCs accept, also for IPMI.
pub const USUAL_LENGTH: u8 = 16;

/// How long an attempt counts. Known BMCs forget a failure within this time, or at a success.
pub const ATTEMPT_PERIOD: Duration = Duration::from_mins(15);

/// The warning on a node whose BMC has rejected every candidate.
pub const REJECTED: &str = "the BMC rejects the node's password, and no login is sent so that the \
    account does not lock; set driver_info.redfish_password, or see `bessemer node password --recover`";

const FAILURES_MAX: usize = 2;

/// The inputs of a derived password, beside the stored one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Derivation {
    /// The name of the sealing key. Unset for the newest.
    pub key: Option<String>,
    /// Tells apart the BMCs that were given the same password. A derived password needs none.
    pub bmc: String,
    /// The number of characters.
    pub length: u8,
    /// The number of changes since the stored password.
    pub changes: u8,
}

/// A password that the BMC may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Candidate {
    /// The one in `driver_info`.
    Stored,
    /// The one that the doubt's derivation gives.
    Derived,
}

/// The reason for a doubt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DoubtCause {
    /// A change has begun, so one of the candidates is right.
    Change,
    /// The site was restored, so both can be wrong.
    Restore,
    /// An operator has chosen the one password to try, which may be the stored one.
    Recovery,
}

/// A login that may have another password than the stored one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Doubt {
    pub cause: DoubtCause,
    pub derivation: Derivation,
    pub since: Timestamp,
    /// The logins that may have been sent since the BMC last accepted one.
    pub attempts: Vec<(Candidate, Timestamp)>,
    /// Whether the BMC has accepted the stored password, but may still carry out the change.
    pub is_unchanged: bool,
    /// Whether the BMC has rejected every candidate, so that an operator must act.
    pub is_rejected: bool,
}

/// The last change that Bessemer has made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// The [`digest`] of the password.
    pub digest: String,
    pub length: u8,
}

/// The record of a node's login.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Login {
    #[serde(skip_serializing_if = "is_default")]
    pub rotation: Option<Box<Rotation>>,
    #[serde(skip_serializing_if = "is_default")]
    pub doubt: Option<Box<Doubt>>,
    /// Whether the BMC may have a password that no admin has read.
    #[serde(skip_serializing_if = "is_default")]
    pub is_only_copy: bool,
}

/// A conductor's report about a login.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoginReport {
    /// The request to set this password is about to be sent.
    Changing(Derivation),
    /// A login is about to be sent.
    Trying(Candidate),
    /// The BMC has accepted the stored password. Unless that is final, a change may still follow.
    Unchanged { is_final: bool },
    /// The BMC has accepted the password that was derived from `former`. Both are as stored.
    Changed { former: serde_json::Value, sealed: serde_json::Value, digest: String },
    /// The BMC has rejected every candidate.
    Rejected,
}

/// Recognizes a derived password, which is too random to be found from this.
#[must_use]
pub fn digest(password: &str) -> String {
    hex::encode(&Sha256::digest(password)[..16])
}

/// The user name of a node that logs in to a Redfish BMC.
#[must_use]
pub fn username(spec: &NodeSpec) -> Option<&str> {
    spec.hardware_type().filter(|it| HardwareType::is_redfish(*it))?;
    spec.driver_info.get(USERNAME_KEY)?.as_str()
}

/// The fingerprint to which a node has pinned its BMC's certificate.
#[must_use]
pub fn pin(spec: &NodeSpec) -> Option<String> {
    let pin = spec.driver_info.get("redfish_verify_ca")?.as_str()?.strip_prefix("sha256:")?;
    Some(pin.replace(':', "").to_ascii_lowercase())
}

impl Node {
    /// Whether a step is at work that may change the BMC's password.
    #[must_use]
    pub fn is_changing_password(&self) -> bool {
        self.current_step().is_some_and(|(.., planned)| {
            matches!(planned.status, StepStatus::Running { .. })
                && planned.step.may_change_password()
        })
    }
}

impl Login {
    /// Whether Bessemer has set this password.
    #[must_use]
    pub fn is_rotated(&self, password: &str) -> bool {
        self.rotation.as_ref().is_some_and(|rotation| rotation.digest == digest(password))
    }

    /// The derivation of the next password. It does not depend on the node's id, so that a machine
    /// whose node is lost can be enrolled again.
    #[must_use]
    pub fn next_derivation(&self, spec: &NodeSpec) -> Derivation {
        let bmc = pin(spec).or_else(|| Some(BmcTarget::of(spec)?.controller)).unwrap_or_default();
        let length = self.rotation.as_ref().map_or(USUAL_LENGTH, |rotation| rotation.length);
        Derivation { key: None, bmc, length, changes: 1 }
    }
}

impl Doubt {
    pub(crate) fn new(cause: DoubtCause, derivation: Derivation, since: Timestamp) -> Self {
        // The request for a change is a login with the stored password too.
        let request = (cause == DoubtCause::Change).then_some((Candidate::Stored, since));
        let attempts = Vec::from_iter(request);
        Self { cause, derivation, since, attempts, is_unchanged: false, is_rejected: false }
    }

    fn recent(&self, now: Timestamp) -> impl Iterator<Item = Candidate> {
        let recent = self.attempts.iter().filter(move |(_, at)| now.since(*at) < ATTEMPT_PERIOD);
        recent.map(|(candidate, _)| *candidate)
    }

    /// Whether the failures stay within the limit even if this login fails too, whatever became of
    /// the earlier ones.
    #[must_use]
    pub fn allows(&self, candidate: Candidate, now: Timestamp) -> bool {
        let may_fail_too =
            |earlier: &Candidate| *earlier == candidate || self.cause != DoubtCause::Change;
        !self.is_rejected && self.recent(now).filter(may_fail_too).count() < FAILURES_MAX
    }

    /// The time until the BMC is expected to have forgotten the logins that may have failed.
    #[must_use]
    pub fn rest(&self, now: Timestamp) -> Duration {
        let last = self.attempts.last().map(|(_, at)| now.since(*at));
        ATTEMPT_PERIOD.saturating_sub(last.unwrap_or(ATTEMPT_PERIOD))
    }

    /// The login to send next. The candidates take turns, because a success resets the BMC's count.
    #[must_use]
    pub fn next(&self, now: Timestamp) -> Option<Candidate> {
        let order = match (self.cause, self.attempts.last()) {
            (DoubtCause::Recovery, _) => &[Candidate::Derived][..],
            (DoubtCause::Restore, None) | (_, Some((Candidate::Derived, _))) => {
                &[Candidate::Stored, Candidate::Derived]
            }
            (DoubtCause::Change, None) | (_, Some((Candidate::Stored, _))) => {
                &[Candidate::Derived, Candidate::Stored]
            }
        };
        order.iter().copied().find(|candidate| self.allows(*candidate, now))
    }
}
