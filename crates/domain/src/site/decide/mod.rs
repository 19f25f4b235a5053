//! Changes of the site.

pub(crate) mod cluster;
pub(crate) mod reboot;

use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::Timestamp;
use crate::network::rules::check_site_vlan;
use crate::site::settings::{AUTOMATED_CLEAN, ERASE_PRIORITY, METADATA_PRIORITY};
use crate::site::{Site, SiteCommand};

pub(crate) fn decide(state: &State, commands: &[SiteCommand], now: Timestamp) -> Decision {
    let mut site = Site::clone(&state.site);
    let mut commanded = Vec::new();
    for command in commands {
        site.execute(command.clone(), now)?;
        if let SiteCommand::Set { values } = command {
            commanded.extend(values.keys().map(String::as_str));
        }
    }
    commanded.iter().try_for_each(|key| check_site_vlan(&site, key))?;
    let drains = self::reboot::drains(state, &mut site)?;
    let changes = state.site.changes_to(&site).into_iter();
    let events = changes.map(|change| Event::SiteChanged { change: Box::new(change) });
    let events = events.chain(policy_events(state, &site, &commanded));
    Ok(events.map(|event| (Subject::Cluster, event)).chain(drains).collect())
}

/// The events for the settings that `decide` reads. `commanded` may have been reset.
fn policy_events(state: &State, site: &Site, commanded: &[&str]) -> Vec<Event> {
    let is_changed =
        |key| commanded.contains(&key) || site.settings.get(key) != state.site.settings.get(key);
    let mut policy = state.cleaning;
    for (key, priority) in [
        (ERASE_PRIORITY.name, &mut policy.erase_devices_priority),
        (METADATA_PRIORITY.name, &mut policy.erase_devices_metadata_priority),
    ] {
        if is_changed(key) {
            *priority = site.settings.get(key).and_then(|it| it.value.parse().ok());
        }
    }
    let mut events =
        Vec::from_iter((policy != state.cleaning).then_some(Event::CleaningConfigured { policy }));
    let enabled = site.setting(AUTOMATED_CLEAN) != Some(false);
    if is_changed(AUTOMATED_CLEAN.name) && enabled != state.automated_clean() {
        events.push(Event::AutomatedCleanSet { enabled });
    }
    events
}
