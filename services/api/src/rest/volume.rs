//! Connectors and targets of nodes' network volumes.

use axum::extract::Path;
use axum::response::Response;
use bessemer_domain::State;
use bessemer_domain::bmc::PowerState;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::resource::volume::{
    VolumeConnector, VolumeConnectorSpec, VolumeTarget, VolumeTargetSpec,
};
use bessemer_proto::v1;
use bessemer_wire::{mask, volume};
use serde_json::json;

use super::asked::RequestContext;
use super::collection::{Collection, node_of};
use super::fault::Fault;
use super::node::reference;
use super::resource::{Field, Resource};
use super::shown::{FieldValue, Links};
use super::value::Fields;
use super::{Shared, answer};
use crate::handlers::api::Freshness;
use crate::handlers::project::View;
use crate::handlers::resource::Kind;
use crate::handlers::volume::{CONNECTORS, TARGETS};

const SINCE: u16 = 32;

/// `GET /v1/volume`
pub(super) async fn index(asked: RequestContext) -> Result<Response, Fault> {
    document(&asked, "volume")
}

/// `GET /v1/nodes/{node}/volume`
pub(super) async fn of(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    reference(&node)?.find(&rest.api.state(Freshness::Latest).await?)?;
    document(&asked, &format!("nodes/{node}/volume"))
}

/// Refuses to change the volumes of a machine that is on, or about to be. Ironic's clients match
/// the words.
fn check_not_running(state: &State, node: NodeId, action: &str) -> Result<(), Fault> {
    let power = state.node(node).and_then(|node| {
        node.power.request.as_ref().map(|request| request.target.state()).or(node.power.state)
    });
    if power == Some(PowerState::On) {
        return Err(Fault::bad_request(format!(
            "The requested action \"{action}\" can not be performed on node \"{node}\" while it is in state \"power on\"."
        )));
    }
    Ok(())
}

fn document(asked: &RequestContext, path: &str) -> Result<Response, Fault> {
    if asked.version.0 < SINCE {
        return Err(Fault::not_found(format!("volumes need version 1.{SINCE} of the API")));
    }
    let links = |part: &str| Links { asked, path: format!("{path}/{part}") };
    Ok(answer::ok(&json!({
        "links": links(""),
        "connectors": links("connectors"),
        "targets": links("targets"),
    })))
}

/// `/v1/volume/connectors`
pub(super) struct VolumeConnectors;

type C = Field<VolumeConnector>;

const CONNECTOR_FIELDS: &[C] = &[
    C::uuid(SINCE),
    C::node_uuid(SINCE).summary(),
    C::new("type", SINCE, |it, _| it.spec.connector_type.as_str().into()).summary().settable(),
    C::new("connector_id", SINCE, |it, _| it.spec.connector_id.as_str().into())
        .summary()
        .settable(),
    C::new("extra", SINCE, |it, _| FieldValue::Object(&it.spec.extra)).unsortable().settable(),
    C::created_at(SINCE),
    C::updated_at(SINCE),
];

impl Collection for VolumeConnectors {
    type Spec = VolumeConnectorSpec;
    type Message = v1::VolumeConnector;
    const KIND: &'static Kind<VolumeConnectorSpec, v1::VolumeConnector> = &CONNECTORS;
    const RESOURCE: &'static Resource<VolumeConnector> = &Resource {
        detail_since: SINCE,
        ..Resource::new("volume/connectors", CONNECTOR_FIELDS, |it| it.id.to_string())
    };
    const SINCE: u16 = SINCE;
    const HAS_NAMES: bool = false;

    fn check_change(state: &State, spec: &VolumeConnectorSpec, change: &str) -> Result<(), Fault> {
        check_not_running(state, spec.node, &format!("volume connector {change}"))
    }

    fn spec(
        fields: &Fields,
        state: &State,
        found: Option<&VolumeConnectorSpec>,
    ) -> Result<VolumeConnectorSpec, Fault> {
        let spec = v1::VolumeConnectorSpec {
            node_id: String::new(),
            r#type: fields.text("type")?,
            connector_id: fields.text("connector_id")?,
            extra: fields.object("extra")?,
        };
        Ok(volume::connector_from_proto(node_of(fields, state, found)?, Some(&spec))?)
    }
}

/// `/v1/volume/targets`
pub(super) struct VolumeTargets;

type T = Field<VolumeTarget>;

const TARGET_FIELDS: &[T] = &[
    T::uuid(SINCE),
    T::node_uuid(SINCE).summary(),
    T::new("volume_type", SINCE, |it, _| it.spec.volume_type.as_str().into()).summary().settable(),
    T::new("boot_index", SINCE, |it, _| it.spec.boot_index.into()).summary().settable(),
    T::new("volume_id", SINCE, |it, _| it.spec.volume_id.as_str().into()).summary().settable(),
    T::new("properties", SINCE, |it, _| mask::masked(&it.spec.properties).into())
        .unsortable()
        .settable(),
    T::new("extra", SINCE, |it, _| FieldValue::Object(&it.spec.extra)).unsortable().settable(),
    T::created_at(SINCE),
    T::updated_at(SINCE),
];

impl Collection for VolumeTargets {
    type Spec = VolumeTargetSpec;
    type Message = v1::VolumeTarget;
    const KIND: &'static Kind<VolumeTargetSpec, v1::VolumeTarget> = &TARGETS;
    const RESOURCE: &'static Resource<VolumeTarget> = &Resource {
        detail_since: SINCE,
        ..Resource::new("volume/targets", TARGET_FIELDS, |it| it.id.to_string())
    };
    const SINCE: u16 = SINCE;
    const HAS_NAMES: bool = false;

    fn is_shown(view: View<'_, '_>, target: &VolumeTarget) -> bool {
        view.shows_volume(target.id)
    }

    fn check_change(state: &State, spec: &VolumeTargetSpec, change: &str) -> Result<(), Fault> {
        check_not_running(state, spec.node, &format!("volume target {change}"))
    }

    fn spec(
        fields: &Fields,
        state: &State,
        found: Option<&VolumeTargetSpec>,
    ) -> Result<VolumeTargetSpec, Fault> {
        let missing = || Fault::bad_request("boot_index is required");
        let boot_index = fields.number("boot_index")?.ok_or_else(missing)?;
        let spec = v1::VolumeTargetSpec {
            node_id: String::new(),
            volume_type: fields.text("volume_type")?,
            boot_index,
            volume_id: fields.text("volume_id")?,
            properties: fields.object("properties")?,
            extra: fields.object("extra")?,
        };
        let none = JsonMap::new();
        let current = found.map_or(&none, |found| &found.properties);
        Ok(volume::target_from_proto(node_of(fields, state, found)?, Some(&spec), current)?)
    }
}
