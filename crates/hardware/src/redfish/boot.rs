//! What the machine boots next (DSP0268, `Boot` of `ComputerSystem`).

use reqwest::StatusCode;
use serde_json::json;

use super::quirks::{self, Quirks};
use super::resource::Resource;
use super::service::Service;
use crate::{BootDevice, BootMode, Entitled, HardwareError, NetworkProtocol};

/// What is booted, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Source {
    medium: Medium,
    /// From now on, and not only once.
    lasting: bool,
}

/// What is booted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Medium {
    Cd,
    Disk,
    Network(NetworkProtocol),
    Setup,
}

impl From<BootDevice> for Source {
    fn from(device: BootDevice) -> Self {
        match device {
            BootDevice::Ramdisk => Self::cd(false),
            BootDevice::Disk => Self { medium: Medium::Disk, lasting: true },
            BootDevice::Setup => Self { medium: Medium::Setup, lasting: false },
            BootDevice::Network { protocol, lasting } => {
                Self { medium: Medium::Network(protocol), lasting }
            }
        }
    }
}

impl Source {
    /// The virtual CD.
    pub(super) const fn cd(lasting: bool) -> Self {
        Self { medium: Medium::Cd, lasting }
    }

    /// For how long the override holds, the best first. BMCs that know no `Continuous` any more boot it once, and by their
    /// boot order then.
    const fn durations(self) -> &'static [&'static str] {
        if self.lasting { &["Continuous", "Once"] } else { &["Once"] }
    }

    /// Redfish's words for it, the best first.
    const fn targets(self, quirks: &Quirks) -> &'static [&'static str] {
        match self.medium {
            Medium::Cd => quirks.cd_sources,
            Medium::Disk => &["Hdd"],
            Medium::Setup => &["BiosSetup"],
            Medium::Network(NetworkProtocol::Pxe) => &["Pxe"],
            Medium::Network(NetworkProtocol::UefiHttp) => &["UefiHttp"],
        }
    }
}

const MODE: &str = "/Boot/BootSourceOverrideMode";

/// Redfish's name for a boot mode.
const fn mode_name(mode: BootMode) -> &'static [&'static str] {
    match mode {
        BootMode::Bios => &["Legacy"],
        BootMode::Uefi => &["UEFI"],
    }
}

/// The resource that takes changes for the next boot, on BMCs that have one beside the system (DSP0266 9.10).
async fn settings(service: &Service, system: &Resource) -> Result<Option<Resource>, HardwareError> {
    let settings = match system.link("/@Redfish.Settings/SettingsObject")? {
        Some(path) => service.find(path).await?,
        None => None,
    };
    Ok(settings.filter(|it| it.body.pointer("/Boot/BootSourceOverrideTarget").is_some()))
}

/// The mode of the next boot: a pending one, else the current one.
fn next_mode(system: &Resource, settings: Option<&Resource>) -> Option<BootMode> {
    let mode_of = |resource: &Resource| {
        let name = resource.body.pointer(MODE)?.as_str()?;
        let modes = [BootMode::Bios, BootMode::Uefi];
        modes.into_iter().find(|mode| mode_name(*mode)[0].eq_ignore_ascii_case(name))
    };
    settings.and_then(mode_of).or_else(|| mode_of(system))
}

/// The mode of the next boot; `None` if the BMC reports none.
pub(super) async fn mode(
    service: &Service,
    system: &Resource,
) -> Result<Option<BootMode>, HardwareError> {
    Ok(next_mode(system, settings(service, system).await?.as_ref()))
}

/// Sets the boot mode. A BMC without the property has a machine with one mode, which is taken to be UEFI.
pub(super) async fn set_mode(
    service: &Service,
    system: &Resource,
    mode: BootMode,
    entitled: Entitled<'_>,
) -> Result<(), HardwareError> {
    let settings = settings(service, system).await?;
    let has_property = system.body.pointer(MODE).is_some();
    match next_mode(system, settings.as_ref()) {
        Some(next) if next == mode => return Ok(()),
        None if !has_property && mode == BootMode::Uefi => return Ok(()),
        None if !has_property => {
            let answer =
                "the BMC has no BootSourceOverrideMode; set legacy mode in the firmware's menus";
            return Err(system.request.failed(answer, false));
        }
        Some(_) | None => {}
    }
    let mut boot = json!({"BootSourceOverrideMode": allowed(system, "BootSourceOverrideMode", mode_name(mode))?});
    let place = settings.as_ref().unwrap_or(system);
    if quirks::of(system)?.repeats_settings {
        for key in ["BootSourceOverrideTarget", "BootSourceOverrideEnabled"] {
            if let Some(value) = place.text(&format!("/Boot/{key}"))? {
                boot[key] = value.into();
            }
        }
    }
    service.patch(place, &json!({"Boot": boot}), entitled).await?.accepted().map(drop)
}

/// Sets the boot source override, and leaves the boot mode as it is. It is not read back: some BMCs show it from the next
/// boot on only.
pub(super) async fn set_override(
    service: &Service,
    system: &Resource,
    source: Source,
    entitled: Entitled<'_>,
) -> Result<(), HardwareError> {
    let quirks = quirks::of(system)?;
    let settings = settings(service, system).await?;
    let place = settings.as_ref().unwrap_or(system);

    let target = allowed(system, "BootSourceOverrideTarget", source.targets(quirks))?;
    let mut refused = None;
    for duration in source.durations() {
        let mut boot = json!({"BootSourceOverrideTarget": target});
        if quirks.repeats_settings
            || system.text("/Boot/BootSourceOverrideEnabled")? != Some(duration)
        {
            boot["BootSourceOverrideEnabled"] = json!(duration);
        }
        if let Some(mode) = next_mode(system, settings.as_ref()).filter(|_| quirks.repeats_settings)
        {
            boot["BootSourceOverrideMode"] = json!(mode_name(mode)[0]);
        }
        let answer = service.patch(place, &json!({"Boot": boot}), entitled).await?;
        if answer.status != StatusCode::BAD_REQUEST {
            return answer.accepted().map(drop);
        }
        refused = Some(answer);
    }
    refused.map_or(Ok(()), |answer| answer.accepted().map(drop))
}

/// The best of `values` that the BMC allows for a property. One that does not say what it allows is taken to allow all.
fn allowed(
    system: &Resource,
    property: &str,
    values: &'static [&'static str],
) -> Result<&'static str, HardwareError> {
    let allowed = system.texts(&format!("/Boot/{property}@Redfish.AllowableValues"))?;
    let Some(allowed) = allowed.filter(|allowed| !allowed.is_empty()) else {
        return Ok(values[0]);
    };
    values.iter().copied().find(|value| allowed.contains(value)).ok_or_else(|| {
        let (wanted, allowed) = (values.join(" or "), allowed.join(", "));
        system.request.failed(format!("no {property} {wanted} is allowed, only: {allowed}"), false)
    })
}

/// Has the firmware load an ISO itself, by UEFI HTTP boot.
pub(super) async fn set_http_boot(
    service: &Service,
    system: &Resource,
    iso: &str,
    source: Source,
    entitled: Entitled<'_>,
) -> Result<(), HardwareError> {
    let settings = settings(service, system).await?;
    service
        .patch(
            settings.as_ref().unwrap_or(system),
            &json!({"Boot": {"HttpBootUri": iso}}),
            entitled,
        )
        .await?
        .accepted()?;
    let source = Source { medium: Medium::Network(NetworkProtocol::UefiHttp), ..source };
    set_override(service, &service.get(&system.path).await?, source, entitled).await
}
