//! Translates Metal3's BareMetalHost, Metal3Machine and Metal3MachineTemplate. An unknown field is
//! an error that names it.

mod address;
mod fields;
pub(super) mod firmware;
mod raid;

use std::collections::BTreeMap;

use bessemer_domain::network::port::MacAddress;
use bessemer_proto::v1::{ConfigDrive, DeploymentSpec, ImageSpec, NodeSpec};
use bessemer_runtime::text;
use prost_types::Struct;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use self::address::Bmc;
use self::raid::Raid;
use super::manifest::Manifest;
use super::secrets::Secrets;
use super::{Claim, HostFirmware, Machine, Usage};
use crate::arguments::to_struct;
use crate::failure::Failure;
use crate::files::input::yaml;
use crate::output::escaped;

/// The resource class of hosts, from which claims are allocated.
pub(crate) const RESOURCE_CLASS: &str = "baremetal";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct HostSpec {
    #[serde(default, deserialize_with = "boolean")]
    online: Option<bool>,
    #[serde(rename = "bootMACAddress")]
    boot_mac_address: Option<MacAddress>,
    #[serde(default)]
    boot_mode: String,
    bmc: Bmc,
    /// Read before the others, because it decides their fate.
    #[serde(rename = "externallyProvisioned", default, deserialize_with = "boolean")]
    _externally_provisioned: Option<bool>,
    #[serde(default)]
    root_device_hints: Option<RootDeviceHints>,
    #[serde(default)]
    automated_cleaning_mode: String,
    #[serde(default)]
    description: String,
    image: Option<Image>,
    user_data: Option<SecretReference>,
    network_data: Option<SecretReference>,
    meta_data: Option<SecretReference>,
    #[serde(default)]
    hardware_profile: String,
    raid: Option<Raid>,
    #[serde(default, deserialize_with = "boolean")]
    disable_power_off: Option<bool>,
    #[serde(default)]
    preprovisioning_network_data_name: String,
}

