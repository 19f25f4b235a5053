//! Findings about the publication of events. Pure.

use std::time::Duration;

use bessemer_domain::conductor::PublishTarget;
use bessemer_domain::model::ids::ConductorId;
use bessemer_domain::site::{SLOTS, Service, settings};
use bessemer_wire::quantity;

use super::conductors::{PUBLISHED_WITHIN, behind_for};
use super::finding::{Finding, Subject, listed};
use super::site::ExaminedSite;

/// A shorter backlog is ordinary work.
const BACKLOG_USUAL: Duration = Duration::from_secs(3);

impl ExaminedSite<'_> {
    pub(super) fn events(&self) -> Vec<Finding> {
        let mut subject = Subject("events", Vec::new());
        let online = self.state.conductors().filter(|it| it.online).map(|it| &it.id);
        let (publishers, others): (Vec<_>, Vec<_>) =
            online.partition(|id| self.state.publish_target(id).is_some());
        let url = self.site().value(settings::NATS_URL.name);
        let servers = self.site().servers(Service::Nats).count();
        if url == settings::OFF
            || (url == "hosts" && servers == 0 && self.state.publishers().next().is_none())
        {
            return subject.or_healthy(|| "not published to NATS".to_owned());
        }
        let advice =
            "check that NATS is up, and nats.url in `bessemer cluster settings`; nothing is lost";
        if publishers.is_empty() {
            subject.warn("no online conductor publishes to NATS".to_owned(), advice);
        } else if !others.is_empty() {
            subject
                .warn(format!("{} cannot take over publishing to NATS", listed(&others)), advice);
        }
        if url == "hosts" && self.state.publishers().all(|(_, it)| it == PublishTarget::Site) {
            self.own_servers(&mut subject);
        }
        publishers.iter().for_each(|id| self.progress(&mut subject, id));
        subject.or_healthy(|| format!("published to NATS by {}", listed(&publishers)))
    }

    fn own_servers(&self, subject: &mut Subject) {
        let running = self.running("nats");
        let mut down: Vec<_> = self.site().servers(Service::Nats).map(|(id, _)| id).collect();
        let servers = down.len();
        down.retain(|id| !running.contains(id));
        let is_unobserved = |id: &u64| {
            self.hosts.iter().any(|it| it.id == *id && it.status.is_none())
                && self.cluster.members.iter().any(|it| it.member.id == *id && it.is_there())
        };
        if !down.is_empty() && down.iter().all(is_unobserved) {
            return subject.unknown(format!("host {} does not report on NATS", listed(&down)));
        }
        let hosts = self.site().running_hosts().count();
        let message = format!("NATS runs on {} of {hosts} hosts", running.len());
        let advice = if !self.cluster.has_quorum {
            "after a restart, it starts only once the API services have a quorum".to_owned()
        } else if down.is_empty() {
            "install nats-server on three hosts; upgraded ones need nats.url=hosts".to_owned()
        } else {
            format!("it does not answer on host {}; start, repair or replace that", listed(&down))
        };
        if running.len() * 2 <= servers {
            subject.problem(message, advice);
        } else if running.len() < SLOTS && hosts.max(servers) >= SLOTS {
            subject.warn(message, advice);
        }
    }

    /// A conductor without a backlog has read the stream within the last few seconds.
    fn progress(&self, subject: &mut Subject, id: &ConductorId) {
        let conductor = self.cluster.conductors.iter().find(|it| it.id == id.as_str());
        let Some(condition) = conductor.and_then(|it| it.condition) else {
            return subject.unknown(format!("{id} has not reported whether it publishes"));
        };
        let stalled_for = Duration::from_secs(condition.stalled_seconds);
        if stalled_for > PUBLISHED_WITHIN {
            let time = quantity::duration(stalled_for);
            subject.problem(
                format!("the stream is stalled: it has taken nothing from {id} for {time}"),
                "that conductor's log has the error; the events wait in the site's history",
            );
        } else if behind_for(&condition, self.cluster.now) > Some(BACKLOG_USUAL) {
            subject.unknown(format!("the stream has not confirmed all events of {id} yet"));
        }
    }
}
