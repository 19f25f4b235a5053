//! The clients of the services that move switch ports.

mod endpoint;
mod error;
mod logins;
mod neutron;
mod switch_service;

use bessemer_domain::model::Problem;
use bessemer_domain::network::rules::service_url;
use bessemer_domain::network::{Backend, Binding};
use bessemer_domain::node::Node;
use bessemer_domain::{Reason, State};

use self::endpoint::InFlight;

pub(crate) use self::error::{NetworkError, Retry};
pub(crate) use self::logins::check_logins;
pub(crate) use self::neutron::Neutron;
use self::switch_service::SwitchService;
use crate::cluster::Cluster;
use crate::cluster::epoch::Epoch;
use crate::config::{Config, NeutronConfig, SwitchServiceConfig};

/// The node for which calls are made, and the claim under which they are made.
pub(crate) struct Call<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) node: &'a Node,
    pub(crate) epoch: Epoch,
    pub(crate) backend: Backend,
    /// The VLAN to which the switch service resets a port.
    pub(crate) idle_vlan: Option<u16>,
    /// The DHCP options of the ports from which the machine boots.
    pub(crate) dhcp_options: Vec<(&'static str, String)>,
}

impl<'a> Call<'a> {
    /// `None` for a node with the network interface `noop`.
    pub(crate) fn new(cluster: &'a Cluster, node: &'a Node, epoch: Epoch) -> Option<Self> {
        let backend = node.spec.network_backend()?;
        Some(Self { cluster, node, epoch, backend, idle_vlan: None, dhcp_options: Vec::new() })
    }

    fn read<T>(&self, read: impl FnOnce(&State) -> Result<T, Problem>) -> Result<T, NetworkError> {
        self.cluster.replica.look(read).map_err(NetworkError::Invalid)
    }

    fn url(&self) -> Result<String, NetworkError> {
        self.read(|state| service_url(state, self.backend))
    }
}

/// Changes switch ports. Each method is idempotent.
#[tonic::async_trait]
pub(crate) trait Networks: Send + Sync {
    /// Checks that the service answers and knows the node's networks. Changes nothing.
    async fn check(&self, call: &Call<'_>) -> Result<(), NetworkError>;

    async fn apply(&self, call: &Call<'_>, binding: &Binding) -> Result<(), NetworkError>;

    async fn reset(&self, call: &Call<'_>, binding: &Binding) -> Result<(), NetworkError>;
}

/// The real services.
pub(crate) struct Services {
    switches: SwitchService,
    pub(crate) neutron: Neutron,
}

impl Services {
    pub(crate) fn new(config: &Config) -> Self {
        let in_flight = InFlight::default();
        Self {
            switches: SwitchService::new(config.ironic_networking.clone(), in_flight.clone()),
            neutron: Neutron::new(config.neutron.clone(), in_flight),
        }
    }

    fn of(&self, call: &Call<'_>) -> &dyn Networks {
        if call.backend.has_vifs() { &self.neutron } else { &self.switches }
    }
}

#[tonic::async_trait]
impl Networks for Services {
    async fn check(&self, call: &Call<'_>) -> Result<(), NetworkError> {
        self.of(call).check(call).await
    }

    async fn apply(&self, call: &Call<'_>, binding: &Binding) -> Result<(), NetworkError> {
        check_links(binding, "")?;
        self.of(call).apply(call, binding).await
    }

    async fn reset(&self, call: &Call<'_>, binding: &Binding) -> Result<(), NetworkError> {
        // Only the switch service is sent the link again.
        if matches!(binding, Binding::Vlans { .. }) {
            let remedy = "; reset that switch port by hand, then set the node's network interface \
                          to noop and back";
            check_links(binding, remedy)?;
        }
        self.of(call).reset(call, binding).await
    }
}

fn check_links(binding: &Binding, remedy: &str) -> Result<(), NetworkError> {
    binding.check_links().map_err(|invalid| {
        NetworkError::Invalid(Problem::new(
            Reason::NetworkNotConfigured,
            format!("a port's {invalid}{remedy}"),
        ))
    })
}

fn unsupported(binding: &Binding) -> NetworkError {
    NetworkError::Unsupported(Box::new(binding.clone()))
}
