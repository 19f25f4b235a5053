//! The feature level that a node's fields need.

use super::{DeployInterface, FieldChange, ManagementChange, NodeSpec};
use crate::model::FeatureLevel;
use crate::model::network::Backend;

impl ManagementChange {
    pub(crate) const fn feature_level(&self) -> FeatureLevel {
        match self {
            Self::Indicator(_) | Self::VirtualMedia(_) => FeatureLevel::MANAGES,
            Self::BootMode(_) | Self::SecureBoot(_) => FeatureLevel::RECORDS_MACHINES,
        }
    }
}

impl NodeSpec {
    /// The level that creating such a node needs. It lists every field, so that a new one cannot be
    /// forgotten.
    pub(crate) fn feature_level(&self) -> FeatureLevel {
        let Self {
            driver: _,
            driver_info: _,
            instance_info: _,
            properties: _,
            resource_class: _,
            conductor_group: _,
            boot_interface: _,
            automated_clean: _,
            description: _,
            owner: _,
            extra: _,
            lessee: _,
            shard: _,
            parent_node: _,
            traits: _,
            network_data: _,
            protected: _,
            retired: _,
            deploy_interface,
            target_raid_config,
            chassis,
            boot_device,
            erase_devices,
            interfaces,
            instance_name,
            disable_power_off,
            boot_device_persistent,
            console_enabled,
        } = self;
        if self.network_backend().is_some() {
            return FeatureLevel::MOVES_PORTS;
        }
        let matches_ironic = !interfaces.is_empty()
            || !instance_name.is_empty()
            || *disable_power_off
            || *boot_device_persistent
            || *console_enabled
            || *deploy_interface == Some(DeployInterface::Fake)
            || target_raid_config.as_ref().is_some_and(|config| config.requested.is_some());
        if matches_ironic {
            return FeatureLevel::MATCHES_IRONIC;
        }
        FeatureLevel(u32::from(chassis.is_some() || boot_device.is_some() || *erase_devices))
    }
}

impl FieldChange {
    /// Whether it sets a field to its default that no node can have yet at `level`, and can
    /// therefore be left out.
    #[must_use]
    pub fn is_void_at(&self, level: FeatureLevel) -> bool {
        let mut spec = NodeSpec::default();
        self.apply(&mut None, &mut spec);
        self.feature_level() >= FeatureLevel::MATCHES_IRONIC
            && level < self.feature_level()
            && spec == NodeSpec::default()
    }

    pub(crate) fn feature_level(&self) -> FeatureLevel {
        let needs = |is_new| if is_new { FeatureLevel::MATCHES_IRONIC } else { FeatureLevel(0) };
        let moves_ports = |name: &String| Backend::named(name).is_some();
        match self {
            Self::Interface(kind, Some(name)) if kind == "network" && moves_ports(name) => {
                FeatureLevel::MOVES_PORTS
            }
            Self::Interfaces(all) if all.get("network").is_some_and(moves_ports) => {
                FeatureLevel::MOVES_PORTS
            }
            Self::Interface(..)
            | Self::Interfaces(_)
            | Self::InstanceName(_)
            | Self::DisablePowerOff(_)
            | Self::BootDevicePersistent(_)
            | Self::ConsoleEnabled(_) => FeatureLevel::MATCHES_IRONIC,
            Self::DeployInterface(to) => needs(*to == Some(DeployInterface::Fake)),
            Self::TargetRaidConfig(to) => {
                needs(to.as_ref().is_some_and(|config| config.requested.is_some()))
            }
            Self::Name(..)
            | Self::Driver(..)
            | Self::DriverInfo(..)
            | Self::DriverInfoKey(..)
            | Self::InstanceInfo(..)
            | Self::InstanceInfoKey(..)
            | Self::Properties(..)
            | Self::PropertiesKey(..)
            | Self::ResourceClass(..)
            | Self::ConductorGroup(..)
            | Self::BootInterface(..)
            | Self::AutomatedClean(..)
            | Self::Description(..)
            | Self::Owner(..)
            | Self::Extra(..)
            | Self::ExtraKey(..)
            | Self::Lessee(..)
            | Self::Shard(..)
            | Self::ParentNode(..)
            | Self::Traits(..)
            | Self::Trait(..)
            | Self::NetworkData(..)
            | Self::Protected(..)
            | Self::ProtectedReason(..)
            | Self::Retired(..)
            | Self::RetiredReason(..) => FeatureLevel(0),
            Self::BootDevice(_) | Self::Chassis(_) | Self::EraseDevices(_) => FeatureLevel(1),
        }
    }
}
