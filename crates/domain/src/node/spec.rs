//! The fields of a node that the caller sets.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Trait;
use crate::bmc::BootOnce;
use crate::boot::BootInterface;
use crate::deployment::DeployInterface;
use crate::disk::RaidConfig;
use crate::model::Invalid;
use crate::model::Shared;
use crate::model::ids::{ChassisId, NodeId, NodeName};
use crate::model::json::{JsonMap, set_key, text_of};
use crate::model::json_limits::check_change;

/// The fields of a node that the caller sets, as in Ironic.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NodeSpec {
    /// Hardware type.
    pub driver: String,
    /// What the hardware type needs to reach the machine.
    pub driver_info: JsonMap,
    /// Defaults for the next deployment request, in Ironic's keys, such as `image_source` and
    /// `image_checksum`. Cleared when the deployment is torn down.
    #[serde(skip_serializing_if = "JsonMap::is_empty")]
    pub instance_info: JsonMap,
    /// The machine's known properties.
    pub properties: JsonMap,
    /// The class of machine, as used by schedulers.
    pub resource_class: String,
    /// Only conductors in this group manage the node.
    pub conductor_group: String,
    /// The default deploy interface; `direct` if unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deploy_interface: Option<DeployInterface>,
    /// How the machine loads the deploy ramdisk; the hardware type's default if unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boot_interface: Option<BootInterface>,
    /// Whether the node is cleaned before it becomes `available`; true if unset.
    pub automated_clean: Option<bool>,
    /// Whether automated cleaning also erases the content of all disks, like Ironic's
    /// `[deploy] erase_devices_priority`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub erase_devices: bool,
    /// A free-form description.
    pub description: String,
    /// The project that owns the node.
    pub owner: String,
    /// Free-form metadata for the caller.
    #[cfg_attr(test, schemars(with = "JsonMap"))]
    pub extra: Shared<JsonMap>,
    /// The project that leases the node.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub lessee: String,
    /// The node's shard, for clients that divide a fleet among themselves.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub shard: String,
    /// The node that contains this one, such as the server of a smart NIC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent_node: Option<NodeId>,
    /// The one-time boot device for the next requested power-on or reboot; if unset, the machine
    /// boots as usual.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boot_device: Option<BootOnce>,
    /// The chassis that contains the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chassis: Option<ChassisId>,
    /// The node's traits.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    #[cfg_attr(test, schemars(with = "BTreeSet<Trait>"))]
    pub traits: Shared<BTreeSet<Trait>>,
    /// The arrays that the clean step `create_configuration` creates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_raid_config: Option<RaidConfig>,
    /// Network configuration for the deploy ramdisk where there is no DHCP; see
    /// [`crate::boot::StaticNetwork`].
    #[serde(skip_serializing_if = "JsonMap::is_empty")]
    pub network_data: JsonMap,
    /// Why the node must not be undeployed, rebuilt or deleted; `None` if it is not protected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protected: Option<String>,
    /// Why the node is no longer made available; `None` if it is not retired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retired: Option<String>,
    /// The chosen implementations of Ironic's other interfaces, by kind.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(test, schemars(with = "BTreeMap<String, String>"))]
    pub interfaces: Shared<BTreeMap<String, String>>,
    /// The name of the instance. Cleared by `undeploy`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub instance_name: String,
    /// The machine is never powered off, only reset.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub disable_power_off: bool,
    /// `boot_device` applies to every start, until the next deployment.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub boot_device_persistent: bool,
    /// The state of the console interface `fake`, which opens nothing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub console_enabled: bool,
}

impl NodeSpec {
    /// Whether `instance_info` names an image, an ISO or a kernel.
    #[must_use]
    pub fn describes_deployment(&self) -> bool {
        ["image_source", "boot_iso", "kernel"]
            .iter()
            .any(|key| self.instance_info.contains_key(*key))
    }

    /// The deploy interface of deployments that choose none.
    #[must_use]
    pub fn deploy_interface(&self) -> DeployInterface {
        self.deploy_interface.unwrap_or_default()
    }

    /// How the machine loads the deploy ramdisk.
    #[must_use]
    pub fn boot_interface(&self) -> BootInterface {
        self.boot_interface.unwrap_or_else(|| BootInterface::default_of(&self.driver))
    }

    /// The root device hints in `properties`, as in Ironic.
    pub(crate) fn root_device(&self) -> Result<BTreeMap<String, String>, Invalid> {
        let invalid = |value: &Value, reason| {
            Invalid::new("properties.root_device", &value.to_string(), reason)
        };
        let hints = match self.properties.get("root_device") {
            None | Some(Value::Null) => return Ok(BTreeMap::new()),
            Some(Value::Object(hints)) => hints,
            Some(other) => return Err(invalid(other, "is not an object")),
        };
        let text = |(hint, value): (&String, &Value)| match value {
            Value::String(text) => Ok((hint.clone(), text.clone())),
            Value::Number(_) | Value::Bool(_) => Ok((hint.clone(), value.to_string())),
            Value::Null | Value::Array(_) | Value::Object(_) => {
                Err(invalid(value, "is not a text or a number"))
            }
        };
        hints.iter().map(text).collect()
    }

