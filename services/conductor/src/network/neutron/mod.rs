//! Binds Neutron ports to a node, for the network interfaces `neutron` and `flat`.

mod api;
mod boot_options;
mod segments;

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::model::{JsonMap, Problem};
use bessemer_domain::network::port::MacAddress;
use bessemer_domain::network::rules::{configured_network, service_networks};
use bessemer_domain::network::{self, Binding};
use bessemer_domain::node::Node;
use bessemer_domain::plan::PlanKind;
use reqwest::Method;
use serde_json::{Value, json};
use uuid::Uuid;

use self::api::{Api, Network, Port};
use self::segments::PhysicalNetworks;
use super::endpoint::InFlight;
use super::error::PortFault;
use super::{Call, NetworkError, Networks, NeutronConfig, unsupported};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// After this many polls, the wait shows as the step's last error.
const POLLS_MAX: usize = 60;

pub(crate) struct Neutron {
    api: Api,
}

impl Neutron {
    pub(super) fn new(config: NeutronConfig, in_flight: InFlight) -> Self {
        Self { api: Api::new(config, in_flight) }
    }

    /// Checks that a VIF may be attached, and returns its physical networks. Unless `project` is
    /// empty, the port of any other project is reported as missing.
    pub(crate) async fn describe_vif(
        &self,
        call: &Call<'_>,
        id: &str,
        project: &str,
    ) -> Result<PhysicalNetworks, NetworkError> {
        let port = self.api.port(call, id).await?;
        let port = port.filter(|port| project.is_empty() || port.project_id == project);
        let port = port.ok_or_else(|| missing(id))?;
        let network = self.check_vif(call, &port).await?;
        segments::physical_networks(&self.api, call, &network, &port).await
    }

    async fn check_vif(&self, call: &Call<'_>, port: &Port) -> Result<Network, NetworkError> {
        let refusal = |finding: &str| {
            let message = format!("VIF {} {finding}; use another Neutron port", port.id);
            NetworkError::Invalid(Problem::new(Reason::NetworkOfAnother, message))
        };
        if !port.host().is_empty() && port.host() != call.node.id.to_string() {
            return Err(refusal("is bound to another host"));
        }
        let network = self.network(call, &port.network_id).await?;
        let is_service = call.cluster.replica.look(|state| {
            let mut names = service_networks(state, call.node, call.backend);
            names.any(|name| name == network.name || name.eq_ignore_ascii_case(&network.id))
        });
        if is_service && call.backend.separates() {
            return Err(refusal("is on a service network"));
        }
        Ok(network)
    }

    async fn network(&self, call: &Call<'_>, name: &str) -> Result<Network, NetworkError> {
        let id = Uuid::try_parse(name).map(|id| id.to_string());
        let filter = id.as_deref().map_or(("name", name), |id| ("id", id));
        let mut found: Vec<Network> = self.api.list(call, "networks", &[filter]).await?;
        // Any project can give its own network the name of a service network.
        if found.len() > 1 {
            let projects: Vec<_> = found.iter().map(|it| &it.project_id).take(5).collect();
            tracing::warn!(network = name, ?projects, "several Neutron networks have this name");
        }
        let finding = match (found.pop(), found.is_empty()) {
            (Some(network), true) => return Ok(network),
            (Some(_), false) => "several networks named",
            (None, _) => "no network",
        };
        Err(not_configured(format!("Neutron has {finding} `{name}`; give the network's UUID")))
    }

    /// The ports that a conductor has created for this address, on any network.
    async fn service_ports(
        &self,
        call: &Call<'_>,
        address: MacAddress,
    ) -> Result<Vec<Port>, NetworkError> {
        let name = service_port_name(call);
        let address = address.to_string();
        let filter = [("name", name.as_str()), ("mac_address", &address)];
        let mut ports: Vec<Port> = self.api.list(call, "ports", &filter).await?;
        let node = call.node.id.to_string();
        ports.retain(|it| it.name == name && it.mac_address == address && it.host() == node);
        Ok(ports)
    }

