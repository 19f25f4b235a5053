//! Network interfaces of nodes.

use bessemer_domain::Invalid;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::{NodeId, NodeName};
use bessemer_domain::network::port::{MacAddress, Port, PortChange, PortSpec, check_link};
use bessemer_proto::v1;

use crate::json;
use crate::resource::metadata;
use crate::text::{SHORT_CHARACTERS_MAX, bounded, optional};

/// Most paths of an update mask: more than a port has fields.
const MASK_PATHS_MAX: usize = 1000;

/// Longest vendor, as in Ironic.
const VENDOR_CHARACTERS_MAX: usize = 32;

/// Longest category, as in Ironic.
const CATEGORY_CHARACTERS_MAX: usize = 80;

/// The port as a message.
#[must_use]
pub fn to_proto(port: &Port) -> v1::Port {
    let spec = &port.spec;
    let name = spec.name.as_ref().map_or("", NodeName::as_str);
    v1::Port {
        metadata: Some(metadata(port, name)),
        spec: Some(v1::PortSpec {
            node_id: spec.node.to_string(),
            address: spec.address.to_string(),
            pxe_enabled: Some(spec.pxe_enabled),
            physical_network: spec.physical_network.clone(),
            extra: Some(json::stored_to_proto(&spec.extra)),
            name: name.to_owned(),
            description: spec.description.clone(),
            portgroup_id: spec.portgroup.map(|group| group.to_string()).unwrap_or_default(),
            local_link_connection: Some(json::stored_to_proto(
                &spec.local_link_connection.to_object(),
            )),
            is_smartnic: spec.is_smartnic,
            vendor: spec.vendor.clone(),
            category: spec.category.clone(),
            available_for_dynamic_portgroup: spec.available_for_dynamic_portgroup,
        }),
        version: port.version,
        node_name: String::new(),
    }
}

/// Validates the spec of a port of `node`.
///
/// # Errors
/// [`Invalid`] with the field's path from `spec`.
pub fn spec_from_proto(node: NodeId, spec: &v1::PortSpec) -> Result<PortSpec, Invalid> {
    Ok(PortSpec {
        node,
        address: address(spec)?,
        pxe_enabled: spec.pxe_enabled.unwrap_or(true),
        physical_network: physical_network(&spec.physical_network)?,
        extra: json::from_proto("spec.extra", spec.extra.as_ref())?.into(),
        name: optional("spec.name", &spec.name)?,
        description: description(spec)?,
        portgroup: optional("spec.portgroup_id", &spec.portgroup_id)?,
        local_link_connection: local_link_connection(spec)?.into(),
        is_smartnic: spec.is_smartnic,
        vendor: bounded("spec.vendor", &spec.vendor, VENDOR_CHARACTERS_MAX)?,
        category: category(&spec.category)?,
        available_for_dynamic_portgroup: spec.available_for_dynamic_portgroup,
    })
}

/// The changes that an update asks for.
///
/// # Errors
/// [`Invalid`] naming the path of the mask, or the field whose value cannot be accepted.
pub fn changes_from_proto(update: &v1::UpdatePortRequest) -> Result<Vec<PortChange>, Invalid> {
    let paths = update.update_mask.as_ref().map_or(&[][..], |mask| &mask.paths);
    if paths.is_empty() || paths.len() > MASK_PATHS_MAX {
        let reason = format!("has no path, or more than {MASK_PATHS_MAX}: the fields to replace");
        return Err(Invalid::new("update_mask", &paths.len().to_string(), reason));
    }
    let none = v1::PortSpec::default();
    let given = update.spec.as_ref().unwrap_or(&none);
    paths.iter().map(|path| change(path, given)).collect()
}

fn change(path: &str, given: &v1::PortSpec) -> Result<PortChange, Invalid> {
    let extra = || json::from_proto("spec.extra", given.extra.as_ref());
    Ok(match path.strip_prefix("spec.").unwrap_or_default() {
        "address" => PortChange::Address(address(given)?),
        "pxe_enabled" => PortChange::PxeEnabled(given.pxe_enabled.unwrap_or(true)),
        "physical_network" => {
            PortChange::PhysicalNetwork(physical_network(&given.physical_network)?)
        }
        "extra" => PortChange::Extra(extra()?),
        "name" => PortChange::Name(optional(path, &given.name)?),
        "description" => PortChange::Description(description(given)?),
        "portgroup_id" => PortChange::Portgroup(optional(path, &given.portgroup_id)?),
        "local_link_connection" => PortChange::LocalLinkConnection(local_link_connection(given)?),
        "is_smartnic" => PortChange::IsSmartnic(given.is_smartnic),
        "vendor" => PortChange::Vendor(bounded(path, &given.vendor, VENDOR_CHARACTERS_MAX)?),
        "category" => PortChange::Category(category(&given.category)?),
        "available_for_dynamic_portgroup" => {
            PortChange::AvailableForDynamicPortgroup(given.available_for_dynamic_portgroup)
        }
        field => match field.strip_prefix("extra.").filter(|key| !key.is_empty()) {
            Some(key) => PortChange::ExtraKey(key.to_owned(), extra()?.remove(key)),
            None => {
                let reason = "is not a field of a port that can be updated, such as spec.address";
                return Err(Invalid::new("update_mask", path, reason));
            }
        },
    })
}