    /// The system UUID in its properties, in lower case, unless it is a placeholder.
    pub(crate) fn system_uuid(&self) -> Option<String> {
        crate::identity::real_uuid(self.properties.get("system_uuid")?.as_str()?)
    }

    /// Checks the size and nesting of the objects that differ from those of `before`.
    ///
    /// # Errors
    /// [`Invalid`] naming the object and the limit.
    pub fn check_limits(&self, before: &Self) -> Result<(), Invalid> {
        let objects = [
            ("spec.driver_info", &before.driver_info, &self.driver_info),
            ("spec.instance_info", &before.instance_info, &self.instance_info),
            ("spec.properties", &before.properties, &self.properties),
            ("spec.extra", &before.extra, &self.extra),
        ];
        objects
            .into_iter()
            .try_for_each(|(field, before, after)| check_change(field, before, after))
    }

    /// The project that Nova has named for the instance.
    pub(crate) fn instance_project(&self) -> Option<&str> {
        self.instance_info.get("project_id")?.as_str()
    }

    /// The interface of a deployment that names none: that of `instance_info`, or else the node's.
    ///
    /// # Errors
    /// [`Invalid`] if `instance_info` names an unknown one.
    pub fn instance_deploy_interface(&self) -> Result<DeployInterface, Invalid> {
        match self.instance_info.get("deploy_interface").and_then(text_of) {
            Some(name) => name.parse().map_err(|invalid: Invalid| invalid.under("instance_info")),
            None => Ok(self.deploy_interface()),
        }
    }

    /// Whether `driver_info.force_persistent_boot_device` is `Always`. Also true for a node that
    /// separates tenants: a restart by its firmware must not boot the disk on a service network.
    #[must_use]
    pub fn boots_agent_persistently(&self) -> bool {
        let text = self.driver_info.get("force_persistent_boot_device").and_then(text_of);
        self.separates_tenants()
            || text.is_some_and(|it| ["always", "true"].contains(&it.to_ascii_lowercase().as_str()))
    }

    /// Whether `driver_info.force_persistent_boot_device` is `Never`.
    ///
    /// # Errors
    /// [`Invalid`] for a value that Ironic does not know.
    pub fn boots_ramdisk_once(&self) -> Result<bool, Invalid> {
        let text = self
            .driver_info
            .get("force_persistent_boot_device")
            .and_then(text_of)
            .unwrap_or_default();
        match text.to_ascii_lowercase().as_str() {
            "never" => Ok(true),
            "" | "default" | "false" | "always" | "true" => Ok(false),
            _ => Err(Invalid::new(
                "driver_info.force_persistent_boot_device",
                &text,
                "is not one of: Default, Always, Never",
            )),
        }
    }
}

/// One change to a node's name or spec. Changes of different fields and keys never undo one
/// another.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "field", content = "to", rename_all = "snake_case")]
pub enum FieldChange {
    /// The name, or none.
    Name(Option<NodeName>),
    /// Whether the lease ends with the deployment. The tenure records that, and not the spec.
    AutomaticLessee(bool),
    /// Hardware type.
    Driver(String),
    /// All of `driver_info`.
    DriverInfo(JsonMap),
    /// One key of `driver_info`; `None` removes it.
    DriverInfoKey(String, Option<Value>),
    /// All of `instance_info`.
    InstanceInfo(JsonMap),
    /// One key of `instance_info`; `None` removes it.
    InstanceInfoKey(String, Option<Value>),
    /// All of `properties`.
    Properties(JsonMap),
    /// One key of `properties`; `None` removes it.
    PropertiesKey(String, Option<Value>),
    /// Resource class.
    ResourceClass(String),
    /// Conductor group.
    ConductorGroup(String),
    /// Default deploy interface; `None` leaves it to the hardware type.
    DeployInterface(Option<DeployInterface>),
    /// Boot interface; `None` leaves it to the hardware type.
    BootInterface(Option<BootInterface>),
    /// Whether automated cleaning is enabled.
    AutomatedClean(Option<bool>),
    /// Whether automated cleaning erases the content of all disks.
    EraseDevices(bool),
    /// Description.
    Description(String),
    /// Owner.
    Owner(String),
    /// All of `extra`.
    Extra(JsonMap),
    /// One key of `extra`; `None` removes it.
    ExtraKey(String, Option<Value>),
    /// Lessee.
    Lessee(String),
    /// Shard.
    Shard(String),
    /// Parent node, or none.
    ParentNode(Option<NodeId>),
    /// The next boot device, or none.
    BootDevice(Option<BootOnce>),
    /// The chassis, or none.
    Chassis(Option<ChassisId>),
    /// All traits.
    Traits(BTreeSet<Trait>),
    /// Adds (`true`) or removes (`false`) one trait.
    Trait(Trait, bool),
    /// The requested RAID configuration.
    TargetRaidConfig(Option<RaidConfig>),
    /// All of `network_data`.
    NetworkData(JsonMap),
    /// Whether the node is protected.
    Protected(bool),
    /// The reason for protection. Ignored unless the node is protected.
    ProtectedReason(String),
    /// Whether the node is retired.
    Retired(bool),
    /// The reason for retirement. Ignored unless the node is retired.
    RetiredReason(String),
    /// One chosen interface; `None` restores the default.
    Interface(String, Option<String>),
    /// All of `interfaces`.
    Interfaces(BTreeMap<String, String>),
    /// `instance_name`.
    InstanceName(String),
    /// `disable_power_off`.
    DisablePowerOff(bool),
    /// `boot_device_persistent`.
    BootDevicePersistent(bool),
    /// `console_enabled`.
    ConsoleEnabled(bool),
}

