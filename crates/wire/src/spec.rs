//! Validates a node's spec: all of it at creation, and the selected fields in an update.

use std::collections::BTreeSet;

use bessemer_domain::Invalid;
use bessemer_domain::boot::{BootInterface, StaticNetwork};
use bessemer_domain::deployment::DeployInterface;
use bessemer_domain::disk::{RaidConfig, RaidLayout};
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::NodeName;
use bessemer_domain::node::{FieldChange, NodeSpec, Trait};
use bessemer_proto::v1;
use prost_types::Struct;
use serde_json::Value;

use crate::text::{DESCRIPTION_CHARACTERS_MAX, SHORT_CHARACTERS_MAX, bounded, optional};
use crate::{json, mask};

/// The limit on an update mask's paths: more than a spec has fields, but cheap to process.
const MASK_PATHS_MAX: usize = 1000;

/// The fields that `spec` in a mask stands for.
const SPEC_FIELDS: &[&str] = &[
    "driver",
    "driver_info",
    "instance_info",
    "properties",
    "resource_class",
    "conductor_group",
    "deploy_interface",
    "boot_interface",
    "automated_clean",
    "erase_devices",
    "description",
    "owner",
    "extra",
    "lessee",
    "shard",
    "parent_node",
    "chassis_id",
    "boot_device",
    "traits",
    "target_raid_config",
    "network_data",
    "protected",
    "retired",
    "protected_reason",
    "retired_reason",
    "interfaces",
    "instance_name",
    "disable_power_off",
    "boot_device_persistent",
    "console_enabled",
];

/// The keys of `driver_info` that determine which BMC receives its secrets.
const DESTINATION: &[&str] = &["redfish_address", "redfish_verify_ca", "ipmi_address"];

/// The name, or none when it is empty.
///
/// # Errors
/// [`Invalid`] when it is not a name that a node may have.
pub fn name_from_proto(name: &str) -> Result<Option<NodeName>, Invalid> {
    if name.is_empty() { Ok(None) } else { NodeName::try_new(name).map(Some) }
}

/// Checks the spec of a new node.
///
/// # Errors
/// [`Invalid`] with the field's path from `spec`.
pub fn from_proto(spec: Option<&v1::NodeSpec>) -> Result<NodeSpec, Invalid> {
    let spec = spec.ok_or_else(|| Invalid::new("spec", "", "is required"))?;
    let driver_info = json::from_proto("spec.driver_info", spec.driver_info.as_ref())?;
    let instance_info = json::from_proto("spec.instance_info", spec.instance_info.as_ref())?;
    Ok(NodeSpec {
        driver: driver(spec)?,
        driver_info: mask::unmasked("spec.driver_info", driver_info, &JsonMap::new())?,
        instance_info: mask::unmasked("spec.instance_info", instance_info, &JsonMap::new())?,
        properties: json::from_proto("spec.properties", spec.properties.as_ref())?,
        resource_class: short("spec.resource_class", &spec.resource_class)?,
        conductor_group: short("spec.conductor_group", &spec.conductor_group)?,
        deploy_interface: deploy_interface(spec)?,
        boot_interface: boot_interface(spec)?,
        automated_clean: spec.automated_clean,
        erase_devices: spec.erase_devices.unwrap_or_default(),
        description: description(spec)?,
        owner: short("spec.owner", &spec.owner)?,
        extra: json::from_proto("spec.extra", spec.extra.as_ref())?.into(),
        lessee: short("spec.lessee", &spec.lessee)?,
        shard: short("spec.shard", &spec.shard)?,
        boot_device: optional("spec.boot_device", &spec.boot_device)?,
        chassis: optional("spec.chassis_id", &spec.chassis_id)?,
        parent_node: optional("spec.parent_node", &spec.parent_node)?,
        traits: traits(spec)?.into(),
        target_raid_config: target_raid_config(spec, &NodeSpec::default())?,
        network_data: network_data(spec)?,
        protected: spec.protected.then(|| protected_reason(spec)).transpose()?,
        retired: spec.retired.then(|| retired_reason(spec)).transpose()?,
        interfaces: spec.interfaces.clone().into(),
        instance_name: short("spec.instance_name", &spec.instance_name)?,
        disable_power_off: spec.disable_power_off,
        boot_device_persistent: spec.boot_device_persistent,
        console_enabled: spec.console_enabled,
    })
}

