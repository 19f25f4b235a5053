//! `…/management/indicators`, `…/vmedia` and `…/states/boot_mode`: a machine's indicator, virtual
//! CD drive and boot mode.

use axum::extract::{Path, Query as Pairs};
use axum::http::StatusCode;
use axum::response::Response;
use bessemer_domain::State;
use bessemer_domain::bmc::{IndicatorState, Management, ManagementChange};
use bessemer_proto::v1;
use serde_json::{Value, json};
use strum::VariantArray;

use super::reference;
use crate::handlers::api::Freshness;
use crate::handlers::project::view;
use crate::rest::asked::RequestContext;
use crate::rest::body::Body;
use crate::rest::fault::Fault;
use crate::rest::query::Query;
use crate::rest::shown::Links;
use crate::rest::value::{Fields, texts};
use crate::rest::{Shared, answer};

/// The only supported indicator, in Ironic's `name@component` form.
const INDICATOR: &str = "led@system";

/// The microversions that introduced these features.
const BOOT_MODE_SINCE: u16 = 76;
pub(in crate::rest) const MEDIA_SINCE: u16 = 89;
const MEDIA_SHOWN_SINCE: u16 = 93;

/// Ironic's virtual media types. Only the first is supported.
const DEVICE_TYPES: [&str; 3] = ["cdrom", "disk", "floppy"];

async fn management(
    rest: &Shared,
    asked: &RequestContext,
    node: &str,
) -> Result<Management, Fault> {
    let node = reference(node)?;
    let look = |state: &State| {
        let seen = view(asked.project(), state, node.find(state)?);
        Ok::<_, bessemer_domain::RequestError>(
            bessemer_secrets::shown_node(rest.api.keys.as_ref(), &seen).management.clone(),
        )
    };
    Ok(rest.api.look(Freshness::Latest, look).await??)
}

/// `GET /v1/nodes/{node}/management/indicators`
pub(in crate::rest) async fn indicators(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    management(&rest, &asked, &node).await?;
    let states: Vec<_> = IndicatorState::VARIANTS.iter().map(|state| state.into_str()).collect();
    let path = format!("nodes/{node}/management/indicators/{INDICATOR}");
    let indicator = json!({
        "name": INDICATOR, "component": "system", "readonly": false, "states": states,
        "links": Links { asked: &asked, path },
    });
    Ok(answer::ok(&json!({ "indicators": [indicator] })))
}

/// `GET /v1/nodes/{node}/management/indicators/{indicator}`: the last requested state, because
/// clients assume that setting it is synchronous.
pub(in crate::rest) async fn indicator(
    rest: Shared,
    asked: RequestContext,
    Path((node, indicator)): Path<(String, String)>,
) -> Result<Response, Fault> {
    check_indicator(&indicator)?;
    let management = management(&rest, &asked, &node).await?;
    let asked_for = management.requests.iter().find_map(|request| match request.change {
        ManagementChange::Indicator(state) => Some(state),
        ManagementChange::VirtualMedia(_)
        | ManagementChange::BootMode(_)
        | ManagementChange::SecureBoot(_) => None,
    });
    let state = asked_for.or(management.indicator).map_or("unknown", |it| it.into_str());
    Ok(answer::ok(&json!({ "state": state })))
}

