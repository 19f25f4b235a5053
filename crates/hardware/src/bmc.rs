//! The protocol-independent interface to a baseboard management controller (BMC).

use std::fmt::Debug;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::{
    BootMode, Disk, Firmware, FirmwareChange, FirmwareFile, HardwareError, HealthReport, Inventory,
    Module, PendingSettings, SerialConsole, StagedTask, Subscriptions, Summary, SystemInfo, Traces,
    Update, UpdateRules, Upkeep, Volume, WantedVolume, Written,
};

/// The device for a machine's next boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BootDevice {
    /// The deploy ramdisk on a virtual CD. One-time, or a machine that loses its conductor would
    /// keep booting it.
    Ramdisk,
    /// Network boot.
    Network {
        protocol: NetworkProtocol,
        /// Persistent rather than one-time.
        lasting: bool,
    },
    /// The local disk.
    Disk,
    /// The firmware setup, for one boot.
    Setup,
}

/// The network boot protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NetworkProtocol {
    /// DHCP and TFTP.
    Pxe,
    /// DHCP and HTTP (UEFI 2.10, 24.7).
    UefiHttp,
}

/// The state of the identification LED.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Indicator {
    Lit,
    Blinking,
    Off,
}

/// Resolves while the caller holds its claim, and stays pending once the claim is lost. It is
/// awaited right before each request that changes the machine, because an operation may send
/// several with long waits between them.
pub type FenceCheck<'a> = &'a (dyn Fn() -> BoxFuture<'a, ()> + Send + Sync);

/// A fence check that always passes, for callers that need no claim.
pub fn unclaimed<'a>() -> BoxFuture<'a, ()> {
    Box::pin(std::future::ready(()))
}

/// The result of an operation of [`Bmc`].
pub(crate) type Outcome<'a, T> = BoxFuture<'a, Result<T, HardwareError>>;

fn unsupported<'a, T: Send + 'a>(operation: &'static str) -> Outcome<'a, T> {
    Box::pin(std::future::ready(Err(HardwareError::NotSupported { driver: "", operation })))
}

/// A machine's BMC.
///
/// Every operation is idempotent: if the machine is already in the requested state, it succeeds and
/// changes nothing that matters. It is cancel-safe: dropping it leaves nothing running. Success
/// means that the machine *is* in the requested state, not only that the BMC accepted the request.
/// Errors name the BMC, the request and the response, contain no secret, and say whether a retry
/// can help ([`HardwareError::is_retryable`]).
pub trait Bmc: Debug + Send + Sync {
    /// Resets a running machine without removing its power. With `gracefully`, its operating system
    /// is asked to.
    fn reset<'a>(
        &'a self,
        _gracefully: bool,
        _entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        unsupported("reset a machine")
    }

    /// The type and limits of each BIOS setting, with the keys of Ironic's API. Empty if the BMC
    /// has no registry.
    fn bios_registry(
        &self,
    ) -> BoxFuture<'_, Result<serde_json::Map<String, serde_json::Value>, HardwareError>> {
        Box::pin(std::future::ready(Ok(serde_json::Map::new())))
    }

    /// Whether the machine is on. Read-only, so it needs no claim.
    fn is_on(&self) -> BoxFuture<'_, Result<bool, HardwareError>>;

    /// Sets the device for the next power-on; [`BootDevice::Disk`] is persistent where the hardware
    /// supports that. Call it while the machine is off, because the effect on a running one is
    /// vendor-specific. Returns [`HardwareError::NotSupported`] for a device that the hardware type
    /// cannot boot. Never changes the boot mode.
    fn set_boot_device<'a>(
        &'a self,
        device: BootDevice,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>>;

    /// Sets the next power-on to boot an ISO, which the BMC fetches from the URL `iso`. With
    /// `lasting`, this is persistent where the hardware supports that. `config_drive` is attached
    /// as a USB stick. Call it while the machine is off. Returns [`HardwareError::NotSupported`]
    /// without virtual media. [`Bmc::set_boot_device`] ejects both images.
    fn set_boot_iso<'a>(
        &'a self,
        iso: &'a str,
        config_drive: Option<&'a str>,
        lasting: bool,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>>;

    /// Inserts the image at a URL into the virtual CD drive, or ejects it for `None`. Power and
    /// boot device do not change. Inserting returns [`HardwareError::NotSupported`] without virtual
    /// media. [`Bmc::set_boot_device`] also ejects the image.
    fn set_virtual_media<'a>(
        &'a self,
        image: Option<&'a str>,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>>;

    /// Sets the identification LED until the next call. Many machines do not distinguish
    /// [`Indicator::Lit`] from [`Indicator::Blinking`].
    fn set_indicator<'a>(
        &'a self,
        indicator: Indicator,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>>;

    /// Powers the machine on. Does nothing if it is already on.
    fn power_on<'a>(&'a self, entitled: FenceCheck<'a>)
    -> BoxFuture<'a, Result<(), HardwareError>>;

    /// Powers the machine off immediately, without a shutdown.
    fn power_off<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>>;

    /// Requests a graceful shutdown, like a short press of the power button, and waits for a
    /// limited time. If the operating system is slower or ignores the request, the error is
    /// retryable.
    fn shut_down<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>>;

    /// Sends the request of [`Self::shut_down`], and does not wait. After an error, the operating
    /// system may not have been asked.
    fn request_shutdown<'a>(&'a self, entitled: FenceCheck<'a>) -> Outcome<'a, ()> {
        self.shut_down(entitled)
    }

    /// Sends a non-maskable interrupt to a running machine. This is not idempotent.
    fn inject_nmi<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>>;

    /// The machine's identity and boot settings. Changes nothing.
    fn system_info(&self) -> BoxFuture<'_, Result<SystemInfo, HardwareError>> {
        Box::pin(std::future::ready(Ok(SystemInfo::default())))
    }

    /// Sets the mode in which the machine boots from its next start on.
    fn set_boot_mode<'a>(
        &'a self,
        _mode: BootMode,
        _entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        unsupported("change the boot mode")
    }

    /// The firmware versions and settings. Read-only, so it needs no claim.
    fn firmware(&self) -> BoxFuture<'_, Result<Firmware, HardwareError>>;

    /// The changes that wait for the next boot. Read-only.
    fn pending_settings(&self) -> Outcome<'_, PendingSettings> {
        Box::pin(std::future::ready(Ok(PendingSettings::default())))
    }

    /// Changes the firmware's settings, which show only after a restart. An unsupported change
    /// returns [`HardwareError::NotSupported`] or the BMC's refusal.
    fn change_firmware<'a>(
        &'a self,
        change: FirmwareChange<'a>,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>>;

    /// Opens the serial console, which the BMC grants to one client at a time. `take_over`
    /// disconnects the current one. Does not change the machine, so it needs no claim.
    fn serial_console(
        &self,
        take_over: bool,
    ) -> BoxFuture<'_, Result<SerialConsole, HardwareError>>;

    /// Has the machine boot the system that was just installed on its disk. Like
    /// [`BootDevice::Disk`], except where the firmware must be left to follow its own boot entries.
    fn boot_installed_system<'a>(&'a self, entitled: FenceCheck<'a>) -> Outcome<'a, ()> {
        self.set_boot_device(BootDevice::Disk, entitled)
    }

    /// Repeats a lasting [`Bmc::set_boot_iso`] before a boot, for BMCs that keep the setting for
    /// one boot only or have lost the media. Media that are still attached are left alone.
    fn renew_boot_iso<'a>(
        &'a self,
        _iso: &'a str,
        _config_drive: Option<&'a str>,
        _entitled: FenceCheck<'a>,
    ) -> Outcome<'a, ()> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// The kind of machine and its overall health. Read-only.
    fn summary(&self) -> Outcome<'_, Summary> {
        Box::pin(std::future::ready(Ok(Summary::default())))
    }

    /// The machine's hardware, without booting it. Read-only.
    fn inventory(&self) -> Outcome<'_, Inventory> {
        unsupported("inspect a machine out of band")
    }

    /// [`Self::inventory`] without the parts that the BMC fails to serve, and the error of each.
    fn partial_inventory(&self) -> Outcome<'_, (Inventory, Vec<String>)> {
        let whole = self.inventory();
        Box::pin(async { Ok((whole.await?, Vec::new())) })
    }

    /// The sensors and the event log. Read-only.
    fn health(&self) -> Outcome<'_, HealthReport> {
        Box::pin(std::future::ready(Ok(HealthReport::default())))
    }

    /// [`Self::health`], which may leave out the sensors and the log of a healthy machine.
    fn brief_health(&self) -> Outcome<'_, HealthReport> {
        self.health()
    }

    /// The processors, GPUs and memory modules, with their serial numbers. Read-only.
    fn modules(&self) -> Outcome<'_, Vec<Module>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// The rules for the order and the activation of firmware images. Read-only.
    fn update_rules(&self) -> Outcome<'_, UpdateRules> {
        Box::pin(std::future::ready(Ok(UpdateRules::STANDARD)))
    }

    /// The marks of the updates so far. Read-only.
    fn update_traces(&self) -> Outcome<'_, Traces> {
        Box::pin(std::future::ready(Ok(Traces::default())))
    }

    /// An update that has started since `before`, and has not failed. Read-only.
    fn find_update<'a>(&'a self, _before: &'a Traces) -> Outcome<'a, Option<Update>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Has the BMC fetch a firmware image from an `http://` or `https://` URL, and returns as soon
    /// as it has accepted that. If it lists no such component, the image determines the target.
    /// This is not idempotent.
    fn update_firmware<'a>(
        &'a self,
        _component: &'a str,
        _url: &'a str,
        _entitled: FenceCheck<'a>,
    ) -> Outcome<'a, Update> {
        unsupported("update firmware")
    }

    /// Sends the image itself, after [`Update::NeedsUpload`] with `form`. This is not idempotent.
    fn upload_firmware<'a>(
        &'a self,
        _component: &'a str,
        _form: usize,
        _file: FirmwareFile,
        _entitled: FenceCheck<'a>,
    ) -> Outcome<'a, Update> {
        unsupported("upload firmware")
    }

    /// Waits until the BMC has written the image of [`Update::Started`], or needs a restart to go
    /// on. `before` precedes the request. Read-only.
    fn follow_update<'a>(
        &'a self,
        _task: Option<&'a str>,
        _before: &'a Traces,
    ) -> Outcome<'a, Written> {
        Box::pin(std::future::ready(Ok(Written::default())))
    }

    /// Waits for a task after the machine was restarted. Returns whether the BMC reports its
    /// success; one that has only disappeared does not. Read-only.
    fn wait_for<'a>(&'a self, _task: &'a StagedTask) -> Outcome<'a, bool> {
        unsupported("run tasks")
    }

    /// Whether the BMC offers [`Upkeep::CyclePower`]. Read-only.
    fn can_cycle_power(&self) -> Outcome<'_, bool> {
        Box::pin(std::future::ready(Ok(false)))
    }

    /// The volumes of all RAID controllers. Read-only.
    fn volumes(&self) -> Outcome<'_, Vec<Volume>> {
        unsupported("configure RAID controllers")
    }

    /// For each wanted volume, the one that exists for it, if any. An error if the others would not
    /// fit. Read-only.
    fn match_volumes<'a>(
        &'a self,
        _wanted: &'a [WantedVolume],
    ) -> Outcome<'a, Vec<Option<Volume>>> {
        unsupported("configure RAID controllers")
    }

    /// Creates the volumes that do not exist yet. Nothing is created unless all fit. If it
    /// returns tasks, call it again after the restart: a controller stages one request at a time.
    fn create_volumes<'a>(
        &'a self,
        _wanted: &'a [WantedVolume],
        _entitled: FenceCheck<'a>,
    ) -> Outcome<'a, Vec<StagedTask>> {
        unsupported("configure RAID controllers")
    }

    /// Deletes all volumes except fixed ones and those with a name in `keep`. If it returns tasks,
    /// call it again after the restart.
    fn delete_volumes<'a>(
        &'a self,
        _keep: &'a [String],
        _entitled: FenceCheck<'a>,
    ) -> Outcome<'a, Vec<StagedTask>> {
        unsupported("configure RAID controllers")
    }

    /// Runs a maintenance operation on the BMC itself.
    fn maintain<'a>(&'a self, _upkeep: Upkeep, _entitled: FenceCheck<'a>) -> Outcome<'a, ()> {
        unsupported("restart its BMC or clear its jobs")
    }

    /// Fails unless the BMC responds. Sends no login.
    fn reach(&self) -> Outcome<'_, ()> {
        unsupported("check a password")
    }

    /// Sends the login once, whatever became of earlier ones.
    fn try_login(&self) -> Outcome<'_, crate::LoginAnswer> {
        unsupported("check a password")
    }

    /// The login's own account. Read-only, and never repeats a login.
    fn account(&self) -> Outcome<'_, crate::Account> {
        unsupported("change its BMC's password")
    }

    /// Asks for a new password. Only [`Self::try_login`] shows the result, even after an error.
    /// Other objects with the same login send nothing for a while.
    fn change_password<'a>(
        &'a self,
        _account: &'a crate::Account,
        _password: &'a str,
        _entitled: FenceCheck<'a>,
    ) -> Outcome<'a, ()> {
        unsupported("change its BMC's password")
    }

    /// Changes those of the BMC's own settings that differ, and waits until it shows them.
    fn change_bmc_settings<'a>(
        &'a self,
        _wanted: &'a crate::BmcSettings,
        _entitled: FenceCheck<'a>,
    ) -> Outcome<'a, ()> {
        unsupported("change its BMC's settings")
    }

    /// Reads or changes event subscriptions, which do not affect the machine. The result has the
    /// form of Ironic's vendor methods.
    fn subscriptions<'a>(
        &'a self,
        _operation: Subscriptions<'a>,
    ) -> Outcome<'a, serde_json::Value> {
        unsupported("manage event subscriptions")
    }

    /// Describes the firmware update in progress, including one that another client started.
    fn running_update(&self) -> Outcome<'_, Option<String>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Whether the BMC reports a reset of the BIOS settings as not yet applied.
    fn is_bios_reset_pending(&self) -> Outcome<'_, bool> {
        Box::pin(std::future::ready(Ok(false)))
    }

    /// Whether the next boot is set to this device; `None` if that cannot be read.
    /// [`BootDevice::Ramdisk`] stands for any ISO. The disk counts as set if nothing else is.
    fn boots_from(&self, _device: BootDevice) -> Outcome<'_, Option<bool>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// The ids of the controllers whose volume cannot be deleted, such as mirrored boot devices.
    fn fixed_controllers(&self) -> Outcome<'_, Vec<String>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// The cheapest part of [`Self::system_info`] that identifies the machine.
    fn identity(&self) -> Outcome<'_, SystemInfo> {
        self.system_info()
    }

    /// The boot modes, without the other requests of [`Self::system_info`]. Read-only.
    fn boot_modes(&self) -> Outcome<'_, crate::BootModes> {
        Box::pin(std::future::ready(Ok(crate::BootModes::default())))
    }

    /// The system that the driver has chosen among the BMC's, because the node names none.
    fn chosen_system(&self) -> Outcome<'_, Option<String>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// As [`Self::power_off`], but also sent if the BMC reports the machine as off. Some do so for
    /// a running machine after their own restart.
    fn force_off<'a>(&'a self, entitled: FenceCheck<'a>) -> Outcome<'a, ()> {
        self.power_off(entitled)
    }

    /// Empties the virtual drives. With `mark`, only those with the deploy ISO or with a URL that
    /// contains it. The boot device stays as it is.
    fn eject_media<'a>(
        &'a self,
        _mark: Option<&'a str>,
        _entitled: FenceCheck<'a>,
    ) -> Outcome<'a, ()> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// The progress of the current boot. Read-only.
    fn boot_status(&self) -> Outcome<'_, crate::BootStatus> {
        Box::pin(async {
            Ok(crate::BootStatus { is_on: self.is_on().await?, ..Default::default() })
        })
    }

    /// The operations that the BMC advertises, as in [`crate::redfish::Probe`]. By default, only
    /// the power state is tried. Read-only.
    fn operations(&self) -> Outcome<'_, Vec<(&'static str, crate::redfish::Finding)>> {
        Box::pin(async { self.is_on().await.map(|_| vec![("power", Ok(String::new()))]) })
    }

    /// Whether a virtual drive holds a medium; `None` if the machine boots from none. Read-only.
    fn has_medium(&self) -> Outcome<'_, Option<bool>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// As [`Self::serial_console`], but also by a way on which the user can reach the BMC's own
    /// shell. It must not be opened for a project.
    fn operator_console(&self, take_over: bool) -> Outcome<'_, SerialConsole> {
        self.serial_console(take_over)
    }

    /// Makes the later calls part of `scope`. Without one, each call reads the machine anew.
    fn enter(&mut self, _scope: crate::Scope) {}

    /// The time that one request to the BMC may take.
    fn request_timeout(&self) -> Duration {
        Duration::from_secs(30)
    }

    /// Every drive and RAID volume, on any controller. Fails if the BMC withholds a drive.
    fn storage(&self) -> Outcome<'_, crate::StorageListing> {
        unsupported("list drives")
    }

    /// The drives of all RAID controllers, each with its controller's id.
    fn drives(&self) -> Outcome<'_, Vec<(String, Disk)>> {
        unsupported("configure RAID controllers")
    }

    /// The volumes as [`Self::create_volumes_except`] would leave them. One that is yet to be
    /// created has no id, and an estimated size. Empty if the driver cannot tell. Read-only.
    fn plan_volumes<'a>(
        &'a self,
        _wanted: &'a [WantedVolume],
        _kept: &'a [(String, Disk)],
    ) -> Outcome<'a, Vec<Volume>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Fails if the volumes would not fit after [`Self::delete_volumes`] with `keep`, and without
    /// the `kept` drives. Read-only.
    fn check_replacement<'a>(
        &'a self,
        _wanted: &'a [WantedVolume],
        _keep: &'a [String],
        _kept: &'a [(String, Disk)],
    ) -> Outcome<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    /// As [`Self::create_volumes`], without using these of [`Self::drives`].
    fn create_volumes_except<'a>(
        &'a self,
        wanted: &'a [WantedVolume],
        kept: &'a [(String, Disk)],
        entitled: FenceCheck<'a>,
    ) -> Outcome<'a, Vec<StagedTask>> {
        if kept.is_empty() {
            self.create_volumes(wanted, entitled)
        } else {
            unsupported("protect drives")
        }
    }
}
