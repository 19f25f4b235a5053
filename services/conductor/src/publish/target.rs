//! Chooses the NATS servers from the site's settings and the conductor's own file.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use bessemer_domain::State;
use bessemer_domain::conductor::PublishTarget;
use bessemer_domain::model::ids::ConductorId;
use bessemer_domain::site::{HostState, Service, ports, settings};

use crate::config::NatsConfig;

/// The host manager writes it.
const PASSWORD_FILE: &str = "nats-publisher-password";

/// Whether these are the hosts' own servers.
pub(super) fn is_of_hosts(config: &NatsConfig) -> bool {
    config.password_file.as_ref().is_some_and(|path| path.ends_with(PASSWORD_FILE))
}

/// The parts of the conductor's configuration that concern NATS.
pub(crate) struct Local {
    pub(crate) nats: Option<NatsConfig>,
    /// The host manager keeps the site's logins beside this file.
    pub(crate) ca_file: Option<PathBuf>,
}

impl Local {
    /// A command comes first, then the file, then the hosts' own servers.
    pub(super) fn select(
        &self,
        state: &State,
        own: &ConductorId,
    ) -> Option<(PublishTarget, NatsConfig)> {
        // Two destinations would each get a part of the events.
        let others_use_file =
            state.publishers().any(|(it, target)| it.id != *own && target == PublishTarget::File);
        let config = match (state.site().stated(settings::NATS_URL.name), &self.nats) {
            (Some(settings::OFF), _) => return None,
            (None, Some(config)) => return Some((PublishTarget::File, config.clone())),
            (None, None) if others_use_file => return None,
            (Some("hosts") | None, _) => self.of_hosts(state)?,
            (Some(url), _) => self.external(state, url),
        };
        Some((PublishTarget::Site, config))
    }

    fn site_file(&self, name: &str) -> Option<PathBuf> {
        Some(self.ca_file.as_ref()?.with_file_name(name)).filter(|path| path.exists())
    }

    fn of_hosts(&self, state: &State) -> Option<NatsConfig> {
        let servers = || state.site().servers(Service::Nats).map(|(_, host)| host);
        let urls: Vec<_> = servers()
            .filter(|host| host.state < HostState::Leaving)
            .map(|host| format!("tls://{}", SocketAddr::new(host.address, ports::NATS)))
            .collect();
        if urls.is_empty() {
            return None;
        }
        Some(NatsConfig {
            replicas: servers().count(),
            ca_file: self.ca_file.clone(),
            username: Some("publisher".to_owned()),
            password_file: Some(self.site_file(PASSWORD_FILE)?),
            ..NatsConfig::new(urls.join(","))
        })
    }

    /// A login is sent only to the servers that it was given for.
    fn external(&self, state: &State, url: &str) -> NatsConfig {
        let saved = self.site_file("nats-login").and_then(|it| std::fs::read_to_string(it).ok());
        let mut candidates = saved.map(NatsConfig::new).into_iter().chain(self.nats.clone());
        let mut config = candidates
            .find(|config| settings::without_login(&config.url) == url)
            .unwrap_or_else(|| NatsConfig::new(url.to_owned()));
        let key = settings::NATS_REPLICAS;
        let file = BTreeMap::from([(key.name.to_owned(), config.replicas.to_string())]);
        config.replicas = state.site().configuration(&file).get(key).unwrap_or(1);
        config
    }
}
