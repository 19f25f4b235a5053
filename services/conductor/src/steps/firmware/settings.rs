//! BIOS settings and Secure Boot. Only values that differ are sent.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::firmware::FirmwareStep;
use bessemer_domain::firmware::baseline::typed_like;
use bessemer_domain::model::JsonMap;
use bessemer_hardware::{Firmware, FirmwareChange, PendingSettings};
use bessemer_wire::redact;
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep};

use crate::bmc::firmware_sync::from_hardware;
use crate::bmc::gate::Bmc;
use crate::steps::boot::{boot_settings, system_boot};
use crate::steps::common::context::{Context, node_of};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::{checkpoint, machine, read_back};
use crate::steps::universal;

/// The time for the firmware to start, where no agent shows that it has.
const RESET_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The values that some steps ask for.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Settings {
    bios: JsonMap,
    secure_boot: Option<bool>,
}

impl Settings {
    pub(super) fn of(step: FirmwareStep) -> Self {
        match step {
            FirmwareStep::ApplyBiosConfiguration(bios) => Self { bios, secure_boot: None },
            FirmwareStep::SetSecureBoot(on) => Self { secure_boot: Some(on), ..Self::default() },
            _ => Self::default(),
        }
    }

    /// The values of both.
    pub(super) fn with(&self, other: &Self) -> Self {
        let bios = self.bios.clone().into_iter().chain(other.bios.clone()).collect();
        Self { bios, secure_boot: other.secure_boot.or(self.secure_boot) }
    }

    /// The values for which `other` has none.
    fn without(&self, other: &Self) -> Self {
        let mut bios = self.bios.clone();
        bios.retain(|name, _| !other.bios.contains_key(name));
        Self { bios, secure_boot: self.secure_boot.filter(|_| other.secure_boot.is_none()) }
    }

    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn check_known(&self, found: &Firmware) -> Result<(), Failure> {
        let Some(unknown) = self.bios.keys().find(|name| !found.bios.contains_key(*name)) else {
            return Ok(());
        };
        let message = format!(
            "the machine's BIOS has no setting `{unknown}` among its {}; `bessemer node firmware` lists them",
            found.bios.len()
        );
        Err(Failure::new(Reason::BiosSettingUnknown, message))
    }

    /// The values that the machine lacks, or would lose to a pending value, in the types that it
    /// uses. Settings that it does not have are left out.
    fn missing(&self, found: &Firmware, pending: &PendingSettings) -> Self {
        let bios = self.bios.iter().filter_map(|(name, value)| {
            let current = found.bios.get(name)?;
            let wanted = typed_like(current, value);
            let is_kept = pending.bios.get(name).is_none_or(|it| typed_like(current, it) == wanted);
            (*current != wanted || !is_kept).then(|| (name.clone(), wanted))
        });
        let differs = |it: &bool| found.secure_boot != Some(*it) || pending.has_secure_boot;
        Self { bios: bios.collect(), secure_boot: self.secure_boot.filter(differs) }
    }

    /// Describes the first value that is not in effect.
    fn difference(&self, found: &Firmware) -> Option<String> {
        let missing = self.missing(found, &PendingSettings::default());
        let Some((name, value)) = missing.bios.iter().next() else {
            return boot_settings::secure_boot_difference(missing.secure_boot?, found.secure_boot);
        };
        Some(if redact::is_bios_password(name, value) {
            format!("BIOS setting {name} is not as requested")
        } else {
            format!("BIOS setting {name} is {}, not {value}", found.bios[name])
        })
    }
}

/// The machine's values now, and at its next boot.
async fn read(job: &Job, bmc: &Bmc<'_>) -> Result<(Firmware, PendingSettings), Failure> {
    Ok((job.retry(|| bmc.firmware()).await?, job.retry(|| bmc.pending_settings()).await?))
}

async fn send(job: &Job, bmc: &Bmc<'_>, values: &Settings) -> Result<(), Failure> {
    let bios = Some(&values.bios).filter(|it| !it.is_empty()).map(FirmwareChange::Bios);
    for change in values.secure_boot.map(FirmwareChange::SecureBoot).into_iter().chain(bios) {
        job.retry(|| bmc.change_firmware(change)).await?;
    }
    Ok(())
}

