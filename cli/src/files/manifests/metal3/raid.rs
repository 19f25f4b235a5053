//! Translates `spec.raid` of a BareMetalHost to Ironic's RAID schema, and to the cleaning that
//! builds it.

use bessemer_domain::disk::RaidConfig;
use bessemer_proto::v1::NodeSpec;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use uuid::Uuid;

use super::super::RaidWork;
use super::super::manifest::Manifest;
use super::RootDeviceHints;
use crate::arguments::to_struct;
use crate::failure::Failure;

/// An absent list leaves that kind of RAID alone, and an empty one deletes it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Raid {
    #[serde(rename = "hardwareRAIDVolumes")]
    hardware: Option<Vec<HardwareVolume>>,
    #[serde(rename = "softwareRAIDVolumes")]
    software: Option<Vec<SoftwareVolume>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct HardwareVolume {
    level: Value,
    size_gibibytes: Option<u32>,
    name: Option<String>,
    #[serde(default, deserialize_with = "super::boolean")]
    rotational: Option<bool>,
    number_of_physical_disks: Option<u32>,
    controller: Option<String>,
    physical_disks: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct SoftwareVolume {
    level: Value,
    size_gibibytes: Option<u32>,
    #[serde(default, deserialize_with = "super::boolean")]
    root_volume: Option<bool>,
    physical_disks: Option<Vec<RootDeviceHints>>,
}

/// An entry of `logical_disks`, without the `keys` that are null.
fn entry(level: &Value, size: Option<u32>, keys: Value) -> Map<String, Value> {
    let size = size.filter(|it| *it > 0).map_or_else(|| "MAX".into(), Value::from);
    let level = level.as_str().map_or_else(|| level.to_string(), str::to_owned);
    let mut entry = Map::from_iter([("size_gb".into(), size), ("raid_level".into(), level.into())]);
    entry.extend(keys.as_object().cloned().into_iter().flatten().filter(|it| !it.1.is_null()));
    entry
}

impl HardwareVolume {
    fn into_entry(self) -> Map<String, Value> {
        let controller = self.controller.filter(|it| !it.is_empty());
        let keys = json!({
            "controller": controller.unwrap_or_else(|| "hardware".to_owned()),
            "volume_name": self.name.filter(|it| !it.is_empty()),
            "disk_type": self.rotational.map(|is_hdd| if is_hdd { "hdd" } else { "ssd" }),
            "number_of_physical_disks": self.number_of_physical_disks,
            "physical_disks": self.physical_disks.filter(|it| !it.is_empty()),
        });
        entry(&self.level, self.size_gibibytes, keys)
    }
}

impl SoftwareVolume {
    fn into_entry(self) -> Map<String, Value> {
        let disks = self.physical_disks.into_iter().flatten().map(RootDeviceHints::for_ironic);
        let keys = json!({
            "controller": "software",
            "is_root_volume": self.root_volume.unwrap_or_default(),
            "physical_disks": Some(disks.collect::<Vec<_>>()).filter(|it| !it.is_empty()),
        });
        entry(&self.level, self.size_gibibytes, keys)
    }
}

impl Raid {
    /// Sets the node's target. Without `has_hints` or a marked volume, the first is the root.
    pub(super) fn configure(
        self,
        manifest: &Manifest,
        has_hints: bool,
        node: &mut NodeSpec,
    ) -> Result<Option<RaidWork>, Failure> {
        let has_volumes = self.hardware.as_ref().is_some_and(|it| !it.is_empty());
        let has_controllers = node.driver == "redfish";
        let (is_software, mut entries): (_, Vec<_>) = match (self.software, self.hardware) {
            (Some(arrays), _) if has_volumes && !arrays.is_empty() => {
                let reason = "spec.raid has hardwareRAIDVolumes and softwareRAIDVolumes; give one";
                return Err(manifest.refused(reason));
            }
            _ if has_volumes && !has_controllers => {
                let reason = "spec.raid.hardwareRAIDVolumes needs a Redfish address in spec.bmc; \
                              with IPMI, use softwareRAIDVolumes";
                return Err(manifest.refused(reason));
            }
            (Some(arrays), _) if !has_volumes => {
                (true, arrays.into_iter().map(SoftwareVolume::into_entry).collect())
            }
            (_, Some(volumes)) if has_controllers => {
                (false, volumes.into_iter().map(HardwareVolume::into_entry).collect())
            }
            _ => return Ok(None),
        };
        // Hints choose among the volumes, and are no reason to build them again.
        let request = json!([is_software, entries]).to_string();
        let digest = Uuid::new_v5(&Uuid::NAMESPACE_OID, request.as_bytes()).simple().to_string();
        let levels = entries.iter().filter_map(|it| it["raid_level"].as_str().map(str::to_owned));
        let work = RaidWork { digest, is_software, levels: levels.collect() };
        let is_marked = entries.iter().any(|it| it.get("is_root_volume") == Some(&true.into()));
        if let Some(first) = entries.first_mut().filter(|_| !has_hints && !is_marked) {
            first.insert("is_root_volume".to_owned(), true.into());
        }
        let creates = !entries.is_empty();
        let document =
            Map::from_iter(creates.then(|| ("logical_disks".to_owned(), json!(entries))));
        RaidConfig::read(document.clone()).map_err(|invalid| {
            manifest.refused(&format!("spec.raid, as target_raid_config, {}", invalid.reason))
        })?;
        node.target_raid_config = Some(to_struct(&document));
        if !creates {
            // Without a target, the interface says which kind of RAID is deleted.
            let interface = if is_software { "agent" } else { "redfish" };
            node.interfaces.insert("raid".to_owned(), interface.to_owned());
        }
        Ok(Some(work))
    }
}

/// Gives the node of a host that is in use the record of the controller volumes that Metal3 has
/// built. Its software arrays do not outlast the first cleaning here.
pub(super) fn adopt(manifest: &Manifest, work: &RaidWork, node: &mut NodeSpec) {
    let volumes = |part: &str, pointer: &str| manifest.body.get(part)?.pointer(pointer);
    let built = volumes("status", "/provisioning/raid/hardwareRAIDVolumes");
    if !work.is_software && built.is_some() && built == volumes("spec", "/raid/hardwareRAIDVolumes")
    {
        let extra = node.extra.get_or_insert_default();
        extra.fields.insert(RaidWork::KEY.to_owned(), work.adopted().into());
    }
}
