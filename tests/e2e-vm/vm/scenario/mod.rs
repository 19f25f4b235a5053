//! The scenarios, one per file.

mod bios;
mod bootc;
mod deploy;
mod ephemeral;
mod firmware;
mod ipxe;
mod no_dhcp;
mod parts;
mod raid;
mod takeover;
mod windows;

use std::time::Duration;

use clap::ValueEnum;

use crate::Arguments;
use crate::site::Site;

pub(crate) use bootc::ContainerArguments;

/// Booting an emulated processor is slow, especially on a busy computer.
const BOOT_LIMIT: Duration = Duration::from_secs(90);

/// An end-to-end scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Scenario {
    /// The ISO boots by BIOS and by UEFI, and its agent reaches the API.
    Firmware,
    /// Deploys to an empty disk, boots the system, and undeploys.
    Deploy,
    /// The conductor dies in the middle of the image's write.
    Takeover,
    /// As `deploy`, with everything from the network: iPXE by DHCP and TFTP, and a boot script of a conductor's.
    Ipxe,
    /// A network without DHCP: the machine runs from an ISO, then its BMC inserts a deploy ISO with
    /// a static address.
    NoDhcp,
    /// Two disks, one of which was encrypted, become a mirror, get the system, boot it, and are two disks again.
    Raid,
    /// A UEFI machine without a port is identified by its boot token, and switched to BIOS for an MBR image.
    Bios,
    /// A kernel and an initramfs boot from an ISO that a conductor builds, with a config drive in the second slot.
    Ephemeral,
    /// A container from a registry installs itself on a used disk, with 2 GiB of memory. A rebuild
    /// with an ordinary container leaves the disk unchanged.
    Bootc,
    /// The two partition layouts of Windows boot with stand-in loaders: a VHDX by UEFI, and a VHD
    /// by BIOS from a 3 TB disk.
    Windows,
    /// A machine loses a network card, and is unfit after its next cleaning.
    Parts,
}

impl Scenario {
    pub(crate) const ALL: &[Self] = &[
        Self::Firmware,
        Self::Deploy,
        Self::Takeover,
        Self::Ipxe,
        Self::NoDhcp,
        Self::Raid,
        Self::Bios,
        Self::Ephemeral,
        Self::Bootc,
        Self::Windows,
        Self::Parts,
    ];

    pub(crate) async fn run(self, site: &mut Site, arguments: &Arguments) -> anyhow::Result<()> {
        match self {
            Self::Firmware => firmware::run(site).await,
            Self::Deploy => deploy::run(site).await,
            Self::Takeover => takeover::run(site).await,
            Self::Ipxe => ipxe::run(site).await,
            Self::NoDhcp => no_dhcp::run(site).await,
            Self::Raid => raid::run(site).await,
            Self::Bios => bios::run(site).await,
            Self::Ephemeral => ephemeral::run(site).await,
            Self::Bootc => bootc::run(site, &arguments.container).await,
            Self::Windows => windows::run(site).await,
            Self::Parts => parts::run(site).await,
        }?;
        site.has_no_alerts().await
    }
}

/// An object as the API takes it.
fn object(json: serde_json::Value) -> prost_types::Struct {
    json.as_object().map(bessemer_wire::json::to_proto).unwrap_or_default()
}
