//! Allocations.

use bessemer_domain::allocation::{
    AddressRange, Allocation, AllocationOutcome, AllocationSpec, GroupRequest, Membership,
};
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::{AllocationId, NodeId, NodeName};
use bessemer_domain::selector::NodeKey;
use bessemer_domain::{Invalid, State};
use bessemer_proto::v1;

use crate::text::{SHORT_CHARACTERS_MAX, bounded};
use crate::{filter, json, spec, time};

/// The allocation as a message.
#[must_use]
pub fn to_proto(allocation: &Allocation) -> v1::Allocation {
    let spec = &allocation.spec;
    let last_error = match &allocation.outcome {
        AllocationOutcome::Active(_) => String::new(),
        AllocationOutcome::Error(why) => why.clone(),
    };
    v1::Allocation {
        metadata: Some(v1::Metadata {
            id: allocation.id.to_string(),
            name: spec.name.as_ref().map(ToString::to_string).unwrap_or_default(),
            created_at: Some(time::to_proto(allocation.created_at)),
            updated_at: Some(time::to_proto(allocation.updated_at)),
        }),
        spec: Some(v1::AllocationSpec {
            resource_class: spec.resource_class.clone(),
            traits: spec.traits.iter().map(ToString::to_string).collect(),
            candidate_nodes: spec.candidate_nodes.iter().map(ToString::to_string).collect(),
            owner: spec.owner.clone(),
            extra: Some(json::stored_to_proto(&spec.extra)),
        }),
        status: Some(v1::AllocationStatus {
            state: allocation.outcome.into_str().to_owned(),
            node_id: allocation.outcome.node().map(|node| node.to_string()).unwrap_or_default(),
            failed_condition: allocation.failed_condition.clone().unwrap_or_default(),
            last_error,
            ..v1::AllocationStatus::default()
        }),
        version: allocation.version,
    }
}

/// The allocation as a message, with its group and its expiry.
#[must_use]
pub fn with_details(state: &State, allocation: &Allocation) -> v1::Allocation {
    let mut message = to_proto(allocation);
    let status = message.status.get_or_insert_default();
    status.group = state.membership(allocation.id).map(|it| v1::AllocationGroup {
        name: it.group.clone(),
        size: it.size as u32,
        selector: it.selector.clone(),
        same: it.same.clone(),
        spread: it.spread.clone(),
        addresses: it.addresses.as_ref().map(range_to_proto),
    });
    if let Some(Membership { addresses: Some(range), address: Some(address), .. }) =
        &allocation.membership
    {
        status.address = format!("{address}/{}", range.prefix);
    }
    let name = allocation.outcome.node().and_then(|id| state.node(id)?.name.as_ref());
    status.node_name = name.map(ToString::to_string).unwrap_or_default();
    if let Some(expiry) = state.expiry(allocation.id) {
        status.expires_at = Some(time::to_proto(expiry.at));
        status.ttl_seconds = expiry.ttl_seconds;
    }
    message
}

/// Reads a request for a group. `candidate_nodes` are those that the request names.
///
/// # Errors
/// [`Invalid`] with the field's path from the request.
pub fn group_from_proto(
    request: &v1::AllocateNodesRequest,
    candidate_nodes: Vec<NodeId>,
    new_id: impl FnMut() -> AllocationId,
) -> Result<GroupRequest, Invalid> {
    let key = |field: &str, text: &str| {
        let text = bounded(field, text, SHORT_CHARACTERS_MAX)?;
        let key = (!text.is_empty()).then(|| text.parse::<NodeKey>()).transpose();
        key.map_err(|invalid| Invalid { field: field.to_owned(), ..invalid })
    };
    let count = request.count.unwrap_or(1) as usize;
    GroupRequest::check_count(count)?;
    let spec = request.spec.clone().unwrap_or_default();
    let mut group = GroupRequest {
        allocations: std::iter::repeat_with(new_id).take(count).collect(),
        spec: unchecked_spec(&request.name, &spec, candidate_nodes)?,
        is_numbered: request.count.is_some(),
        ..GroupRequest::default()
    };
    group.placement.selector = filter::selector_from_proto(&request.selector)?;
    group.placement.same = key("same", &request.same)?;
    group.placement.spread = key("spread", &request.spread)?;
    group.placement.max_per_value = request.max_per_value;
    group.ttl_seconds = request.ttl_seconds;
    let addresses = request.addresses.as_ref().map(range_from_proto).transpose();
    group.addresses = addresses.map_err(|invalid| invalid.under("addresses"))?;
    Ok(group)
}

