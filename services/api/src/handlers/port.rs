//! Ports of nodes.

use std::borrow::Cow;

use bessemer_domain::network::port::{Port, PortChange, PortSpec};
use bessemer_domain::resource::{Edit, Spec};
use bessemer_domain::{CommandBody, RequestError, State};
use bessemer_proto::v1;
use bessemer_wire::{json, port};

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::handlers::page;
use crate::handlers::project::{View, is_seen};
use crate::handlers::reference::{NodeReference, new_id};
use crate::handlers::resource::{Kind, expected, find};

pub(crate) const PORTS: Kind<PortSpec, v1::Port> = Kind {
    all: State::ports,
    command: |before, edit| match edit {
        Edit::Create { id, spec } => CommandBody::CreatePort { port: id, spec },
        Edit::Update { id, expected_version, spec } => {
            let changes = before.map(|before| PortChange::between(before, *spec));
            let changes = changes.unwrap_or_default();
            CommandBody::UpdatePort { port: id, expected_version, changes }
        }
        Edit::Delete { id } => CommandBody::DeletePort { port: id },
    },
    message: port::to_proto,
};

/// The port as the caller sees it. `None` if it is another project's.
fn message_for(project: Option<&str>, state: &State, port: &Port) -> Option<v1::Port> {
    let node = state.node(port.spec.node).filter(|it| is_seen(project, it))?;
    let mut message = port::to_proto(port);
    message.node_name = node.name.as_ref().map(ToString::to_string).unwrap_or_default();
    if let Cow::Owned(extra) = View::new(project, state, node).extra_of(port) {
        message.spec.get_or_insert_default().extra = Some(json::stored_to_proto(&extra));
    }
    Some(message)
}

fn read(project: Option<&str>, state: &State, reference: &str) -> Result<v1::Port, RequestError> {
    let message = message_for(project, state, find(state.ports(), reference)?);
    message.ok_or_else(|| RequestError::not_found(PortSpec::KIND, reference))
}

impl Api {
    pub(crate) async fn create_port(
        &self,
        requester: &Requester,
        request: v1::CreatePortRequest,
    ) -> Result<v1::Port, RequestError> {
        let project = requester.who.project();
        let (caller, request) = requester.identify("create_port", request)?;
        let id = new_id(&request.id)?.into();
        let spec = request.spec.unwrap_or_default();
        let node = if request.node.is_empty() { &spec.node_id } else { &request.node };
        let create = |state: &State| {
            let node = node.parse::<NodeReference>()?.find_for(project, state)?.id;
            Ok(Edit::Create { id, spec: Box::new(port::spec_from_proto(node, &spec)?) })
        };
        let port = PORTS.edit(self, caller, create).await?;
        self.ledger.look(|state| read(project, state, &port.to_string()))
    }

    pub(crate) async fn get_port(
        &self,
        requester: &Requester,
        request: v1::GetPortRequest,
    ) -> Result<v1::Port, RequestError> {
        let look = |state: &State| read(requester.who.project(), state, &request.port);
        self.look(Freshness::unless_stale_ok(request.stale_ok), look).await?
    }

    pub(crate) async fn list_ports(
        &self,
        requester: &Requester,
        request: v1::ListPortsRequest,
    ) -> Result<v1::ListPortsResponse, RequestError> {
        let project = requester.who.project();
        let after = page::after(&request.page_token)?.map(Into::into);
        let state = self.state(Freshness::unless_stale_ok(request.stale_ok)).await?;
        let node = match request.node.as_str() {
            "" => None,
            reference => Some(reference.parse::<NodeReference>()?.find_for(project, &state)?.id),
        };
        let wanted = state.ports().listed(node, after);
        let seen = wanted.filter_map(|it| Some((it.id.into(), message_for(project, &state, it)?)));
        let (ports, next_page_token, revision) =
            page::fill_at(&state, &request.page_token, seen, page::size(request.page_size));
        Ok(v1::ListPortsResponse { ports, next_page_token, revision })
    }

    pub(crate) async fn update_port(
        &self,
        requester: &Requester,
        request: v1::UpdatePortRequest,
    ) -> Result<v1::Port, RequestError> {
        let project = requester.who.project();
        let (caller, request) = requester.identify("update_port", request)?;
        let changes = port::changes_from_proto(&request)?;
        let expected_version = expected(request.version);
        let update = |state: &State| {
            read(project, state, &request.port)?;
            let port = find(state.ports(), &request.port)?.id;
            Ok((port, CommandBody::UpdatePort { port, expected_version, changes }))
        };
        let port = PORTS.put(self, caller, update).await?;
        self.ledger.look(|state| read(project, state, &port.to_string()))
    }

    pub(crate) async fn delete_port(
        &self,
        requester: &Requester,
        request: v1::DeletePortRequest,
    ) -> Result<v1::DeletePortResponse, RequestError> {
        let (caller, request) = requester.identify("delete_port", request)?;
        let delete =
            |state: &State| Ok(Edit::Delete { id: find(state.ports(), &request.port)?.id });
        PORTS.edit(self, caller, delete).await?;
        Ok(v1::DeletePortResponse {})
    }
}