/// The changes that an update asks for. A secret that comes back masked stays as it is in `current`.
///
/// # Errors
/// [`Invalid`] naming the path of the mask, or the field whose value cannot be accepted.
pub fn changes_from_proto(
    update: &v1::UpdateNodeRequest,
    current: &NodeSpec,
) -> Result<Vec<FieldChange>, Invalid> {
    let paths = update.update_mask.as_ref().map_or(&[][..], |mask| &mask.paths);
    if paths.is_empty() {
        return Err(Invalid::new("update_mask", "", "is required: the fields to replace"));
    }
    if paths.len() > MASK_PATHS_MAX {
        let reason = format!("has more than {MASK_PATHS_MAX} paths");
        return Err(Invalid::new("update_mask", &paths.len().to_string(), reason));
    }
    let none = v1::NodeSpec::default();
    let spec = update.spec.as_ref().unwrap_or(&none);
    let mut changes = Vec::new();
    for path in paths {
        match (path.as_str(), path.strip_prefix("spec.")) {
            ("name", _) => changes.push(FieldChange::Name(name_from_proto(&update.name)?)),
            ("spec", _) => {
                for field in SPEC_FIELDS {
                    changes.extend(field_changes(path, field, spec, current)?);
                }
            }
            (_, Some(field)) => changes.extend(field_changes(path, field, spec, current)?),
            (_, None) => return Err(unknown(path)),
        }
    }
    // A reason can be set only after its flag.
    changes.sort_by_key(|change| {
        matches!(change, FieldChange::ProtectedReason(_) | FieldChange::RetiredReason(_))
    });
    Ok(changes)
}

/// Whether an update depends on the current node: `driver_info` and `instance_info` may contain
/// masks that refer to stored secrets, and the RAID interface says what a RAID layout means.
#[must_use]
pub fn depends_on_current(update: &v1::UpdateNodeRequest) -> bool {
    let paths = update.update_mask.as_ref().map_or(&[][..], |mask| &mask.paths);
    let holds_secrets = |path: &String| {
        path == "spec"
            || path.starts_with("spec.driver_info")
            || path.starts_with("spec.instance_info")
    };
    paths.iter().any(|path| holds_secrets(path) || path == "spec.target_raid_config")
}

/// Rejects an update that redirects `driver_info` to another BMC without supplying its secrets
/// again. Otherwise a caller who may set the address could capture the stored secrets.
///
/// # Errors
/// [`Invalid`] naming the secret to supply.
pub fn check_destination(
    update: &v1::UpdateNodeRequest,
    changes: &[FieldChange],
    current: &NodeSpec,
) -> Result<(), Invalid> {
    let is_another = changes.iter().any(|change| match change {
        FieldChange::Driver(driver) => *driver != current.driver,
        FieldChange::DriverInfoKey(key, value) => {
            DESTINATION.contains(&key.as_str()) && value.as_ref() != current.driver_info.get(key)
        }
        _ => false,
    });
    // A replacement of the whole object contains no masks.
    let is_whole = changes.iter().any(|change| matches!(change, FieldChange::DriverInfo(_)));
    if !is_another || is_whole {
        return Ok(());
    }
    let given = update.spec.as_ref().and_then(|spec| spec.driver_info.as_ref());
    let given = json::from_proto("spec.driver_info", given)?;
    let is_changed = |key: &str| {
        changes
            .iter()
            .any(|it| matches!(it, FieldChange::DriverInfoKey(changed, _) if changed == key))
    };
    let is_kept = |key: &str| {
        !is_changed(key) || given.get(key).is_some_and(|value| mask::holds_mask(key, value))
    };
    let is_secret = |key: &str, value: &Value| mask::masked_value(key, value) != *value;
    match current.driver_info.iter().find(|(key, value)| is_secret(key, value) && is_kept(key)) {
        None => Ok(()),
        Some((key, _)) => {
            let reason = "would be sent to another BMC than before; give it again, or remove it, in the same update";
            Err(Invalid::new(&format!("spec.driver_info.{key}"), mask::MASK, reason))
        }
    }
}

fn unknown(path: &str) -> Invalid {
    let reason = format!(
        "is not a field that can be updated; available: name, spec, spec.FIELD with FIELD one of {}, \
         and spec.driver_info.KEY, spec.instance_info.KEY, spec.properties.KEY, spec.extra.KEY, \
         spec.interfaces.KIND, spec.traits.TRAIT",
        SPEC_FIELDS.join(", ")
    );
    Invalid::new("update_mask", path, reason)
}

