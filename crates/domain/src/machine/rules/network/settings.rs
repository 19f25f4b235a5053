//! The networks and service URLs that the site and a node configure.

use crate::machine::State;
use crate::model::network::{Backend, Network};
use crate::model::node::{Node, text_of};
use crate::model::site::settings::OFF;
use crate::model::{Problem, Reason};

impl Backend {
    /// The configured service networks: the site's, and the node's own.
    pub fn service_networks(self, state: &State, node: &Node) -> impl Iterator<Item = String> {
        Network::SERVICES.into_iter().flat_map(move |network| {
            let of_site = state.site().get(&self.setting(&format!("{network}_network")));
            of_site.into_iter().chain(self.network(state, node, network).ok().map(|it| it.1))
        })
    }

    /// The configured value of a service or idle network, and the key that holds it.
    ///
    /// # Errors
    /// A [`Problem`] that names the missing setting.
    pub fn network(
        self,
        state: &State,
        node: &Node,
        network: Network,
    ) -> Result<(String, String), Problem> {
        let name = format!("{network}_network");
        if let Some(value) = node.spec.driver_info.get(&name).and_then(text_of) {
            return Ok((format!("driver_info.{name}"), value));
        }
        let key = self.setting(&name);
        match state.site().value(&key) {
            OFF | "" if network.is_service() && network != Network::Provisioning => {
                self.network(state, node, Network::Provisioning)
            }
            OFF | "" => Err(missing_setting(&key)),
            value => Ok((key, value.to_owned())),
        }
    }

    /// The URL of its service.
    ///
    /// # Errors
    /// A [`Problem`] that names the missing setting.
    pub fn url(self, state: &State) -> Result<String, Problem> {
        let key = self.setting("url");
        state.site().get(&key).ok_or_else(|| missing_setting(&key))
    }
}

fn missing_setting(key: &str) -> Problem {
    not_configured(format!("{key} is not set; set it with `bessemer cluster settings {key}=VALUE`"))
}

pub(crate) fn not_configured(message: String) -> Problem {
    Problem { reason: Reason::NetworkNotConfigured.as_str(), message }
}
