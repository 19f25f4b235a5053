//! Steps that an operator requests (Ironic's `deploy_steps`), and the validation that is possible
//! before an agent has connected.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strum::EnumString;

use super::Step;
use super::step::own_steps;
use crate::deployment::{DeployInterface, DeploymentSpec};
use crate::firmware::FirmwareStep;
use crate::model::Invalid;
use crate::model::json::JsonMap;
use crate::model::secret::unsealed_bytes;

/// Maximum number of steps in one request.
pub const REQUESTED_STEPS_MAX: usize = 64;

/// Maximum size of a step's arguments, as JSON.
pub const STEP_ARGS_BYTES_MAX: usize = 64 * 1024;

/// Maximum length of a step's name.
const NAME_CHARACTERS_MAX: usize = 100;

/// Priorities at which the agent runs: it is booted at 100 and torn down at 40.
pub const AGENT_PRIORITIES: RangeInclusive<u32> = 41..=99;

/// Priorities of clean and service steps.
const PRIORITIES: RangeInclusive<u32> = 1..=99;

/// Default timeout of a plug-in step.
const LIMIT_DEFAULT_SECONDS: u64 = 30 * 60;

/// Maximum timeout that can be requested. Burning in a machine takes days.
pub const STEP_LIMIT_SECONDS_MAX: u64 = 7 * 24 * 60 * 60;

/// Default timeout of a firmware update. Some BMCs need an hour for each component.
const FIRMWARE_LIMIT_DEFAULT_SECONDS: u64 = 2 * 60 * 60;

/// Default timeout of a hold: one day.
const HOLD_LIMIT_DEFAULT_SECONDS: u64 = 24 * 60 * 60;

/// Default timeout of a power change.
const POWER_LIMIT_SECONDS: u64 = 10 * 60;

/// Margin added to the duration of a `wait` to get its timeout.
const WAIT_MARGIN_SECONDS: u64 = 60;

/// Ironic's universal steps: they belong to no interface, and can be in any list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, EnumString)]
#[strum(serialize_all = "snake_case")]
pub enum UniversalStep {
    /// Power on.
    PowerOn,
    /// Power off immediately.
    PowerOff,
    /// Power off, then on.
    Reboot,
    /// Wait for an operator to request `unhold`.
    Hold,
    /// Wait for `seconds`, or for the agent if that argument is absent.
    Wait,
}

impl UniversalStep {
    /// The step with this name, if any.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        name.parse().ok()
    }
}

/// The hardware interfaces that have steps in Ironic.
pub const STEP_INTERFACES: [&str; 8] =
    ["bios", "deploy", "firmware", "management", "network", "power", "raid", "vendor"];

/// Whether a name has the form `interface.step`.
fn is_of_ironic(name: &str) -> bool {
    name.split_once('.').is_some_and(|it| STEP_INTERFACES.contains(&it.0))
}

/// The reason to refuse a step that Bessemer lacks, with the nearest one that it has.
fn unsupported(name: &str) -> String {
    let instead = match name {
        "management.update_firmware" => {
            "use `firmware.update`, with `component` and `url` in each entry of `settings`"
                .to_owned()
        }
        "firmware.cache_firmware_components" => "run `bessemer firmware refresh`".to_owned(),
        _ => format!("the BMC's steps are {}", FirmwareStep::NAMES.join(", ")),
    };
    format!("is not a step that Bessemer supports; {instead}")
}

/// A step that an operator requests: a universal step, a BMC step ([`FirmwareStep`]), a step of an
/// agent's plug-in, or a built-in step of the interface to move or skip.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RequestedStep {
    /// The step's name: bare for the `deploy` interface, otherwise `interface.step`.
    pub step: String,
    /// The step's arguments.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub args: JsonMap,
    /// Higher priorities run first; 0 skips a built-in step.
    pub priority: u32,
    /// The total timeout. The default depends on the step; see [`Self::limit`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit_seconds: Option<u64>,
}