fn field_changes(
    path: &str,
    field: &str,
    spec: &v1::NodeSpec,
    current: &NodeSpec,
) -> Result<Vec<FieldChange>, Invalid> {
    let change = match field {
        "driver" => FieldChange::Driver(driver(spec)?),
        "driver_info" => return driver_info_changes(spec.driver_info.as_ref(), current),
        "instance_info" => {
            let given = json::from_proto("spec.instance_info", spec.instance_info.as_ref())?;
            let current = &current.instance_info;
            FieldChange::InstanceInfo(mask::unmasked("spec.instance_info", given, current)?)
        }
        "properties" => {
            FieldChange::Properties(json::from_proto("spec.properties", spec.properties.as_ref())?)
        }
        "resource_class" => {
            FieldChange::ResourceClass(short("spec.resource_class", &spec.resource_class)?)
        }
        "conductor_group" => {
            FieldChange::ConductorGroup(short("spec.conductor_group", &spec.conductor_group)?)
        }
        "deploy_interface" => FieldChange::DeployInterface(deploy_interface(spec)?),
        "boot_interface" => FieldChange::BootInterface(boot_interface(spec)?),
        "automated_clean" => FieldChange::AutomatedClean(spec.automated_clean),
        "erase_devices" => FieldChange::EraseDevices(spec.erase_devices.unwrap_or_default()),
        "description" => FieldChange::Description(description(spec)?),
        "owner" => FieldChange::Owner(short("spec.owner", &spec.owner)?),
        "extra" => FieldChange::Extra(json::from_proto("spec.extra", spec.extra.as_ref())?),
        "lessee" => FieldChange::Lessee(short("spec.lessee", &spec.lessee)?),
        "shard" => FieldChange::Shard(short("spec.shard", &spec.shard)?),
        "boot_device" => FieldChange::BootDevice(optional("spec.boot_device", &spec.boot_device)?),
        "chassis_id" => FieldChange::Chassis(optional("spec.chassis_id", &spec.chassis_id)?),
        "parent_node" => FieldChange::ParentNode(optional("spec.parent_node", &spec.parent_node)?),
        "traits" => FieldChange::Traits(traits(spec)?),
        "target_raid_config" => FieldChange::TargetRaidConfig(target_raid_config(spec, current)?),
        "network_data" => FieldChange::NetworkData(network_data(spec)?),
        "protected" => FieldChange::Protected(spec.protected),
        "protected_reason" => FieldChange::ProtectedReason(protected_reason(spec)?),
        "retired" => FieldChange::Retired(spec.retired),
        "retired_reason" => FieldChange::RetiredReason(retired_reason(spec)?),
        "interfaces" => FieldChange::Interfaces(spec.interfaces.clone()),
        "instance_name" => {
            FieldChange::InstanceName(short("spec.instance_name", &spec.instance_name)?)
        }
        "disable_power_off" => FieldChange::DisablePowerOff(spec.disable_power_off),
        "boot_device_persistent" => FieldChange::BootDevicePersistent(spec.boot_device_persistent),
        "console_enabled" => FieldChange::ConsoleEnabled(spec.console_enabled),
        _ => key_change(path, field, spec, current)?,
    };
    Ok(vec![change])
}

/// `FIELD.KEY`: one key of an object. A key that is named and not given is removed.
fn key_change(
    path: &str,
    field: &str,
    spec: &v1::NodeSpec,
    current: &NodeSpec,
) -> Result<FieldChange, Invalid> {
    let (object, key) =
        field.split_once('.').filter(|(_, key)| !key.is_empty()).ok_or_else(|| unknown(path))?;
    let value = |given: Option<&Struct>| -> Result<Option<Value>, Invalid> {
        Ok(json::from_proto(&format!("spec.{object}"), given)?.remove(key))
    };
    let key = key.to_owned();
    Ok(match object {
        "driver_info" => {
            let value = value(spec.driver_info.as_ref())?
                .map(|value| mask::restored(path, &key, value, current.driver_info.get(&key)))
                .transpose()?;
            FieldChange::DriverInfoKey(key, value)
        }
        "instance_info" => {
            let current = current.instance_info.get(&key);
            let value = value(spec.instance_info.as_ref())?
                .map(|value| mask::restored(path, &key, value, current))
                .transpose()?;
            FieldChange::InstanceInfoKey(key, value)
        }
        "properties" => {
            let value = value(spec.properties.as_ref())?;
            FieldChange::PropertiesKey(key, value)
        }
        "extra" => {
            let value = value(spec.extra.as_ref())?;
            FieldChange::ExtraKey(key, value)
        }
        "interfaces" => {
            let name = spec.interfaces.get(&key).cloned();
            FieldChange::Interface(key, name)
        }
        "traits" => {
            let is_set = spec.traits.contains(&key);
            FieldChange::Trait(trait_named(&key)?, is_set)
        }
        _ => return Err(unknown(path)),
    })
}

