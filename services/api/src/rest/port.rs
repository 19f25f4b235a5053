//! Ports: the network interfaces of nodes.

use std::borrow::Cow;

use axum::extract::{Path, Query as Pairs};
use axum::response::Response;
use bessemer_domain::network::SWITCHPORT;
use bessemer_domain::network::port::{MacAddress, Port, PortChange, PortSpec};
use bessemer_domain::{CommandBody, State};
use bessemer_proto::v1;
use bessemer_wire::port;

use super::Shared;
use super::asked::RequestContext;
use super::collection::{Collection, PORTS_OF_GROUP_SINCE, Test, node_of, of_node, page};
use super::fault::Fault;
use super::patch::Patch;
use super::portgroup::Portgroups;
use super::query::Query;
use super::resource::{Field, Resource};
use super::shown::{FieldValue, optional, text};
use super::value::Fields;
use crate::handlers::port::PORTS;
use crate::handlers::project::View;
use crate::handlers::resource::Kind;

/// `/v1/ports`
pub(super) struct Ports;

type F = Field<Port>;

const FIELDS: &[F] = &[
    F::uuid(1),
    F::new("address", 1, |it, _| FieldValue::Name(&it.spec.address)).summary().settable(),
    F::node_uuid(1),
    F::new("extra", 1, |it, context| {
        match context.view(it.spec.node).map(|view| view.extra_of(it)) {
            Some(Cow::Owned(extra)) => extra.into(),
            Some(Cow::Borrowed(_)) | None => FieldValue::Object(&it.spec.extra),
        }
    })
    .unsortable()
    .settable(),
    F::new("pxe_enabled", 19, |it, _| it.spec.pxe_enabled.into()).settable(),
    F::new("local_link_connection", 19, |it, _| {
        FieldValue::Made(it.spec.local_link_connection.to_object().into())
    })
    .unsortable()
    .settable(),
    F::new("portgroup_uuid", 24, |it, _| optional(it.spec.portgroup.as_ref())).settable(),
    F::new("physical_network", 34, |it, _| text(&it.spec.physical_network)).settable(),
    F::new("is_smartnic", 53, |it, _| it.spec.is_smartnic.into()).settable(),
    F::new("name", 88, |it, _| optional(it.spec.name.as_ref())).settable(),
    F::new("description", 97, |it, _| text(&it.spec.description)).settable(),
    F::new("vendor", 100, |it, _| text(&it.spec.vendor)).settable(),
    F::new("category", 101, |it, _| text(&it.spec.category)).settable(),
    F::new("available_for_dynamic_portgroup", 111, |it, _| {
        it.spec.available_for_dynamic_portgroup.unwrap_or(true).into()
    })
    .settable(),
    F::created_at(1),
    F::updated_at(1),
    F::new("internal_info", 18, |it, context| {
        super::node::vif::internal_info(context, it.spec.node, |vif| vif.port == Some(it.id)).into()
    })
    .unsortable(),
];

impl Collection for Ports {
    type Spec = PortSpec;
    type Message = v1::Port;
    const KIND: &'static Kind<PortSpec, v1::Port> = &PORTS;
    const RESOURCE: &'static Resource<Port> =
        &Resource::new("ports", FIELDS, |it| it.id.to_string());
    const SINCE: u16 = 1;

    fn spec(fields: &Fields, state: &State, found: Option<&PortSpec>) -> Result<PortSpec, Fault> {
        let spec = v1::PortSpec {
            node_id: String::new(),
            address: fields.text("address")?,
            pxe_enabled: fields.flag("pxe_enabled")?,
            physical_network: fields.text("physical_network")?,
            extra: fields.object("extra")?,
            name: fields.text("name")?,
            description: fields.text("description")?,
            portgroup_id: fields.text("portgroup_uuid")?,
            local_link_connection: fields.object("local_link_connection")?,
            is_smartnic: fields.flag("is_smartnic")?.unwrap_or_default(),
            vendor: fields.text("vendor")?,
            category: fields.text("category")?,
            available_for_dynamic_portgroup: fields.flag("available_for_dynamic_portgroup")?,
        };
        Ok(port::spec_from_proto(node_of(fields, state, found)?, &spec)?)
    }

    fn keep_hidden(view: View<'_, '_>, found: &Port, patched: &mut PortSpec) {
        // An unset value is shown as its default.
        let stored = found.spec.available_for_dynamic_portgroup;
        patched
            .available_for_dynamic_portgroup
            .take_if(|it| *it && stored.is_none() && view.is_restricted());
        if *view.extra_of(found) == *patched.extra {
            patched.extra.clone_from(&found.spec.extra);
        }
    }

    /// Setting the same VLAN again gives it to the node's present tenant.
    fn repeated_write(patch: &Patch, port: &Port) -> Option<CommandBody> {
        let setting =
            port.spec.extra.get(SWITCHPORT).filter(|_| patch.names("/extra/switchport"))?;
        let changes = vec![PortChange::ExtraKey(SWITCHPORT.to_owned(), Some(setting.clone()))];
        Some(CommandBody::UpdatePort {
            port: port.id,
            expected_version: Some(port.version),
            changes,
        })
    }

    fn test(query: &mut Query, state: &State) -> Result<Test<Self>, Fault> {
        let address = query.take("address").map(|it| it.parse::<MacAddress>()).transpose()?;
        let group = query.take("portgroup").map(|it| Portgroups::find(state, &it)).transpose()?;
        let (group, is_of_node) = (group.map(|group| group.id), of_node::<PortSpec>(query, state)?);
        Ok(Box::new(move |port: &PortSpec| {
            address.is_none_or(|address| port.address == address)
                && (group.is_none() || port.portgroup == group)
                && is_of_node(port)
        }))
    }
}

/// `GET /v1/portgroups/{portgroup}/ports`
pub(super) async fn of_group(
    rest: Shared,
    asked: RequestContext,
    uri: axum::http::Uri,
    Path(group): Path<String>,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    asked.version.has("ports of a port group", PORTS_OF_GROUP_SINCE)?;
    let path = format!(
        "portgroups/{group}/ports{}",
        if uri.path().ends_with("/detail") { "/detail" } else { "" }
    );
    page::<Ports>(&rest, &asked, &path, pairs, Some(("portgroup", group))).await
}
