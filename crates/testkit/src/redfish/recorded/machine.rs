//! Power and boot.

use serde_json::{Value, json};

use super::tree::{check_values, key};
use super::{Behaviour, Boot, Handled, Quirk, Recorded, Reply, merge, not_allowed, target};

const OVERRIDE: [&str; 3] =
    ["BootSourceOverrideTarget", "BootSourceOverrideEnabled", "BootSourceOverrideMode"];

impl Recorded {
    /// The resource that holds the next boot's override.
    fn boot_settings(&self) -> String {
        let settings = target(&self.system()["@Redfish.Settings"]["SettingsObject"]);
        if self.tree.get(&settings)["Boot"].get(OVERRIDE[0]).is_some() {
            settings
        } else {
            self.system.clone()
        }
    }

    /// The target and the duration of the override that the next boot would follow.
    #[must_use]
    pub fn boot_override(&self) -> Option<[String; 2]> {
        if let Some(is_once) = self.first_boot_cd {
            return Some(
                ["VCD-DVD", if is_once { "Once" } else { "Continuous" }].map(str::to_owned),
            );
        }
        let boot = &self.tree.get(&self.boot_settings())["Boot"];
        let target = boot[OVERRIDE[0]].as_str().filter(|it| *it != "None")?;
        let duration = boot[OVERRIDE[1]].as_str().filter(|it| *it != "Disabled")?;
        Some([target, duration].map(str::to_owned))
    }

    pub(super) fn patch_boot(&mut self, path: &str, boot: &Value) -> Handled {
        if key(path) != key(&self.boot_settings()) {
            return Ok(not_allowed());
        }
        check_values(&self.system()["Boot"], boot)?;
        if let Some(unknown) = OVERRIDE
            .iter()
            .find(|name| boot.get(name).is_some() && self.system()["Boot"].get(name).is_none())
        {
            return Err(format!("The property {unknown} is unknown."));
        }
        if self.has(Behaviour::NeedsFullBoot)
            && OVERRIDE.iter().any(|name| boot.get(name).is_none())
        {
            return Err("Target, Enabled and Mode are all required.".to_owned());
        }
        if self.has_quirk(Quirk::IgnoresBootDevice) {
            return Ok(Reply::done());
        }
        let mut boot = boot.as_object().cloned().unwrap_or_default();
        boot.retain(|name, _| name != OVERRIDE[2] || !self.has_quirk(Quirk::IgnoresChanges));
        if self.has(Behaviour::ForgetsEnabled) {
            self.tree.edit(path)["Boot"][OVERRIDE[1]] = "Disabled".into();
        }
        merge(&mut self.tree.edit(path)["Boot"], &boot.into());
        Ok(Reply::done())
    }

    pub(super) fn patch_first_boot(&mut self, attributes: &Value) -> Reply {
        if self.has_quirk(Quirk::LacksAttributes) {
            return not_allowed();
        }
        self.first_boot_cd = (attributes["ServerBoot.1.FirstBootDevice"] == "VCD-DVD")
            .then(|| attributes["ServerBoot.1.BootOnce"] == "Enabled");
        Reply::done()
    }

    pub(super) fn import(&mut self, body: &Value) -> Handled {
        if self.has_settings_job || !self.staged.is_empty() {
            return Err("LC068: Changes are pending.".to_owned());
        }
        let profile = body["ImportBuffer"]
            .as_str()
            .filter(|xml| !xml.contains("> ") && xml.contains("FQDD=\"iDRAC.Embedded.1\""));
        let profile = profile.ok_or("The configuration profile is not valid.")?;
        self.first_boot_cd = profile
            .contains("FirstBootDevice\">VCD-DVD<")
            .then(|| profile.contains("BootOnce\">Enabled<"));
        Ok(self
            .task("Completed", "Successfully imported and applied Server Configuration Profile.")
            .1)
    }

    pub(super) fn reset(&mut self, body: &Value) -> Handled {
        let states: &[bool] = match body["ResetType"].as_str().unwrap_or_default() {
            "On" | "ForceOn" => &[true],
            "ForceOff" | "GracefulShutdown" => &[false],
            "ForceRestart" | "GracefulRestart" => &[false, true],
            other => return Err(format!("The ResetType {other} is not simulated.")),
        };
        for is_on in states {
            let state = if *is_on { "On" } else { "Off" };
            if self.system()["PowerState"] != state {
                self.tree.edit(&self.system)["PowerState"] = state.into();
                self.is_just_off = !is_on
                    && (self.has(Behaviour::NotReadyAfterOff)
                        || self.has(Behaviour::InvalidStateAfterOff));
                let boot = is_on.then(|| self.boot());
                self.switches.push(boot);
            }
        }
        Ok(Reply::done())
    }

    fn boot(&mut self) -> Boot {
        self.run_staged();
        self.apply_bios_settings();
        let settings = self.boot_settings();
        let boot = self.tree.get(&settings)["Boot"].clone();
        let source = if boot[OVERRIDE[1]] == "Disabled" {
            ""
        } else {
            boot[OVERRIDE[0]].as_str().unwrap_or_default()
        };
        if boot[OVERRIDE[1]] == "Once" {
            merge(&mut self.tree.edit(&settings)["Boot"], &json!({OVERRIDE[1]: "Disabled"}));
        }
        self.tree.edit(&self.system)["Boot"][OVERRIDE[1]] =
            self.tree.get(&settings)["Boot"][OVERRIDE[1]].clone();
        let virtual_cd = if self.has(Behaviour::CdIsOnUsb) { "UsbCd" } else { "Cd" };
        let wants_cd = self.first_boot_cd.is_some()
            || (source == virtual_cd && !self.has(Behaviour::CdIsPhysical));
        self.first_boot_cd.take_if(|is_once| *is_once);
        let (booted, kind) = match (self.cd().filter(|_| wants_cd), source) {
            (Some(image), _) => (format!("cd {image}"), Boot::Cd),
            (None, "BiosSetup") => ("setup".to_owned(), Boot::Other),
            (None, "Pxe") => ("network".to_owned(), Boot::Network),
            (None, "Hdd") if self.has(Behaviour::StopsAtDiskOverride) => {
                ("stuck".to_owned(), Boot::Other)
            }
            (None, _) => ("disk".to_owned(), Boot::Other),
        };
        self.boots.push(booted);
        kind
    }
}
