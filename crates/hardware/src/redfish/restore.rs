//! Saves a machine's power state, boot override and virtual media, and restores them.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_runtime::chain;
use serde_json::{Map, Value, json};
use tokio::time::{Instant, sleep};

use super::drive::{Drive, Insertion};
use super::resource::Resource;
use super::system::identity;
use super::{Machine, boot, power};
use crate::{BootMode, HardwareError, SystemInfo, unclaimed};

const TARGET: &str = "BootSourceOverrideTarget";
const ENABLED: &str = "BootSourceOverrideEnabled";
const MODE: &str = "BootSourceOverrideMode";

/// Enough for a BMC to restart.
const RETRY_TIME: Duration = Duration::from_secs(180);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Some BMCs show a new override only after a few seconds.
const OVERRIDE_READS: usize = 5;

/// The settings that a boot of the agent changes. A medium's URL may hold a secret.
#[derive(Clone)]
pub struct SavedState {
    /// Whether the machine was running.
    pub is_on: bool,
    boot: Override,
    mode: Option<BootMode>,
    /// The medium in each virtual drive, by path. Its URL is empty if the BMC shows none.
    media: BTreeMap<String, Option<String>>,
    /// The drives whose medium is writable or has a login. An insertion gives it neither.
    special_drives: Vec<String>,
}

#[derive(Clone, Default, PartialEq, Eq)]
struct Override {
    target: String,
    enabled: String,
    /// The properties that qualify the target.
    details: Map<String, Value>,
}

impl Override {
    fn of(resource: &Resource) -> Self {
        let target = resource.label(boot::TARGET);
        let detail = match target.as_str() {
            "UefiTarget" => "UefiTargetBootSourceOverride",
            "UefiBootNext" => "BootNext",
            _ => "",
        };
        let value = resource.body["Boot"].get(detail).filter(|it| it.is_string());
        let details = value.map(|it| (detail.to_owned(), it.clone())).into_iter().collect();
        Self { target, enabled: resource.label(&format!("/Boot/{ENABLED}")), details }
    }

    fn is_active(&self) -> bool {
        !["", "None"].contains(&&*self.target) && !["", "Disabled"].contains(&&*self.enabled)
    }

    /// Equal for two overrides with the same effect.
    fn effect(&self) -> String {
        if self.is_active() { format!("{} ({})", self.target, self.enabled) } else { "none".into() }
    }
}

impl SavedState {
    /// The URLs of the inserted media.
    pub fn media(&self) -> impl Iterator<Item = &str> {
        self.media.values().flatten().map(String::as_str)
    }

    /// The state in words, without URLs.
    #[must_use]
    pub fn describe(&self) -> String {
        let loaded = self.media.iter().filter(|(_, it)| it.is_some());
        let drives: Vec<_> = loaded.map(|(path, _)| drive_name(path)).collect();
        let media = match drives.join(" and ") {
            none if none.is_empty() => "no virtual media".to_owned(),
            drives => format!("a medium in virtual drive {drives}"),
        };
        format!("power {}, boot override {}, {media}", power_name(self.is_on), self.boot.effect())
    }
}

impl std::fmt::Debug for SavedState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.describe())
    }
}

impl Machine {
    /// Reads the state that [`Self::restore`] returns to.
    ///
    /// # Errors
    /// [`HardwareError::Bmc`] if a part of it cannot be read.
    pub async fn save_state(&self) -> Result<SavedState, HardwareError> {
        let system = self.system().await?;
        let mut media = BTreeMap::new();
        let mut special_drives = Vec::new();
        for drive in self.drives(&system).await? {
            if drive.0.body["WriteProtected"] == false || !drive.0.label("/UserName").is_empty() {
                special_drives.push(drive.0.path.clone());
            }
            media.insert(drive.0.path.clone(), medium(&drive)?);
        }
        Ok(SavedState {
            is_on: ![power::OFF, "PoweringOff"].contains(&power::state(&system)?),
            boot: Override::of(&self.override_resource().await?),
            mode: boot::mode(&self.service, &system).await?,
            media,
            special_drives,
        })
    }

    /// Returns to a saved state, reads each part back, and describes those that differ.
    /// `stops_first` is for a machine that may be running something other than it was.
    ///
    /// Each attempt first passes the machine's identity to `is_same`. `on_retry` gets the errors
    /// that are retried. The caller must be the machine's only controller.
    pub async fn restore(
        &self,
        saved: &SavedState,
        stops_first: bool,
        is_same: &dyn Fn(&SystemInfo) -> bool,
        on_retry: &dyn Fn(&str),
    ) -> Vec<String> {
        let mut attempts = Attempts { machine: self, is_same, on_retry, failing_since: None };
        let mut left = Vec::new();
        if stops_first || !saved.is_on {
            let stop = || self.switch(power::SWITCH_OFF, &unclaimed);
            left.extend(attempts.run("the power-off", stop).await.err());
        }
        let media = attempts.run("the virtual media", || self.restore_media(saved)).await;
        left.extend(media.unwrap_or_else(|cause| vec![cause]));
        let is_off = self.system().await.is_ok_and(|it| it.label("/PowerState") == power::OFF);
        let mut wanted = saved.boot.clone();
        // The running system had not used it, and it could start an installer.
        if saved.is_on && (stops_first || is_off) && wanted.is_active() && wanted.enabled == "Once"
        {
            let effect = std::mem::take(&mut wanted).effect();
            left.push(format!("the boot override {effect}: the restart would have used it"));
        }
        let what = format!("the boot override, which was {}", saved.boot.effect());
        left.extend(attempts.run(&what, || self.restore_override(&wanted, saved.mode)).await.err());
        if saved.is_on {
            let start = || self.switch(power::SWITCH_ON, &unclaimed);
            left.extend(attempts.run("the power, which was on", start).await.err());
        }
        left
    }