impl FieldChange {
    /// Applies the change.
    pub fn apply(&self, name: &mut Option<NodeName>, spec: &mut NodeSpec) {
        match self {
            Self::Name(to) => name.clone_from(to),
            Self::AutomaticLessee(_) => {}
            Self::Driver(to) => spec.driver.clone_from(to),
            Self::DriverInfo(to) => spec.driver_info.clone_from(to),
            Self::DriverInfoKey(key, to) => set_key(&mut spec.driver_info, key, to.as_ref()),
            Self::InstanceInfo(to) => spec.instance_info.clone_from(to),
            Self::InstanceInfoKey(key, to) => set_key(&mut spec.instance_info, key, to.as_ref()),
            Self::Properties(to) => spec.properties.clone_from(to),
            Self::PropertiesKey(key, to) => set_key(&mut spec.properties, key, to.as_ref()),
            Self::ResourceClass(to) => spec.resource_class.clone_from(to),
            Self::ConductorGroup(to) => spec.conductor_group.clone_from(to),
            Self::DeployInterface(to) => spec.deploy_interface = *to,
            Self::BootInterface(to) => spec.boot_interface = *to,
            Self::AutomatedClean(to) => spec.automated_clean = *to,
            Self::EraseDevices(to) => spec.erase_devices = *to,
            Self::Description(to) => spec.description.clone_from(to),
            Self::Owner(to) => spec.owner.clone_from(to),
            Self::Extra(to) => spec.extra = to.clone().into(),
            Self::ExtraKey(key, to) => set_key(&mut spec.extra, key, to.as_ref()),
            Self::Lessee(to) => spec.lessee.clone_from(to),
            Self::Shard(to) => spec.shard.clone_from(to),
            Self::ParentNode(to) => spec.parent_node = *to,
            Self::BootDevice(to) => spec.boot_device = *to,
            Self::Chassis(to) => spec.chassis = *to,
            Self::Traits(to) => spec.traits = to.clone().into(),
            Self::Trait(one, true) => drop(spec.traits.insert(one.clone())),
            Self::Trait(one, false) => drop(spec.traits.remove(one)),
            Self::TargetRaidConfig(to) => spec.target_raid_config.clone_from(to),
            Self::NetworkData(to) => spec.network_data.clone_from(to),
            Self::Protected(to) => mark(&mut spec.protected, *to),
            Self::ProtectedReason(to) => explain(&mut spec.protected, to),
            Self::Retired(to) => mark(&mut spec.retired, *to),
            Self::RetiredReason(to) => explain(&mut spec.retired, to),
            Self::Interface(kind, Some(name)) => {
                drop(spec.interfaces.insert(kind.clone(), name.clone()))
            }
            Self::Interface(kind, None) => drop(spec.interfaces.remove(kind)),
            Self::Interfaces(to) => spec.interfaces = to.clone().into(),
            Self::InstanceName(to) => spec.instance_name.clone_from(to),
            Self::DisablePowerOff(to) => spec.disable_power_off = *to,
            Self::BootDevicePersistent(to) => spec.boot_device_persistent = *to,
            Self::ConsoleEnabled(to) => spec.console_enabled = *to,
        }
    }
}

/// Sets or clears a flag. A flag that is already set keeps its reason.
fn mark(mark: &mut Option<String>, is_set: bool) {
    *mark = is_set.then(|| mark.take().unwrap_or_default());
}

fn explain(mark: &mut Option<String>, reason: &str) {
    if let Some(mark) = mark {
        reason.clone_into(mark);
    }
}
