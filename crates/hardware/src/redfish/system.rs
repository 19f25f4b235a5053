//! Finds the machine among a BMC's systems, and reads its identity.

use futures::future::join_all;
use serde_json::Value;

use super::answer::Request;
use super::collection::REQUESTS_AT_ONCE;
use super::resource::Resource;
use super::{Machine, boot, dell, firmware, power};
use crate::profile::{Names, Profile};
use crate::{BootPhase, BootStatus, HardwareError, Scope, SystemInfo};

/// The default path, if the service root has no link.
const SYSTEMS_DEFAULT: &str = "/redfish/v1/Systems";

impl Machine {
    pub(super) async fn read_system_info(&self) -> Result<SystemInfo, HardwareError> {
        let system = self.system().await?;

        let secure_boot = match firmware::secure_boot(&self.service, &system).await {
            Err(error) if !error.is_retryable() => None,
            read => read?,
        };
        Ok(SystemInfo {
            boot_mode: boot::mode(&self.service, &system).await?,
            secure_boot,
            is_os_running: system
                .body
                .get("BootProgress")
                .and_then(|it| it["LastState"].as_str())
                .map(|state| state == "OSRunning"),
            ..identity(&system)
        })
    }

    pub(super) async fn read_boot_status(&self) -> Result<BootStatus, HardwareError> {
        self.service.scope.iter().for_each(Scope::forget);
        let system = self.system().await?;
        let stage = match system.label("/BootProgress/LastState").as_str() {
            "" | "None" => None,
            "OEM" => Some(format!("OEM {}", system.label("/BootProgress/OemLastState"))),
            stage => Some(stage.to_owned()),
        };
        Ok(BootStatus { is_on: power::state(&system)? != power::OFF, stage, phase: phase(&system) })
    }

    /// The vendor profile that the node names, or else the one that matches the BMC.
    pub(super) async fn profile(
        &self,
        system: &Resource,
    ) -> Result<&'static Profile, HardwareError> {
        let is_scoped = self.service.scope.is_some();
        let known = self.service.memory.lock().layout.of(system).profile;
        if let Some(profile) = self.profile.or_else(|| known.filter(|_| is_scoped)) {
            return Ok(profile);
        }
        let (root, manager) = (self.service.root().await?, self.service.manager(system).await?);
        let of_manager =
            |pointer| manager.as_ref().map(|manager| manager.label(pointer)).unwrap_or_default();
        let mut vendor = root.label("/Vendor");
        // Rebranded servers have no vendor name, or the reseller's.
        if root.body["Oem"].get("Dell").is_some() {
            vendor.push_str(" Dell");
        } else if vendor.is_empty() && system.label("/Manufacturer").is_empty() {
            let extensions = root.body["Oem"].as_object().into_iter().flat_map(|oem| oem.keys());
            vendor = extensions.fold(root.label("/Product"), |all, name| format!("{all} {name}"));
        }
        let profile = Profile::of_redfish(&Names {
            manufacturer: &system.label("/Manufacturer"),
            vendor: &vendor,
            manager_model: &of_manager("/Model"),
            firmware_version: &of_manager("/FirmwareVersion"),
            offers_dell_import: manager.as_ref().is_some_and(dell::offers_import),
        });
        self.service.memory.lock().layout.of(system).profile = Some(profile);
        Ok(profile)
    }

    /// The systems that hold this one's GPUs. NVIDIA's trays list them beside the host.
    pub(super) async fn baseboards(
        &self,
        system: &Resource,
    ) -> Result<Vec<Resource>, HardwareError> {
        let known = self.service.memory.lock().layout.of(system).baseboards.clone();
        let paths = match known {
            Some(paths) => paths,
            None => {
                let (_, mut paths) = self.listed_systems().await?;
                paths.retain(|path| path.contains("/HGX_Baseboard") && *path != system.path);
                self.service.memory.lock().layout.of(system).baseboards = Some(paths.clone());
                paths
            }
        };
        self.service.each(&paths).await
    }

    async fn listed_systems(&self) -> Result<(Request, Vec<String>), HardwareError> {
        let root = self.service.root().await?;
        let systems = self.service.get(root.link("/Systems")?.unwrap_or(SYSTEMS_DEFAULT)).await?;
        self.service.memory.lock().history.note_served(&systems.path, true);
        Ok((systems.request.clone(), self.service.member_paths(systems).await?))
    }

    /// The paths of the BMC's machines. A GPU baseboard is listed as a system, but has no boot
    /// device and is left out.
    ///
    /// # Errors
    /// [`HardwareError::Bmc`].
    pub async fn system_paths(&self) -> Result<Vec<String>, HardwareError> {
        self.bootable(self.listed_systems().await?.1).await
    }

    /// A system that cannot be read counts for nothing beside a single one that can boot: a GPU
    /// baseboard does not answer while its host is off. One with a similar id may be another blade.
    async fn bootable(&self, paths: Vec<String>) -> Result<Vec<String>, HardwareError> {
        if paths.len() < 2 {
            return Ok(paths);
        }
        let mut bootable = Vec::new();
        let mut unserved = Vec::new();
        let mut unread = Vec::new();
        for batch in paths.chunks(REQUESTS_AT_ONCE) {
            let systems = join_all(batch.iter().map(|path| self.service.optional(path))).await;
            for (path, system) in batch.iter().zip(systems) {
                match system {
                    Ok(Some(it)) if it.body.pointer(boot::TARGET).is_none() => {}
                    Ok(Some(_)) => bootable.push(path.clone()),
                    Ok(None) => unserved.push(path.clone()),
                    Err(error) if error.is_login_rejected() => return Err(error),
                    Err(error) => unread.push((path, error)),
                }
            }
        }
        let only = Some(&bootable).filter(|it| it.len() == 1).map(|it| it[0].clone());
        let may_be_peer = |path: &str| only.as_ref().is_none_or(|only| are_alike(only, path));
        if let Some((_, error)) = unread.into_iter().find(|it| may_be_peer(it.0)) {
            return Err(error);
        }
        bootable.extend(unserved.into_iter().filter(|it| may_be_peer(it)));
        Ok(if bootable.is_empty() { paths } else { bootable })
    }

    /// The machine's `ComputerSystem`: the one that `redfish_system_id` names, or the one that was
    /// chosen before, or the only one that can boot.
    pub(super) async fn system(&self) -> Result<Resource, HardwareError> {
        let only = self.service.memory.lock().layout.current().only_system.clone();
        let path = self.system_path.clone().or_else(|| self.chosen_system.clone());
        let path = path.or_else(|| only.filter(|_| self.service.scope.is_some()));
        if let Some(system) = path.as_ref().and_then(|path| self.service.reading(path)) {
            return Ok(system);
        }
        let system = self.find_system(path).await?;
        self.service.keep(&system);
        let mut memory = self.service.memory.lock();
        memory.history.note_served(&system.path, true);
        memory.history.system_path = Some(system.path.clone());
        memory.layout.of(&system);
        if self.system_path.is_none() && self.chosen_system.is_none() {
            memory.layout.only_system = Some(system.path.clone());
        }
        Ok(system)
    }

    async fn find_system(&self, known_path: Option<String>) -> Result<Resource, HardwareError> {
        if let Some(path) = &known_path
            && let Some(system) = self.service.find(path).await?
        {
            return Ok(system);
        }
        let (request, paths) = self.listed_systems().await?;
        let listed = paths.join(", ");
        match (&self.system_path, self.bootable(paths).await?.as_slice()) {
            // A BMC that has just started has not found its machine yet.
            (_, []) => Err(request.failed("there is no system", true)),
            (None, [only]) => self.service.get(only).await,
            (None, _) => Err(request.failed(format!("there are several systems, and driver_info.redfish_system_id names none: {listed}"), false)),
            (Some(named), _) => Err(request.failed(format!("there is no system {named} as in driver_info.redfish_system_id, only: {listed}"), false)),
        }
    }
}

