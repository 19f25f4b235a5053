//! BMC requests other than power and outside of plans (Ironic's `management` interface): the
//! indicator light, virtual media, boot mode and Secure Boot.

use std::fmt;
use std::mem::discriminant;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

use crate::boot::BootMode;
use crate::model::{Invalid, Timestamp, choice};

/// Timeout of a change. A BMC may take a minute to eject one medium and another to attach the next.
pub(crate) const MANAGEMENT_LIMIT: Duration = Duration::from_secs(300);

/// The state of the light that identifies a machine in its rack. The names are Ironic's, and are
/// stored.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum IndicatorState {
    /// Lit.
    On,
    /// Not lit.
    Off,
    /// Blinking if the hardware supports it, otherwise lit.
    Blinking,
}

impl FromStr for IndicatorState {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("state", text)
    }
}

/// A change that can be requested. Each is idempotent. The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum ManagementChange {
    /// Set the indicator light.
    Indicator(IndicatorState),
    /// Attach the image at this URL, which the BMC fetches, to the virtual CD drive; `None`
    /// detaches it.
    VirtualMedia(Option<String>),
    /// Set the boot mode.
    BootMode(BootMode),
    /// Enable or disable Secure Boot.
    SecureBoot(bool),
}

/// Uses Ironic's wording, which its clients match in errors. Omits the URL, whose query may be a
/// secret.
impl fmt::Display for ManagementChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Indicator(state) => write!(f, "set the indicator {}", state.into_str()),
            Self::VirtualMedia(Some(_)) => f.write_str("attach virtual media"),
            Self::VirtualMedia(None) => f.write_str("detach virtual media"),
            Self::BootMode(mode) => write!(f, "change boot mode to {mode}"),
            Self::SecureBoot(enabled) => write!(f, "change secure boot state to {enabled}"),
        }
    }
}

/// A pending change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagementRequest {
    /// The requested change.
    pub change: ManagementChange,
    /// When it was requested.
    pub since: Timestamp,
    /// When it times out.
    pub until: Timestamp,
}

/// The completed and pending changes to a node's BMC. Changes by other clients of the BMC are not
/// tracked.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Management {
    /// The state that was last set; `None` if it was never set.
    pub indicator: Option<IndicatorState>,
    /// URL of the image that was attached, until it is detached.
    pub virtual_media: Option<String>,
    /// Pending requests, oldest first; at most one of each kind.
    pub requests: Vec<ManagementRequest>,
    /// Why the last change failed. Cleared by the next request.
    pub failure: Option<String>,
}

impl Management {
    /// Whether there is no recorded state, request or failure.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Records a request, replacing any earlier one of the same kind.
    pub(crate) fn enqueue(&mut self, request: ManagementRequest) {
        self.forget(&request.change);
        self.failure = None;
        self.requests.push(request);
    }

    /// Records that a change succeeded.
    pub(crate) fn made(&mut self, change: &ManagementChange) {
        self.forget(change);
        match change {
            ManagementChange::Indicator(state) => self.indicator = Some(*state),
            ManagementChange::VirtualMedia(url) => self.virtual_media.clone_from(url),
            ManagementChange::BootMode(_) | ManagementChange::SecureBoot(_) => {}
        }
    }

    /// Records that a change failed.
    pub(crate) fn failed(&mut self, change: &ManagementChange, message: &str) {
        self.forget(change);
        self.failure = Some(message.to_owned());
    }

    /// Whether a medium is attached, or about to be.
    pub(crate) fn has_medium(&self) -> bool {
        let attaches =
            |it: &ManagementRequest| matches!(it.change, ManagementChange::VirtualMedia(Some(_)));
        self.virtual_media.is_some() || self.requests.iter().any(attaches)
    }

    /// Whether a medium is attached once the pending requests have succeeded.
    #[must_use]
    pub fn keeps_medium(&self) -> bool {
        let detach = ManagementChange::VirtualMedia(None);
        self.has_medium() && self.requests.iter().all(|it| it.change != detach)
    }

    /// Requests a detach if media is attached or about to be: other work needs the drive, and the
    /// machine's next user must not find the image.
    pub(crate) fn free_drive(&mut self, now: Timestamp) {
        self.failure = None;
        if self.has_medium() {
            let change = ManagementChange::VirtualMedia(None);
            self.enqueue(ManagementRequest { change, since: now, until: now + MANAGEMENT_LIMIT });
        }
    }

    fn forget(&mut self, kind: &ManagementChange) {
        self.requests.retain(|request| discriminant(&request.change) != discriminant(kind));
    }
}
