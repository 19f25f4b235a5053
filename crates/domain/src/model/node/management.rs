//! What is asked of a BMC beside power and outside of plans, of Ironic's interface `management`: the light by which a machine is
//! found in its rack, an image in its virtual CD drive, its boot mode, and Secure Boot.

use std::fmt;
use std::mem::discriminant;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{BootMode, choice};
use crate::model::{Invalid, Timestamp};

/// How long a change is tried: a BMC may take a minute to let go of one medium, and another to show the next.
pub(crate) const MANAGEMENT_LIMIT: Duration = Duration::from_secs(300);

/// What the light does by which a machine is found. Names are Ironic's, and stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum IndicatorState {
    /// It is lit.
    On,
    /// It is dark.
    Off,
    /// It blinks, where it can; else it is lit.
    Blinking,
}

impl IndicatorState {
    /// All there are.
    pub const ALL: &'static [Self] = &[Self::On, Self::Off, Self::Blinking];

    /// Its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::On => "on",
            Self::Off => "off",
            Self::Blinking => "blinking",
        }
    }
}

impl FromStr for IndicatorState {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("state", text, Self::ALL, Self::as_str)
    }
}

/// What can be asked for. Each is safe to repeat. Names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum ManagementChange {
    /// The light is to do this.
    Indicator(IndicatorState),
    /// The virtual CD drive is to hold the image at this URL, which the BMC fetches; or nothing.
    VirtualMedia(Option<String>),
    /// The machine is to boot in this mode.
    BootMode(BootMode),
    /// Secure Boot is to be enabled or disabled.
    SecureBoot(bool),
}

/// In Ironic's words, which its clients look for in errors; without the URL, whose query may be a secret.
impl fmt::Display for ManagementChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Indicator(state) => write!(f, "set the indicator {}", state.as_str()),
            Self::VirtualMedia(Some(_)) => f.write_str("attach virtual media"),
            Self::VirtualMedia(None) => f.write_str("detach virtual media"),
            Self::BootMode(mode) => write!(f, "change boot mode to {mode}"),
            Self::SecureBoot(enabled) => write!(f, "change secure boot state to {enabled}"),
        }
    }
}

/// A change that is not made yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagementRequest {
    /// Which.
    pub change: ManagementChange,
    /// Since when.
    pub since: Timestamp,
    /// When it is given up.
    pub until: Timestamp,
}

/// What a node's BMC was told, and is still to be. What others tell it is not known here.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Management {
    /// As it was set last; none when it never was.
    pub indicator: Option<IndicatorState>,
    /// URL of the image that was attached, until it is detached.
    pub virtual_media: Option<String>,
    /// The oldest first; one of each kind at most.
    pub requests: Vec<ManagementRequest>,
    /// Why a change was not made, until anything else is asked.
    pub failure: Option<String>,
}

impl Management {
    /// Whether nothing was ever asked, or nothing is left of it.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Notes a request, in place of an earlier one of its kind.
    pub(crate) fn ask(&mut self, request: ManagementRequest) {
        self.forget(&request.change);
        self.failure = None;
        self.requests.push(request);
    }

    /// Notes that a change was made.
    pub(crate) fn made(&mut self, change: &ManagementChange) {
        self.forget(change);
        match change {
            ManagementChange::Indicator(state) => self.indicator = Some(*state),
            ManagementChange::VirtualMedia(url) => self.virtual_media.clone_from(url),
            ManagementChange::BootMode(_) | ManagementChange::SecureBoot(_) => {}
        }
    }

    /// Notes that a change was given up.
    pub(crate) fn failed(&mut self, change: &ManagementChange, message: &str) {
        self.forget(change);
        self.failure = Some(message.to_owned());
    }

    /// Has what was attached, or is about to be, taken out: other work needs the drive, and the machine's next user is not to find it.
    pub(crate) fn free_drive(&mut self, now: Timestamp) {
        let attaches =
            |it: &ManagementRequest| matches!(it.change, ManagementChange::VirtualMedia(Some(_)));
        self.failure = None;
        if self.virtual_media.is_some() || self.requests.iter().any(attaches) {
            let change = ManagementChange::VirtualMedia(None);
            self.ask(ManagementRequest { change, since: now, until: now + MANAGEMENT_LIMIT });
        }
    }

    fn forget(&mut self, kind: &ManagementChange) {
        self.requests.retain(|request| discriminant(&request.change) != discriminant(kind));
    }
}
