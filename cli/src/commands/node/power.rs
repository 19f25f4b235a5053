//! `node power` and `node maintenance`.

use bessemer_client::Goal;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::v1::{PowerState, PowerTarget, SetNodeMaintenanceRequest, SetNodePowerRequest};
use clap::ValueEnum;

use super::fan_out::{Change, NodeRequest};
use super::order::Order;
use crate::failure::Failure;
use crate::session::Session;

/// `node power`.
#[derive(Debug, clap::Args)]
pub(crate) struct Power {
    /// Power action.
    target: Target,
    #[command(flatten)]
    order: Order,
    /// Timeout for the power change; an operating system may shut down slowly or ignore the
    /// request.
    #[arg(long, value_name = "DURATION", default_value_t = 600, value_parser = crate::arguments::seconds)]
    limit_seconds: u32,
    /// Boot device for this power-on or reboot only.
    #[arg(long, value_name = "DEVICE")]
    boot_device: Option<BootDevice>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum BootDevice {
    /// Network boot.
    Network,
    /// Local disk.
    Disk,
    /// Firmware setup.
    Setup,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Target {
    /// Power on.
    On,
    /// Power off immediately.
    Off,
    /// Power off and on.
    Reboot,
    /// Ask the operating system to shut down.
    SoftOff,
    /// Ask the operating system to shut down, then power on.
    SoftReboot,
    /// Ask the operating system to shut down, and power off after `shutdown_seconds`.
    ShutDown,
    /// Send a non-maskable interrupt
    Nmi,
}

impl Power {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let (target, state) = match self.target {
            Target::On => (PowerTarget::On, PowerState::On),
            Target::Off => (PowerTarget::Off, PowerState::Off),
            Target::Reboot => (PowerTarget::Reboot, PowerState::On),
            Target::SoftOff => (PowerTarget::SoftOff, PowerState::Off),
            Target::SoftReboot => (PowerTarget::SoftReboot, PowerState::On),
            Target::ShutDown => (PowerTarget::ShutDown, PowerState::Off),
            Target::Nmi => (PowerTarget::Nmi, PowerState::On),
        };
        let boot_device = match self.boot_device {
            None => "",
            Some(BootDevice::Network) => "network",
            Some(BootDevice::Disk) => "disk",
            Some(BootDevice::Setup) => "setup",
        };
        let action = |NodeRequest { node, command_id, version }| {
            let request = SetNodePowerRequest {
                command_id,
                node,
                version,
                target: target.into(),
                limit_seconds: self.limit_seconds,
                boot_device: boot_device.to_owned(),
            };
            Action::Power(request)
        };
        self.order.run(session, action, |_| Goal::Power(state)).await
    }
}

/// `node maintenance`.
#[derive(Debug, clap::Args)]
pub(crate) struct Maintenance {
    /// Maintenance mode.
    switch: Switch,
    #[command(flatten)]
    change: Change,
    /// Reason for the maintenance.
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Switch {
    /// Conductors stop working on the node.
    On,
    /// Conductors resume work on the node.
    Off,
}

impl Maintenance {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let (maintenance, sentence) = match self.switch {
            Switch::On => (true, "is in maintenance"),
            Switch::Off => (false, "is out of maintenance"),
        };
        let ask = async |NodeRequest { node, command_id, version }| {
            let reason = self.reason.clone();
            let request =
                SetNodeMaintenanceRequest { command_id, node, version, maintenance, reason };
            Ok(session.client.set_node_maintenance(request).await?)
        };
        self.change.each(session, ask, |_| sentence.to_owned()).await
    }
}