fn address(spec: &v1::PortSpec) -> Result<MacAddress, Invalid> {
    spec.address.parse().map_err(|invalid: Invalid| invalid.under("spec"))
}

fn description(spec: &v1::PortSpec) -> Result<String, Invalid> {
    bounded("spec.description", &spec.description, SHORT_CHARACTERS_MAX)
}

fn local_link_connection(spec: &v1::PortSpec) -> Result<JsonMap, Invalid> {
    let given = spec.local_link_connection.as_ref();
    let mut link = json::from_proto("spec.local_link_connection", given)?;
    // Switch drivers expect six pairs.
    if let Some(serde_json::Value::String(id)) = link.get_mut("switch_id")
        && let Ok(address) = id.parse::<MacAddress>()
        && id.split([':', '-']).count() != 6
    {
        *id = address.to_string();
    }
    check_link(&link)?;
    Ok(link)
}

/// The network that a port, or a port group, is plugged into.
pub(crate) fn physical_network(name: &str) -> Result<String, Invalid> {
    bounded("spec.physical_network", name, SHORT_CHARACTERS_MAX)
}

/// Validates the category of a port or port group.
pub(crate) fn category(name: &str) -> Result<String, Invalid> {
    bounded("spec.category", name, CATEGORY_CHARACTERS_MAX)
}

#[cfg(test)]
mod tests {
    use bessemer_domain::Timestamp;
    use bessemer_domain::model::ids::{PortId, PortgroupId};
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    proptest! {
        #[test]
        fn specs_round_trip(node: u128, mac: [u8; 6], pxe_enabled: bool, physical_network in "[a-z]{0,9}") {
            let spec = PortSpec {
                node: NodeId::new(Uuid::from_u128(node)),
                address: mac.map(|byte| format!("{byte:02X}")).join("-").parse().unwrap(),
                pxe_enabled,
                physical_network,
                extra: serde_json::Map::from_iter([("rack".to_owned(), 4.into())]).into(),
                name: Some(NodeName::try_new("eth0").unwrap()),
                description: "left".to_owned(),
                portgroup: Some(PortgroupId::new(Uuid::from_u128(node))),
                local_link_connection: FromIterator::from_iter([
                    ("port_id".to_owned(), "Gig0/1".into()),
                    ("switch_id".to_owned(), "0a:1b:2c:3d:4e:5f".into()),
                ]),
                is_smartnic: pxe_enabled,
                vendor: "v".to_owned(),
                category: "hsn".to_owned(),
                available_for_dynamic_portgroup: Some(!pxe_enabled),
            };
            let port = Port {
                id: PortId::new(Uuid::nil()),
                version: 1,
                spec: spec.clone(),
                created_at: Timestamp::default(),
                updated_at: Timestamp::default(),
            };
            let shown = to_proto(&port).spec.unwrap();
            prop_assert_eq!(spec_from_proto(spec.node, &shown).unwrap(), spec);
        }
    }

    #[test]
    fn updates_only_fields_in_mask() {
        let update = |paths: &[&str]| {
            changes_from_proto(&v1::UpdatePortRequest {
                spec: Some(v1::PortSpec { physical_network: "p".into(), ..Default::default() }),
                update_mask: Some(prost_types::FieldMask {
                    paths: paths.iter().map(|path| (*path).to_owned()).collect(),
                }),
                ..Default::default()
            })
        };
        let changes = update(&["spec.physical_network", "spec.extra.rack"]).unwrap();
        let expected = [
            PortChange::PhysicalNetwork("p".to_owned()),
            PortChange::ExtraKey("rack".to_owned(), None),
        ];
        assert_eq!(changes, expected);
        for wrong in [&[][..], &["spec.node_id"], &["spec.extra."], &["spec.address"]] {
            update(wrong).unwrap_err();
        }
    }

    #[test]
    fn rejects_invalid_address() {
        let spec = v1::PortSpec { address: "52:54".into(), ..Default::default() };
        let invalid = spec_from_proto(NodeId::new(Uuid::nil()), &spec).unwrap_err();
        assert_eq!((invalid.field.as_str(), invalid.value.as_str()), ("spec.address", "52:54"));
    }
}
