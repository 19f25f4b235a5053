//! Port groups.

use bessemer_domain::State;
use bessemer_domain::network::port::MacAddress;
use bessemer_domain::network::portgroup::{Portgroup, PortgroupSpec};
use bessemer_proto::v1;
use bessemer_wire::portgroup;

use super::collection::{Collection, Test, node_of, of_node};
use super::fault::Fault;
use super::query::Query;
use super::resource::{Field, Resource};
use super::shown::{FieldValue, Links, optional, text};
use super::value::Fields;
use crate::handlers::portgroup::PORTGROUPS;
use crate::handlers::resource::Kind;

/// `/v1/portgroups`
pub(super) struct Portgroups;

type F = Field<Portgroup>;

const SINCE: u16 = 23;

const FIELDS: &[F] = &[
    F::uuid(SINCE),
    F::new("address", SINCE, |it, _| optional(it.spec.address.as_ref())).summary().settable(),
    F::new("name", SINCE, |it, _| optional(it.spec.name.as_ref())).summary().settable(),
    F::node_uuid(SINCE),
    F::new("standalone_ports_supported", SINCE, |it, _| it.spec.standalone_ports_supported.into())
        .settable(),
    F::new("extra", SINCE, |it, _| FieldValue::Object(&it.spec.extra)).unsortable().settable(),
    F::new("mode", 26, |it, _| it.spec.mode.as_str().into()).settable(),
    F::new("properties", 26, |it, _| FieldValue::Object(&it.spec.properties))
        .unsortable()
        .settable(),
    F::new("physical_network", 102, |it, _| text(&it.spec.physical_network)).settable(),
    F::new("category", 103, |it, _| text(&it.spec.category)).settable(),
    F::created_at(SINCE),
    F::updated_at(SINCE),
    F::new("ports", SINCE, |it, context| {
        Links { asked: context.asked, path: format!("portgroups/{}/ports", it.id) }.into()
    })
    .unsortable(),
    F::new("internal_info", SINCE, |it, context| {
        super::node::vif::internal_info(context, it.spec.node, |vif| vif.portgroup == Some(it.id))
            .into()
    })
    .unsortable(),
    F::new("dynamic_portgroup", 111, |_, _| false.into()),
];

impl Collection for Portgroups {
    type Spec = PortgroupSpec;
    type Message = v1::Portgroup;
    const KIND: &'static Kind<PortgroupSpec, v1::Portgroup> = &PORTGROUPS;
    const RESOURCE: &'static Resource<Portgroup> =
        &Resource::new("portgroups", FIELDS, |it| it.id.to_string());
    const SINCE: u16 = SINCE;

    fn spec(
        fields: &Fields,
        state: &State,
        found: Option<&PortgroupSpec>,
    ) -> Result<PortgroupSpec, Fault> {
        let spec = v1::PortgroupSpec {
            node_id: String::new(),
            name: fields.text("name")?,
            address: fields.text("address")?,
            mode: fields.text("mode")?,
            standalone_ports_supported: fields.flag("standalone_ports_supported")?,
            properties: fields.object("properties")?,
            physical_network: fields.text("physical_network")?,
            category: fields.text("category")?,
            extra: fields.object("extra")?,
        };
        Ok(portgroup::spec_from_proto(node_of(fields, state, found)?, Some(&spec))?)
    }

    fn test(query: &mut Query, state: &State) -> Result<Test<Self>, Fault> {
        let address = query.take("address").map(|it| it.parse::<MacAddress>()).transpose()?;
        let is_of_node = of_node::<PortgroupSpec>(query, state)?;
        Ok(Box::new(move |group: &PortgroupSpec| {
            (address.is_none() || group.address == address) && is_of_node(group)
        }))
    }
}
