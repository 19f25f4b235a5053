//! `…/management/boot_device`: what the machine boots when it is next powered on or rebooted by
//! request.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use bessemer_domain::bmc::BootOnce;
use bessemer_proto::v1;
use serde_json::{Value, json};
use strum::VariantArray;

use super::{reference, set_field};
use crate::handlers::api::Freshness;
use crate::rest::asked::RequestContext;
use crate::rest::body::Body;
use crate::rest::fault::Fault;
use crate::rest::value::{flag, text};
use crate::rest::{Shared, answer};

/// A device's name in Ironic.
const fn name(device: BootOnce) -> &'static str {
    match device {
        BootOnce::Network => "pxe",
        BootOnce::Disk => "disk",
        BootOnce::Setup => "bios",
    }
}

/// `GET /v1/nodes/{node}/management/boot_device`
pub(in crate::rest) async fn show(
    rest: Shared,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    let state = rest.api.state(Freshness::Latest).await?;
    let spec = &reference(&node)?.find(&state)?.spec;
    // Ironic's `fake` and `noop` always report the network.
    let default =
        ["fake", "noop"].contains(&spec.interface("management")).then_some(BootOnce::Network);
    Ok(answer::ok(
        &json!({ "boot_device": spec.boot_device.or(default).map(name), "persistent": spec.boot_device_persistent }),
    ))
}

/// `GET /v1/nodes/{node}/management/boot_device/supported`
pub(in crate::rest) async fn supported(
    rest: Shared,
    Path(node): Path<String>,
) -> Result<Response, Fault> {
    reference(&node)?.find(&rest.api.state(Freshness::Latest).await?)?;
    let names: Vec<_> = BootOnce::VARIANTS.iter().copied().map(name).collect();
    Ok(answer::ok(&json!({ "supported_boot_devices": names })))
}

/// `PUT /v1/nodes/{node}/management/boot_device`
pub(in crate::rest) async fn set(
    rest: Shared,
    asked: RequestContext,
    Path(node): Path<String>,
    body: Body,
) -> Result<StatusCode, Fault> {
    let request = body.object()?;
    let given = |field: &str| request.get(field).unwrap_or(&Value::Null);
    let boot_device_persistent = flag("persistent", given("persistent"))? == Some(true);
    let wanted = text("boot_device", given("boot_device"))?;
    let Some(device) = BootOnce::VARIANTS.iter().find(|device| name(**device) == wanted) else {
        let message = format!("boot_device `{wanted}` is not one of: pxe, disk, bios");
        return Err(Fault::bad_request(message));
    };
    let boot_device = device.into_str().to_owned();
    let spec = v1::NodeSpec { boot_device, boot_device_persistent, ..v1::NodeSpec::default() };
    set_field(
        &rest,
        &asked,
        &node,
        &body,
        &["spec.boot_device", "spec.boot_device_persistent"],
        spec,
    )
    .await
}