/// The number of members that a request adds to its `group`.
///
/// # Errors
/// [`Invalid`] if it has requirements of its own.
pub fn growth_from_proto(request: &v1::AllocateNodesRequest) -> Result<usize, Invalid> {
    let mut rest = request.clone();
    rest.spec.take_if(|spec| *spec == v1::AllocationSpec::default());
    (rest.command_id, rest.group, rest.count, rest.ttl_seconds) = Default::default();
    if rest != v1::AllocateNodesRequest::default() {
        let reason = "has its requirements already; give only `count` and `ttl_seconds` with it";
        return Err(Invalid::new("group", &request.group, reason));
    }
    let count = request.count.unwrap_or(1) as usize;
    GroupRequest::check_count(count).map(|()| count)
}

fn range_from_proto(given: &v1::AddressRange) -> Result<AddressRange, Invalid> {
    let short = |field: &str, text: &str| bounded(field, text, SHORT_CHARACTERS_MAX);
    let network = short("physical_network", &given.physical_network)?;
    AddressRange::try_new(
        &short("range", &given.range)?,
        &given.gateway,
        &given.dns_servers,
        network,
    )
}

fn range_to_proto(range: &AddressRange) -> v1::AddressRange {
    bessemer_proto::message!(v1::AddressRange {
        range: range.to_string(),
        gateway: range.gateway.map(|address| address.to_string()).unwrap_or_default(),
        dns_servers: range.dns_servers.iter().map(ToString::to_string).collect(),
        physical_network: range.physical_network.clone(),
    })
}

/// Validates an allocation request. `candidate_nodes` are its resolved candidates.
///
/// # Errors
/// [`Invalid`] with the field's path from the request.
pub fn spec_from_proto(
    request: &v1::CreateAllocationRequest,
    candidate_nodes: Vec<NodeId>,
) -> Result<AllocationSpec, Invalid> {
    let given = request.spec.as_ref().ok_or_else(|| Invalid::new("spec", "", "is required"))?;
    let asked = unchecked_spec(&request.name, given, candidate_nodes)?;
    asked.check(!request.node.is_empty())?;
    Ok(asked)
}

fn unchecked_spec(
    name: &str,
    given: &v1::AllocationSpec,
    candidate_nodes: Vec<NodeId>,
) -> Result<AllocationSpec, Invalid> {
    let short = |field: &str, text: &str| bounded(field, text, SHORT_CHARACTERS_MAX);
    Ok(AllocationSpec {
        name: spec::name_from_proto(name)?,
        resource_class: short("spec.resource_class", &given.resource_class)?,
        traits: spec::traits_from_proto(&given.traits)?,
        candidate_nodes,
        owner: short("spec.owner", &given.owner)?,
        extra: json::from_proto("spec.extra", given.extra.as_ref())?,
    })
}

/// The new name and `extra` of an allocation.
///
/// # Errors
/// [`Invalid`] with the field's path from the request.
pub fn update_from_proto(
    request: &v1::UpdateAllocationRequest,
) -> Result<(Option<NodeName>, JsonMap), Invalid> {
    Ok((spec::name_from_proto(&request.name)?, json::from_proto("extra", request.extra.as_ref())?))
}
