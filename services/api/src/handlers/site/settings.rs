//! The settings that hold for the whole site.

use std::collections::BTreeMap;
use std::str::FromStr;

use bessemer_domain::deployment::ImageDownloadSource;
use bessemer_domain::site::settings::{self, Definition, Key};
use bessemer_domain::site::{Origin, Site, SiteCommand};
use bessemer_domain::{CommandBody, Invalid, RequestError, State};
use bessemer_proto::{message, v1};
use futures::future::try_join_all;

use super::outside;
use crate::config::Timing;
use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::upstream::hosts;

/// The prefixes of the settings that only host managers carry out.
const OF_HOSTS: [&str; 3] = ["network_boot.", "backup.", settings::NATS_LIMIT.name];

/// One member's file must not make the others delete events, enroll machines or send traces.
const LOCAL_KEYS: [&str; 3] =
    [settings::EVENT_RETENTION.name, settings::DISCOVERY_DRIVER.name, settings::OTLP_ENDPOINT.name];

impl Api {
    /// The value of a setting for this member; `None` if it is off.
    pub(crate) fn setting<T: FromStr>(&self, key: Key<T>) -> Option<T> {
        self.site().configuration(&self.file_settings).get(key)
    }

    pub(crate) fn download_source(&self) -> ImageDownloadSource {
        self.setting(settings::DOWNLOAD_SOURCE).unwrap_or_default()
    }

    pub(crate) fn lease_milliseconds(&self) -> u32 {
        self.setting(settings::CONDUCTOR_LEASE).unwrap_or(self.config.conductor_lease_milliseconds)
    }

    pub(crate) async fn get_site_settings(
        &self,
        _requester: &Requester,
        _request: v1::GetSiteSettingsRequest,
    ) -> Result<v1::SiteSettings, RequestError> {
        Ok(self.settings_message(&self.state(Freshness::Latest).await?))
    }

    pub(crate) async fn update_site_settings(
        &self,
        requester: &Requester,
        mut request: v1::UpdateSiteSettingsRequest,
    ) -> Result<v1::SiteSettings, RequestError> {
        let mut secrets = outside::take_secrets(&mut request);
        let (caller, request) = requester.identify("update_site_settings", request)?;
        let values = parse(request)?;
        let before = self.latest_site().await?;
        let mut after = Site::clone(&before);
        after.set(values.clone());
        self.check_settings(&after, &values)?;
        self.check_outside(&before, &after, &secrets)?;
        self.check_sealing(
            values.get(settings::SEAL_CONFIG_DRIVES.name).and_then(Option::as_deref),
        )?;
        if let Some(Some(range)) = values.get(settings::BOOT_RANGE.name)
            && range != settings::OFF
        {
            self.check_served(range).await?;
        }
        secrets.retain(|it, value| !value.is_empty() || before.rotations.contains_key(it));
        try_join_all(secrets.into_iter().map(|(it, value)| self.rotate(&caller, it, value)))
            .await?;
        // A value that is unset gives way to the file's at once, and not to the default first.
        let uncovers_file =
            values.iter().any(|(key, it)| it.is_none() && self.file_settings.contains_key(key));
        let mut changes = vec![SiteCommand::Set { values }];
        changes.extend(uncovers_file.then(|| self.report_of_settings()));
        self.submit(caller, CommandBody::ChangeSite { changes }).await?;
        self.refresh_access();
        Ok(self.settings_message(&self.ledger.state()))
    }

    /// The command that records the settings of this member's file.
    pub(crate) fn report_of_settings(&self) -> SiteCommand {
        let mut values = self.file_settings.clone();
        values.retain(|key, _| !LOCAL_KEYS.contains(&key.as_str()));
        SiteCommand::ReportSettings {
            member: self.config.member_id,
            values,
            members: self.member_ids(),
        }
    }

    /// A mistyped range must not stop DHCP on all hosts.
    async fn check_served(&self, range: &str) -> Result<(), Invalid> {
        let change = message!(v1::CheckChangeRequest { boot_range: range.to_owned() });
        let objections = hosts::objections(&self.transport, &self.site(), change).await.into_iter();
        let reasons: Option<Vec<_>> =
            objections.map(|(id, it)| Some(format!("host {id}: {}", it?.message()))).collect();
        reasons.map_or(Ok(()), |reasons| {
            Err(Invalid::new(
                settings::BOOT_RANGE.name,
                range,
                format!("can be served by no host ({})", reasons.join("; ")),
            ))
        })
    }

