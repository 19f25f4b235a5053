//! The deploy ramdisks in `ramdisk_dir`, and the choice among them.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bessemer_domain::Invalid;
use bessemer_domain::deployment::{DeployInterface, KernelAndRamdisk};
use bessemer_domain::identity::Architecture;
use bessemer_domain::node::Node;
use bessemer_domain::plan::PlanKind;
use bessemer_runtime::tls::Transport;
use parking_lot::Mutex;
use strum::VariantArray;
use tokio::sync::watch;

use super::{FILES, iso};

/// A deploy ramdisk that cannot be booted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RamdiskError {
    #[error("http.ramdisk_dir: {path}: {reason}")]
    File { path: PathBuf, reason: String },
    #[error("http.ramdisk_dir has no ramdisk for {name}")]
    Architecture { name: &'static str },
    #[error("driver_info.deploy_{invalid}")]
    Url { invalid: Invalid },
    #[error(
        "this conductor has no deploy ramdisk: its configuration has no http.ramdisk_dir, nor \
         driver_info a deploy_kernel and deploy_ramdisk"
    )]
    Missing,
    #[error("driver_info has one of deploy_kernel and deploy_ramdisk; give both")]
    Incomplete,
    #[error("driver_info.kernel_append_params: {invalid}")]
    AppendedArguments { invalid: Invalid },
    #[error(transparent)]
    Arguments(#[from] Invalid),
}

/// The output of `deploy/ramdisk/build`, which may be rebuilt at any time.
#[derive(Debug, Clone)]
pub(crate) struct DeployRamdisk {
    pub(super) directory: PathBuf,
    /// The subdirectory for each architecture that has a ramdisk: empty, or ending in a slash.
    architectures: Vec<(Architecture, String)>,
    /// Network boot needs no ISO.
    has_iso: bool,
    /// Whether the directory has a second ramdisk, with the bootc tool set.
    has_bootc: bool,
    /// The members' URLs as machines reach them.
    pub(crate) api_urls: watch::Sender<Vec<String>>,
    transport: Transport,
    /// The offset of each ISO's placeholder.
    pub(super) places: Arc<Mutex<HashMap<PathBuf, super::iso::CachedOffset>>>,
}

impl DeployRamdisk {
    /// Opens the ramdisk in `directory`.
    ///
    /// # Errors
    /// Names a file that is missing, or whose content is unsafe in a boot script.
    pub(crate) async fn open(
        directory: PathBuf,
        api_urls: Vec<String>,
        transport: Transport,
    ) -> Result<Self, RamdiskError> {
        let iso = directory.join(iso::NAME);
        let has_iso = tokio::fs::try_exists(&iso).await.map_err(|error| unusable(&iso, &error))?;
        let has_bootc = tokio::fs::metadata(directory.join(BOOTC).join(RAMDISK)).await.is_ok();
        let architectures = Architecture::VARIANTS
            .iter()
            .copied()
            .filter_map(|it| Some((it, subdirectory(&directory, it)?)))
            .collect();
        let api_urls = watch::Sender::new(api_urls);
        let ramdisk = Self {
            directory,
            architectures,
            has_iso,
            has_bootc,
            api_urls,
            transport,
            places: Arc::default(),
        };
        for name in [KERNEL, RAMDISK] {
            let path = ramdisk.directory.join(name);
            tokio::fs::metadata(&path).await.map_err(|error| unusable(&path, &error))?;
        }
        ramdisk.files("").await?;
        Ok(ramdisk)
    }

    /// Whether it is known to lack the bootc tool set. A ramdisk from another builder, which writes
    /// no `inputs`, may have one.
    pub(crate) fn lacks_bootc(&self) -> bool {
        !self.has_bootc && self.directory.join("inputs").exists()
    }

    /// Whether it has no ramdisk for the architecture.
    pub(crate) fn lacks(&self, architecture: Architecture) -> bool {
        self.prefix_of(Some(architecture)).is_none()
    }

    pub(super) fn prefix_of(&self, architecture: Option<Architecture>) -> Option<&str> {
        let Some(architecture) = architecture else { return Some("") };
        self.architectures
            .iter()
            .find(|(its, _)| *its == architecture)
            .map(|(_, prefix)| prefix.as_str())
    }

    /// The directory with the files for an architecture; the top one if that is unknown.
    pub(crate) fn directory_of(&self, architecture: Option<Architecture>) -> Option<PathBuf> {
        Some(self.directory.join(self.prefix_of(architecture)?))
    }

