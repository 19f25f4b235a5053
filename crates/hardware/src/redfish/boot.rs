//! The boot source override (DSP0268, `Boot` of `ComputerSystem`).

use serde_json::{Value, json};

use super::resource::Resource;
use super::service::Service;
use crate::profile::Profile;
use crate::{BootDevice, BootMode, BootModes, FenceCheck, HardwareError, NetworkProtocol};

/// A boot device and its persistence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Source {
    medium: Medium,
    /// Persistent rather than one-time.
    pub(super) lasting: bool,
    /// Whether the node names its profile, whose choice of a target then stands.
    pub(super) follows_profile: bool,
}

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
            BootDevice::Disk => Self { medium: Medium::Disk, ..Self::cd(true) },
            BootDevice::Setup => Self { medium: Medium::Setup, ..Self::cd(false) },
            BootDevice::Network { protocol, lasting } => {
                Self { medium: Medium::Network(protocol), ..Self::cd(lasting) }
            }
        }
    }
}

impl Source {
    /// The virtual CD.
    pub(super) const fn cd(lasting: bool) -> Self {
        Self { medium: Medium::Cd, lasting, follows_profile: false }
    }

    /// The override durations, in order of preference. A BMC without `Continuous` boots the device
    /// once, and then follows its boot order.
    const fn durations(self) -> &'static [&'static str] {
        if self.lasting { &["Continuous", "Once"] } else { &["Once"] }
    }

    /// The values of `BootSourceOverrideTarget`, in order of preference.
    const fn targets(self, profile: &Profile) -> &'static [&'static str] {
        match self.medium {
            Medium::Cd => profile.cd_sources,
            Medium::Disk => &["Hdd"],
            Medium::Setup => &["BiosSetup"],
            Medium::Network(NetworkProtocol::Pxe) => &["Pxe"],
            Medium::Network(NetworkProtocol::UefiHttp) => &["UefiHttp"],
        }
    }
}

pub(super) const TARGET: &str = "/Boot/BootSourceOverrideTarget";
const ENABLED: &str = "/Boot/BootSourceOverrideEnabled";
const MODE: &str = "/Boot/BootSourceOverrideMode";

/// Redfish's name for a boot mode.
const fn mode_name(mode: BootMode) -> &'static [&'static str] {
    match mode {
        BootMode::Bios => &["Legacy"],
        BootMode::Uefi => &["UEFI"],
    }
}

/// The resource that takes changes for the next boot, on BMCs that have one beside the system
/// (DSP0266 9.10).
pub(super) async fn settings(
    service: &Service,
    system: &Resource,
) -> Result<Option<Resource>, HardwareError> {
    Ok(any_settings(service, system).await?.filter(|it| it.body.pointer(TARGET).is_some()))
}