/// Whether two paths may belong to one series, as `Node9` and `Node10` do, or two UUIDs.
fn are_alike(one: &str, other: &str) -> bool {
    let letters = |path: &str| path.replace(|letter: char| letter.is_ascii_digit(), "");
    one.len() == other.len() || letters(one) == letters(other)
}

pub(super) fn identity(system: &Resource) -> SystemInfo {
    // Bytes that are not text, as from an unwritten EEPROM, identify no machine.
    let text = |key: &str| {
        let text = system.body.get(key).and_then(Value::as_str)?;
        (!text.contains(char::REPLACEMENT_CHARACTER)).then(|| text.to_owned())
    };
    // Dell reports the board's number as `SerialNumber`, and the service tag, which its firmware
    // reports, as `SKU`.
    let is_dell = text("Manufacturer").is_some_and(|name| name.starts_with("Dell"))
        || system.label("/Model").starts_with("PowerEdge");
    let serials = text("SerialNumber").into_iter().chain(text("SKU").filter(|_| is_dell));
    SystemInfo {
        uuid: text("UUID").unwrap_or_default(),
        serials: serials.collect(),
        ..SystemInfo::default()
    }
}

/// iLO 5 and XCC have no standard boot progress, and iLO 7 leaves it at `None`.
fn phase(system: &Resource) -> Option<BootPhase> {
    let states = ["/BootProgress/LastState", "/Oem/Hpe/PostState", "/Oem/Lenovo/SystemStatus"];
    let named = states.iter().find_map(|pointer| match system.label(pointer).as_str() {
        "OSRunning" | "OSBooted" => Some(BootPhase::System),
        "SystemHardwareInitializationComplete"
        | "OSBootStarted"
        | "InPostDiscoveryComplete"
        | "FinishedPost"
        | "BootingOSOrInUndetectedOS" => Some(BootPhase::Loader),
        "SetupEntered" | "InPost" | "InPostDiscoveryStart" | "SystemRunningInSetup" => {
            Some(BootPhase::Firmware)
        }
        state if state.ends_with("Started") || state.ends_with("UEFI") => Some(BootPhase::Firmware),
        _ => None,
    });
    named.or_else(|| (system.label(states[0]) == "OEM").then_some(BootPhase::Unnamed))
}
