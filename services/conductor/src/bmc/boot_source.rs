//! The device or media from which a machine boots.

use bessemer_domain::bmc::BootOnce;
use bessemer_domain::boot::queries::boot_mode::{self, Purpose};
use bessemer_domain::boot::url_secrets::UrlSecrets;
use bessemer_domain::boot::{BootInterface, BootRequest};
use bessemer_domain::deployment::{DeployInterface, Deployment};
use bessemer_domain::node::{Node, ProvisionState};
use bessemer_hardware::{BootDevice, NetworkProtocol};

use super::gate::{Bmc, boot_mode_from_hardware, boot_mode_to_hardware};
use super::identity::BmcError;
use crate::http::boot_part::Part;
use crate::http::config_drives;

pub(crate) const NETWORK: BootDevice =
    BootDevice::Network { protocol: NetworkProtocol::Pxe, lasting: true };

/// The URLs of the ISO, unless the machine boots over the network, and of the config drive.
pub(crate) fn media(
    http_url: Option<&str>,
    node: &Node,
    deployment: &Deployment,
    secrets: &UrlSecrets,
) -> (Option<String>, Option<String>) {
    let base = base_url(node, http_url.unwrap_or_default());
    let iso = match node.spec.boot_interface() {
        BootInterface::RedfishVirtualMedia => {
            Some(Part::Iso.url(base, node.id, deployment, secrets))
        }
        // A simulated machine only records what it boots.
        BootInterface::Fake => [Part::Iso, Part::Kernel]
            .iter()
            .find_map(|part| part.source(&deployment.spec))
            .map(str::to_owned),
        BootInterface::Ipxe | BootInterface::Http => None,
    };
    (
        iso,
        deployment
            .spec
            .config_drive
            .as_ref()
            .map(|_| format!("{base}{}", config_drives::path(node.id, deployment.id, secrets))),
    )
}

/// Sets the boot device again before a machine that runs from a ramdisk is started. Many BMCs keep
/// it for only one boot, and the machine would then boot its disk. Any other machine gets its disk,
/// if it might boot the agent outside of a service network.
pub(crate) async fn renew_boot_source(
    http_url: Option<&str>,
    bmc: &Bmc<'_>,
) -> Result<(), BmcError> {
    let Some(node) = bmc.node() else { return Ok(()) };
    let runs_instance = [ProvisionState::Active, ProvisionState::Servicing]
        .contains(&node.provision.state)
        && !node.expects_agent()
        && node.spec.boots_ramdisk_once() != Ok(true);
    let deployment = node
        .deployment
        .as_deref()
        .filter(|it| runs_instance && it.spec.deploy_interface == DeployInterface::Ramdisk);
    if deployment.is_some() {
        set_boot_mode(bmc).await?;
    }
    match deployment
        .filter(|_| !node.spec.is_fake())
        .map(|deployment| media(http_url, &node, deployment, &bmc.url_secrets()))
    {
        Some((Some(iso), config_drive)) => bmc.renew_boot_iso(&iso, config_drive.as_deref()).await,
        Some((None, _)) => bmc.set_boot_device(NETWORK).await,
        None if bmc.may_start_agent() => select_disk(bmc).await,
        None => Ok(()),
    }
}

/// Gives the override of a power request its mode. The BMC is read only if it may have another.
pub(crate) async fn set_boot_mode(bmc: &Bmc<'_>) -> Result<(), BmcError> {
    let Some(node) = bmc.node() else { return Ok(()) };
    let seen = bmc.seen_boot();
    let is_named = node.provision.state != ProvisionState::Enroll
        && !bmc.has_system()
        && BootRequest::of(&node.spec).is_ok_and(|it| it.mode.is_some());
    if !is_named && seen.is_none_or(|it| it.shown.is_none_or(|shown| shown == it.mode)) {
        return Ok(());
    }
    let modes = bmc.boot_modes().await?;
    let Some(shown) = modes.shown.map(boot_mode_from_hardware) else { return Ok(()) };
    let purpose = if is_named { Purpose::Work } else { Purpose::Request };
    match boot_mode::choose(&node, seen, Some(shown), purpose) {
        Ok(Some(mode))
            if mode != shown && !modes.lacking.contains(&boot_mode_to_hardware(mode)) =>
        {
            bmc.set_boot_mode(mode).await
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// A BMC that does not show its boot source may still have the agent's, so it gets the request too.
async fn select_disk(bmc: &Bmc<'_>) -> Result<(), BmcError> {
    if bmc.boots_from(BootDevice::Disk).await? == Some(true) {
        return Ok(());
    }
    bmc.boot_installed_system().await
}

/// Converts a one-time boot device to the driver's type.
pub(crate) fn once(node: &Node, device: BootOnce) -> BootDevice {
    match device {
        BootOnce::Disk => BootDevice::Disk,
        BootOnce::Setup => BootDevice::Setup,
        BootOnce::Network => {
            let is_http = node.spec.boot_interface() == BootInterface::Http;
            let protocol = if is_http { NetworkProtocol::UefiHttp } else { NetworkProtocol::Pxe };
            BootDevice::Network { protocol, lasting: false }
        }
    }
}

/// The URL at which the node's BMC reaches what this conductor serves at `own`.
pub(crate) fn base_url<'a>(node: &'a Node, own: &'a str) -> &'a str {
    let external = node.spec.driver_info.get("external_http_url").and_then(|url| url.as_str());
    external.filter(|url| !url.is_empty()).map_or(own, |url| url.trim_end_matches('/'))
}
