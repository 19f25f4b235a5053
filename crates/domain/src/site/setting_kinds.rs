//! The kinds of settings, and the values that each accepts.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use strum::VariantArray;

use super::grants::GrantKind;
use super::network_settings::NetworkKind;
use super::settings::{Definition, HELD, OFF, address_range};
use crate::boot::KernelArguments;
use crate::deployment::{DeployInterface, ImageDownloadSource};
use crate::disk::erasure::Level;
use crate::model::Invalid;
use crate::node::HardwareType;

/// The longest value. Every process holds all settings, and each listing has them.
const VALUE_BYTES_MAX: usize = 256 << 10;

#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Boolean,
    Bucket,
    Region,
    Number(u32, u32),
    /// For a setting that is on by default.
    NumberOrOff(u32, u32),
    DeployInterface,
    DeployInterfaces,
    DownloadSource,
    Driver,
    EraseLevel,
    Grants(GrantKind),
    KernelArguments,
    Network(NetworkKind),
    Runbook,
    RunbookList,
    Runbooks,
    Url,
    Urls,
    NatsUrls,
    Range,
    Addresses,
    Text,
    HeldByHosts,
    Roles,
}

impl Definition {
    /// The value as it is stored.
    ///
    /// # Errors
    /// If it is not valid for this setting.
    #[expect(clippy::too_many_lines, reason = "it has one arm for each kind")]
    pub fn parse(&self, given: &str) -> Result<String, Invalid> {
        if given.len() > VALUE_BYTES_MAX {
            return Err(Invalid::new(
                self.key,
                "",
                format!("is longer than {} KiB", VALUE_BYTES_MAX >> 10),
            ));
        }
        let items: Vec<_> = given.split(',').map(str::trim).collect();
        let value = items.join(",");
        let are_urls = |schemes: &[&str]| items.iter().all(|item| is_url(item, schemes));
        let (is_valid, expected) = match self.kind {
            Kind::Network(kind) => (kind.accepts(&value), kind.expected().into()),
            Kind::Grants(kind) => (items.iter().all(|it| kind.accepts(it)), kind.expected().into()),
            Kind::Bucket => (is_bucket(&value), "a URL such as https://HOST/BUCKET/PREFIX".into()),
            Kind::Region => (NetworkKind::Name.accepts(&value), "a name such as eu-west-1".into()),
            Kind::Boolean => (value.parse::<bool>().is_ok(), "true or false".into()),
            Kind::Number(min, max) | Kind::NumberOrOff(min, max) => (
                value.parse().is_ok_and(|number| (min..=max).contains(&number)),
                format!("a whole number from {min} to {max}"),
            ),
            Kind::DeployInterfaces => (
                items.iter().all(|item| item.parse::<DeployInterface>().is_ok()),
                format!("`all` or a list of {}", deploy_interfaces()),
            ),
            Kind::DeployInterface => (
                value.parse().is_ok_and(|it: DeployInterface| it != DeployInterface::Fake),
                "a deploy interface, such as autodetect".into(),
            ),
            Kind::DownloadSource => {
                (value.parse::<ImageDownloadSource>().is_ok(), "local, http or swift".into())
            }
            Kind::Driver => {
                (HardwareType::named(&value).is_some(), "a hardware type, such as redfish".into())
            }
            Kind::EraseLevel => (value.parse::<Level>().is_ok(), "clear or purge".into()),
            Kind::KernelArguments => (
                value.parse::<KernelArguments>().is_ok(),
                "kernel parameters, such as ipa-insecure=1".into(),
            ),
            Kind::Runbook => (is_runbook(&value), "the name or id of a runbook".into()),
            Kind::RunbookList => {
                (items.iter().all(|it| is_runbook(it)), "a list of runbooks' names or ids".into())
            }
            Kind::Runbooks => {
                (are_runbooks(&items), "a list of CLASS:RUNBOOK, with each class once".into())
            }
            Kind::Url => (
                items.len() == 1 && are_urls(&["http", "https"]),
                "a URL such as http://HOST:4317".into(),
            ),
            Kind::Urls => {
                (are_urls(&["http", "https"]), "a list of URLs such as https://HOST:6390".into())
            }
            Kind::NatsUrls => (
                value == OFF || are_urls(&["nats", "tls"]),
                "`hosts`, `off` or a list of URLs such as nats://HOST:4222".into(),
            ),
            Kind::Range => (
                value == "proxy" || address_range(&value).is_some(),
                "`proxy` or a range such as 10.0.7.100,10.0.7.250".into(),
            ),
            Kind::Text => (
                items.iter().all(|it| is_word(it)),
                "text without spaces, or a list with commas".into(),
            ),
            Kind::HeldByHosts => (value == HELD, format!("`{HELD}`, because hosts hold the value")),
            Kind::Roles => (
                items.iter().all(|it| is_role_of_group(it)),
                "a list of GROUP:ROLE, such as admins:admin,staff:reader".into(),
            ),
            Kind::Addresses => (
                items.iter().all(|item| item.parse::<Ipv4Addr>().is_ok()),
                "a list of IPv4 addresses".into(),
            ),
        };
        let takes_off = self.default == OFF || matches!(self.kind, Kind::NumberOrOff(..));
        if is_valid || value == self.default || (takes_off && value == OFF) {
            return Ok(value);
        }
        let or_off = if takes_off { ", or `off`" } else { "" };
        // A URL may hold a password.
        let shown = given.rsplit('@').next().unwrap_or_default();
        let login = if shown == given { "" } else { ", without a login" };
        Err(Invalid::new(self.key, shown, format!("must be {expected}{login}{or_off}")))
    }
}

pub(super) fn is_url(text: &str, schemes: &[&str]) -> bool {
    text.split_once("://").is_some_and(|(scheme, rest)| {
        let host = rest.trim_end_matches('/');
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_.:[]".contains(it);
        let port = host.rsplit(']').next().and_then(|it| it.split_once(':')).map(|(_, port)| port);
        schemes.contains(&scheme)
            && !host.is_empty()
            && host.chars().all(is_plain)
            && port.is_none_or(|port| port.parse::<u16>().is_ok())
    })
}

fn deploy_interfaces() -> String {
    Vec::from_iter(DeployInterface::VARIANTS.iter().map(|it| it.into_str())).join(", ")
}

fn is_bucket(url: &str) -> bool {
    NetworkKind::Url.accepts(url) && url.split('/').nth(3).is_some_and(|it| !it.is_empty())
}

/// A claim or an audience may be a URL, but not one with a login.
fn is_word(text: &str) -> bool {
    let has_login = text.contains("://") && text.contains('@');
    let is_visible = text.chars().all(|it| it.is_ascii_graphic());
    !text.is_empty() && !text.starts_with('-') && is_visible && !has_login
}

fn is_role_of_group(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(group, role)| {
        let is_group = !group.is_empty() && !group.contains(char::is_control);
        is_group && !role.is_empty() && role.chars().all(|it| it.is_ascii_lowercase())
    })
}

fn are_runbooks(items: &[&str]) -> bool {
    let by_class: BTreeMap<_, _> = items.iter().filter_map(|it| it.rsplit_once(':')).collect();
    by_class.len() == items.len()
        && by_class.keys().all(|class| !class.contains("://"))
        && by_class.into_values().all(is_runbook)
}

fn is_runbook(text: &str) -> bool {
    text.parse::<uuid::Uuid>().is_ok()
        || (!text.starts_with('-') && crate::node::Trait::runbook_name(text).is_ok())
}