    async fn override_resource(&self) -> Result<Resource, HardwareError> {
        let system = self.system().await?;
        Ok(boot::settings(&self.service, &system).await?.unwrap_or(system))
    }

    async fn restore_media(&self, saved: &SavedState) -> Result<Vec<String>, HardwareError> {
        let system = self.system().await?;
        let mut drives = self.drives(&system).await?;
        let mut left = Vec::new();
        if saved.media.is_empty() && !drives.is_empty() {
            left.push("remote media, which were disabled in the BMC, stay enabled".to_owned());
        }
        let wanted = |drive: &Drive| saved.media.get(&drive.0.path).cloned().flatten();
        drives.retain(|drive| medium(drive).ok() != Some(wanted(drive)));
        self.detach(&system, self.profile(&system).await?, &drives, &unclaimed).await?;
        for drive in &drives {
            let cause = match wanted(drive) {
                None => continue,
                Some(url) if url.is_empty() => "the BMC had shown no URL for it".to_owned(),
                Some(url) => match drive.insert(&self.service, &url, &unclaimed).await {
                    Ok(Insertion::Done) if saved.special_drives.contains(&drive.0.path) => {
                        "it is inserted again, but write-protected and without a login".to_owned()
                    }
                    Ok(Insertion::Done) => continue,
                    Err(error) if error.is_retryable() => return Err(error),
                    Ok(Insertion::Refused(error)) | Err(error) => chain(&error),
                },
            };
            left.push(format!(
                "the medium in virtual drive {}: {cause}",
                drive_name(&drive.0.path)
            ));
        }
        Ok(left)
    }

    async fn restore_override(
        &self,
        wanted: &Override,
        mode: Option<BootMode>,
    ) -> Result<(), HardwareError> {
        let resource = self.override_resource().await?;
        let mut sent = Ok(());
        if Override::of(&resource) != *wanted {
            let forms = forms(wanted, &resource.body["Boot"][MODE]);
            sent = boot::patch_first(&self.service, &resource, &forms, &unclaimed).await;
        }
        if let Some(mode) = mode {
            // Some BMCs fall back to their default mode whenever a request names none.
            let system = self.system().await?;
            let profile = self.profile(&system).await?;
            Box::pin(boot::set_mode(&self.service, &system, profile, mode, &unclaimed)).await?;
        }
        let mut shown = String::new();
        for _ in 0..OVERRIDE_READS {
            shown = Override::of(&self.override_resource().await?).effect();
            if shown == wanted.effect() && !sent.as_ref().is_err_and(HardwareError::is_retryable) {
                return Ok(());
            }
            std::mem::replace(&mut sent, Ok(()))?;
            sleep(RETRY_PAUSE).await;
        }
        Err(resource.request.failed(format!("the BMC accepted it, but shows {shown}"), false))
    }
}

/// The requests that set an override, the exact one first.
fn forms(wanted: &Override, mode: &Value) -> Vec<Value> {
    let mut forms = Vec::new();
    if !wanted.target.is_empty() && !wanted.enabled.is_empty() {
        let mut exact = Value::Object(wanted.details.clone());
        exact[TARGET] = wanted.target.as_str().into();
        exact[ENABLED] = wanted.enabled.as_str().into();
        forms.push(exact);
    }
    if !wanted.is_active() {
        forms.extend([json!({ENABLED: "Disabled"}), json!({TARGET: "None", ENABLED: "Disabled"})]);
    }
    let and_with_mode = |form: Value| {
        let mut full = form.clone();
        full[MODE] = mode.as_str().unwrap_or("UEFI").into();
        [form, full]
    };
    forms.into_iter().flat_map(and_with_mode).collect()
}

/// Retries the parts of a restoration. A BMC that stays down costs [`RETRY_TIME`] only once.
struct Attempts<'a> {
    machine: &'a Machine,
    is_same: &'a dyn Fn(&SystemInfo) -> bool,
    on_retry: &'a dyn Fn(&str),
    failing_since: Option<Instant>,
}

impl Attempts<'_> {
    async fn run<T, F>(&mut self, what: &str, attempt: impl Fn() -> F) -> Result<T, String>
    where
        F: Future<Output = Result<T, HardwareError>>,
    {
        let mut reported = String::new();
        loop {
            let result = match self.machine.system().await {
                Ok(system) if (self.is_same)(&identity(&system)) => Box::pin(attempt()).await,
                Ok(_) => return Err(format!("{what}: the BMC now reports another machine")),
                Err(error) => Err(error),
            };
            let error = match result {
                Ok(value) => {
                    self.failing_since = None;
                    return Ok(value);
                }
                Err(error) => error,
            };
            let text = format!("{what}: {}", chain(&error));
            if !error.is_retryable()
                || self.failing_since.get_or_insert_with(Instant::now).elapsed() >= RETRY_TIME
            {
                return Err(text);
            }
            if text != reported {
                (self.on_retry)(&text);
                reported = text;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

fn medium(drive: &Drive) -> Result<Option<String>, HardwareError> {
    let url = drive.0.text("/Image")?.unwrap_or_default();
    Ok(drive.is_inserted()?.then(|| url.to_owned()))
}

fn drive_name(path: &str) -> &str {
    path.trim_end_matches('/').rsplit('/').next().unwrap_or(path)
}

const fn power_name(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}