async fn any_settings(
    service: &Service,
    system: &Resource,
) -> Result<Option<Resource>, HardwareError> {
    match system.link("/@Redfish.Settings/SettingsObject")? {
        Some(path) => service.find(path).await,
        None => Ok(None),
    }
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

/// The shown mode, and those that [`set_mode`] would refuse.
pub(super) async fn modes(
    service: &Service,
    system: &Resource,
) -> Result<BootModes, HardwareError> {
    let shown = mode(service, system).await?;
    let is_lacking = |mode: &BootMode| match shown {
        Some(shown) if shown == *mode => false,
        None if system.body.pointer(MODE).is_none() => *mode == BootMode::Bios,
        Some(_) | None => allowed(system, "BootSourceOverrideMode", mode_name(*mode)).is_err(),
    };
    let lacking = [BootMode::Bios, BootMode::Uefi].into_iter().filter(is_lacking).collect();
    Ok(BootModes { shown, lacking })
}

/// Sets the boot mode. A BMC without the property has a machine with one mode, which is taken to be
/// UEFI.
pub(super) async fn set_mode(
    service: &Service,
    system: &Resource,
    profile: &Profile,
    mode: BootMode,
    entitled: FenceCheck<'_>,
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
    let minimal = json!({"BootSourceOverrideMode": allowed(system, "BootSourceOverrideMode", mode_name(mode))?});
    let place = settings.as_ref().unwrap_or(system);
    let full = completed(place, &minimal)?;
    patch_first(service, place, &forms(profile, minimal, full), entitled).await
}

/// A change of `Boot`, with the current values of the override's other properties.
fn completed(place: &Resource, change: &Value) -> Result<Value, HardwareError> {
    let mut full = change.clone();
    for key in ["BootSourceOverrideTarget", "BootSourceOverrideEnabled", "BootSourceOverrideMode"] {
        if let Some(value) = place.text(&format!("/Boot/{key}"))?.filter(|_| change[key].is_null())
        {
            full[key] = value.into();
        }
    }
    Ok(full)
}

/// Some BMCs refuse unchanged values, and others require them. The profile says which form to try
/// first.
fn forms(profile: &Profile, minimal: Value, full: Value) -> Vec<Value> {
    let mut forms =
        if profile.needs_full_boot_request { vec![full, minimal] } else { vec![minimal, full] };
    forms.dedup();
    forms
}

/// Sends forms of `Boot` until the BMC accepts one. The error is that of the first.
pub(super) async fn patch_first(
    service: &Service,
    place: &Resource,
    forms: &[Value],
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let mut refused = None;
    for boot in forms {
        let body = json!({"Boot": boot});
        let answer = service.patch(place, &body, entitled).await?;
        if service.has_patched(place, &body, &answer).await {
            return Ok(());
        }
        if !answer.is_bad_request() {
            return Err(answer.refusal());
        }
        refused.get_or_insert(answer);
    }
    refused.map_or(Ok(()), |answer| Err(answer.refusal()))
}

/// The override target for a source, and the durations to try.
pub(super) fn choose(
    system: &Resource,
    profile: &Profile,
    source: Source,
) -> Result<(&'static str, Vec<&'static str>), HardwareError> {
    // The standard has no such target, so a BMC that lists it has added it for its virtual drive.
    let listed = system.texts(&format!("{TARGET}@Redfish.AllowableValues"))?.unwrap_or_default();
    let target = match source.medium {
        Medium::Cd if listed.contains(&"UsbCd") && !source.follows_profile => "UsbCd",
        _ => allowed(system, "BootSourceOverrideTarget", source.targets(profile))?,
    };
    let best = allowed(system, "BootSourceOverrideEnabled", source.durations())?;
    Ok((
        target,
        source.durations().iter().copied().skip_while(|duration| *duration != best).collect(),
    ))
}

/// Sets the boot source override, and leaves the boot mode as it is. It is not read back: some BMCs
/// show it from the next boot on only.
pub(super) async fn set_override(
    service: &Service,
    system: &Resource,
    profile: &Profile,
    source: Source,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    if follows_boot_order(system, profile, source) {
        return clear_override(service, system, entitled).await;
    }
    let settings = settings(service, system).await?;
    let place = settings.as_ref().unwrap_or(system);
    let (target, durations) = choose(system, profile, source)?;
    let mode = next_mode(system, settings.as_ref());
    let mut all = Vec::new();
    for duration in durations {
        let mut full =
            json!({"BootSourceOverrideTarget": target, "BootSourceOverrideEnabled": duration});
        // A settings object may keep a value that the system has already used up.
        let is_unchanged =
            place.text(ENABLED)? == Some(duration) && system.text(ENABLED)? == Some(duration);
        let minimal =
            if is_unchanged { json!({"BootSourceOverrideTarget": target}) } else { full.clone() };
        if let Some(mode) = mode {
            full["BootSourceOverrideMode"] = mode_name(mode)[0].into();
        }
        all.extend(forms(profile, minimal, full.clone()));
        // A BMC that has the property without a value, and requires one, has a machine that knows
        // only UEFI.
        if mode.is_none() && place.body.pointer(MODE).is_some() && profile.needs_full_boot_request {
            full["BootSourceOverrideMode"] = "UEFI".into();
            all.push(full);
        }
    }
    match patch_first(service, place, &all, entitled).await {
        Err(HardwareError::Bmc { retryable: false, .. })
            if place.body.pointer(TARGET).is_none() =>
        {
            let operation = "select a boot device: the BMC has no BootSourceOverrideTarget";
            Err(HardwareError::NotSupported { driver: "redfish", operation })
        }
        result => result,
    }?;
    // Some BMCs fall back to their default mode whenever a request names none.
    match mode {
        Some(mode) => {
            let system = service.reread(&system.path).await?;
            Box::pin(set_mode(service, &system, profile, mode, entitled)).await
        }
        None => Ok(()),
    }
}

/// Has the firmware follow its own boot order.
pub(super) async fn clear_override(
    service: &Service,
    system: &Resource,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let settings = settings(service, system).await?;
    let place = settings.as_ref().unwrap_or(system);
    if place.text(ENABLED)?.is_none_or(|enabled| enabled == "Disabled") {
        return Ok(());
    }
    let minimal = json!({"BootSourceOverrideEnabled": "Disabled"});
    let full = completed(place, &minimal)?;
    patch_first(service, place, &[minimal, full], entitled).await
}

/// The first of `values` that the BMC allows for a property. If it lists none, all are assumed to
/// be allowed.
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
    profile: &Profile,
    iso: &str,
    source: Source,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    // The resource that shows the property, or else the one that has the override.
    let settings = any_settings(service, system).await?;
    let showing = |pointer| {
        settings.iter().chain([system]).find(move |it| it.body.pointer(pointer).is_some())
    };
    let place = showing("/Boot/HttpBootUri").or_else(|| showing(TARGET)).unwrap_or(system);
    patch_first(service, place, &[json!({"HttpBootUri": iso})], entitled).await?;
    let source = Source { medium: Medium::Network(NetworkProtocol::UefiHttp), ..source };
    set_override(service, &service.get(&system.path).await?, profile, source, entitled).await
}

