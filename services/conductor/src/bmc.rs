//! Orders to a machine's BMC, none of which leaves without the right to give it.

use bessemer_domain::ids::NodeId;
use bessemer_domain::node::{BootMode, JsonMap, NodeSpec};
use bessemer_hardware::{
    self as hardware, BootDevice, Firmware, FirmwareChange, HardwareError, Indicator,
    SerialConsole, SystemInfo,
};
use futures::FutureExt;

use crate::Context;
use crate::epoch::Epoch;

/// A machine's BMC under a claim. Every request that changes something waits for the lease; once the claim is another
/// conductor's it is not sent, also when it is one of several that an order takes.
pub(crate) struct Bmc<'a> {
    context: &'a Context,
    node: NodeId,
    epoch: Epoch,
    machine: Box<dyn bessemer_hardware::Bmc>,
}

impl<'a> Bmc<'a> {
    pub(crate) fn new(
        context: &'a Context,
        node: NodeId,
        epoch: Epoch,
        machine: Box<dyn bessemer_hardware::Bmc>,
    ) -> Self {
        Self { context, node, epoch, machine }
    }

    fn has(&self, test: impl FnOnce(&NodeSpec) -> bool) -> bool {
        self.context
            .replica
            .look(|state| state.node(self.node).is_some_and(|node| test(&node.spec)))
    }

    /// Whether the node has `disable_power_off`. Then [`Self::power_off`] does nothing.
    pub(crate) fn stays_on(&self) -> bool {
        self.has(|spec| spec.disable_power_off)
    }

    /// Boots the machine after [`Self::power_off`] or [`Self::shut_down`]: by a reset, if those left it running.
    pub(crate) async fn start(&self, gracefully: bool) -> Result<(), HardwareError> {
        if !self.stays_on() || !self.is_on().await? {
            return self.power_on().await;
        }
        let entitled = || self.context.entitled(self.node, self.epoch).boxed();
        self.machine.reset(gracefully, &entitled).await
    }

    pub(crate) async fn bios_registry(&self) -> Result<JsonMap, HardwareError> {
        self.machine.bios_registry().await
    }

    /// Whether the machine is on. Changes nothing, so anybody may ask.
    pub(crate) async fn is_on(&self) -> Result<bool, HardwareError> {
        self.machine.is_on().await
    }

    pub(crate) async fn set_boot_device(&self, device: BootDevice) -> Result<(), HardwareError> {
        // The operator has set the boot order. With virtual media, this call also attaches and ejects them.
        if self.has(|spec| {
            spec.interface("management") == "noop" && !spec.boot_interface().is_virtual_media()
        }) {
            return Ok(());
        }
        let entitled = || self.context.entitled(self.node, self.epoch).boxed();
        self.machine.set_boot_device(device, &entitled).await
    }

    /// The machine's identity and boot settings. Changes nothing.
    pub(crate) async fn system_info(&self) -> Result<SystemInfo, HardwareError> {
        self.machine.system_info().await
    }

    pub(crate) async fn set_boot_mode(&self, mode: BootMode) -> Result<(), HardwareError> {
        let entitled = || self.context.entitled(self.node, self.epoch).boxed();
        self.machine.set_boot_mode(boot_mode_to_hardware(mode), &entitled).await
    }

    pub(crate) async fn set_boot_iso(
        &self,
        iso: &str,
        config_drive: Option<&str>,
        lasting: bool,
    ) -> Result<(), HardwareError> {
        let entitled = || self.context.entitled(self.node, self.epoch).boxed();
        self.machine.set_boot_iso(iso, config_drive, lasting, &entitled).await
    }

    pub(crate) async fn set_virtual_media(&self, image: Option<&str>) -> Result<(), HardwareError> {
        let entitled = || self.context.entitled(self.node, self.epoch).boxed();
        self.machine.set_virtual_media(image, &entitled).await
    }

    pub(crate) async fn set_indicator(&self, indicator: Indicator) -> Result<(), HardwareError> {
        let entitled = || self.context.entitled(self.node, self.epoch).boxed();
        self.machine.set_indicator(indicator, &entitled).await
    }

    pub(crate) async fn power_on(&self) -> Result<(), HardwareError> {
        let entitled = || self.context.entitled(self.node, self.epoch).boxed();
        self.machine.power_on(&entitled).await
    }

    pub(crate) async fn power_off(&self) -> Result<(), HardwareError> {
        if self.stays_on() {
            return Ok(());
        }
        let entitled = || self.context.entitled(self.node, self.epoch).boxed();
        self.machine.power_off(&entitled).await
    }

    pub(crate) async fn shut_down(&self) -> Result<(), HardwareError> {
        if self.stays_on() {
            return Ok(());
        }
        let entitled = || self.context.entitled(self.node, self.epoch).boxed();
        self.machine.shut_down(&entitled).await
    }

    pub(crate) async fn inject_nmi(&self) -> Result<(), HardwareError> {
        let entitled = || self.context.entitled(self.node, self.epoch).boxed();
        self.machine.inject_nmi(&entitled).await
    }

    /// What there is to tell of the machine's firmware. Changes nothing, so anybody may ask.
    pub(crate) async fn firmware(&self) -> Result<Firmware, HardwareError> {
        self.machine.firmware().await
    }

    pub(crate) async fn change_firmware(
        &self,
        change: FirmwareChange<'_>,
    ) -> Result<(), HardwareError> {
        let entitled = || self.context.entitled(self.node, self.epoch).boxed();
        self.machine.change_firmware(change, &entitled).await
    }

    /// Opens the machine's serial console. Changes nothing, so anybody may ask.
    pub(crate) async fn serial_console(
        &self,
        take_over: bool,
    ) -> Result<SerialConsole, HardwareError> {
        self.machine.serial_console(take_over).await
    }
}

pub(crate) const fn boot_mode_to_hardware(mode: BootMode) -> hardware::BootMode {
    match mode {
        BootMode::Bios => hardware::BootMode::Bios,
        BootMode::Uefi => hardware::BootMode::Uefi,
    }
}

pub(crate) const fn boot_mode_from_hardware(mode: hardware::BootMode) -> BootMode {
    match mode {
        hardware::BootMode::Bios => BootMode::Bios,
        hardware::BootMode::Uefi => BootMode::Uefi,
    }
}
