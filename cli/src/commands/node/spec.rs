//! The options of `node create` and `node set` that set fields of the spec.

use bessemer_proto::v1::NodeSpec;
use prost_types::Struct;

use crate::arguments::{KeyValue, object, read_object};

/// Fields of a node's spec.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct SpecArguments {
    /// Hardware type, such as `fake`
    #[arg(long)]
    driver: Option<String>,
    /// BMC connection setting; repeatable. The value is parsed as JSON if it is valid JSON; `@FILE`
    /// reads it from a file, which keeps passwords off the command line.
    #[arg(long, value_name = "KEY=VALUE")]
    driver_info: Vec<KeyValue>,
    /// Hardware property; repeatable.
    #[arg(long = "property", value_name = "KEY=VALUE")]
    properties: Vec<KeyValue>,
    /// Custom metadata; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    extra: Vec<KeyValue>,
    /// Resource class, used for allocation and scheduling.
    #[arg(long)]
    resource_class: Option<String>,
    /// Conductor group that manages the node.
    #[arg(long)]
    conductor_group: Option<String>,
    /// Default deploy interface of the node's deployments.
    #[arg(long)]
    deploy_interface: Option<String>,
    /// How the machine boots the deploy ramdisk: `redfish-virtual-media`, `ipxe` or `http`.
    #[arg(long)]
    boot_interface: Option<String>,
    /// Inspect interface: `agent` boots the deploy ramdisk, `redfish` only reads the BMC.
    #[arg(long)]
    inspect_interface: Option<String>,
    /// RAID interface: `agent` (software RAID) or `redfish` (RAID controllers).
    #[arg(long)]
    raid_interface: Option<String>,
    /// Network interface: `noop`, `ironic-networking`, `neutron` or `flat`.
    #[arg(long)]
    network_interface: Option<String>,
    /// Whether the node is cleaned before it becomes `available`.
    #[arg(long, value_name = "true|false")]
    automated_clean: Option<bool>,
    /// Whether every automated cleaning erases all data on all disks, and not only one between
    /// tenants. That can take days. A new node defaults to the site's setting.
    #[arg(long, value_name = "true|false")]
    erase_devices: Option<bool>,
    /// Free-form description.
    #[arg(long)]
    description: Option<String>,
    /// Project that owns the node.
    #[arg(long)]
    owner: Option<String>,
    /// Project that leases the node.
    #[arg(long)]
    lessee: Option<String>,
    /// Shard that the node belongs to.
    #[arg(long)]
    shard: Option<String>,
    /// Id of the parent node.
    #[arg(long, value_name = "UUID")]
    parent_node: Option<String>,
    /// Boot device for the next power-on or reboot only: network, disk or setup.
    #[arg(long, value_name = "DEVICE")]
    boot_device: Option<String>,
    /// Id of the node's chassis.
    #[arg(long, value_name = "UUID")]
    chassis: Option<String>,
    /// Trait, such as `CUSTOM_GPU`; repeatable.
    #[arg(long = "trait", value_name = "TRAIT")]
    traits: Vec<String>,
    /// Target RAID configuration for `node clean --clean-step create_configuration`, in Ironic's
    /// format: JSON, YAML or a file.
    #[arg(long, value_name = "FILE|JSON", value_parser = read_object)]
    target_raid_config: Option<Struct>,
    /// Static network configuration of the deploy ramdisk, for networks without DHCP: OpenStack's
    /// `network_data.json`, inline or as a file.
    #[arg(long, value_name = "FILE|JSON", value_parser = read_object)]
    network_data: Option<Struct>,
    /// Whether the node is protected from rebuild, undeploy and deletion.
    #[arg(long, value_name = "true|false")]
    protected: Option<bool>,
    /// Reason for the protection.
    #[arg(long, value_name = "TEXT")]
    protected_reason: Option<String>,
    /// Whether the node is retired, so that it does not become available again.
    #[arg(long, value_name = "true|false")]
    retired: Option<bool>,
    /// Reason for the retirement.
    #[arg(long, value_name = "TEXT")]
    retired_reason: Option<String>,
    /// Never power the machine off; reset it instead.
    #[arg(long, value_name = "true|false")]
    disable_power_off: Option<bool>,
}

impl SpecArguments {
    fn interfaces(&self) -> impl Iterator<Item = (&'static str, &String)> {
        [
            ("inspect", &self.inspect_interface),
            ("raid", &self.raid_interface),
            ("network", &self.network_interface),
        ]
        .into_iter()
        .filter_map(|(kind, name)| Some((kind, name.as_ref()?)))
    }

