//! The networks and service URLs that the site and a node configure.

use crate::machine::State;
use crate::model::json::text_of;
use crate::model::{Problem, Reason};
use crate::network::{Backend, Network};
use crate::node::Node;
use crate::site::settings::{NEUTRON_URL, OFF, SWITCH_URL};

/// The configured service networks: the site's, and the node's own.
pub fn service_networks(
    state: &State,
    node: &Node,
    backend: Backend,
) -> impl Iterator<Item = String> {
    Network::SERVICES.into_iter().flat_map(move |network| {
        let of_site = state.site().value(&backend.setting(&format!("{network}_network")));
        let of_site = (of_site != OFF).then(|| of_site.to_owned());
        let of_node = configured_network(state, node, backend, network).ok().map(|it| it.1);
        of_site.into_iter().chain(of_node)
    })
}

/// The key that configures a service or idle network, and its value.
///
/// # Errors
/// A [`Problem`] that names the missing setting.
pub fn configured_network(
    state: &State,
    node: &Node,
    backend: Backend,
    network: Network,
) -> Result<(String, String), Problem> {
    let name = format!("{network}_network");
    if let Some(value) = node.spec.driver_info.get(&name).and_then(text_of) {
        return Ok((format!("driver_info.{name}"), value));
    }
    let key = backend.setting(&name);
    match state.site().value(&key) {
        OFF | "" if network.is_service() && network != Network::Provisioning => {
            configured_network(state, node, backend, Network::Provisioning)
        }
        OFF | "" => Err(missing_setting(&key)),
        value => Ok((key, value.to_owned())),
    }
}

/// The URL of a back end's service.
///
/// # Errors
/// A [`Problem`] that names the missing setting.
pub fn service_url(state: &State, backend: Backend) -> Result<String, Problem> {
    let key = if backend.has_vifs() { NEUTRON_URL } else { SWITCH_URL };
    state.site().setting(key).ok_or_else(|| missing_setting(key.name))
}

fn missing_setting(key: &str) -> Problem {
    not_configured(format!("{key} is not set; set it with `bessemer cluster settings {key}=VALUE`"))
}

pub(crate) fn not_configured(message: String) -> Problem {
    Problem { reason: Reason::NetworkNotConfigured, message }
}