fn boolean<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<bool>, D::Error> {
    let wrong = || serde::de::Error::custom("a field takes true or false");
    Option::<Value>::deserialize(deserializer)?
        .map(|value| crate::files::input::boolean(&value).ok_or_else(wrong))
        .transpose()
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Image {
    url: String,
    #[serde(default)]
    checksum: String,
    #[serde(default)]
    checksum_type: String,
    #[serde(alias = "diskFormat", default)]
    format: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SecretReference {
    name: String,
    #[serde(default)]
    namespace: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct MachineSpec {
    image: Image,
    #[serde(default)]
    host_selector: Selector,
    #[serde(default)]
    automated_cleaning_mode: String,
    user_data: Option<SecretReference>,
    network_data: Option<SecretReference>,
    meta_data: Option<SecretReference>,
    #[serde(rename = "providerID", default)]
    _provider_id: Value,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Selector {
    #[serde(default, deserialize_with = "super::manifest::texts")]
    match_labels: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct TemplateSpec {
    template: Template,
    #[serde(rename = "nodeReuse", default)]
    _node_reuse: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Template {
    spec: MachineSpec,
    #[serde(rename = "metadata", default)]
    _metadata: Value,
}

/// The Metal3 root device hints that the agent supports.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct RootDeviceHints {
    device_name: Option<String>,
    hctl: Option<String>,
    model: Option<String>,
    vendor: Option<String>,
    serial_number: Option<String>,
    min_size_gigabytes: Option<u64>,
    wwn: Option<String>,
    wwn_with_extension: Option<String>,
    wwn_vendor_extension: Option<String>,
    #[serde(default, deserialize_with = "boolean")]
    rotational: Option<bool>,
}

impl RootDeviceHints {
    /// Converts to Ironic's hint names and operators, as Metal3 does.
    fn for_ironic(self) -> BTreeMap<String, String> {
        let device = match &self.device_name {
            Some(name) if name.starts_with("/dev/disk/by-path/") => "by_path",
            Some(_) | None => "name",
        };
        let size = self.min_size_gigabytes.filter(|size| *size > 0);
        let hints = [
            (device, "s== ", self.device_name),
            ("hctl", "s== ", self.hctl),
            ("model", "<in> ", self.model),
            ("vendor", "<in> ", self.vendor),
            ("serial", "s== ", self.serial_number),
            ("size", ">= ", size.map(|size| size.to_string())),
            ("wwn", "s== ", self.wwn),
            ("wwn_with_extension", "s== ", self.wwn_with_extension),
            ("wwn_vendor_extension", "s== ", self.wwn_vendor_extension),
            ("rotational", "", self.rotational.map(|rotational| rotational.to_string())),
        ];
        let given = hints.into_iter().filter_map(|(name, operator, hint)| {
            let hint = hint.filter(|hint| !hint.is_empty())?;
            Some((name.to_owned(), format!("{operator}{hint}")))
        });
        given.collect()
    }
}

/// The machine that a BareMetalHost describes.
pub(super) fn host(manifest: &Manifest, secrets: &Secrets) -> Result<Machine, Failure> {
    match skip_annotation(manifest).or_else(|| unmanaged(manifest)).map(Usage::LeftAlone) {
        Some(usage) => Ok(Machine { name: manifest.name.clone(), usage, ..Machine::default() }),
        None => managed_host(manifest, secrets),
    }
}

fn managed_host(manifest: &Manifest, secrets: &Secrets) -> Result<Machine, Failure> {
    let external = manifest.body.get("spec").and_then(|it| it.get("externallyProvisioned"));
    let is_in_use = external.and_then(crate::files::input::boolean) == Some(true)
        || is_provisioned(manifest)
        || is_consumed(manifest);
    let (manifest, mut notes) = fields::sift(manifest, is_in_use)?;
    let manifest = &manifest;
    let spec: HostSpec = manifest.part("spec")?;
    let credentials = match spec.bmc.credentials_name.as_str() {
        "" => BTreeMap::new(),
        name => secrets.find(manifest, "spec.bmc.credentialsName", "", name)?.clone(),
    };
    let hints = spec.root_device_hints.map(RootDeviceHints::for_ironic).unwrap_or_default();
    // Only the node gets the hints of a profile: a change of those moves no system onto data.
    let own_hints = match hints.is_empty() {
        true => profile_hints(&spec.hardware_profile, &mut notes),
        false => hints.clone(),
    };
    let mut properties = Map::new();
    if !own_hints.is_empty() {
        properties.insert("root_device".to_owned(), json!(own_hints));
    }
    if let Some(capabilities) = capabilities(manifest, &spec.boot_mode)? {
        properties.insert("capabilities".to_owned(), capabilities.into());
    }
    let mut node = NodeSpec {
        resource_class: RESOURCE_CLASS.to_owned(),
        description: spec.description,
        properties: (!properties.is_empty()).then(|| to_struct(&properties)),
        automated_clean: cleaned(manifest, &spec.automated_cleaning_mode)?,
        ..NodeSpec::default()
    };
    if !manifest.labels.is_empty() {
        let labels = json!({ "labels": manifest.labels });
        node.extra = labels.as_object().map(to_struct);
    }
    node.disable_power_off = spec.disable_power_off.unwrap_or_default();
    if node.disable_power_off && spec.online == Some(false) {
        return Err(manifest.refused(
            "has `online: false`, but disablePowerOff (disable_power_off) keeps it on; change one",
        ));
    }
    node.network_data = network(manifest, secrets, &spec.preprovisioning_network_data_name)?;
    notes.extend(address::configure(manifest, &spec.bmc, &credentials, &mut node)?);
    let raid = spec.raid.map(|it| it.configure(manifest, !own_hints.is_empty(), &mut node));
    let raid = match raid.transpose() {
        Err(refusal) if is_in_use => {
            notes.push(format!("spec.raid is ignored: {}", refusal.message()));
            None
        }
        raid => raid?.flatten(),
    };
    raid.iter().filter(|_| is_in_use).for_each(|work| raid::adopt(manifest, work, &mut node));
    let drive = [&spec.user_data, &spec.network_data, &spec.meta_data];
    let drive = config_drive(manifest, secrets, drive)?;
    let deployment = spec.image.map(|image| {
        let mut deployment = deployment(manifest, image, drive)?;
        // A live ISO is not written to a disk.
        if deployment.image.is_some() {
            deployment.root_device = hints;
        }
        Ok::<_, Failure>(deployment)
    });
    Ok(Machine {
        name: manifest.name.clone(),
        spec: node,
        named: Vec::new(),
        ports: spec.boot_mac_address.iter().map(MacAddress::to_string).collect(),
        deployment: deployment.transpose()?,
        legacy_deployment: Default::default(),
        is_on: spec.online,
        has_stored_network: false,
        follows_url: true,
        reinstalls: false,
        namespace: Some(manifest.namespace.clone()),
        origin: manifest.origin(),
        verifies_certificate: spec.bmc.disable_certificate_verification == Some(false),
        usage: if is_in_use { Usage::InUse } else { Usage::Free },
        raid,
        firmware: HostFirmware::default(),
        notes,
    })
}

/// Whether Cluster API has given the host an image. An export may lack the status that says so.
fn is_consumed(manifest: &Manifest) -> bool {
    let has = |key| manifest.body.get("spec").is_some_and(|it| it[key].is_object());
    has("consumerRef") && has("image") && manifest.body.get("status").is_none()
}

/// The hints of Metal3's hardware profiles. Its default profile, `unknown`, says nothing about the
/// machine.
fn profile_hints(profile: &str, notes: &mut Vec<String>) -> BTreeMap<String, String> {
    let (name, value) = match profile {
        "dell" => ("hctl", "0:0:0:0"),
        "dell-raid" => ("hctl", "0:2:0:0"),
        "libvirt" => ("name", "/dev/vda"),
        "openstack" => ("name", "/dev/vdb"),
        other => {
            let is_known = ["", "unknown", "empty"].contains(&other);
            notes.extend((!is_known).then(|| fields::OTHER_PROFILE.note()));
            return BTreeMap::new();
        }
    };
    [(name.to_owned(), format!("s== {value}"))].into()
}

/// The preprovisioning network in the Secret with this name, if there is a name.
fn network(manifest: &Manifest, secrets: &Secrets, name: &str) -> Result<Option<Struct>, Failure> {
    if name.is_empty() {
        return Ok(None);
    }
    let key = "spec.preprovisioningNetworkDataName";
    let values = secrets.find(manifest, key, "", name)?;
    let data = values.get("networkData").or_else(|| values.get("value")).ok_or_else(|| {
        let advice = if values.contains_key("nmstate") { ", and nmstate is not read" } else { "" };
        manifest.refused(&format!("the secret of {key} has no networkData{advice}"))
    })?;
    document(manifest, key, data).map(Some)
}

/// The host's `detached` or `paused` annotation, if it has one.
fn skip_annotation(manifest: &Manifest) -> Option<&'static str> {
    let annotations = manifest.body.get("metadata")?.get("annotations")?;
    ["detached", "paused"]
        .into_iter()
        .find(|name| annotations.get(format!("baremetalhost.metal3.io/{name}")).is_some())
}

/// Metal3's state for a host that runs without a known BMC.
fn unmanaged(manifest: &Manifest) -> Option<&'static str> {
    let address = manifest.body.get("spec").and_then(|it| it["bmc"]["address"].as_str());
    (address.is_none_or(str::is_empty) && is_provisioned(manifest)).then_some("unmanaged")
}

/// Whether the host's status says that something may run on it. A host that is being moved has its
/// status in an annotation.
fn is_provisioned(manifest: &Manifest) -> bool {
    let annotation = manifest
        .body
        .get("metadata")
        .and_then(|it| it["annotations"]["baremetalhost.metal3.io/status"].as_str());
    let moved: Option<Value> = annotation.and_then(|text| serde_json::from_str(text).ok());
    let is_in_use = |status: &Value| {
        let state = status["provisioning"]["state"].as_str().unwrap_or_default();
        ["provisioned", "externally provisioned", "provisioning", "unmanaged"].contains(&state)
            || status["operationalStatus"] == "detached"
    };
    manifest.body.get("status").into_iter().chain(&moved).any(is_in_use)
}

/// `spec.bootMode` as `properties.capabilities`.
fn capabilities(manifest: &Manifest, boot_mode: &str) -> Result<Option<&'static str>, Failure> {
    match boot_capabilities(boot_mode) {
        None if !boot_mode.is_empty() => Err(manifest.refused(&format!(
            "spec.bootMode `{boot_mode}` is not one of UEFI, UEFISecureBoot and legacy"
        ))),
        capabilities => Ok(capabilities),
    }
}

pub(crate) fn boot_capabilities(boot_mode: &str) -> Option<&'static str> {
    match boot_mode {
        "UEFI" => Some("boot_mode:uefi"),
        "UEFISecureBoot" => Some("boot_mode:uefi,secure_boot:true"),
        "legacy" => Some("boot_mode:bios"),
        _ => None,
    }
}

/// `rootDeviceHints` as `properties.root_device`.
pub(crate) fn root_device_hints(
    hints: Value,
) -> Result<Value, serde_path_to_error::Error<serde_json::Error>> {
    serde_path_to_error::deserialize(hints).map(|it: RootDeviceHints| json!(it.for_ironic()))
}

/// The claim that a Metal3Machine describes.
pub(super) fn machine(manifest: &Manifest, secrets: &Secrets) -> Result<Claim, Failure> {
    claim(manifest, manifest.part("spec")?, secrets)
}

/// A template yields one claim. Replication is left to Cluster API.
pub(super) fn template(manifest: &Manifest, secrets: &Secrets) -> Result<Claim, Failure> {
    let spec: TemplateSpec = manifest.part("spec")?;
    claim(manifest, spec.template.spec, secrets)
}

fn claim(manifest: &Manifest, spec: MachineSpec, secrets: &Secrets) -> Result<Claim, Failure> {
    if cleaned(manifest, &spec.automated_cleaning_mode)? == Some(false) {
        let reason = "automatedCleaningMode is not supported here; set it on the BareMetalHost";
        return Err(manifest.refused(reason));
    }
    let drive = [&spec.user_data, &spec.network_data, &spec.meta_data];
    let drive = config_drive(manifest, secrets, drive)?;
    Ok(Claim {
        name: manifest.name.clone(),
        labels: spec.host_selector.match_labels,
        namespace: manifest.namespace.clone(),
        origin: manifest.origin(),
        deployment: deployment(manifest, spec.image, drive)?,
        legacy_deployment: Default::default(),
    })
}

fn cleaned(manifest: &Manifest, mode: &str) -> Result<Option<bool>, Failure> {
    is_cleaned(mode).map_err(|reason| manifest.refused(&reason))
}

/// The value of `automated_clean` for an `automatedCleaningMode`.
pub(crate) fn is_cleaned(mode: &str) -> Result<Option<bool>, String> {
    match mode {
        "" => Ok(None),
        "metadata" => Ok(Some(true)),
        "disabled" => Ok(Some(false)),
        other => Err(format!("automatedCleaningMode `{other}` is neither metadata nor disabled")),
    }
}

fn deployment(
    manifest: &Manifest,
    image: Image,
    config_drive: Option<ConfigDrive>,
) -> Result<DeploymentSpec, Failure> {
    if image.format == "live-iso" {
        return Ok(DeploymentSpec {
            deploy_interface: "ramdisk".to_owned(),
            boot_iso: image.url,
            config_drive,
            ..DeploymentSpec::default()
        });
    }
    if image.checksum.is_empty() && !image.url.starts_with("oci://") {
        return Err(manifest.refused("image.checksum is required"));
    }
    let is_found_out = ["", "auto"].contains(&image.checksum_type.as_str());
    let (checksum, os_hash_algo, os_hash_value) = if is_found_out {
        (image.checksum, String::new(), String::new())
    } else {
        (String::new(), image.checksum_type, image.checksum)
    };
    let image = ImageSpec {
        source: image.url,
        checksum,
        os_hash_algo,
        os_hash_value,
        disk_format: image.format,
        image_type: String::new(),
    };
    Ok(DeploymentSpec {
        image: Some(image),
        deploy_interface: "direct".to_owned(),
        config_drive,
        ..DeploymentSpec::default()
    })
}

fn document(manifest: &Manifest, key: &str, bytes: &[u8]) -> Result<Struct, Failure> {
    if manifest.is_legacy
        && let [Value::Object(object)] =
            &yaml::legacy_documents(&String::from_utf8_lossy(bytes))[..]
    {
        return Ok(to_struct(object));
    }
    let object = text::decode(bytes).map_err(|error| error.to_string()).and_then(|text| {
        yaml::parse::<Option<Map<String, Value>>>(&text).map_err(|it| it.to_string())
    });
    let object = object
        .map_err(|error| manifest.refused(&format!("{key} is neither YAML nor JSON: {error}")))?;
    Ok(to_struct(&object.unwrap_or_default()))
}

/// Builds the config drive from the Secrets for user, network and meta data. Each has its content
/// under its usual key, or under `value`.
fn config_drive(
    manifest: &Manifest,
    secrets: &Secrets,
    references: [&Option<SecretReference>; 3],
) -> Result<Option<ConfigDrive>, Failure> {
    let mut texts = Vec::new();
    for (key, reference) in ["userData", "networkData", "metaData"].into_iter().zip(references) {
        let Some(reference) = reference else {
            texts.push(None);
            continue;
        };
        let found = secrets.find(manifest, key, &reference.namespace, &reference.name)?;
        let text = found.get(key).or_else(|| found.get("value"));
        let missing = || manifest.refused(&format!("secret `{}` has no {key}", reference.name));
        texts.push(Some(text.ok_or_else(missing)?));
    }
    // The cluster refuses to deploy it. A dry run should show that, too.
    if let Some(Err(error)) = texts[0].cloned().map(bessemer_text::user_data::checked)
        && !manifest.is_legacy
    {
        eprintln!("{}", escaped(&format!("warning: the userData of {} {error}", manifest.name)));
    }
    let drive = ConfigDrive {
        user_data: texts[0].cloned().unwrap_or_default(),
        network_data: texts[1].map(|bytes| document(manifest, "networkData", bytes)).transpose()?,
        meta_data: texts[2].map(|bytes| document(manifest, "metaData", bytes)).transpose()?,
        ..ConfigDrive::default()
    };
    Ok(Some(drive).filter(|drive| *drive != ConfigDrive::default()))
}

#[cfg(test)]
mod tests;