/// Replaces the whole object. If it has masks, updates key by key instead, so that a concurrent
/// change of a secret is not overwritten.
fn driver_info_changes(
    given: Option<&Struct>,
    current: &NodeSpec,
) -> Result<Vec<FieldChange>, Invalid> {
    let given = json::from_proto("spec.driver_info", given)?;
    if !given.iter().any(|(key, value)| mask::holds_mask(key, value)) {
        return Ok(vec![FieldChange::DriverInfo(given)]);
    }
    let removed: Vec<_> = current
        .driver_info
        .keys()
        .filter(|key| !given.contains_key(*key))
        .map(|key| FieldChange::DriverInfoKey(key.clone(), None))
        .collect();
    let kept = mask::unmasked("spec.driver_info", given.clone(), &current.driver_info)?;
    let changed = kept
        .into_iter()
        .filter(|(key, _)| given.get(key) != Some(&mask::MASK.into()))
        .map(|(key, value)| FieldChange::DriverInfoKey(key, Some(value)));
    Ok(changed.chain(removed).collect())
}

fn driver(spec: &v1::NodeSpec) -> Result<String, Invalid> {
    if spec.driver.is_empty() {
        return Err(Invalid::new("spec.driver", "", "is required: a hardware type such as `fake`"));
    }
    short("spec.driver", &spec.driver)
}

fn deploy_interface(spec: &v1::NodeSpec) -> Result<Option<DeployInterface>, Invalid> {
    match spec.deploy_interface.as_str() {
        "" => Ok(None),
        name => name.parse().map(Some).map_err(|invalid: Invalid| invalid.under("spec")),
    }
}

fn boot_interface(spec: &v1::NodeSpec) -> Result<Option<BootInterface>, Invalid> {
    match spec.boot_interface.as_str() {
        "" => Ok(None),
        name => name.parse().map(Some).map_err(|invalid: Invalid| invalid.under("spec")),
    }
}

/// The domain limits their number.
fn traits(spec: &v1::NodeSpec) -> Result<BTreeSet<Trait>, Invalid> {
    traits_from_proto(&spec.traits)
}

pub(crate) fn traits_from_proto(names: &[String]) -> Result<BTreeSet<Trait>, Invalid> {
    names.iter().map(|name| trait_named(name)).collect()
}

fn trait_named(name: &str) -> Result<Trait, Invalid> {
    name.parse().map_err(|invalid: Invalid| invalid.under("spec"))
}

fn target_raid_config(
    spec: &v1::NodeSpec,
    current: &NodeSpec,
) -> Result<Option<RaidConfig>, Invalid> {
    let field = "spec.target_raid_config";
    let given = json::from_proto(field, spec.target_raid_config.as_ref())?;
    let config = RaidConfig::read(given.clone()).map_err(|invalid| invalid.under("spec"))?;
    // Without its document, a layout that names no controller would become software RAID.
    let interface = spec.interfaces.get("raid").or_else(|| current.interfaces.get("raid"));
    let is_for_controller = interface.is_some_and(|it| it.ends_with("redfish"))
        && RaidLayout::parse(&given).is_ok_and(|it| it.named_kind().is_none());
    Ok(if is_for_controller { Some(RaidConfig::as_given(given)) } else { config })
}

/// Validated for the ramdisk, and stored unchanged.
fn network_data(spec: &v1::NodeSpec) -> Result<JsonMap, Invalid> {
    let given = json::from_proto("spec.network_data", spec.network_data.as_ref())?;
    StaticNetwork::read(&given).map_err(|invalid| invalid.under("spec"))?;
    Ok(given)
}

fn protected_reason(spec: &v1::NodeSpec) -> Result<String, Invalid> {
    bounded("spec.protected_reason", &spec.protected_reason, DESCRIPTION_CHARACTERS_MAX)
}

fn retired_reason(spec: &v1::NodeSpec) -> Result<String, Invalid> {
    bounded("spec.retired_reason", &spec.retired_reason, DESCRIPTION_CHARACTERS_MAX)
}

fn description(spec: &v1::NodeSpec) -> Result<String, Invalid> {
    bounded("spec.description", &spec.description, DESCRIPTION_CHARACTERS_MAX)
}

/// Checks a short text, such as the name of a project.
///
/// # Errors
/// [`Invalid`] if it is too long.
pub fn short(field: &str, text: &str) -> Result<String, Invalid> {
    bounded(field, text, SHORT_CHARACTERS_MAX)
}

#[cfg(test)]
mod tests;

/// A node name that is also a host name, made from a serial number or a BMC's address.
#[must_use]
pub fn node_name_for(text: &str) -> String {
    let text = text.rsplit("://").next().unwrap_or(text);
    let words: Vec<_> = text
        .split(|it: char| !it.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty())
        .collect();
    format!("node-{}", words.join("-").to_ascii_lowercase())
}
