//! Baselines: the firmware versions and BIOS settings that a runbook names.
//!
//! A machine's drift compares each of those values with the recorded one, for equality only,
//! because vendors' version strings have no order:
//!
//! - `different` if any recorded value differs;
//! - otherwise `unknown` if any is not recorded, if the reading is stale, or if the runbook leaves
//!   a value open or names none;
//! - otherwise `equal`.

use std::cmp::Reverse;
use std::fmt;

use serde_json::Value;
use strum::IntoStaticStr;

use crate::firmware::values::{FirmwareItem, FirmwareValues, versions_in};
use crate::firmware::{FirmwareStep, is_same_version};
use crate::model::secret::is_bios_password;
use crate::plan::RequestedStep;

/// The result of comparing a machine with a baseline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Drift {
    /// At least one value differs.
    Different,
    /// No value is known to differ, but not all can be compared.
    Unknown,
    /// All values are as the baseline names them.
    Equal,
}

/// Stands for the value of a password, which is never known to be in effect.
const HIDDEN: &str = "******";

impl Drift {
    /// In the order of tables.
    pub const ALL: [Self; 3] = [Self::Equal, Self::Different, Self::Unknown];
}

/// A value that is not known to be as the baseline names it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    /// The component or setting.
    pub item: FirmwareItem,
    /// `None` for an image without a `version`.
    pub wanted: Option<String>,
    /// `None` if no value is recorded.
    pub found: Option<String>,
}

/// The text of a rollout's failure includes this, so it is stored format.
impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.item.name();
        match (&self.wanted, &self.found) {
            (Some(wanted), Some(found)) => write!(f, "{name} is {found}, not {wanted}"),
            (Some(wanted), None) => write!(f, "{name} is unknown, and should be {wanted}"),
            (None, _) => write!(f, "the image for {name} has no `version`"),
        }
    }
}

/// The values that a machine has after a runbook's steps.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Baseline {
    /// `Null` stands for an image without a `version`.
    wanted: Vec<(FirmwareItem, Value)>,
    /// Whether the runbook also changes the password, which no reading makes needless.
    rotates_password: bool,
}

impl Baseline {
    /// A later step overrides an earlier one. Steps with invalid arguments name nothing.
    #[must_use]
    #[expect(clippy::wildcard_enum_match_arm, reason = "other steps leave no recorded value")]
    pub fn of(steps: &[RequestedStep]) -> Self {
        let mut steps: Vec<_> = steps.iter().collect();
        steps.sort_by_key(|step| Reverse(step.priority));
        let mut baseline = Self::default();
        for step in steps {
            let Ok(Some(parsed)) = FirmwareStep::read(step) else { continue };
            match parsed {
                FirmwareStep::ApplyBiosConfiguration(settings) => {
                    for (name, value) in settings {
                        // A password may be sealed, and a BMC does not show it.
                        let value =
                            if is_bios_password(&name, &value) { HIDDEN.into() } else { value };
                        baseline.set(FirmwareItem::Setting(name), value);
                    }
                }
                FirmwareStep::Update(images) => {
                    for image in images {
                        baseline
                            .set(FirmwareItem::Component(image.component), image.version.into());
                    }
                }
                FirmwareStep::SetSecureBoot(on) => {
                    baseline.set(FirmwareItem::SecureBoot, on.into())
                }
                FirmwareStep::ApplyBmcSettings(settings) => {
                    for (name, value) in settings.values() {
                        baseline.set(FirmwareItem::BmcSetting(name), value);
                    }
                }
                FirmwareStep::RotatePassword => baseline.rotates_password = true,
                FirmwareStep::ResetBios => {
                    baseline.wanted.retain(|it| !matches!(it.0, FirmwareItem::Setting(_)));
                }
                _ => {}
            }
        }
        baseline
    }

    fn set(&mut self, item: FirmwareItem, value: Value) {
        self.wanted.retain(|it| !it.0.is(&item));
        self.wanted.push((item, value));
    }

    /// Whether the runbook names no version and no setting.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    /// Whether it has a value for this item.
    #[must_use]
    pub fn names(&self, item: &FirmwareItem) -> bool {
        self.wanted.iter().any(|it| it.0.is(item))
    }

