//! The physical networks on which a Neutron port can be bound. Each subnet of a routed network is
//! on one of them.

use std::collections::BTreeSet;

use super::api::{Api, Network, Port, Segment, Subnet};
use super::not_configured;
use crate::network::{Call, NetworkError};

/// The rules of Neutron's policy that show the physical networks.
const NETWORK_RULES: &str = "`get_network:provider:physical_network` and `get_network:segments`";
const ROUTED_RULES: &str = "`get_network:provider:physical_network`, `get_network:segments`, \
                            `get_subnet`, `get_subnet:segment_id` and `get_segment`";

/// The physical networks of a port, as far as Neutron shows them.
#[derive(Debug)]
pub(crate) struct PhysicalNetworks {
    /// Empty if it can be on any.
    pub(crate) names: Vec<String>,
    /// The rules of Neutron's policy without which `names` may be too wide.
    pub(crate) missing_rules: Option<&'static str>,
}

pub(super) async fn subnets(
    api: &Api,
    call: &Call<'_>,
    network: &Network,
) -> Result<Vec<Subnet>, NetworkError> {
    api.list(call, "subnets", &[("network_id", &network.id)]).await
}

/// The subnets of a routed network whose physical network Neutron shows, each with that.
async fn located_subnets(
    api: &Api,
    call: &Call<'_>,
    network: &Network,
) -> Result<Vec<(Subnet, String)>, NetworkError> {
    let segments: Vec<Segment> = api.list(call, "segments", &[("network_id", &network.id)]).await?;
    let locate = |subnet: Subnet| {
        let segment = segments.iter().find(|it| Some(&it.id) == subnet.segment_id.as_ref())?;
        Some((subnet, segment.physical_network.clone()?))
    };
    Ok(subnets(api, call, network).await?.into_iter().filter_map(locate).collect())
}

pub(super) async fn physical_networks(
    api: &Api,
    call: &Call<'_>,
    network: &Network,
    port: &Port,
) -> Result<PhysicalNetworks, NetworkError> {
    let of_network = network.physical_networks();
    let mut missing_rules = of_network.is_none().then_some(NETWORK_RULES);
    let names = of_network.unwrap_or_default();
    if network.is_routed() && names.len() != 1 && !port.fixed_ips.is_empty() {
        let mut located = located_subnets(api, call, network).await?.into_iter();
        match located.find(|(subnet, _)| port.fixed_ips.iter().any(|it| it.subnet_id == subnet.id))
        {
            Some((_, name)) => {
                return Ok(PhysicalNetworks { names: vec![name], missing_rules: None });
            }
            None => missing_rules = Some(ROUTED_RULES),
        }
    }
    Ok(PhysicalNetworks { names, missing_rules })
}

/// Refuses to let Neutron choose the segment of a port without an address, if the node is on
/// several physical networks.
pub(super) async fn check_located(
    api: &Api,
    call: &Call<'_>,
    network: &Network,
) -> Result<Vec<(Subnet, String)>, NetworkError> {
    let located = located_subnets(api, call, network).await?;
    let is_on_several = call.cluster.replica.look(|state| {
        let names = state.ports().of(call.node.id).map(|port| &port.spec.physical_network);
        names.filter(|name| !name.is_empty()).collect::<BTreeSet<_>>().len() > 1
    });
    if located.is_empty() && is_on_several && network.is_routed() {
        return Err(not_configured(format!(
            "Neutron hides the segments of the routed network `{}`, and the node is on several; \
             create the VIF with an address, or allow {ROUTED_RULES} to the role `service`",
            network.name
        )));
    }
    Ok(located)
}

/// The subnets from which a port without an address must get one, because it goes to a card on
/// `physical_network`. Neutron would choose among all segments that the node is on.
pub(super) async fn subnets_on(
    api: &Api,
    call: &Call<'_>,
    network: &Network,
    physical_network: &str,
) -> Result<Vec<String>, NetworkError> {
    let located = check_located(api, call, network).await?;
    let has_card_on = |name: &String| {
        let has = |state: &bessemer_domain::State| {
            state.ports().of(call.node.id).any(|port| port.spec.physical_network == *name)
        };
        call.cluster.replica.look(has)
    };
    if !located.iter().any(|(_, name)| name != physical_network && has_card_on(name)) {
        return Ok(Vec::new());
    }
    let first_of = |version| {
        let found =
            located.iter().find(|it| it.0.ip_version == version && it.1 == physical_network);
        found.map(|it| it.0.id.clone())
    };
    Ok([4, 6].into_iter().filter_map(first_of).collect())
}
