//! The member's settings for deployments and cleaning. Their names and tables are those of
//! `ironic.conf`.

use bessemer_domain::deployment::{DeployInterface, ImageDownloadSource};
use bessemer_domain::plan::cleaning::CleaningPolicy;
use serde::{Deserialize, Deserializer, Serialize};
use strum::VariantArray;

/// The `[agent]` table.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct AgentConfig {
    /// The download source of deployments that set none in the request or the node's `driver_info`.
    pub image_download_source: ImageDownloadSource,
    /// Has no effect: the agent always streams an image to the disk, and writes its partition table
    /// only after verifying it.
    pub stream_raw_images: bool,
}

impl Default for AgentConfig {
    fn default() -> Self {
        Self { image_download_source: ImageDownloadSource::default(), stream_raw_images: true }
    }
}

/// The `[deploy]` table. Both keys are site settings.
#[derive(Debug, Clone, Copy, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct DeployConfig {
    /// Above 0, automated cleaning overwrites the disks of every node, with this priority. With 0,
    /// it leaves the data even for another tenant. Unless set, it overwrites them between tenants.
    pub erase_devices_priority: Option<u32>,
    /// The priority with which automated cleaning erases metadata; 0 disables that.
    pub erase_devices_metadata_priority: Option<u32>,
}

impl From<DeployConfig> for CleaningPolicy {
    fn from(
        DeployConfig { erase_devices_priority, erase_devices_metadata_priority }: DeployConfig,
    ) -> Self {
        Self { erase_devices_priority, erase_devices_metadata_priority }
    }
}

pub(super) fn all_interfaces() -> Vec<DeployInterface> {
    DeployInterface::VARIANTS.to_vec()
}

/// Reads a list of deploy interfaces, or one text with commas as `ironic.conf` has it.
pub(super) fn interfaces<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<DeployInterface>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "a list of deploy interfaces")]
    enum Names {
        List(Vec<String>),
        Text(String),
    }
    let text = match Names::deserialize(deserializer)? {
        Names::List(names) => names.join(","),
        Names::Text(text) => text,
    };
    if text.trim().is_empty() {
        return Err(serde::de::Error::custom("enable at least one deploy interface"));
    }
    text.split(',').map(|name| name.trim().parse().map_err(serde::de::Error::custom)).collect()
}
