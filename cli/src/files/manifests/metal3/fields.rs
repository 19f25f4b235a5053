//! The fate of each field of a BareMetalHost, and of each part of its BMC address. The manual has
//! the same table.

use serde_json::Value;

use super::super::manifest::Manifest;
use crate::failure::Failure;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Used,
    /// `apply` prints a note.
    Ignored,
    /// `apply` refuses the manifest. A field of a host that is in use is ignored instead, because
    /// nothing is deployed there.
    Refused,
}

pub(super) struct Field {
    /// The path below `spec`, and for the address the part after a space.
    pub(super) name: &'static str,
    pub(super) fate: Fate,
    /// The setting that the field becomes, or else the way out.
    pub(super) text: &'static str,
}

const fn used(name: &'static str, text: &'static str) -> Field {
    Field { name, fate: Fate::Used, text }
}

const fn ignored(name: &'static str, text: &'static str) -> Field {
    Field { name, fate: Fate::Ignored, text }
}

const fn refused(name: &'static str, text: &'static str) -> Field {
    Field { name, fate: Fate::Refused, text }
}

pub(super) const OTHER_PROFILE: Field =
    ignored("hardwareProfile of another name", "give `rootDeviceHints`");
pub(super) const OTHER_SCHEME: Field =
    refused("bmc.address with another scheme", "use `redfish`, `redfish-virtualmedia` or `ipmi`");
pub(super) const LOGIN: Field =
    refused("bmc.address with a login", "put that into the Secret of `bmc.credentialsName`");
pub(super) const IPMI_PATH: Field = ignored("bmc.address path, for IPMI", "IPMI has no paths");
pub(super) const OTHER_PARAMETER: Field = ignored(
    "bmc.address with another parameter or a fragment",
    "they mean nothing in Metal3 either",
);

pub(super) const FIELDS: &[Field] = &[
    ignored("architecture", "the BMC or an inspection reports it; else set `properties.cpu_arch`"),
    used("automatedCleaningMode", "`automated_clean`"),
    used("bmc.address scheme `ipmi`, `libvirt` or none", "driver `ipmi`"),
    used(
        "bmc.address scheme `redfish`, `idrac`, `idrac-redfish` or `ilo5-redfish`",
        "driver `redfish`, with boot interface `ipxe`",
    ),
    used(
        "bmc.address scheme `redfish-virtualmedia`, `idrac-virtualmedia` or `ilo5-virtualmedia`",
        "driver `redfish`, with virtual media",
    ),
    used(
        "bmc.address scheme `redfish-uefihttp`",
        "driver `redfish`, with boot interface `http`, which needs DHCP",
    ),
    OTHER_SCHEME,
    used("bmc.address suffix `+http` or `+https`", "the protocol of `redfish_address`"),
    LOGIN,
    used("bmc.address host and port", "`redfish_address`, or `ipmi_address` and `ipmi_port`"),
    used("bmc.address path, for Redfish", "`redfish_system_id`"),
    IPMI_PATH,
    used("bmc.address parameter `privilegelevel`, for IPMI", "`ipmi_priv_level`"),
    OTHER_PARAMETER,
    used("bmc.credentialsName", "the BMC's user name and password"),
    used(
        "bmc.disableCertificateVerification",
        "`redfish_verify_ca`. `false` turns verification back on, and keeps a pin or a CA file",
    ),
    used("bootMACAddress", "a port. A host that boots by iPXE needs one"),
    used(
        "bootMode",
        "`properties.capabilities`, which keeps its other entries. Absent: no mode, not UEFI",
    ),
    ignored("consumerRef", "with an image and no `status`, it only marks the host as in use"),
    refused(
        "customDeploy",
        "give `image`, or use kind `Node` with deploy interface `custom-agent`",
    ),
    used("description", "`description`"),
    used("disablePowerOff", "`disable_power_off`"),
    used("externallyProvisioned", "the host is adopted"),
    ignored("firmware", "Metal3 has dropped it too; use a `HostFirmwareSettings`"),
    used(
        "hardwareProfile",
        "without `rootDeviceHints`, `properties.root_device` for `dell`, `dell-raid`, `libvirt` and \
         `openstack`. `unknown` and `empty` give no hints",
    ),
    OTHER_PROFILE,
    used("image", "the deployment: `url`, `checksum`, `checksumType` and `format`"),
    refused("image.ociAuthSecretName", "set `driver_info.image_pull_secret` on the node"),
    ignored("inspectionMode", "`apply` inspects no host; run `bessemer node inspect`"),
    used("metaData", "the config drive"),
    used("networkData", "the config drive"),
    refused("networkInterfaces", "set the switch ports with `bessemer port set`"),
    used(
        "online",
        "the power of a deployed host. `false` asks its system to shut down, and cuts the power \
         after `shutdown_seconds`, unless a `Metal3Machine` has the host. As in Metal3, it also holds \
         back `image`",
    ),
    used("preprovisioningNetworkDataName", "`network_data`"),
    used("raid", "`target_raid_config`, which a cleaning builds while the host is free"),
    used(
        "rootDeviceHints",
        "the root device hints. Absent: the first volume of `raid`, as in Metal3, or else the \
         node's `properties.root_device`; without that, the smallest disk and not `/dev/sda`",
    ),
    ignored("taints", "Metal3 ignores it too"),
    used("userData", "the config drive"),
];

impl Field {
    pub(super) fn note(&self) -> String {
        format!("spec.{} is ignored: {}", self.name, self.text)
    }

    pub(super) fn refusal(&self, manifest: &Manifest) -> Failure {
        manifest.refused(&format!("spec.{} is not supported: {}", self.name, self.text))
    }
}

/// The manifest with only the fields that are used or unknown, and the notes on the others.
pub(super) fn sift(
    manifest: &Manifest,
    is_in_use: bool,
) -> Result<(Manifest, Vec<String>), Failure> {
    let mut sifted = manifest.clone();
    let mut notes = Vec::new();
    for field in FIELDS.iter().filter(|it| it.fate != Fate::Used) {
        let (parent, key) =
            field.name.split_once('.').map_or((None, field.name), |it| (Some(it.0), it.1));
        let spec = sifted.body.get_mut("spec");
        let owner = parent.into_iter().fold(spec, |spec, parent| spec?.get_mut(parent));
        let value = owner.and_then(Value::as_object_mut).and_then(|it| it.remove(key));
        match value.filter(|it| !is_empty(it)) {
            Some(_) if field.fate == Fate::Refused && !is_in_use => {
                return Err(field.refusal(manifest));
            }
            Some(_) if field.fate == Fate::Refused => {
                notes.push(format!("spec.{} is ignored: the host is in use", field.name));
            }
            Some(_) => notes.push(field.note()),
            None => {}
        }
    }
    Ok((sifted, notes))
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_prints_the_table() {
        let row = |field: &Field| {
            let (name, part) =
                field.name.split_at(field.name.find(' ').unwrap_or(field.name.len()));
            let fate = format!("{:?}", field.fate).to_lowercase();
            format!("| `{name}`{part} | {fate} | {} |\n", field.text)
        };
        let table: String = FIELDS.iter().map(row).collect();
        let manual = include_str!("../../../../../docs/reference/manifests.md");
        assert!(manual.contains(&format!("|---|\n{table}\n")), "manifests.md needs:\n{table}");
    }
}
