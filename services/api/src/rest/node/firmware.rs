//! `…/bios`, `…/firmware` and `…/states/secure_boot`: the firmware and boot settings that the BMC
//! last reported.

use axum::extract::{Path, Query as Pairs};
use axum::http::StatusCode;
use axum::response::Response;
use bessemer_domain::State;
use bessemer_domain::firmware::{Firmware, FirmwareComponent};
use bessemer_domain::node::ProvisionState;
use bessemer_proto::v1;
use bessemer_wire::json;
use serde_json::{Map, Value, json};

use super::reference;
use crate::handlers::api::Freshness;
use crate::rest::asked::RequestContext;
use crate::rest::body::Body;
use crate::rest::fault::Fault;
use crate::rest::query::Query;
use crate::rest::shown::{FieldValue, Links};
use crate::rest::{Shared, answer};

/// The microversions that introduced these features.
const BIOS_SINCE: u16 = 40;
const FIRMWARE_SINCE: u16 = 86;
const SECURE_BOOT_SINCE: u16 = 76;
const NMI_SINCE: u16 = 29;
const REGISTRY_SINCE: u16 = 74;

const REGISTRY_KEYS: [&str; 9] = [
    "attribute_type",
    "allowable_values",
    "lower_bound",
    "upper_bound",
    "min_length",
    "max_length",
    "read_only",
    "reset_required",
    "unique",
];

/// The last firmware report and its time. Empty if there is none, as in Ironic.
async fn told(rest: &Shared, node: &str) -> Result<(Firmware, FieldValue<'static>), Fault> {
    let state = rest.api.state(Freshness::Latest).await?;
    let told = rest.api.firmware_of(reference(node)?.find(&state)?)?;
    Ok(told.map(|told| (told.firmware, FieldValue::At(told.at))).unwrap_or_default())
}

/// Each setting of the BIOS as a resource.
async fn settings(
    rest: &Shared,
    asked: &RequestContext,
    node: &str,
    detail: bool,
) -> Result<Map<String, Value>, Fault> {
    asked.version.has("BIOS settings", BIOS_SINCE)?;
    let (firmware, at) = told(rest, node).await?;
    let shown = |(name, value): (String, Value)| {
        // Ironic stores all values as strings.
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let links = Links { asked, path: format!("nodes/{node}/bios/{name}") };
        let mut setting = json!({
            "name": name, "value": text, "created_at": at, "updated_at": null, "links": links,
        });
        for key in REGISTRY_KEYS.into_iter().filter(|_| detail && asked.version.0 >= REGISTRY_SINCE)
        {
            setting[key] = firmware
                .bios_registry
                .get(&name)
                .map(|entry| entry[key].clone())
                .unwrap_or_default();
        }
        (name, setting)
    };
    Ok(firmware.bios.into_iter().map(shown).collect())
}

/// `GET /v1/nodes/{node}/bios`
pub(in crate::rest) async fn bios(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    let mut query = Query::new(pairs);
    let fields = query.take("fields");
    let detail = query.take_flag("detail")? == Some(true) || fields.is_some();
    let settings = settings(&rest, &asked, &node, detail).await?;
    Ok(answer::ok(&json!({ "bios": select(settings.into_values(), fields.as_deref())? })))
}

/// Applies the parameter `fields`.
fn select(items: impl Iterator<Item = Value>, fields: Option<&str>) -> Result<Vec<Value>, Fault> {
    let Some(fields) = fields else { return Ok(items.collect()) };
    let select = |item: Value| {
        let field = |name: &str| match item.get(name) {
            Some(value) => Ok((name.to_owned(), value.clone())),
            None => Err(Fault::bad_request(format!("fields `{name}` is not known"))),
        };
        fields
            .split(',')
            .map(str::trim)
            .chain(item.get("links").map(|_| "links"))
            .map(field)
            .collect()
    };
    items.map(select).collect()
}

/// `GET /v1/nodes/{node}/bios/{setting}`
pub(in crate::rest) async fn bios_setting(
    rest: Shared,
    asked: RequestContext,
    Path((node, name)): Path<(String, String)>,
) -> Result<Response, Fault> {
    let found = settings(&rest, &asked, &node, true).await?.remove(&name);
    let missing = || Fault::not_found(format!("node `{node}` has no BIOS setting `{name}`"));
    Ok(answer::ok(&json!({ &name: found.ok_or_else(missing)? })))
}

