//! Translates Metal3's BareMetalHost, Metal3Machine and Metal3MachineTemplate. An unsupported field
//! is an error that names it.

use std::collections::BTreeMap;

use bessemer_domain::model::port::MacAddress;
use bessemer_proto::v1::{ConfigDrive, DeploymentSpec, ImageSpec, NodeSpec};
use bessemer_runtime::text;
use bessemer_wire::redact::without_login;
use prost_types::Struct;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use url::Url;

use super::manifest::Manifest;
use super::secrets::{Secrets, Values};
use super::{Claim, Machine, Usage};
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
    #[serde(default, deserialize_with = "boolean")]
    externally_provisioned: Option<bool>,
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
    /// Fields that other controllers write, and that are ignored.
    #[serde(rename = "consumerRef", default)]
    _consumer_ref: Value,
    #[serde(rename = "hardwareProfile", default)]
    _hardware_profile: Value,
    #[serde(rename = "architecture", default)]
    _architecture: Value,
    #[serde(rename = "taints", default)]
    _taints: Value,
    #[serde(rename = "inspectionMode", default)]
    _inspection_mode: Value,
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
struct Bmc {
    address: String,
    #[serde(default)]
    credentials_name: String,
    #[serde(default, deserialize_with = "boolean")]
    disable_certificate_verification: Option<bool>,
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
    if let Some(reason) = skip_annotation(manifest) {
        return Ok(Machine {
            name: manifest.name.clone(),
            usage: Usage::LeftAlone(reason),
            ..Machine::default()
        });
    }
    let spec: HostSpec = manifest.part("spec")?;
    let usage = if spec.externally_provisioned == Some(true) || is_provisioned(manifest) {
        Usage::InUse
    } else {
        Usage::Free
    };
    let credentials = match spec.bmc.credentials_name.as_str() {
        "" => BTreeMap::new(),
        name => secrets.find(manifest, "spec.bmc.credentialsName", "", name)?.clone(),
    };
    let hints = spec.root_device_hints.map(RootDeviceHints::for_ironic).unwrap_or_default();
    let mut properties = Map::new();
    if !hints.is_empty() {
        properties.insert("root_device".to_owned(), json!(hints));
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
    if !spec.preprovisioning_network_data_name.is_empty() {
        let key = "spec.preprovisioningNetworkDataName";
        let values = secrets.find(manifest, key, "", &spec.preprovisioning_network_data_name)?;
        let data = values.get("networkData").or_else(|| values.get("value")).ok_or_else(|| {
            let advice =
                if values.contains_key("nmstate") { ", and nmstate is not read" } else { "" };
            manifest.refused(&format!("the secret of {key} has no networkData{advice}"))
        })?;
        node.network_data = Some(document(manifest, key, data)?);
    }
    reach(manifest, &spec.bmc, &credentials, &mut node)?;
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
        legacy_deployment: None,
        is_on: spec.online,
        has_stored_network: false,
        follows_url: true,
        reinstalls: false,
        namespace: Some(manifest.namespace.clone()),
        origin: manifest.origin(),
        verifies_certificate: spec.bmc.disable_certificate_verification == Some(false),
        usage,
    })
}

/// The host's `detached` or `paused` annotation, if it has one.
fn skip_annotation(manifest: &Manifest) -> Option<&'static str> {
    let annotations = manifest.body.get("metadata")?.get("annotations")?;
    ["detached", "paused"]
        .into_iter()
        .find(|name| annotations.get(format!("baremetalhost.metal3.io/{name}")).is_some())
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
        legacy_deployment: None,
    })
}

fn cleaned(manifest: &Manifest, mode: &str) -> Result<Option<bool>, Failure> {
    match mode {
        "" => Ok(None),
        "metadata" => Ok(Some(true)),
        "disabled" => Ok(Some(false)),
        other => {
            let reason =
                format!("automatedCleaningMode `{other}` is neither metadata nor disabled");
            Err(manifest.refused(&reason))
        }
    }
}