    /// Whether every image has a `version`.
    #[must_use]
    pub fn has_all_versions(&self) -> bool {
        self.wanted.iter().all(|it| !it.1.is_null())
    }

    /// `values` is `None` for a machine whose firmware was never read.
    #[must_use]
    pub fn drift(&self, values: Option<FirmwareValues<'_>>) -> Drift {
        let all = self.wanted.iter().map(|(item, wanted)| compare(item, wanted, values).0);
        let best = if values.is_some_and(|it| it.is_stale) { Drift::Unknown } else { Drift::Equal };
        all.min().unwrap_or(Drift::Unknown).min(best)
    }

    /// Whether the runbook has nothing to do on a machine with these values.
    #[must_use]
    pub fn is_met(&self, values: Option<FirmwareValues<'_>>) -> bool {
        !self.rotates_password && self.drift(values) == Drift::Equal
    }

    /// Whether a value may have to change for which the server is restarted.
    #[must_use]
    pub fn needs_restart(&self, values: Option<FirmwareValues<'_>>) -> bool {
        let is_of_bmc = |item: &FirmwareItem| {
            matches!(item, FirmwareItem::BmcSetting(_))
                || matches!(item, FirmwareItem::Component(name)
                if name.eq_ignore_ascii_case("bmc") || values.is_some_and(|it| it.is_of_bmc(name)))
        };
        let current = values.filter(|it| !it.is_stale);
        let mut others = self.wanted.iter().filter(|it| !is_of_bmc(&it.0));
        others.any(|(item, wanted)| compare(item, wanted, current).0 != Drift::Equal)
    }

    pub(crate) fn different_versions(&self, values: Option<FirmwareValues<'_>>) -> usize {
        let versions = self.wanted.iter().filter(|it| matches!(it.0, FirmwareItem::Component(_)));
        versions
            .filter(|(item, wanted)| compare(item, wanted, values).0 == Drift::Different)
            .count()
    }

    /// The values that are different or unknown, in the runbook's order.
    #[must_use]
    pub fn differences(&self, values: Option<FirmwareValues<'_>>) -> Vec<Difference> {
        let difference = |(item, wanted): &(FirmwareItem, Value)| {
            let (drift, found) = compare(item, wanted, values);
            (drift != Drift::Equal).then(|| Difference {
                item: item.clone(),
                wanted: (!wanted.is_null()).then(|| text(wanted)),
                found: found.map(text),
            })
        };
        self.wanted.iter().filter_map(difference).collect()
    }
}

/// By the same rules with which the steps decide that they have nothing to do.
fn compare<'a>(
    item: &FirmwareItem,
    wanted: &Value,
    values: Option<FirmwareValues<'a>>,
) -> (Drift, Option<&'a Value>) {
    let found = values.and_then(|it| it.get(item));
    let is_equal = match (item, wanted, found) {
        _ if wanted == HIDDEN => return (Drift::Unknown, None),
        (_, Value::Null, _) | (_, _, None) => return (Drift::Unknown, found),
        (FirmwareItem::Component(_), Value::String(wanted), Some(found)) => {
            versions_in(found).all(|it| is_same_version(wanted, it))
        }
        (_, _, Some(found)) => typed_like(found, wanted) == *found,
    };
    (if is_equal { Drift::Equal } else { Drift::Different }, found)
}

fn text(value: &Value) -> String {
    match value {
        Value::Array(items) if items.is_empty() => "none".to_owned(),
        Value::String(_) | Value::Array(_) => Vec::from_iter(versions_in(value)).join(" and "),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

/// A wanted BIOS value in the type of the current one. Ironic's clients send every value as a
/// string, which BMCs refuse for a number or a boolean.
#[must_use]
pub fn typed_like(current: &Value, wanted: &Value) -> Value {
    let converted = match (current, wanted) {
        (Value::Bool(_), Value::String(text)) => {
            text.to_ascii_lowercase().parse::<bool>().ok().map(Value::from)
        }
        (Value::Number(_), Value::String(text)) => text.trim().parse().ok().map(Value::Number),
        (Value::String(_), Value::Number(number)) => Some(number.to_string().into()),
        _ => None,
    };
    converted.unwrap_or_else(|| wanted.clone())
}
