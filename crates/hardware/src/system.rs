//! A machine's identity and boot settings, as its BMC reports them.

/// The way in which firmware starts an operating system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BootMode {
    /// Legacy BIOS.
    Bios,
    /// UEFI.
    Uefi,
}

/// A BMC's report on its machine. Values that it does not report are empty or `None`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SystemInfo {
    /// The system UUID, in the BMC's byte order.
    pub uuid: String,
    /// Every serial number that the machine's firmware may report.
    pub serials: Vec<String>,
    /// The mode of the next boot.
    pub boot_mode: Option<BootMode>,
    /// Whether the next boot uses Secure Boot.
    pub secure_boot: Option<bool>,
    /// Whether the boot progress says that an operating system runs.
    pub is_os_running: Option<bool>,
}

/// The progress of a boot, as the BMC reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BootStatus {
    /// Whether the machine is on.
    pub is_on: bool,
    /// Redfish's name for the latest stage, such as `MemoryInitializationStarted`.
    pub stage: Option<String>,
    /// The software that runs, from that stage or from the vendor's own. `None` if neither tells.
    pub phase: Option<BootPhase>,
}

/// The part of a boot that a machine is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BootPhase {
    /// The firmware tests the machine, applies changes or shows its menu.
    Firmware,
    /// The firmware has finished. Many BMCs report nothing later.
    Loader,
    /// An operating system runs.
    System,
    /// A stage of the vendor's own, which an iDRAC shows for most of a boot.
    Unnamed,
}

/// A BMC's report of its boot modes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BootModes {
    /// The mode that it shows for the next boot.
    pub shown: Option<BootMode>,
    /// The modes that it certainly cannot set.
    pub lacking: Vec<BootMode>,
}