/// Configures the node from the BMC's address: `ipmi://HOST`,
/// `redfish://HOST/redfish/v1/Systems/1`, `redfish-virtualmedia+http://…`, or a vendor's alias of
/// these.
fn reach(
    manifest: &Manifest,
    bmc: &Bmc,
    credentials: &Values,
    node: &mut NodeSpec,
) -> Result<(), Failure> {
    let refuse = |reason: &str| {
        Err(manifest
            .refused(&format!("spec.bmc.address `{}` {reason}", without_login(&bmc.address))))
    };
    if bmc.address.contains('@') {
        return refuse("has a login in it; put that into the Secret of spec.bmc.credentialsName");
    }
    let (scheme, rest) = bmc.address.split_once("://").unwrap_or(("ipmi", &bmc.address));
    let (kind, transport) = scheme.split_once('+').unwrap_or((scheme, "https"));
    let (driver, boot_interface) = match kind {
        "ipmi" | "libvirt" => ("ipmi", ""),
        "redfish" | "idrac" | "idrac-redfish" | "ilo5-redfish" => ("redfish", "ipxe"),
        "redfish-virtualmedia" | "idrac-virtualmedia" | "ilo5-virtualmedia" => {
            ("redfish", "redfish-virtual-media")
        }
        "redfish-uefihttp" => ("redfish", "http"),
        _ => return refuse("has an unknown protocol"),
    };
    let Ok(url) = Url::parse(&format!("{transport}://{rest}")) else {
        return refuse("is not an address");
    };
    let host = url.host_str().unwrap_or_default();
    let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
    let mut info = Map::new();
    if driver == "ipmi" {
        // Only a URL has brackets around an IPv6 address.
        info.insert("ipmi_address".to_owned(), host.trim_matches(['[', ']']).into());
        info.extend(url.port().map(|port| ("ipmi_port".to_owned(), port.into())));
    } else {
        info.insert("redfish_address".to_owned(), format!("{transport}://{host}{port}").into());
        if url.path().len() > 1 {
            info.insert("redfish_system_id".to_owned(), url.path().into());
        }
        if bmc.disable_certificate_verification == Some(true) {
            info.insert("redfish_verify_ca".to_owned(), false.into());
        }
    }
    for key in ["username", "password"] {
        let value = credentials.get(key).map(|value| text::decode(value)).transpose();
        let value = value
            .map_err(|error| manifest.refused(&format!("the BMC's {key}: {error}")))?
            .map(|value| value.trim_end().into());
        info.extend(value.map(|value| (format!("{driver}_{key}"), value)));
    }
    node.driver = driver.to_owned();
    node.boot_interface = boot_interface.to_owned();
    node.driver_info = Some(to_struct(&info));
    Ok(())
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
mod tests {
    use super::super::Wanted;
    use super::super::manifest::of;
    use super::*;
    use crate::output::json as shown;

    const HOST: &str = r##"
apiVersion: v1
kind: Secret
metadata: {name: host-0-bmc}
data: {username: YWRtaW4K, password: aHVudGVyMg==}
---
apiVersion: v1
kind: Secret
metadata: {name: user-data}
stringData: {userData: "#cloud-config", value: unused}
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: host-0, labels: {rack: "7"}}
spec:
  online: true
  bootMACAddress: 52:54:00:AB:CD:01
  bmc:
    address: redfish-virtualmedia+http://192.0.2.1:8000/redfish/v1/Systems/1
    credentialsName: host-0-bmc
  rootDeviceHints: {serialNumber: A1, minSizeGigabytes: 20}
  image:
    url: http://mirror/os.qcow2
    checksum: http://mirror/os.qcow2.sha256
    checksumType: sha256
    format: qcow2
  userData: {name: user-data, namespace: metal3}
"##;

    #[test]
    fn translates_host_to_node_and_deployment() {
        let wanted = Wanted::read(&of(HOST)).unwrap();
        let [machine] = &wanted.machines[..] else { panic!("{wanted:?}") };
        assert_eq!((machine.name.as_str(), machine.is_on), ("host-0", Some(true)));
        assert_eq!(machine.ports, ["52:54:00:ab:cd:01"]);
        let expected = json!({
            "driver": "redfish",
            "boot_interface": "redfish-virtual-media",
            "resource_class": "baremetal",
            "extra": {"labels": {"rack": "7"}},
            "properties": {"root_device": {"serial": "s== A1", "size": ">= 20"}},
            "driver_info": {
                "redfish_address": "http://192.0.2.1:8000",
                "redfish_system_id": "/redfish/v1/Systems/1",
                "redfish_username": "admin",
                "redfish_password": "hunter2",
            },
        });
        assert_eq!(shown(&machine.spec), expected);
        let deployment = machine.deployment.as_ref().unwrap();
        assert_eq!(deployment.config_drive.as_ref().unwrap().user_data, b"#cloud-config");
        assert_eq!(deployment.root_device["size"], ">= 20");
        let image = deployment.image.as_ref().unwrap();
        assert_eq!((image.os_hash_algo.as_str(), image.checksum.as_str()), ("sha256", ""));
    }

    #[test]
    fn keeps_power_if_online_is_unset() {
        let wanted = Wanted::read(&of(&HOST.replace("  online: true\n", ""))).unwrap();
        assert_eq!(wanted.machines[0].is_on, None);
    }

    #[test]
    fn translates_root_device_hints_like_metal3() {
        let hints: RootDeviceHints = serde_json::from_value(json!({
            "deviceName": "/dev/disk/by-path/pci-0000:01:00.0-nvme-1",
            "model": "SSD 980",
            "minSizeGigabytes": 0,
            "wwn": "",
            "rotational": false,
        }))
        .unwrap();
        let expected = json!({
            "by_path": "s== /dev/disk/by-path/pci-0000:01:00.0-nvme-1",
            "model": "<in> SSD 980",
            "rotational": "false",
        });
        assert_eq!(json!(hints.for_ironic()), expected);
        // The cluster rejects root device hints for a deployment that writes no disk.
        let live = HOST.replace("format: qcow2", "format: live-iso");
        let wanted = Wanted::read(&of(&live)).unwrap();
        let deployment = wanted.machines[0].deployment.as_ref().unwrap();
        assert_eq!(deployment.boot_iso, "http://mirror/os.qcow2");
        assert!(deployment.root_device.is_empty());
    }

    #[test]
    fn brackets_ipv6_address_only_in_urls() {
        for (address, key, expected) in [
            ("ipmi://[fd00::5]", "ipmi_address", "fd00::5"),
            ("redfish://[fd00::5]:8000", "redfish_address", "https://[fd00::5]:8000"),
        ] {
            let spec = format!("{{bmc: {{address: '{address}'}}}}");
            let text = format!("kind: BareMetalHost\nmetadata: {{name: h}}\nspec: {spec}\n");
            let wanted = Wanted::read(&of(&text)).unwrap();
            assert_eq!(shown(&wanted.machines[0].spec)["driver_info"][key], expected);
        }
    }

    #[test]
    fn translates_machines_and_templates_to_claims() {
        let spec =
            "{image: {url: 'http://a/b', checksum: ab}, hostSelector: {matchLabels: {rack: '7'}}}";
        let text = format!(
            "kind: Metal3Machine\nmetadata: {{name: a}}\nspec: {spec}\n---\n\
             kind: Metal3MachineTemplate\nmetadata: {{name: b}}\nspec: {{template: {{spec: {spec}}}}}\n"
        );
        let claims = Wanted::read(&of(&text)).unwrap().claims;
        assert_eq!(claims.len(), 2);
        assert_eq!(claims[0].labels["rack"], "7");
        assert_eq!(claims[0].deployment, claims[1].deployment);
    }

    #[test]
    fn rejects_unsupported_fields_by_name() {
        let of_host = |spec: &str| {
            let text = format!("kind: BareMetalHost\nmetadata: {{name: h}}\nspec: {spec}\n");
            Wanted::read(&of(&text)).unwrap_err().to_string()
        };
        let cases = [
            ("{online: true}", "missing field `bmc`"),
            ("{bmc: {address: 'telnet://a'}}", "`telnet://a` has an unknown protocol"),
            ("{bmc: {address: 'ipmi://a', credentialsName: s}}", "secret `s`, which is not among"),
            ("{bmc: {address: 'ipmi://a'}, raid: {}}", "unknown field `raid`"),
            ("{bmc: {address: 'ipmi://a'}, bootMode: bios}", "spec.bootMode `bios` is not one of"),
            (
                "{bmc: {address: 'ipmi://a'}, rootDeviceHints: {serial: a}}",
                "unknown field `serial`",
            ),
            ("{bmc: {address: 'ipmi://a'}, image: {url: 'http://a'}}", "checksum is required"),
        ];
        for (spec, said) in cases {
            let error = of_host(spec);
            assert!(error.contains("BareMetalHost `h`") && error.contains(said), "{error}");
        }
        let error = Wanted::read(&of("kind: Pod\nmetadata: {name: p}")).unwrap_err().to_string();
        assert!(error.contains("kind `Pod` is not one of"), "{error}");
    }

    #[test]
    fn hosts_in_use_are_recognised() {
        let annotated = |annotation: &str| {
            HOST.replace(
                "{name: host-0, ",
                &format!("{{name: host-0, annotations: {{{annotation}}}, "),
            )
        };
        for (text, expected) in [
            (HOST.to_owned(), Usage::Free),
            (format!("{HOST}status: {{provisioning: {{state: available}}}}"), Usage::Free),
            (format!("{HOST}status: {{provisioning: {{state: provisioned}}}}"), Usage::InUse),
            (format!("{HOST}  externallyProvisioned: true"), Usage::InUse),
            (
                annotated(
                    r#"baremetalhost.metal3.io/status: '{"provisioning": {"state": "provisioned"}}'"#,
                ),
                Usage::InUse,
            ),
            (annotated("baremetalhost.metal3.io/detached: ''"), Usage::LeftAlone("detached")),
            (annotated("baremetalhost.metal3.io/paused: ''"), Usage::LeftAlone("paused")),
        ] {
            assert_eq!(Wanted::read(&of(&text)).unwrap().machines[0].usage, expected, "{text}");
        }
    }

    #[test]
    fn secrets_are_matched_by_namespace_and_name() {
        let secret = |namespace: &str| {
            format!(
                "kind: Secret\nmetadata: {{name: bmc, namespace: {namespace}}}\nstringData: {{username: u, password: of-{namespace}}}\n---\n"
            )
        };
        let read = |namespace: &str| {
            let host = format!(
                "kind: BareMetalHost\nmetadata: {{name: h, namespace: {namespace}}}\nspec: {{bmc: {{address: 'ipmi://a', credentialsName: bmc}}}}"
            );
            Wanted::read(&of(&format!("{}{}{host}", secret("a"), secret("b"))))
        };
        for namespace in ["a", "b"] {
            let spec = shown(&read(namespace).unwrap().machines[0].spec);
            assert_eq!(spec["driver_info"]["ipmi_password"], format!("of-{namespace}"));
        }
        let refused = read("c").unwrap_err().to_string();
        assert!(refused.contains("not in namespace `c` but in `a`, `b`"), "{refused}");
    }

    #[test]
    fn empty_fields_are_absent_and_wrong_ones_are_named() {
        let read = |spec: &str| {
            let text = format!(
                "kind: Secret\nmetadata: {{name: u, namespace: rack}}\nstringData: {{value: '#!/bin/sh'}}\n---\n\
                 kind: BareMetalHost\nmetadata: {{name: h, namespace: rack}}\nspec: {{bmc: {{address: a}}, {spec}}}"
            );
            crate::files::manifests::Wanted::read(&crate::files::manifests::manifest::of(&text))
        };
        let error = read("rootDeviceHints: {minSizeGigabytes: '400'}").unwrap_err().to_string();
        assert!(error.contains("spec.rootDeviceHints.minSizeGigabytes"), "{error}");

        let wanted =
            read("description: null, image: {url: 'oci://a/b'}, userData: {name: u}").unwrap();
        let request = crate::output::json(&wanted.machines[0].request("h").unwrap());
        assert_eq!(request["config_drive"]["meta_data"]["metal3-namespace"], "rack");
        assert_eq!(request["deploy_interface"], Value::Null);
    }
}