/// `PUT /v1/nodes/{node}/management/indicators/{indicator}`
pub(in crate::rest) async fn set_indicator(
    rest: Shared,
    asked: RequestContext,
    Path((node, indicator)): Path<(String, String)>,
    body: Body,
) -> Result<StatusCode, Fault> {
    check_indicator(&indicator)?;
    let message = v1::SetNodeIndicatorRequest {
        command_id: asked.command_id(&body.0, ""),
        node: reference(&node)?.to_string(),
        version: asked.expected_version(),
        state: Fields(body.object()?).text("state")?.to_ascii_lowercase(),
    };
    rest.api.set_node_indicator(&asked.requester(), message).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn check_indicator(name: &str) -> Result<(), Fault> {
    if name == INDICATOR {
        return Ok(());
    }
    Err(Fault::bad_request(format!("indicator `{name}` is not known; available: `{INDICATOR}`")))
}

/// `PUT /v1/nodes/{node}/states/boot_mode`
pub(in crate::rest) async fn boot_mode(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    asked.version.has("boot modes", BOOT_MODE_SINCE)?;
    let message = v1::SetNodeBootModeRequest {
        command_id: asked.command_id(&body.0, ""),
        node: reference(&node)?.to_string(),
        version: asked.expected_version(),
        boot_mode: Fields(body.object()?).text("target")?,
    };
    rest.api.set_node_boot_mode(&asked.requester(), message).await?;
    Ok(StatusCode::ACCEPTED)
}

/// `GET /v1/nodes/{node}/vmedia`
pub(in crate::rest) async fn media(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    asked.version.has("lists of virtual media", MEDIA_SHOWN_SINCE)?;
    let image = management(&rest, &asked, &node).await?.virtual_media;

    let drive =
        json!({ "media_types": ["CD", "DVD"], "inserted": image.is_some(), "image": image });
    Ok(answer::ok(&[drive]))
}

/// `POST /v1/nodes/{node}/vmedia`
pub(in crate::rest) async fn attach(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    asked.version.has("virtual media", MEDIA_SINCE)?;
    let fields = Fields(body.object()?);
    // `image_download_source` is ignored: the BMC always fetches the original URL.
    fields.only(&["device_type", "image_url", "image_download_source"])?;
    let (device_type, image_url) = (fields.text("device_type")?, fields.text("image_url")?);
    if !device_type.eq_ignore_ascii_case(DEVICE_TYPES[0]) {
        return Err(Fault::bad_request(format!("device_type `{device_type}` can only be `cdrom`")));
    }
    if image_url.is_empty() {
        return Err(Fault::bad_request("image_url is required"));
    }
    set_media(&rest, &asked, &node, &body, image_url).await
}

/// `DELETE /v1/nodes/{node}/vmedia`. Device types may be in the query or the body, as a list or
/// separated by commas.
pub(in crate::rest) async fn detach(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
    body: Body,
) -> Result<StatusCode, Fault> {
    asked.version.has("virtual media", MEDIA_SINCE)?;
    let (named, others): (Vec<_>, _) =
        pairs.into_iter().partition(|(name, _)| name == "device_types");
    Query::new(others).finish()?;
    let in_body = match Fields(body.optional_object()?).get("device_types") {
        Value::String(kinds) => vec![kinds.clone()],
        kinds => texts("device_types", kinds)?,
    };
    let lists = named.iter().map(|(_, kinds)| kinds).chain(&in_body);
    let kinds: Vec<_> = lists.flat_map(|it| it.split(',')).map(str::to_ascii_lowercase).collect();
    if let Some(unknown) = kinds.iter().find(|kind| !DEVICE_TYPES.contains(&kind.as_str())) {
        let known = DEVICE_TYPES.join(", ");
        return Err(Fault::bad_request(format!(
            "device_types holds `{unknown}`; available: {known}"
        )));
    }
    if kinds.is_empty() || kinds.iter().any(|kind| kind == DEVICE_TYPES[0]) {
        return set_media(&rest, &asked, &node, &body, String::new()).await;
    }
    management(&rest, &asked, &node).await.map(|_| StatusCode::NO_CONTENT)
}

async fn set_media(
    rest: &Shared,
    asked: &RequestContext,
    node: &str,
    body: &Body,
    image_url: String,
) -> Result<StatusCode, Fault> {
    let message = v1::SetNodeVirtualMediaRequest {
        command_id: asked.command_id(&body.0, ""),
        node: reference(node)?.to_string(),
        version: asked.expected_version(),
        image_url,
    };
    rest.api.set_node_virtual_media(&asked.requester(), message).await?;
    Ok(StatusCode::NO_CONTENT)
}
