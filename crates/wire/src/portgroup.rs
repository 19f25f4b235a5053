//! Port groups.

use bessemer_domain::Invalid;
use bessemer_domain::model::ids::{NodeId, NodeName};
use bessemer_domain::network::portgroup::{Portgroup, PortgroupSpec};
use bessemer_proto::v1;

use crate::json;
use crate::port::{category, physical_network};
use crate::resource::metadata;
use crate::text::{SHORT_CHARACTERS_MAX, bounded, optional};

/// The default bonding mode, as in Ironic.
const MODE: &str = "active-backup";

/// The port group as a message.
#[must_use]
pub fn to_proto(group: &Portgroup) -> v1::Portgroup {
    let spec = &group.spec;
    let name = spec.name.as_ref().map_or("", NodeName::as_str);
    v1::Portgroup {
        metadata: Some(metadata(group, name)),
        spec: Some(v1::PortgroupSpec {
            node_id: spec.node.to_string(),
            name: name.to_owned(),
            address: spec.address.map(|address| address.to_string()).unwrap_or_default(),
            mode: spec.mode.clone(),
            standalone_ports_supported: Some(spec.standalone_ports_supported),
            properties: Some(json::stored_to_proto(&spec.properties)),
            physical_network: spec.physical_network.clone(),
            category: spec.category.clone(),
            extra: Some(json::stored_to_proto(&spec.extra)),
        }),
        version: group.version,
    }
}

/// Validates the spec of a port group of `node`.
///
/// # Errors
/// [`Invalid`] with the field's path from the request.
pub fn spec_from_proto(
    node: NodeId,
    given: Option<&v1::PortgroupSpec>,
) -> Result<PortgroupSpec, Invalid> {
    let none = v1::PortgroupSpec::default();
    let given = given.unwrap_or(&none);
    let mode = if given.mode.is_empty() { MODE } else { &given.mode };
    Ok(PortgroupSpec {
        node,
        address: optional("spec.address", &given.address)?,
        name: optional("spec.name", &given.name)?,
        mode: bounded("spec.mode", mode, SHORT_CHARACTERS_MAX)?,
        standalone_ports_supported: given.standalone_ports_supported.unwrap_or(true),
        properties: json::from_proto("spec.properties", given.properties.as_ref())?,
        physical_network: physical_network(&given.physical_network)?,
        category: category(&given.category)?,
        extra: json::from_proto("spec.extra", given.extra.as_ref())?,
    })
}
