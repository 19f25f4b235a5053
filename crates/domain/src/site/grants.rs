//! The settings that grant something to projects. Each is a list of `PROJECT:VALUE`.

use super::Site;
use super::settings::{Key, PROJECT_SOURCES};
use crate::deployment::DeployInterface;
use crate::firmware::FirmwareStep;
use crate::plan::Step;

/// As a project or as a value, this matches all.
const ANY: &str = "*";

/// The value of `projects.deploy_interfaces` that lets an owner choose its nodes' deploy ramdisk.
pub(crate) const DEPLOY_RAMDISK: &str = "deploy_ramdisk";

/// The values of `projects.hardware`.
pub(crate) const ENROLL: &str = "enroll";
pub(crate) const PORT_ADDRESS: &str = "port_address";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GrantKind {
    Hardware,
    Interface,
    Source,
    Step,
}

impl GrantKind {
    pub(super) fn accepts(self, item: &str) -> bool {
        let Some((project, value)) = item.split_once(':') else { return false };
        let is_name = |text: &str, others: &str| {
            !text.is_empty() && text.chars().all(|it| it.is_alphanumeric() || others.contains(it))
        };
        let is_valid = match self {
            Self::Hardware => [ENROLL, PORT_ADDRESS].contains(&value),
            Self::Interface => value == DEPLOY_RAMDISK || value.parse::<DeployInterface>().is_ok(),
            Self::Source => is_prefix(value),
            Self::Step => {
                let raid = [Step::CreateVolumes, Step::DeleteVolumes].map(|it| it.to_string());
                is_name(value, "_-")
                    || FirmwareStep::is_name(value)
                    || raid.iter().any(|it| it == value)
            }
        };
        (project == ANY || is_name(project, "-_.@")) && (value == ANY || is_valid)
    }

    pub(super) const fn expected(self) -> &'static str {
        match self {
            Self::Hardware => "a list of PROJECT:RIGHT, such as red:enroll,*:port_address",
            Self::Interface => {
                "a list of PROJECT:INTERFACE, such as red:bootc,*:anaconda,red:deploy_ramdisk"
            }
            Self::Source => {
                "a list of PROJECT:PREFIX, such as red:s3://images/red/,*:oci://quay.io/team/, \
                 with http, https, oci, s3 or file URLs that have no query"
            }
            Self::Step => "a list of PROJECT:STEP, such as red:firmware.update,*:my_plugin_step",
        }
    }
}

fn is_prefix(text: &str) -> bool {
    let Some((scheme, rest)) = text.split_once("://") else { return false };
    let has_login = rest.split('/').next().is_some_and(|host| host.contains('@'));
    ["http", "https", "oci", "s3", "file"].contains(&scheme)
        && !rest.is_empty()
        && !has_login
        && !rest.contains(|it: char| it.is_whitespace() || it.is_control() || "?#*".contains(it))
}

impl Site {
    fn granted<'a>(&'a self, key: Key<String>, project: &str) -> impl Iterator<Item = &'a str> {
        let items = self.value(key.name).split(',').filter_map(|item| item.split_once(':'));
        items.filter(move |item| [ANY, project].contains(&item.0)).map(|item| item.1)
    }

    /// Whether the setting grants this value to the project.
    pub(crate) fn grants(&self, key: Key<String>, project: &str, value: &str) -> bool {
        self.granted(key, project).any(|it| it == ANY || it == value)
    }

    /// The URL prefixes that the project may fetch with the site's logins. `*` matches all.
    #[must_use]
    pub fn granted_sources(&self, project: &str) -> Vec<String> {
        self.granted(PROJECT_SOURCES, project).map(str::to_owned).collect()
    }
}