    /// A spec with only the given fields set.
    pub(crate) fn spec(&self) -> NodeSpec {
        let text = |value: &Option<String>| value.clone().unwrap_or_default();
        NodeSpec {
            driver: text(&self.driver),
            driver_info: object(&self.driver_info),
            properties: object(&self.properties),
            resource_class: text(&self.resource_class),
            conductor_group: text(&self.conductor_group),
            deploy_interface: text(&self.deploy_interface),
            boot_interface: text(&self.boot_interface),
            interfaces: self
                .interfaces()
                .map(|(kind, name)| (kind.to_owned(), name.clone()))
                .collect(),
            automated_clean: self.automated_clean,
            erase_devices: self.erase_devices,
            description: text(&self.description),
            owner: text(&self.owner),
            extra: object(&self.extra),
            lessee: text(&self.lessee),
            shard: text(&self.shard),
            parent_node: text(&self.parent_node),
            boot_device: text(&self.boot_device),
            chassis_id: text(&self.chassis),
            traits: self.traits.clone(),
            network_data: self.network_data.clone(),
            target_raid_config: self.target_raid_config.clone(),
            protected: self.protected.unwrap_or_default(),
            protected_reason: text(&self.protected_reason),
            retired: self.retired.unwrap_or_default(),
            retired_reason: text(&self.retired_reason),
            disable_power_off: self.disable_power_off.unwrap_or_default(),
            ..NodeSpec::default()
        }
    }

    /// The field mask of the given options. It names individual keys of objects, so that other keys
    /// are kept.
    pub(crate) fn mask(&self) -> Vec<String> {
        let fields = [
            ("driver", self.driver.is_some()),
            ("resource_class", self.resource_class.is_some()),
            ("conductor_group", self.conductor_group.is_some()),
            ("deploy_interface", self.deploy_interface.is_some()),
            ("boot_interface", self.boot_interface.is_some()),
            ("automated_clean", self.automated_clean.is_some()),
            ("erase_devices", self.erase_devices.is_some()),
            ("description", self.description.is_some()),
            ("owner", self.owner.is_some()),
            ("lessee", self.lessee.is_some()),
            ("shard", self.shard.is_some()),
            ("parent_node", self.parent_node.is_some()),
            ("boot_device", self.boot_device.is_some()),
            ("chassis_id", self.chassis.is_some()),
            ("target_raid_config", self.target_raid_config.is_some()),
            ("network_data", self.network_data.is_some()),
            ("protected", self.protected.is_some()),
            ("protected_reason", self.protected_reason.is_some()),
            ("retired", self.retired.is_some()),
            ("retired_reason", self.retired_reason.is_some()),
            ("disable_power_off", self.disable_power_off.is_some()),
        ];
        let objects = [
            ("driver_info", &self.driver_info),
            ("properties", &self.properties),
            ("extra", &self.extra),
        ];
        let given = fields.iter().filter(|(_, given)| *given);
        let mut mask: Vec<_> = given.map(|(field, _)| format!("spec.{field}")).collect();
        for (object, pairs) in objects {
            mask.extend(pairs.iter().map(|pair| format!("spec.{object}.{}", pair.key)));
        }
        mask.extend(self.interfaces().map(|(kind, _)| format!("spec.interfaces.{kind}")));
        mask.extend(self.traits.iter().map(|name| format!("spec.traits.{name}")));
        mask
    }
}

/// The field mask path for `--unset`: `owner` becomes `spec.owner`, and `name` is unchanged.
pub(crate) fn unset_path(field: &str) -> String {
    match field {
        "name" => "name".to_owned(),
        _ if field.starts_with("spec.") => field.to_owned(),
        _ => format!("spec.{field}"),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Command {
        #[command(flatten)]
        spec: SpecArguments,
    }

    #[test]
    fn mask_has_only_given_fields() {
        let line = ["x", "--driver", "fake", "--property", "memory_mb=4096", "--property", "a.b=1"];
        let spec = Command::parse_from(line).spec;
        assert_eq!(
            spec.mask(),
            ["spec.driver", "spec.properties.memory_mb", "spec.properties.a.b"]
        );
        assert_eq!(spec.spec().properties.unwrap().fields.len(), 2);
        assert_eq!(spec.spec().driver_info, None);
        assert!(SpecArguments::default().mask().is_empty());
    }

    #[test]
    fn mask_includes_empty_values() {
        let spec = Command::parse_from(["x", "--owner", ""]).spec;
        assert_eq!(spec.mask(), ["spec.owner"]);
    }

    #[test]
    fn unset_accepts_optional_spec_prefix() {
        let paths = [
            ("name", "name"),
            ("owner", "spec.owner"),
            ("spec.owner", "spec.owner"),
            ("properties.memory_mb", "spec.properties.memory_mb"),
        ];
        for (field, path) in paths {
            assert_eq!(unset_path(field), path);
        }
    }
}
