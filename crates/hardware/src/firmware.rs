//! Firmware versions and settings, and changes to them.

use futures::stream::BoxStream;
use serde_json::{Map, Value};

/// A machine's firmware, as its BMC reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Firmware {
    /// BIOS settings by name: strings, numbers and booleans.
    pub bios: Map<String, Value>,
    /// Whether Secure Boot is enabled; `None` if it is not reported.
    pub secure_boot: Option<bool>,
    /// Component names and versions.
    pub components: Vec<(String, String)>,
}

/// Words in the id or name of an image that is not the running one.
pub(crate) const SPARE_WORDS: [&str; 7] =
    ["previous", "backup", "golden", "staging", "pending", "redundant", "available"];

impl Firmware {
    /// The version of the component with this name, in any case.
    #[must_use]
    pub fn version(&self, name: &str) -> Option<&str> {
        let exact = self.components.iter().find(|it| it.0 == name);
        let found =
            exact.or_else(|| self.components.iter().find(|it| it.0.eq_ignore_ascii_case(name)));
        found.map(|it| it.1.as_str()).filter(|version| !version.is_empty())
    }

    /// The components, without backup and pending images.
    pub fn running(&self) -> impl Iterator<Item = &(String, String)> {
        let is_spare = |name: String| SPARE_WORDS.iter().any(|word| name.contains(word));
        self.components.iter().filter(move |it| !is_spare(it.0.to_ascii_lowercase()))
    }
}

/// A firmware change. All except an update take effect at the next boot.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum FirmwareChange<'a> {
    /// Changes these BIOS settings.
    Bios(&'a Map<String, Value>),
    /// Resets the BIOS to its factory defaults.
    ResetBios,
    /// Enables or disables Secure Boot.
    SecureBoot(bool),
    /// Installs an image, which the BMC fetches from a URL.
    Update {
        /// The BMC's name for the component. If it is unknown, the image determines the target.
        component: &'a str,
        /// `http://` or `https://`.
        url: &'a str,
    },
}

/// A task of the BMC that ends only after the machine has restarted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StagedTask(pub(crate) String);

/// A URL fragment, which is stored with the path and never sent.
const PREPARATION: &str = "#preparation";

impl StagedTask {
    /// The task at a path that [`Self::into_path`] returned.
    #[must_use]
    pub const fn at(path: String) -> Self {
        Self(path)
    }

    pub(crate) fn preparation(path: &str) -> Self {
        Self(format!("{path}{PREPARATION}"))
    }

    /// Whether the task only prepares the requested change, so that the request must be repeated.
    #[must_use]
    pub fn is_preparation(&self) -> bool {
        self.0.ends_with(PREPARATION)
    }

    /// The task's path at the BMC.
    #[must_use]
    pub fn into_path(self) -> String {
        self.0
    }
}

/// The state of a firmware update that the BMC was asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Update {
    /// The image is installed.
    Done,
    /// The image will be installed when the machine restarts.
    Staged(StagedTask),
    /// Nothing was done: the BMC cannot fetch the URL, but accepts an upload.
    NeedsUpload,
}

/// A firmware image to upload.
pub struct FirmwareFile {
    /// The file name, from which some BMCs infer the format.
    pub name: String,
    pub size_bytes: u64,
    pub content: BoxStream<'static, std::io::Result<Vec<u8>>>,
}

impl std::fmt::Debug for FirmwareFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FirmwareFile").field("name", &self.name).finish_non_exhaustive()
    }
}

/// An operation on the BMC itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Upkeep {
    /// Deletes all jobs from a Dell BMC's queue.
    ClearJobs,
    /// Restarts the BMC, and waits until it is back.
    Restart,
}

/// An operation on the subscriptions by which a BMC sends its events to a URL.
#[derive(Debug, Clone, Copy)]
pub enum Subscriptions<'a> {
    /// Lists them.
    List,
    /// Reads the one with this id.
    Get(&'a str),
    /// Creates one with these properties of Redfish's `EventDestination`.
    Create(&'a Map<String, Value>),
    /// Deletes the one with this id.
    Delete(&'a str),
}