    /// The subdirectory with the ramdisk for the node's present work: empty, or ending in a slash.
    /// `reported` is the architecture that the machine's firmware states.
    pub(super) fn prefix_for(
        &self,
        node: &Node,
        reported: Option<Architecture>,
    ) -> Result<String, RamdiskError> {
        let architecture = reported.or_else(|| node.architecture());
        let missing =
            || RamdiskError::Architecture { name: architecture.map_or("", |it| it.into_str()) };
        let prefix = self.prefix_of(architecture).ok_or_else(missing)?;
        let deploys = node.current_step().is_some_and(|(plan, ..)| plan.kind == PlanKind::Deploy);
        let deployed =
            node.deployment.as_ref().filter(|_| deploys).map(|it| it.spec.deploy_interface);
        let tool_set = match deployed.unwrap_or_else(|| node.spec.deploy_interface()) {
            DeployInterface::Bootc if deploys => BOOTC,
            DeployInterface::Ansible => ANSIBLE,
            _ => "",
        };
        let exists = self.directory.join(prefix).join(tool_set).join(RAMDISK).is_file();
        Ok(format!("{prefix}{}", if exists { tool_set } else { "" }))
    }

    /// The deploy ISO's URL below `url`. `None` if the directory had no ISO at start-up.
    pub(crate) fn iso_url(&self, url: &str) -> Option<String> {
        let path = if self.site_settings("").is_empty() {
            format!("{FILES}/{}", iso::NAME)
        } else {
            format!("/v1/deploy-isos/{}.iso", iso::SITE)
        };
        self.has_iso.then(|| format!("{url}{path}"))
    }

    /// The settings that a generic ramdisk needs to reach this site. One with built-in URLs, or
    /// from another builder, gets none.
    pub(super) fn site_settings(&self, prefix: &str) -> Vec<(&'static str, String)> {
        let is_generic = self.directory.join("inputs").exists()
            && std::fs::read_to_string(self.directory.join(prefix).join("cmdline"))
                .is_ok_and(|words| !words.contains("bessemer.api_urls="));
        if !is_generic {
            return Vec::new();
        }
        let authority = self.transport.authority().map(|it| ("ca_sha256", it.to_string()));
        std::iter::once(("api_urls", self.api_urls.borrow().join(","))).chain(authority).collect()
    }

    /// The kernel and ramdisk as URLs relative to the script, so that the same conductor serves
    /// them.
    pub(super) async fn files(&self, prefix: &str) -> Result<KernelAndRamdisk, RamdiskError> {
        let path = self.directory.join(prefix).join("cmdline");
        let words =
            tokio::fs::read_to_string(&path).await.map_err(|error| unusable(&path, &error))?;
        let words = self
            .site_settings(prefix)
            .into_iter()
            .fold(words.trim().to_owned(), |words, (key, value)| {
                format!("{words} bessemer.{key}={value}")
            });
        let arguments = words.parse().map_err(|invalid: Invalid| unusable(&path, &invalid))?;
        Ok(KernelAndRamdisk {
            kernel: format!("ramdisk/{prefix}{KERNEL}"),
            ramdisk: format!("ramdisk/{prefix}{RAMDISK}"),
            arguments,
        })
    }
}

/// The subdirectory with the ramdisk for an architecture. One from another builder does not state
/// its own, and serves all.
fn subdirectory(directory: &Path, architecture: Architecture) -> Option<String> {
    let own = format!("{}/", architecture.into_str());
    if directory.join(&own).join(RAMDISK).is_file() {
        return Some(own);
    }
    let top = match std::fs::read_to_string(directory.join("architecture")) {
        Ok(name) => Architecture::named(&name),
        // Earlier versions of the builder knew only amd64.
        Err(_) if directory.join("inputs").exists() => Some(Architecture::Amd64),
        Err(_) => Some(architecture),
    };
    (top == Some(architecture)).then(String::new)
}

fn unusable(path: &Path, reason: &dyn std::fmt::Display) -> RamdiskError {
    RamdiskError::File { path: path.to_path_buf(), reason: reason.to_string() }
}

const ANSIBLE: &str = "ansible/";
const BOOTC: &str = "bootc/";
const KERNEL: &str = "vmlinuz";
const RAMDISK: &str = "initramfs.zst";

#[cfg(test)]
mod tests {
    use super::*;

    async fn arguments(cmdline: &str, is_from_our_builder: bool) -> String {
        let directory = tempfile::tempdir().unwrap();
        for name in
            [KERNEL, RAMDISK, "cmdline", if is_from_our_builder { "inputs" } else { "other" }]
        {
            std::fs::write(directory.path().join(name), cmdline).unwrap();
        }
        let urls = vec!["http://10.0.0.1:6385".to_owned(), "http://10.0.0.2:6385".to_owned()];
        let ramdisk =
            DeployRamdisk::open(directory.path().into(), urls, Transport::plain()).await.unwrap();
        ramdisk.files("").await.unwrap().arguments.as_str().to_owned()
    }

    #[tokio::test]
    async fn only_a_generic_ramdisk_is_given_the_members() {
        assert_eq!(
            arguments("quiet\n", true).await,
            "quiet bessemer.api_urls=http://10.0.0.1:6385,http://10.0.0.2:6385"
        );
        assert_eq!(
            arguments("bessemer.api_urls=http://a", true).await,
            "bessemer.api_urls=http://a"
        );
        assert_eq!(arguments("quiet", false).await, "quiet");
    }
}