impl RequestedStep {
    /// Whether the step deletes the volumes of a RAID controller, with their data.
    #[must_use]
    pub fn deletes_volumes(&self) -> bool {
        matches!(FirmwareStep::read(self), Ok(Some(FirmwareStep::ApplyRaid(it))) if it.delete_existing)
    }

    /// The step's timeout.
    #[must_use]
    pub fn limit(&self) -> Duration {
        let default = match UniversalStep::named(&self.step) {
            Some(UniversalStep::PowerOn | UniversalStep::PowerOff | UniversalStep::Reboot) => {
                POWER_LIMIT_SECONDS
            }
            Some(UniversalStep::Hold) => HOLD_LIMIT_DEFAULT_SECONDS,
            Some(UniversalStep::Wait) => {
                self.wait_seconds().map_or(LIMIT_DEFAULT_SECONDS, |it| it + WAIT_MARGIN_SECONDS)
            }
            None if self.step == "firmware.update" => FIRMWARE_LIMIT_DEFAULT_SECONDS,
            None => LIMIT_DEFAULT_SECONDS,
        };
        Duration::from_secs(self.limit_seconds.unwrap_or(default))
    }

    /// The step's interface, and its name within that interface.
    #[must_use]
    pub fn by_interface(&self) -> (&str, &str) {
        self.step.split_once('.').unwrap_or(("deploy", &self.step))
    }

    /// The duration of a `wait`; `None` if it waits for the agent.
    #[must_use]
    pub fn wait_seconds(&self) -> Option<u64> {
        let seconds = self.args.get("seconds")?;
        seconds.as_u64().or_else(|| seconds.as_str()?.parse().ok())
    }

    /// Validates the arguments and timeout of a universal step.
    fn check_universal(&self, step: UniversalStep) -> Result<(), Invalid> {
        for (name, value) in &self.args {
            if step != UniversalStep::Wait || name != "seconds" {
                let reason = format!("is not an argument of step `{}`", self.step);
                return Err(Invalid::new(&format!("args.{name}"), &value.to_string(), reason));
            }
            let fits = |seconds: &u64| (1..=STEP_LIMIT_SECONDS_MAX).contains(seconds);
            if self.wait_seconds().filter(fits).is_none() {
                let reason =
                    format!("is not a whole number between 1 and {STEP_LIMIT_SECONDS_MAX}");
                return Err(Invalid::new("args.seconds", &value.to_string(), reason));
            }
        }
        if let (Some(limit), Some(wait)) = (self.limit_seconds, self.wait_seconds())
            && limit <= wait
        {
            let reason = format!("is not above the {wait} s that are to pass");
            return Err(Invalid::new("limit_seconds", &limit.to_string(), reason));
        }
        Ok(())
    }