    fn check_settings(
        &self,
        site: &Site,
        values: &BTreeMap<String, Option<String>>,
    ) -> Result<(), Invalid> {
        for (key, value) in values {
            site.check_prerequisites(key)?;
            let value = value.as_deref().unwrap_or_default();
            if site.hosts.is_empty()
                && !value.is_empty()
                && OF_HOSTS.iter().any(|it| key.starts_with(it))
            {
                return Err(Invalid::new(
                    key,
                    value,
                    "applies only to hosts that `bessemer init` has set up",
                ));
            }
            let is_one_of = |names: &[&str]| names.contains(&key.as_str());
            if is_one_of(&[settings::HEARTBEAT.name, settings::ELECTION_TIMEOUT.name]) {
                Timing::of(site, &self.file_settings).check()?;
            } else if is_one_of(&[
                settings::BOOT_RANGE.name,
                settings::BOOT_ROUTER.name,
                settings::BOOT_DNS.name,
            ]) {
                site.check_network_boot()?;
            } else if key == settings::NATS_REPLICAS.name
                && !value.is_empty()
                && !site.has_external_nats()
            {
                return Err(Invalid::new(key, value, "needs external servers in nats.url"));
            } else if key == settings::NATS_LIMIT.name
                && site.setting(settings::NATS_LIMIT).is_some()
                && site.has_external_nats()
            {
                return Err(Invalid::new(key, value, "applies only to the hosts' own servers"));
            } else if key == settings::IMAGE_CACHES.name {
                for url in value.split_terminator(',') {
                    self.transport.endpoint(url).map_err(|it| Invalid::new(key, url, it.reason))?;
                }
            }
        }
        Ok(())
    }

    fn settings_message(&self, state: &State) -> v1::SiteSettings {
        let values = settings::ALL.iter().map(|it| self.describe_setting(state, it)).collect();
        message!(v1::SiteSettings { automated_clean: Some(state.automated_clean()), values })
    }

    fn describe_setting(&self, state: &State, definition: &Definition) -> v1::SiteSetting {
        let key = definition.key;
        let policy = state.cleaning_policy();
        let for_all = [
            (settings::ERASE_PRIORITY.name, policy.erase_devices_priority.map(|it| it.to_string())),
            (
                settings::METADATA_PRIORITY.name,
                policy.erase_devices_metadata_priority.map(|it| it.to_string()),
            ),
            (settings::AUTOMATED_CLEAN.name, (!state.automated_clean()).then(|| false.to_string())),
        ]
        .into_iter()
        .find_map(|(name, value)| value.filter(|_| name == key));
        let no_file = BTreeMap::new();
        let (value, origin) = match state.site().configuration(&self.file_settings).entry(key) {
            // Cleaning is the same on all members, so this one's file has no say of its own.
            (_, Origin::OwnFile | Origin::Default) if let Some(value) = &for_all => {
                match state.site().configuration(&no_file).entry(key) {
                    (_, Origin::Default) => (value.as_str(), Origin::EarlierFile),
                    recorded => recorded,
                }
            }
            entry => entry,
        };
        let online = state.conductors().filter(|conductor| conductor.online);
        let mut of_conductors =
            online.filter_map(|it| Some((&it.id, it.registration.settings.get(key)?)));
        let of_conductor = of_conductors.next().filter(|_| origin == Origin::Default);
        let value = of_conductor.map_or(value, |(_, value)| value);
        let source = match origin {
            _ if let Some((id, _)) = of_conductor => format!("file of conductor {id}"),
            Origin::Command => "command".to_owned(),
            Origin::OwnFile => format!("file of member {}", self.config.member_id),
            Origin::FileOf(member) => format!("file of member {member}"),
            Origin::EarlierFile => "earlier file".to_owned(),
            Origin::Default => "default".to_owned(),
        };
        message!(v1::SiteSetting {
            key: key.to_owned(),
            value: value.to_owned(),
            source,
            description: definition.description.to_owned(),
        })
    }
}

fn parse(
    request: v1::UpdateSiteSettingsRequest,
) -> Result<BTreeMap<String, Option<String>>, Invalid> {
    let clean = request.settings.and_then(|it| it.automated_clean);
    let clean = clean.map(|it| (settings::AUTOMATED_CLEAN.name.to_owned(), it.to_string()));
    let set = request.set.into_iter().chain(clean).map(|(key, value)| (key, Some(value)));
    let mut values = BTreeMap::new();
    for (key, value) in set.chain(request.unset.into_iter().map(|key| (key, None))) {
        let definition = settings::definition(&key)?;
        if values.insert(key, value.map(|it| definition.parse(&it)).transpose()?).is_some() {
            return Err(Invalid::new(definition.key, "", "is given twice"));
        }
    }
    Ok(values)
}