/// Sends the values of other steps ahead of a restart. A refusal is left to their own step, which
/// sends them again.
pub(super) async fn stage(job: &Job, bmc: &Bmc<'_>, values: &Settings) -> Result<(), Failure> {
    if values.is_empty() {
        return Ok(());
    }
    let (found, pending) = read(job, bmc).await?;
    if let Err(failure) = send(job, bmc, &values.missing(&found, &pending)).await {
        job.log(&format!("the settings do not share this restart: {}", failure.message));
    }
    Ok(())
}

/// Waits until staged values are in effect, or the boot has ended without them.
pub(super) async fn settle(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    values: &Settings,
) -> Result<(), Failure> {
    if values.is_empty() {
        return Ok(());
    }
    let applied = async {
        while values.difference(&job.retry(|| bmc.firmware()).await?).is_some() {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    tokio::select! {
        biased;
        applied = applied => applied,
        booted = system_boot::wait(context, job, || system_boot::likely_time(context, job)) => booted.map(drop),
    }
}

/// Puts the values of `own` into effect. If that takes a restart, `others` share it.
pub(super) async fn apply(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    own: &Settings,
    others: &Settings,
) -> Result<(), Failure> {
    if own.is_empty() {
        return Ok(());
    }
    let (found, pending) = read(job, bmc).await?;
    own.check_known(&found)?;
    let (missing, others) = (own.missing(&found, &pending), &others.without(own));
    // Some BMCs show a setting at once, although it still needs the restart.
    let was_different =
        ["differs", "sent"].iter().any(|it| checkpoint::find(context, job, it).is_some());
    if !was_different && missing.secure_boot.is_none() && own.difference(&found).is_none() {
        return replace_pending(context, job, bmc, &missing).await;
    }
    checkpoint::mark(context, job, "differs").await?;
    let sent = async {
        system_boot::finish_own(context, job).await?;
        send(job, bmc, &missing).await?;
        stage(job, bmc, others).await
    };
    checkpoint::once(context, job, "sent", sent).await?;
    universal::reboot(context, job).await?;
    read_back::until_applied(context, job, || async { Ok(own.difference(&bmc.firmware().await?)) })
        .await?;
    settle(context, job, bmc, others).await
}

/// Keeps values that are in effect from being changed by the next boot.
async fn replace_pending(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    threatened: &Settings,
) -> Result<(), Failure> {
    let Some(first) = threatened.bios.keys().next() else { return Ok(()) };
    send(job, bmc, threatened).await?;
    read_back::until_applied(context, job, || async {
        let left = threatened.missing(&bmc.firmware().await?, &bmc.pending_settings().await?);
        Ok(left.bios.keys().next().map(|it| format!("BIOS setting {it} has another value pending")))
    })
    .await?;
    read_back::note(context, job, format!("replaced another pending value of {first}")).await
}

/// Unchanged settings prove nothing, because they may have been the defaults.
pub(super) async fn reset_bios(context: &Context, job: &Job, bmc: &Bmc<'_>) -> Result<(), Failure> {
    let digest = || async {
        let settings = from_hardware(job.retry(|| bmc.firmware()).await?).bios;
        Ok::<_, Failure>(vec![hex::encode(Sha256::digest(Value::Object(settings).to_string()))])
    };
    let before = checkpoint::remember(context, job, "before", digest()).await?;
    let sent = async {
        system_boot::finish_own(context, job).await?;
        job.retry(|| bmc.change_firmware(FirmwareChange::ResetBios)).await
    };
    checkpoint::once(context, job, "sent", sent).await?;
    universal::reboot(context, job).await?;
    read_back::until_applied(context, job, || async {
        Ok(bmc.is_bios_reset_pending().await?.then(|| "the reset is still pending".to_owned()))
    })
    .await?;
    let node = node_of(context, job)?;
    let has_booted = node.expects_agent() || machine::is_simulated(&node);
    let deadline = Instant::now() + node.spec.apply_timeout()?.min(RESET_TIMEOUT);
    while digest().await? == before {
        if has_booted || Instant::now() >= deadline {
            let cause = "no BIOS setting has changed; they may have been the defaults";
            return read_back::not_verified(context, job, cause).await;
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