    async fn create(
        &self,
        call: &Call<'_>,
        network: &str,
        address: MacAddress,
        profile: &JsonMap,
    ) -> Result<(), NetworkError> {
        let network = self.network(call, network).await?;
        let ports = self.service_ports(call, address).await?;
        if let Some(port) = ports.into_iter().find(|port| port.network_id == network.id) {
            return self.bind(call, port, Some(address), profile).await;
        }
        let mut fields = binding_fields(call, Some(address), profile);
        fields["network_id"] = network.id.into();
        fields["name"] = service_port_name(call).into();
        fields["device_owner"] = "baremetal:none".into();
        fields["device_id"] = call.node.id.to_string().into();
        if !call.dhcp_options.is_empty() {
            fields["extra_dhcp_opts"] = boot_options::of(call).await?.into();
        }
        let port = self.api.change(call, Method::POST, None, Some(fields)).await?;
        self.until_active(call, port.ok_or_else(|| missing("on the service network"))?).await
    }

    /// Leaves a matching binding alone, because binding again takes the link down.
    async fn bind(
        &self,
        call: &Call<'_>,
        mut port: Port,
        address: Option<MacAddress>,
        profile: &JsonMap,
    ) -> Result<(), NetworkError> {
        let has_address = address.is_none_or(|it| port.mac_address.parse() == Ok(it));
        let links = |profile: &JsonMap| profile.get("local_link_information").cloned();
        let has_links = port.profile.as_ref().and_then(links) == links(profile);
        let is_bound = !port.host().is_empty();
        let has_failed = is_verified(call) && port.vif_type == "binding_failed";
        let mut fields = json!({});
        if !is_bound || !has_address || has_failed || (!has_links && call.backend.separates()) {
            if is_bound {
                self.update(call, &port.id, unbound()).await?;
            }
            fields = binding_fields(call, address, profile);
            let card = profile.get("physical_network").and_then(Value::as_str);
            if let Some(card) = card.filter(|_| port.awaits_address()) {
                let network = self.network(call, &port.network_id).await?;
                let subnets = segments::subnets_on(&self.api, call, &network, card).await?;
                if !subnets.is_empty() {
                    fields["fixed_ips"] =
                        subnets.iter().map(|id| json!({"subnet_id": id})).collect();
                }
            }
        }
        let has_option = |wanted: &Value| {
            let is_same = |it: &Value| ["opt_name", "opt_value"].iter().all(|k| it[k] == wanted[k]);
            port.extra_dhcp_opts.iter().any(is_same)
        };
        let options = boot_options::of(call).await?;
        if !options.iter().all(has_option) {
            fields["extra_dhcp_opts"] = options.into();
        }
        if fields != json!({}) {
            port = self.update(call, &port.id, fields).await?.ok_or_else(|| missing(&port.id))?;
        }
        self.until_active(call, port).await
    }

    async fn update(
        &self,
        call: &Call<'_>,
        id: &str,
        fields: Value,
    ) -> Result<Option<Port>, NetworkError> {
        self.api.change(call, Method::PUT, Some(id), Some(fields)).await
    }

    async fn until_active(&self, call: &Call<'_>, mut port: Port) -> Result<(), NetworkError> {
        if !is_verified(call) {
            return Ok(());
        }
        for _ in 0..POLLS_MAX {
            let fault = if port.vif_type == "binding_failed" {
                PortFault::BindingFailed
            } else if port.host() != call.node.id.to_string() {
                PortFault::Unbound
            } else if !port.admin_state_up {
                PortFault::Disabled
            } else if port.status == "ACTIVE" {
                return Ok(());
            } else {
                tokio::time::sleep(POLL_INTERVAL).await;
                port = self.api.port(call, &port.id).await?.ok_or_else(|| missing(&port.id))?;
                continue;
            };
            return Err(NetworkError::NotConnected { port: port.id, fault });
        }
        Err(NetworkError::PortPending { port: port.id, status: port.status })
    }

    async fn unbind(
        &self,
        call: &Call<'_>,
        id: &str,
        address: Option<MacAddress>,
    ) -> Result<(), NetworkError> {
        let mut port = self.api.port(call, id).await?;
        if port.as_ref().is_some_and(|port| port.host() == call.node.id.to_string()) {
            port = self.update(call, id, unbound()).await?;
        }
        // Neutron changes the address only of an unbound port. The next tenant's port needs it.
        if port.is_some_and(|it| it.host().is_empty() && it.mac_address.parse().ok() == address) {
            self.update(call, id, json!({"mac_address": null})).await?;
        }
        Ok(())
    }
}

