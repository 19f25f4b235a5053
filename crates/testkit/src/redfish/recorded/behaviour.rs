//! BMC behaviour that a recording of resources does not capture.

use std::collections::BTreeSet;

use serde_json::Value;

/// A documented behaviour of some BMCs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Behaviour {
    /// iDRAC before 6 and from 10: `Cd` is the physical drive. The virtual one is chosen by a configuration import.
    CdIsPhysical,
    /// iDRAC: firmware updates are scheduled, and run at the next boot.
    StagesUpdates,
    /// iDRAC: BIOS settings are applied only by a job.
    NeedsSettingsJob,
    /// iDRAC: the removable disk accepts only `.img`.
    NeedsImgSuffix,
    /// iDRAC: the first request after a power-off gets 400 with `SYS518`.
    NotReadyAfterOff,
    /// iLO: the first request after a power-off gets 400 with `InvalidOperationForSystemState`.
    InvalidStateAfterOff,
    /// XCC: only the drives `EXT…` accept an image.
    OnlyExternalDrives,
    /// XCC: a disk override in UEFI mode stops at "Boot Option Restoration".
    StopsAtDiskOverride,
    /// AMI: `InsertMedia` requires credentials.
    NeedsMediaCredentials,
    /// AMI: a change of `Boot` requires all of its three properties.
    NeedsFullBoot,
    /// Supermicro: the virtual CD is `UsbCd`.
    CdIsOnUsb,
    /// Supermicro: a change of `Boot` without `BootSourceOverrideEnabled` disables the override.
    ForgetsEnabled,
    /// Supermicro: a drive lists only the action that applies.
    ListsOneAction,
    /// Supermicro without a licence: 403 for virtual media and Secure Boot.
    Unlicensed,
    /// bmcweb: images are fetched only by HTTPS.
    NeedsHttpsMedia,
    /// Cisco: the first drive is reserved for the KVM console.
    FirstDriveRefuses,
    /// `InsertMedia` answers with a task, which fails for an image whose name has `missing`.
    InsertsByTask,
    /// Collections have three members on a page.
    Pages,
}

/// Further behaviours of some BMCs. New ones go here, because [`Behaviour`] is exhaustive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Quirk {
    /// Changes of firmware, BIOS, boot mode, Secure Boot and volumes are accepted and lost.
    IgnoresChanges,
    /// Changes of the boot device are accepted and lost.
    IgnoresBootDevice,
    /// XCC: an update continues in a job, which runs until [`super::Recorded::finish_flash`].
    FlashesInJob,
    /// iLO 5 before 2.30: the same without a task. The update service has the state.
    FlashesWithoutTask,
    /// XCC: a volume needs a name.
    NeedsVolumeName,
    /// iLO 4: a drive accepts no property but `Image`.
    PatchesImageOnly,
    /// iDRAC 8: the manager has no attributes.
    LacksAttributes,
}

/// The behaviours of the BMC with these resources.
pub(super) fn of(root: &Value, system: &Value, manager: &Value) -> BTreeSet<Behaviour> {
    use Behaviour as B;
    let manufacturer = system["Manufacturer"].as_str().unwrap_or_default();
    let all: &[Behaviour] = match manufacturer {
        _ if manager["Model"] == "OpenBmc" => &[B::NeedsHttpsMedia],
        _ if root["Vendor"] == "AMI" => &[B::NeedsMediaCredentials, B::NeedsFullBoot],
        "Dell Inc." => {
            &[B::StagesUpdates, B::NeedsSettingsJob, B::NeedsImgSuffix, B::NotReadyAfterOff]
        }
        "HPE" => &[B::InvalidStateAfterOff],
        "Lenovo" => &[B::OnlyExternalDrives, B::StopsAtDiskOverride],
        "Supermicro" => &[B::CdIsOnUsb, B::ForgetsEnabled, B::ListsOneAction],
        _ => &[],
    };
    let version = manager["FirmwareVersion"].as_str().unwrap_or_default();
    let is_other_idrac =
        manufacturer == "Dell Inc." && !version.starts_with("6.") && !version.starts_with("7.");
    all.iter().copied().chain(is_other_idrac.then_some(B::CdIsPhysical)).collect()
}

/// The quirks of the BMC with this system.
pub(super) fn quirks_of(system: &Value) -> BTreeSet<Quirk> {
    (system["Manufacturer"] == "Lenovo").then_some(Quirk::NeedsVolumeName).into_iter().collect()
}
