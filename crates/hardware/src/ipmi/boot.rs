//! The boot flags (IPMI 2.0, 28.12 and table 28-14): the boot device, and with it the boot mode.
//!
//! IPMI has no setting for the mode alone, and most BMCs clear the flags after a boot. So every
//! request for a boot device has to state a mode: the one that the caller knows, else the one in
//! the flags, else UEFI.

use super::Machine;
use crate::{BootDevice, BootMode, FenceCheck, HardwareError, NetworkProtocol};

/// Set System Boot Options, parameter 3, bit 3: keep the boot flags when no chassis control follows
/// within 60 s. A machine may take longer to be powered off first.
const KEEP_BOOT_FLAGS: [&str; 5] = ["raw", "0x00", "0x08", "0x03", "0x08"];

/// Set System Boot Options, parameter 5. Sent raw, because `chassis bootdev … options=` of many
/// versions of `ipmitool` keeps only the last of several options.
const SET_BOOT_FLAGS: [&str; 4] = ["raw", "0x00", "0x08", "0x05"];

/// Get System Boot Options (28.13), parameter 5.
const GET_BOOT_FLAGS: [&str; 6] = ["raw", "0x00", "0x09", "0x05", "0x00", "0x00"];

/// Bits of the first data byte.
const VALID: u8 = 0x80;
const PERSISTENT: u8 = 0x40;
const UEFI: u8 = 0x20;

/// Bits of the second data byte that hold the boot device.
const DEVICE_BITS: u8 = 0x3c;

/// The flags for a boot device, without the mode, and the device's bits.
fn boot_flags(device: BootDevice) -> Result<(u8, u8), HardwareError> {
    let cannot = |operation| Err(HardwareError::NotSupported { driver: "ipmi", operation });
    match device {
        BootDevice::Ramdisk => cannot("boot from a virtual CD: IPMI has no virtual media"),
        BootDevice::Network { protocol: NetworkProtocol::UefiHttp, .. } => {
            cannot("boot over HTTP: IPMI has no such boot device")
        }
        BootDevice::Network { protocol: NetworkProtocol::Pxe, lasting } => {
            Ok((if lasting { VALID | PERSISTENT } else { VALID }, 0x04))
        }
        BootDevice::Disk => Ok((VALID | PERSISTENT, 0x08)),
        BootDevice::Setup => Ok((VALID, 0x18)),
    }
}

fn with_mode(flags: u8, mode: BootMode) -> u8 {
    if mode == BootMode::Uefi { flags | UEFI } else { flags & !UEFI }
}

impl Machine {
    /// Sets the known boot mode, which requests for a boot device then state.
    #[must_use]
    pub fn with_boot_mode(self, boot_mode: Option<BootMode>) -> Self {
        Self { boot_mode, ..self }
    }

    /// The mode in the boot flags; `None` if they were cleared.
    pub(super) async fn reported_mode(&self) -> Result<Option<BootMode>, HardwareError> {
        let flags = match self.read_flags().await {
            Err(error) if !error.is_retryable() => None,
            read => read?,
        };
        Ok(flags.and_then(|(flags, _)| match (flags & UEFI, flags & VALID) {
            (0, 0) => None,
            (0, _) => Some(BootMode::Bios),
            (_, _) => Some(BootMode::Uefi),
        }))
    }

    pub(super) async fn change_mode(
        &self,
        mode: BootMode,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        let (flags, device) = match self.read_flags().await? {
            Some((flags, device)) if flags & VALID != 0 => (flags, device & DEVICE_BITS),
            // Persistent, and without a device override.
            Some(_) | None => (VALID | PERSISTENT, 0),
        };
        self.write_flags(with_mode(flags, mode), device, entitled).await
    }

    pub(super) async fn boot_from(
        &self,
        device: BootDevice,
        is_installed: bool,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        let (mut flags, mut selector) = boot_flags(device)?;
        if is_installed && self.forced_persistence == Some(false) {
            flags &= !PERSISTENT;
        }
        let mode = match self.boot_mode {
            Some(mode) => mode,
            None => self.reported_mode().await?.unwrap_or(BootMode::Uefi),
        };
        if device == BootDevice::Disk && mode == BootMode::Uefi {
            let profile = self.profile().await?;
            selector = if is_installed && profile.keeps_uefi_boot_order {
                0
            } else {
                profile.ipmi_uefi_disk
            };
        }
        self.write_flags(with_mode(flags, mode), selector, entitled).await
    }

    /// The first two data bytes, which follow the parameter's version and number.
    async fn read_flags(&self) -> Result<Option<(u8, u8)>, HardwareError> {
        let output = self.tool.run(&GET_BOOT_FLAGS).await?;
        let mut bytes =
            output.split_whitespace().skip(2).map(|byte| u8::from_str_radix(byte, 16).ok());
        Ok(bytes.next().flatten().zip(bytes.next().flatten()))
    }

    async fn write_flags(
        &self,
        flags: u8,
        device: u8,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        entitled().await;
        if let Err(error) = self.tool.run(&KEEP_BOOT_FLAGS).await {
            tracing::debug!(%error, "the boot device may be forgotten after 60 s");
        }
        let data = [flags, device, 0, 0, 0].map(|byte| format!("{byte:#04x}"));
        let order: Vec<_> =
            SET_BOOT_FLAGS.into_iter().chain(data.iter().map(String::as_str)).collect();
        entitled().await;
        self.tool.run(&order).await?;
        let kept = self.read_flags().await?.map(|(_, device)| device & DEVICE_BITS);
        if kept == Some(device) {
            return Ok(());
        }
        let kept = kept.map_or_else(|| "missing".to_owned(), |kept| format!("{kept:#04x}"));
        Err(self.tool.failed(
            &order,
            format!("accepted, but the boot device is {kept} afterwards"),
            true,
        ))
    }
}
