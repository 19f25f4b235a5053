//! The firmware of a simulated machine, stored in its file `firmware`. Settings apply at the next
//! boot. An update fetches nothing, and takes its version from the end of the URL.

use serde_json::{Value, json};

use super::Machine;
use crate::{BootMode, Component, Firmware, FirmwareChange, HardwareError, SystemInfo};

const FILE: &str = "firmware";

pub(super) const BOOT_MODE_FILE: &str = "boot_mode";

const SECURE_BOOT_DEFAULT: bool = false;

fn factory_settings() -> Value {
    json!({
        "bios": {"BootMode": "UEFI", "LogicalProc": "Enabled", "ProcTurboMode": "Enabled"},
        "next": {},
        "secure_boot": SECURE_BOOT_DEFAULT,
        "components": {"BIOS": "1.0", "BMC": "1.0"},
    })
}

impl Machine {
    /// A simulated machine has no identity, and reports a boot mode only once one was set.
    pub(super) fn read_system_info(&self) -> Result<SystemInfo, HardwareError> {
        let boot_mode = match self.read(BOOT_MODE_FILE).as_deref().map(str::trim) {
            Ok("Bios") => Some(BootMode::Bios),
            Ok("Uefi") => Some(BootMode::Uefi),
            _ => None,
        };
        // The identity check before each request comes here, and most machines have no such file.
        let is_changed = self.directory.join(FILE).exists();
        let secure_boot =
            if is_changed { self.read_firmware()?.secure_boot } else { Some(SECURE_BOOT_DEFAULT) };
        Ok(SystemInfo { boot_mode, secure_boot, ..SystemInfo::default() })
    }

    pub(super) fn read_firmware(&self) -> Result<Firmware, HardwareError> {
        let stored = self.stored_firmware()?;
        let object = |key: &str| stored[key].as_object().cloned().unwrap_or_default();
        let component = |(name, version): (String, Value)| {
            Component::new(&name, version.as_str().unwrap_or_default())
        };
        Ok(Firmware {
            bios: object("bios"),
            secure_boot: stored["secure_boot"].as_bool(),
            components: object("components").into_iter().map(component).collect(),
            ..Firmware::default()
        })
    }

    pub(super) fn keep_change(&self, change: FirmwareChange<'_>) -> Result<(), HardwareError> {
        self.record("orders.log", &format!("{}: {change:?}", self.caller))?;
        let mut stored = self.stored_firmware()?;
        match change {
            FirmwareChange::Bios(settings) => stored["next"] = settings.clone().into(),
            FirmwareChange::ResetBios => stored["next"] = factory_settings()["bios"].clone(),
            FirmwareChange::SecureBoot(enabled) => stored["secure_boot"] = enabled.into(),
        }
        self.write(FILE, &stored.to_string())
    }

    pub(super) fn keep_update(&self, name: &str, url: &str) -> Result<(), HardwareError> {
        self.record("orders.log", &format!("{}: update {name} from {url}", self.caller))?;
        let mut stored = self.stored_firmware()?;
        let firmware = self.read_firmware()?;
        let name = firmware.select(name).first().map_or(name, |it| &it.name);
        stored["components"][name] = url.rsplit('/').next().unwrap_or_default().into();
        self.write(FILE, &stored.to_string())
    }

    /// Applies the pending settings, as a boot does.
    pub(super) fn start_firmware(&self) -> Result<(), HardwareError> {
        let mut stored = self.stored_firmware()?;
        let next = stored["next"].as_object().cloned().unwrap_or_default();
        if next.is_empty() {
            return Ok(());
        }
        for (name, value) in next {
            stored["bios"][name] = value;
        }
        stored["next"] = json!({});
        self.write(FILE, &stored.to_string())
    }

    fn stored_firmware(&self) -> Result<Value, HardwareError> {
        self.assemble()?;
        if !self.directory.join(FILE).exists() {
            return Ok(factory_settings());
        }
        // The file may have been edited by hand.
        Ok(serde_json::from_str(&self.read(FILE)?)
            .ok()
            .filter(Value::is_object)
            .unwrap_or_else(factory_settings))
    }
}