    /// Validates the name, argument size and timeout of any step.
    fn check_form(&self) -> Result<(), Invalid> {
        let starts_well = self.step.starts_with(|first: char| first.is_ascii_alphabetic());
        let is_name = self.step.chars().all(|it| it.is_ascii_alphanumeric() || "_-".contains(it));
        let is_known = FirmwareStep::is_name(&self.step) || Step::clean_step(&self.step).is_ok();
        if !is_known && is_of_ironic(&self.step) {
            return Err(Invalid::new("step", &self.step, unsupported(&self.step)));
        }
        if !is_known && (!starts_well || !is_name || self.step.len() > NAME_CHARACTERS_MAX) {
            let reason = format!(
                "is not a name of a step: a letter, then letters, digits, `_` or `-`, {NAME_CHARACTERS_MAX} at most"
            );
            return Err(Invalid::new("step", &self.step, reason));
        }
        let bytes = serde_json::to_string(&self.args).map_or(usize::MAX, |it| unsealed_bytes(&it));
        if bytes > STEP_ARGS_BYTES_MAX {
            let reason = format!("are larger than {STEP_ARGS_BYTES_MAX} bytes");
            return Err(Invalid::new("args", &format!("{bytes} bytes"), reason));
        }
        match self.limit_seconds {
            Some(limit) if !(1..=STEP_LIMIT_SECONDS_MAX).contains(&limit) => {
                let reason = format!("is not between 1 and {STEP_LIMIT_SECONDS_MAX}");
                Err(Invalid::new("limit_seconds", &limit.to_string(), reason))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Validates the arguments as far as possible without the agent.
    fn check_args(&self) -> Result<(), Invalid> {
        match UniversalStep::named(&self.step) {
            Some(step) => self.check_universal(step),
            None => FirmwareStep::read(self).map(drop),
        }
    }

    /// Validates the arguments and priority of a step that is not built into the interface.
    fn check_placed(&self, priorities: &RangeInclusive<u32>) -> Result<(), Invalid> {
        self.check_args()?;
        if self.step.contains('.') && Step::clean_step(&self.step).is_ok() {
            let reason =
                "runs only in a cleaning; for controller volumes, use `raid.apply_configuration`";
            return Err(Invalid::new("step", &self.step, reason));
        }
        if priorities.contains(&self.priority) {
            return Ok(());
        }
        let (first, last) = (priorities.start(), priorities.end());
        let reason = format!(
            "must be between {first} and {last} for step `{}`: that is while the agent runs",
            self.step
        );
        Err(Invalid::new("priority", &self.priority.to_string(), reason))
    }

    /// Validates an override of one of the interface's built-in steps.
    fn check_core(&self, step: &Step) -> Result<(), Invalid> {
        if !self.args.is_empty() {
            let reason = format!("are given, but {step} takes none");
            return Err(Invalid::new("args", "", reason));
        }
        if self.limit_seconds.is_some() {
            let reason = format!("is given, but {step} has a limit of its own");
            return Err(Invalid::new("limit_seconds", "", reason));
        }
        match (self.priority, step) {
            (0, step) if step.is_movable() || *step == Step::BootInstance => Ok(()),
            (priority, step) if step.is_movable() && AGENT_PRIORITIES.contains(&priority) => Ok(()),
            (priority, step) if step.is_movable() => {
                let reason = format!(
                    "must be 0, which leaves {step} out, or between {} and {}: while the agent runs",
                    AGENT_PRIORITIES.start(),
                    AGENT_PRIORITIES.end()
                );
                Err(Invalid::new("priority", &priority.to_string(), reason))
            }
            (priority, Step::BootInstance) => {
                let reason = format!("must be 0, which leaves {step} out: it cannot be moved");
                Err(Invalid::new("priority", &priority.to_string(), reason))
            }
            (_, other) => {
                let reason = format!("is {other}, which can be neither moved nor left out");
                Err(Invalid::new("step", &self.step, reason))
            }
        }
    }
}

/// How the operator's steps combine with the interface's built-in steps.
impl DeploymentSpec {
    /// The override of a built-in step, if any.
    pub(crate) fn request_for(&self, step: &Step) -> Option<&RequestedStep> {
        self.deploy_steps.iter().find(|it| it.step == step.name())
    }

    /// The requested steps that are not built into the interface, such as universal and plug-in
    /// steps.
    pub(crate) fn added_steps<'a>(
        &'a self,
        own: &'a [Step],
    ) -> impl Iterator<Item = &'a RequestedStep> {
        self.deploy_steps.iter().filter(|it| !own.iter().any(|step| it.step == step.name()))
    }

    /// Validates the operator's steps as far as possible without the agent.
    ///
    /// # Errors
    /// [`Invalid`] with the field's path, relative to the request.
    pub(crate) fn check_steps(&self, interface: DeployInterface) -> Result<(), Invalid> {
        if !interface.runs_agent() && !self.deploy_steps.is_empty() {
            let reason =
                format!("are given, but no agent runs with deploy_interface `{interface}`");
            let count = self.deploy_steps.len().to_string();
            return Err(Invalid::new("deploy_steps", &count, reason));
        }
        let own = own_steps(interface);
        check_list("deploy_steps", &self.deploy_steps, |step| {
            match own.iter().find(|own| step.step == own.name()) {
                Some(own) => step.check_core(own),
                None => step.check_placed(&AGENT_PRIORITIES),
            }
        })
    }

    /// Whether the agent's own steps write the disk: the interface is `custom-agent`, and the
    /// request names no plug-in step.
    #[must_use]
    pub fn runs_agent_steps(&self) -> bool {
        let interface = self.detected_interface();
        let is_plugin = |step: &RequestedStep| {
            UniversalStep::named(&step.step).is_none() && !FirmwareStep::is_name(&step.step)
        };
        interface == DeployInterface::CustomAgent
            && !self.added_steps(own_steps(interface)).any(is_plugin)
    }
}

/// Checks the steps that an agent adds to a deployment.
pub(crate) fn check_agent_steps(steps: &[RequestedStep]) -> Result<(), Invalid> {
    check_list("agent_steps", steps, |step| step.check_placed(&AGENT_PRIORITIES))
}

/// Checks the steps requested in addition to the built-in clean steps. They run between the erasure
/// of disk metadata (priority 99) and the end of cleaning.
///
/// # Errors
/// [`Invalid`] with the field's path, relative to the request.
pub fn check_clean_steps(field: &str, steps: &[RequestedStep]) -> Result<(), Invalid> {
    check_list(field, steps, |step| match Step::clean_step(&step.step) {
        Ok(_) => Err(Invalid::new("step", &step.step, "is built in, and takes no arguments")),
        Err(_) => step.check_placed(&PRIORITIES),
    })
}

/// Checks the steps of a service request.
///
/// # Errors
/// [`Invalid`] with the field's path, relative to the request.
pub fn check_service_steps(field: &str, steps: &[RequestedStep]) -> Result<(), Invalid> {
    if steps.is_empty() {
        return Err(Invalid::new(field, "", "is required: at least one step"));
    }
    check_list(field, steps, |step| step.check_placed(&PRIORITIES))
}

/// Checks the steps of a template or runbook as far as possible without knowing how it will be
/// used. A runbook may also contain clean steps.
///
/// # Errors
/// [`Invalid`] with the field's path, relative to the request.
pub(crate) fn check_template_steps(
    field: &str,
    steps: &[RequestedStep],
    is_runbook: bool,
) -> Result<(), Invalid> {
    check_list(field, steps, |step| {
        let is_own = Step::clean_step(&step.step).is_ok();
        let is_universal = UniversalStep::named(&step.step).is_some();
        if is_runbook && !is_own && !is_universal {
            return step.check_placed(&PRIORITIES);
        }
        step.check_args()
    })
}

fn check_list(
    field: &str,
    steps: &[RequestedStep],
    check: impl Fn(&RequestedStep) -> Result<(), Invalid>,
) -> Result<(), Invalid> {
    if steps.len() > REQUESTED_STEPS_MAX {
        let reason = format!("are more than {REQUESTED_STEPS_MAX}");
        return Err(Invalid::new(field, &steps.len().to_string(), reason));
    }
    for (place, step) in steps.iter().enumerate() {
        let here = format!("{field}[{place}]");
        step.check_form().and_then(|()| check(step)).map_err(|invalid| invalid.under(&here))?;
        // Universal steps, such as `reboot` and `hold`, may repeat. So may images and settings,
        // which vendors often require in stages.
        let may_repeat = UniversalStep::named(&step.step).is_some()
            || ["firmware.update", "bios.apply_configuration"].contains(&step.step.as_str());
        if !may_repeat && steps.iter().take(place).any(|before| before.step == step.step) {
            let invalid = Invalid::new("step", &step.step, "is there twice");
            return Err(invalid.under(&here));
        }
    }
    Ok(())
}