/// `GET /v1/nodes/{node}/firmware`
pub(in crate::rest) async fn components(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    asked.version.has("firmware components", FIRMWARE_SINCE)?;
    let state = rest.api.state(Freshness::Latest).await?;
    let node = reference(&node)?.find(&state)?;
    let last = rest.api.versions_of(node)?;
    let (current, at) = last.map(|it| (it.components, FieldValue::At(it.at))).unwrap_or_default();
    let initial = rest.api.initial_versions_of(node)?.map(|it| it.components).unwrap_or_default();
    let component = |component: &FirmwareComponent| {
        let initial = initial.iter().find(|it| it.name == component.name).unwrap_or(component);
        // Metal3 knows these two in lower case only.
        let lower = component.name.to_ascii_lowercase();
        let is_renamed =
            ["bios", "bmc"].contains(&lower.as_str()) && current.iter().all(|it| it.name != lower);
        let flashed = state.flashed(node.id).get(&component.name);
        json!({
            "component": if is_renamed { &lower } else { &component.name },
            "current_version": component.version,
            "initial_version": initial.version,
            "last_version_flashed": flashed.map(|it| &it.0),
            "created_at": at,
            "updated_at": FieldValue::from(flashed.map(|it| it.1)),
        })
    };
    let fields = Query::new(pairs).take("fields");
    let components = select(current.iter().map(component), fields.as_deref())?;
    Ok(answer::ok(&json!({ "firmware": components })))
}

/// `PUT /v1/nodes/{node}/states/secure_boot`: a step of cleaning or, on a deployed machine, of a
/// service. Where neither can run, the setting is changed without a reboot.
pub(in crate::rest) async fn secure_boot(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    asked.version.has("secure_boot", SECURE_BOOT_SINCE)?;
    let request = body.object()?;
    let Some(enabled) = request.get("target").and_then(Value::as_bool) else {
        return Err(Fault::bad_request("target is required, and is true or false"));
    };
    let step = v1::RequestedStep {
        interface: "management".to_owned(),
        step: "set_secure_boot".to_owned(),
        args: Some(json::to_proto(&Map::from_iter([("enabled".to_owned(), enabled.into())]))),
        ..v1::RequestedStep::default()
    };
    let node = reference(&node)?;
    let look = |state: &State| {
        if asked.first_outcome(state, &body.0, "")?.is_some() {
            return Ok(None);
        }
        let known = node.find(state)?;
        Ok::<_, Fault>(Some((known.id.to_string(), known.provision.state)))
    };
    let Some((node, provision_state)) = rest.api.look(Freshness::Latest, look).await?? else {
        return Ok(StatusCode::ACCEPTED);
    };
    let (command_id, version) = (asked.command_id(&body.0, ""), asked.expected_version());
    if [ProvisionState::Enroll, ProvisionState::Available].contains(&provision_state) {
        let request = v1::SetNodeSecureBootRequest { command_id, node, version, enabled };
        rest.api.set_node_secure_boot(&asked.requester(), request).await?;
    } else if provision_state == ProvisionState::Manageable {
        let plugin_steps = vec![step];
        let clean =
            v1::CleanNodeRequest { command_id, node, version, plugin_steps, ..Default::default() };
        rest.api.clean_node(&asked.requester(), clean).await?;
    } else {
        let service_steps = vec![step];
        let service = v1::ServiceNodeRequest {
            command_id,
            node,
            version,
            service_steps,
            ..Default::default()
        };
        rest.api.service_node(&asked.requester(), service).await?;
    }
    Ok(StatusCode::ACCEPTED)
}

/// `PUT /v1/nodes/{node}/management/inject_nmi`
pub(in crate::rest) async fn inject_nmi(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    asked.version.has("inject_nmi", NMI_SINCE)?;
    let message = v1::SetNodePowerRequest {
        command_id: asked.command_id(&body.0, ""),
        node: reference(&node)?.to_string(),
        version: asked.expected_version(),
        target: v1::PowerTarget::Nmi.into(),
        ..v1::SetNodePowerRequest::default()
    };
    rest.api.set_node_power(&asked.requester(), message).await?;
    Ok(StatusCode::NO_CONTENT)
}