#[tonic::async_trait]
impl Networks for Neutron {
    async fn check(&self, call: &Call<'_>) -> Result<(), NetworkError> {
        let networks: Vec<_> = call.node.plan.iter().flat_map(|plan| plan.networks()).collect();
        let uses_vifs = |it: &network::Network| call.backend.uses_vifs_on(*it);
        for purpose in networks.iter().filter(|it| it.is_service() && !uses_vifs(it)) {
            let (_, name) =
                call.read(|state| configured_network(state, call.node, call.backend, *purpose))?;
            boot_options::check(&self.api, call, &self.network(call, &name).await?).await?;
        }
        if networks.iter().any(uses_vifs) {
            let vifs = call.read(|state| Ok(state.attachment(call.node.id).vifs.clone()))?;
            for vif in &vifs {
                let port = self.api.port(call, &vif.id).await?.ok_or_else(|| missing(&vif.id))?;
                let network = self.check_vif(call, &port).await?;
                if port.awaits_address() {
                    check_network_data(call.node, &vif.id, vifs.len())?;
                    segments::check_located(&self.api, call, &network).await?;
                }
            }
        }
        Ok(())
    }

    async fn apply(&self, call: &Call<'_>, binding: &Binding) -> Result<(), NetworkError> {
        match binding {
            Binding::ServicePort { network, address, profile } => {
                self.create(call, network, *address, profile).await
            }
            Binding::Vif { id, address, profile } => {
                let port = self.api.port(call, id).await?.ok_or_else(|| missing(id))?;
                self.check_vif(call, &port).await?;
                self.bind(call, port, *address, profile).await
            }
            _ => Err(unsupported(binding)),
        }
    }

    async fn reset(&self, call: &Call<'_>, binding: &Binding) -> Result<(), NetworkError> {
        match binding {
            Binding::ServicePort { address, .. } => {
                for port in self.service_ports(call, *address).await? {
                    self.api.change(call, Method::DELETE, Some(&port.id), None).await?;
                }
                Ok(())
            }
            Binding::Vif { id, address, .. } => self.unbind(call, id, *address).await,
            _ => Err(unsupported(binding)),
        }
    }
}

fn is_verified(call: &Call<'_>) -> bool {
    call.node.spec.verifies_bindings()
}

fn service_port_name(call: &Call<'_>) -> String {
    format!("bessemer-{}", call.node.id)
}

fn not_configured(message: String) -> NetworkError {
    NetworkError::Invalid(Problem::new(Reason::NetworkNotConfigured, message))
}

fn missing(id: &str) -> NetworkError {
    not_configured(format!("Neutron has no port {id}"))
}

/// Refuses network data that was written before a VIF had its address, unless it uses DHCP. Nova
/// leaves such a VIF out, and the system would then configure no network.
fn check_network_data(node: &Node, vif: &str, vif_count: usize) -> Result<(), NetworkError> {
    let deploys = node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Deploy);
    let drive = node.deployment.as_ref().and_then(|it| it.spec.config_drive.as_ref());
    let Some(data) = drive.and_then(|it| it.network_data.as_ref()).filter(|_| deploys) else {
        return Ok(());
    };
    if uses_dhcp(&json!(data), vif_count) {
        return Ok(());
    }
    Err(not_configured(format!(
        "VIF {vif} is on a routed network and has no address yet, so the config drive's network \
         data cannot hold it; create the Neutron port with an address on one of the node's \
         segments, or use DHCP"
    )))
}

fn uses_dhcp(network_data: &Value, vif_count: usize) -> bool {
    let list = |name| network_data[name].as_array().map(Vec::as_slice).unwrap_or_default();
    let is_dynamic = |it: &Value| {
        it["type"].as_str().is_some_and(|kind| kind.contains("dhcp") || kind.contains("slaac"))
    };
    list("links").len() >= vif_count && list("networks").iter().any(is_dynamic)
}

fn unbound() -> Value {
    json!({"binding:host_id": "", "binding:profile": {}})
}

fn binding_fields(call: &Call<'_>, address: Option<MacAddress>, profile: &JsonMap) -> Value {
    let mut fields = json!({
        "binding:vnic_type": "baremetal",
        "binding:host_id": call.node.id,
        "binding:profile": profile,
    });
    if let Some(address) = address {
        fields["mac_address"] = address.to_string().into();
    }
    fields
}
