//! A machine's firmware versions and settings, as its BMC reports them, and the steps that change them.
//!
//! A [`baseline`] is the versions and settings that a runbook names. A node's drift is the difference
//! between its baseline and its last reading. The state keeps equal readings of many machines once.

pub mod baseline;
mod bmc_settings;
pub(crate) mod decide;
pub(crate) mod fold;
pub mod queries;
mod rules;
pub mod values;

use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::bmc_settings::BmcSettings;
use crate::deployment::ImageInput;
use crate::deployment::image::parse_checksum;
use crate::disk::ApplyRaid;
use crate::model::Invalid;
use crate::model::json::JsonMap;
use crate::plan::{RequestedStep, Step};

/// Maximum number of settings or components in one step.
const SETTINGS_MAX: usize = 500;

/// Maximum length of a setting's or component's name.
const NAME_CHARACTERS_MAX: usize = 255;

/// A machine's firmware.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Firmware {
    /// BIOS settings by name. Values are strings, numbers or booleans.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub bios: JsonMap,
    /// Whether Secure Boot is enabled; `None` if the BMC does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secure_boot: Option<bool>,
    /// The firmware components.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub components: Vec<FirmwareComponent>,
    /// The type and limits of each BIOS setting, with Ironic's keys.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub bios_registry: JsonMap,
    /// The BMC's own settings.
    #[serde(default, skip_serializing_if = "crate::model::json::is_default")]
    pub bmc_settings: BmcSettings,
}

/// The instances of a firmware component that have one version.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FirmwareComponent {
    /// Its kind or its slot. It is listed again for instances with another version.
    pub name: String,
    /// The version, in the vendor's format.
    pub version: String,
    /// The places of the instances. Each selects one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slots: Vec<String>,
    /// The names under which releases up to 0.4.0 listed the instances, for stored runbooks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_names: Vec<String>,
    /// Whether it is the BMC's own firmware, whose update needs no restart of the server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_bmc: bool,
}

/// An image for a firmware component.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirmwareImage {
    /// The component's name or slot. With `bios` and `bmc`, the image itself determines the
    /// target.
    pub component: String,
    /// The URL from which the BMC downloads the image.
    pub url: String,
    /// Seconds to wait after the update before doing anything else.
    pub wait: u32,
    /// The version that the component has after the update.
    pub version: Option<String>,
    /// The digest of the file, or the URL of a checksum file.
    pub checksum: Option<String>,
}

impl FirmwareImage {
    /// Whether it has a `version`, and that matches the reported one.
    #[must_use]
    pub fn has_version(&self, reported: &str) -> bool {
        self.version.as_deref().is_some_and(|version| is_same_version(version, reported))
    }
}

/// A dotted number also matches one word of a longer text, as `2.34` does in
/// `U46 v2.34 (03/11/2025)`.
pub(crate) fn is_same_version(version: &str, reported: &str) -> bool {
    let is_same = |text: &str| {
        text.trim_start_matches(['v', 'V'])
            .eq_ignore_ascii_case(version.trim_start_matches(['v', 'V']))
    };
    is_same(reported.trim()) || (version.contains('.') && reported.split_whitespace().any(is_same))
}

/// The optional values are checked afterwards, so that an error can name them.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct GivenImage {
    component: String,
    url: String,
    #[serde(default)]
    wait: Value,
    #[serde(default)]
    version: Value,
    #[serde(default)]
    checksum: Value,
}