/// See [`crate::Bmc::boots_from`].
pub(super) async fn is_set(
    service: &Service,
    system: &Resource,
    device: BootDevice,
) -> Result<Option<bool>, HardwareError> {
    let settings = settings(service, system).await?;
    let place = settings.as_ref().filter(|it| !it.label(TARGET).is_empty()).unwrap_or(system);
    let Some(target) = place.text(TARGET)? else { return Ok(None) };
    let target = if place.label(ENABLED) == "Disabled" { "None" } else { target };
    let expected: &[&str] = match device {
        BootDevice::Ramdisk => &["Cd", "UsbCd", "UefiHttp"],
        BootDevice::Network { .. } => &["Pxe", "UefiHttp"],
        BootDevice::Disk => &["Hdd", "None"],
        BootDevice::Setup => &["BiosSetup"],
    };
    // These name an entry of the firmware, which can be any device. Supermicro shows `Pxe` so.
    let is_indirect = ["UefiBootNext", "UefiTarget"].contains(&target);
    Ok((!is_indirect).then(|| expected.contains(&target)))
}

/// BlueField has no target for its disk, and boots that when no override is set.
fn follows_boot_order(system: &Resource, profile: &Profile, source: Source) -> bool {
    source.medium == Medium::Disk
        && allowed(system, "BootSourceOverrideTarget", source.targets(profile)).is_err()
}

/// Whether the BMC advertises a way to boot the source, with a remark.
pub(super) fn probe(
    system: &Resource,
    profile: &Profile,
    source: Source,
) -> Result<String, HardwareError> {
    let mut properties = system.body["Boot"].as_object().into_iter().flat_map(|boot| boot.keys());
    if !properties.any(|name| name.starts_with("BootSourceOverride")) {
        let text = "the BMC has no boot override; set the boot order in the firmware, and use \
                    management_interface `noop`";
        return Err(system.request.failed(text, false));
    }
    if follows_boot_order(system, profile, source) {
        return Ok("by the firmware's boot order".to_owned());
    }
    choose(system, profile, source).map(|_| String::new())
}