/// A step that the BMC performs without an agent on the machine, from Ironic's `bios`, `firmware`
/// and `management` interfaces.
#[derive(Debug, Clone, PartialEq)]
pub enum FirmwareStep {
    /// Applies these BIOS settings.
    ApplyBiosConfiguration(JsonMap),
    /// Restores the factory BIOS settings.
    ResetBios,
    /// Installs these firmware images, in order.
    Update(Vec<FirmwareImage>),
    /// Enables or disables Secure Boot.
    SetSecureBoot(bool),
    /// Creates RAID volumes.
    ApplyRaid(ApplyRaid),
    /// Restarts the BMC, clears a Dell BMC's job queue, or does both in that order.
    ResetBmc {
        /// Whether the BMC is restarted.
        restart: bool,
        /// Whether the jobs are deleted.
        clear_jobs: bool,
    },
    /// Gives the BMC's account a new password.
    RotatePassword,
    /// Changes these of the BMC's own settings.
    ApplyBmcSettings(BmcSettings),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings<T> {
    settings: Vec<T>,
    /// Ironic's option for what is always done here.
    #[serde(default, rename = "allow_grouping_reboots")]
    _groups: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BiosSetting {
    name: String,
    value: Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Switch {
    enabled: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NoArgs {}

impl FirmwareStep {
    /// The steps, as `interface.step`.
    pub const NAMES: [&'static str; 10] = [
        "bios.apply_configuration",
        "bios.factory_reset",
        "firmware.update",
        "management.set_secure_boot",
        "management.clear_job_queue",
        "management.known_good_state",
        "management.reset_idrac",
        "management.rotate_password",
        "management.apply_settings",
        "raid.apply_configuration",
    ];

    /// Whether `name`, in the form `interface.step`, is a firmware step.
    #[must_use]
    pub fn is_name(name: &str) -> bool {
        Self::NAMES.contains(&name)
    }

    /// Parses a requested step; `None` if it is not a firmware step.
    ///
    /// # Errors
    /// [`Invalid`] for `args`, describing the problem.
    pub fn read(step: &RequestedStep) -> Result<Option<Self>, Invalid> {
        Ok(Some(match step.step.as_str() {
            "bios.apply_configuration" => Self::ApplyBiosConfiguration(bios_settings(step)?),
            "bios.factory_reset" => {
                let NoArgs {} = args(step)?;
                Self::ResetBios
            }
            "firmware.update" => Self::Update(images(step)?),
            "management.rotate_password" => {
                let NoArgs {} = args(step)?;
                Self::RotatePassword
            }
            "management.apply_settings" => {
                Self::ApplyBmcSettings(args::<BmcSettings>(step)?.checked()?)
            }
            "management.set_secure_boot" => Self::SetSecureBoot(args::<Switch>(step)?.enabled),
            "raid.apply_configuration" => {
                let apply: ApplyRaid = args(step)?;
                apply.volumes().map_err(|reason| Invalid::new("args.raid_config", "…", reason))?;
                Self::ApplyRaid(apply)
            }
            name @ ("management.clear_job_queue"
            | "management.known_good_state"
            | "management.reset_idrac") => {
                let NoArgs {} = args(step)?;
                Self::ResetBmc {
                    restart: name != "management.clear_job_queue",
                    clear_jobs: name != "management.reset_idrac",
                }
            }
            _ => return Ok(None),
        }))
    }
}

impl FirmwareStep {
    /// Whether it can share its restart with such a step beside it.
    #[must_use]
    pub const fn shares_restart(&self) -> bool {
        matches!(self, Self::ApplyBiosConfiguration(_) | Self::Update(_) | Self::SetSecureBoot(_))
    }

    /// Whether it changes only the BMC, so that the machine goes on as it is.
    #[must_use]
    pub const fn leaves_machine(&self) -> bool {
        matches!(self, Self::RotatePassword | Self::ApplyBmcSettings(_))
    }
}

impl Step {
    /// The step of the BMC that this is, if its arguments are valid.
    #[must_use]
    pub fn of_bmc(&self) -> Option<FirmwareStep> {
        FirmwareStep::read(self.asked()?).ok()?
    }

    /// Whether it [leaves the machine](FirmwareStep::leaves_machine) as it is.
    pub(crate) fn is_only_for_bmc(&self) -> bool {
        self.of_bmc().is_some_and(|step| step.leaves_machine())
    }

    /// Whether it changes the BMC's password, at least if the BMC demands that.
    #[must_use]
    pub fn may_change_password(&self) -> bool {
        *self == Self::VerifyPower || self.of_bmc() == Some(FirmwareStep::RotatePassword)
    }
}

impl fmt::Display for FirmwareImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} from {}", self.component, self.url)
    }
}

fn args<T: DeserializeOwned>(step: &RequestedStep) -> Result<T, Invalid> {
    serde_json::from_value(Value::Object(step.args.clone())).map_err(|error| {
        Invalid::new("args", "", format!("are not those of step `{}`: {error}", step.step))
    })
}

/// Parses `args.settings`, which must have 1 to `SETTINGS_MAX` entries.
fn settings<T: DeserializeOwned>(step: &RequestedStep) -> Result<Vec<T>, Invalid> {
    let Settings { settings, .. } = args::<Settings<T>>(step)?;
    if (1..=SETTINGS_MAX).contains(&settings.len()) {
        return Ok(settings);
    }
    let reason = format!("are none, or more than {SETTINGS_MAX}");
    Err(Invalid::new("args.settings", &settings.len().to_string(), reason))
}

fn bios_settings(step: &RequestedStep) -> Result<JsonMap, Invalid> {
    let mut by_name = JsonMap::new();
    for (place, BiosSetting { name, value }) in settings(step)?.into_iter().enumerate() {
        let refuse = |field: &str, value: &str, reason: &str| {
            Err(Invalid::new(&format!("args.settings[{place}].{field}"), value, reason))
        };
        if name.is_empty() || name.len() > NAME_CHARACTERS_MAX {
            return refuse("name", &name, "is not a valid BIOS setting name");
        }
        if name.to_ascii_lowercase().contains("password") {
            return refuse("name", &name, "is a secret, and steps are kept in history for ever");
        }
        if !(value.is_string() || value.is_number() || value.is_boolean()) {
            return refuse(
                "value",
                &value.to_string(),
                "is neither text, number nor true or false",
            );
        }
        if by_name.insert(name.clone(), value).is_some() {
            return refuse("name", &name, "is there twice");
        }
    }
    Ok(by_name)
}

fn images(step: &RequestedStep) -> Result<Vec<FirmwareImage>, Invalid> {
    let read =
        |(place, given)| image(given).map_err(|it| it.under(&format!("args.settings[{place}]")));
    settings(step)?.into_iter().enumerate().map(read).collect()
}

fn image(given: GivenImage) -> Result<FirmwareImage, Invalid> {
    let GivenImage { component, url, wait, version, checksum } = given;
    let text = |field: &str, value: Value| {
        let text = value.as_str().map(str::trim).filter(|it| !it.is_empty());
        if text.is_none() && !value.is_null() {
            let reason = "must be non-empty text; put a number in quotes";
            return Err(Invalid::new(field, &value.to_string(), reason));
        }
        Ok(text.map(str::to_owned))
    };
    let (version, checksum) = (text("version", version)?, text("checksum", checksum)?);
    let input =
        ImageInput { checksum: checksum.as_deref().unwrap_or_default(), ..Default::default() };
    parse_checksum(&input)?;
    let seconds = match &wait {
        Value::Null => Some(0),
        Value::String(text) => text.trim().parse().ok(),
        Value::Number(number) => number.as_u64().and_then(|it| it.try_into().ok()),
        Value::Bool(_) | Value::Array(_) | Value::Object(_) => None,
    };
    let Some(seconds) = seconds else {
        return Err(Invalid::new("wait", &wait.to_string(), "is not a whole number of seconds"));
    };
    if component.is_empty() || component.len() > NAME_CHARACTERS_MAX {
        return Err(Invalid::new("component", &component, "is not a valid component name"));
    }
    let Some(rest) = ["http://", "https://"].iter().find_map(|it| url.strip_prefix(it)) else {
        return Err(Invalid::new("url", &url, "does not begin with http:// or https://"));
    };
    if rest.split('/').next().is_some_and(|host| host.contains('@')) {
        let reason = "contains a password, which would be kept in history";
        return Err(Invalid::new("url", "******", reason));
    }
    Ok(FirmwareImage { component, url, wait: seconds, version, checksum })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(step: &str, args: Value) -> Result<Option<FirmwareStep>, Invalid> {
        let args = args.as_object().unwrap().clone();
        let step = RequestedStep { step: step.to_owned(), args, priority: 50, limit_seconds: None };
        FirmwareStep::read(&step)
    }

    #[test]
    fn read_accepts_ironic_documented_args() {
        let settings = json!({"settings": [{"name": "ProcTurboMode", "value": "Disabled"}]});
        let expected = json!({"ProcTurboMode": "Disabled"}).as_object().unwrap().clone();
        assert_eq!(
            read("bios.apply_configuration", settings).unwrap(),
            Some(FirmwareStep::ApplyBiosConfiguration(expected))
        );
        let images = json!({"settings": [
            {"component": "bmc", "url": "https://mirror/bmc.bin", "wait": 300},
            {"component": "bios", "url": "http://mirror/bios.bin"},
        ]});
        let Some(FirmwareStep::Update(images)) = read("firmware.update", images).unwrap() else {
            panic!("expected a firmware update");
        };
        assert_eq!((images[0].wait, images[1].wait), (300, 0));
        assert_eq!(read("bios.factory_reset", json!({})).unwrap(), Some(FirmwareStep::ResetBios));
        assert_eq!(read("flash", json!({})).unwrap(), None);
        assert!(FirmwareStep::NAMES.iter().all(|name| FirmwareStep::is_name(name)));
    }

    #[test]
    fn a_version_matches_whole_words_only() {
        let cases = [
            ("2.34", "U46 v2.34 (03/11/2025)", true),
            ("AFE120G", "afe120g", true),
            ("2.3", "U46 v2.34 (03/11/2025)", false),
            ("1.2", "1.2.1", false),
            ("5", "iLO 5 v2.18", false),
        ];
        for (version, reported, is_met) in cases {
            assert_eq!(is_same_version(version, reported), is_met, "{version} in {reported}");
        }
    }

    #[test]
    fn wait_may_be_quoted_or_null() {
        let wait = |wait: Value| {
            let image = json!({"component": "bmc", "url": "http://a/b", "wait": wait});
            match read("firmware.update", json!({"settings": [image]})) {
                Ok(Some(FirmwareStep::Update(images))) => Ok(images[0].wait),
                other => Err(other.unwrap_err().field),
            }
        };
        assert_eq!([wait("30".into()), wait(Value::Null)], [Ok(30), Ok(0)]);
        assert_eq!(wait("soon".into()), Err("args.settings[0].wait".to_owned()));
    }

    #[test]
    fn read_names_invalid_field() {
        let bios = |setting: Value| ("bios.apply_configuration", json!({"settings": [setting]}));
        let image = |url: &str| {
            ("firmware.update", json!({"settings": [{"component": "bios", "url": url}]}))
        };
        let cases = [
            (("bios.apply_configuration", json!({})), "args", "missing field `settings`"),
            (("bios.apply_configuration", json!({"settings": []})), "args.settings", "are none"),
            (("bios.factory_reset", json!({"a": 1})), "args", "unknown field `a`"),
            (("management.set_secure_boot", json!({"enabled": "x"})), "args", "a boolean"),
            (bios(json!({"name": "", "value": 1})), "args.settings[0].name", "is not a valid"),
            (bios(json!({"name": "A", "value": []})), "args.settings[0].value", "is neither"),
            (bios(json!({"name": "SysPassword", "value": "x"})), "args.settings[0].name", "secret"),
            (image("ftp://a/b"), "args.settings[0].url", "does not begin with"),
            (image("http://me:hunter2@a/b"), "args.settings[0].url", "contains a password"),
        ];
        for ((step, args), field, reason) in cases {
            let refused = read(step, args).unwrap_err();
            assert_eq!(refused.field, field);
            assert!(refused.to_string().contains(reason), "{refused}");
            assert!(!refused.to_string().contains("hunter2"));
        }
    }
}
