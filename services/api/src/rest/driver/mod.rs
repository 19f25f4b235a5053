//! Drivers: the hardware types that online conductors have.

mod properties;

use std::collections::BTreeMap;

use axum::extract::{Path, Query as Pairs};
use axum::response::Response;
use bessemer_domain::State;
use bessemer_domain::boot::BootInterface;
use bessemer_domain::node::{HardwareType, implementations};
use bessemer_domain::site::settings;
use serde_json::{Value, json};

use super::asked::RequestContext;
use super::fault::Fault;
use super::node::interfaces::{KINDS, hardware_type, kind};
use super::query::Query;
use super::shown::Links;
use super::{Shared, answer};
use crate::handlers::api::Freshness;

/// The microversions that introduced these features.
const RAID_SINCE: u16 = 12;
const PROPERTIES_LINK_SINCE: u16 = 14;
const INTERFACES_SINCE: u16 = 30;
const FIELDS_SINCE: u16 = 77;

/// Hardware types, each with the names of the conductors that have it.
type Drivers = BTreeMap<String, Vec<String>>;

/// `GET /v1/drivers`
pub(super) async fn list(
    rest: Shared,
    asked: RequestContext,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    let mut query = Query::new(pairs);
    let kind = query.take("type");
    let detail = query.take_flag("detail")?;
    if (kind.is_some() || detail.is_some()) && asked.version.0 < INTERFACES_SINCE {
        return Err(Fault::since("`type` and `detail`", INTERFACES_SINCE));
    }
    let fields = fields(&mut query, &asked)?;
    query.finish()?;
    let drivers = match kind.as_deref() {
        None | Some("dynamic") => drivers(&rest.api.state(Freshness::Latest).await?),
        Some("classic") => Drivers::new(),
        Some(other) => {
            let message = format!("type `{other}` is neither `classic` nor `dynamic`");
            return Err(Fault::bad_request(message));
        }
    };
    let detail = detail.unwrap_or_default();
    let shown: Vec<_> = drivers
        .iter()
        .map(|(driver, hosts)| {
            chosen(shown(&rest, driver, hosts, &asked, detail), fields.as_deref())
        })
        .collect();
    Ok(answer::ok(&json!({ "drivers": shown })))
}

/// `GET /v1/drivers/{name}`
pub(super) async fn show(
    rest: Shared,
    asked: RequestContext,
    Path(name): Path<String>,
    Pairs(pairs): Pairs<Vec<(String, String)>>,
) -> Result<Response, Fault> {
    let mut query = Query::new(pairs);
    let fields = fields(&mut query, &asked)?;
    query.finish()?;
    let (driver, hosts) = find(&rest, &name).await?;
    Ok(answer::ok(&chosen(shown(&rest, &driver, &hosts, &asked, true), fields.as_deref())))
}

/// `GET /v1/drivers/{name}/properties`: the keys of `driver_info`.
pub(super) async fn properties(rest: Shared, Path(name): Path<String>) -> Result<Response, Fault> {
    let (driver, _) = find(&rest, &name).await?;
    Ok(answer::ok(&properties::of_driver(&driver)))
}

/// `GET /v1/drivers/{name}/raid/logical_disk_properties`
pub(super) async fn logical_disk_properties(
    rest: Shared,
    asked: RequestContext,
    Path(name): Path<String>,
) -> Result<Response, Fault> {
    if asked.version.0 < RAID_SINCE {
        return Err(Fault::since("RAID", RAID_SINCE));
    }
    find(&rest, &name).await?;
    Ok(answer::ok(&BTreeMap::from(properties::LOGICAL_DISK)))
}

/// `GET /v1/drivers/{name}/vendor_passthru/methods`: no driver has any.
pub(super) async fn vendor_methods(
    rest: Shared,
    Path(name): Path<String>,
) -> Result<Response, Fault> {
    find(&rest, &name).await.map(|_| answer::ok(&json!({})))
}

/// `/v1/drivers/{name}/vendor_passthru`, by any method.
pub(super) async fn vendor_passthru(rest: Shared, Path(name): Path<String>) -> Fault {
    find(&rest, &name).await.err().unwrap_or_else(Fault::no_vendor)
}

/// Finds a driver by its Ironic name, with the conductors that have it.
async fn find(rest: &Shared, name: &str) -> Result<(String, Vec<String>), Fault> {
    let mut drivers = rest.api.look(Freshness::Latest, drivers).await?;
    let found = drivers.keys().find(|driver| hardware_type(driver) == name).cloned();
    found.and_then(|driver| drivers.remove_entry(&driver)).ok_or_else(|| {
        let known: Vec<_> = drivers.keys().map(|driver| hardware_type(driver)).collect();
        let known = known.join(", ");
        Fault::not_found(format!("no online conductor has driver `{name}`; available: {known}"))
    })
}

fn drivers(state: &State) -> Drivers {
    let mut drivers = Drivers::new();
    for conductor in state.conductors().filter(|conductor| conductor.online) {
        for driver in &conductor.registration.hardware_types {
            drivers.entry(driver.clone()).or_default().push(conductor.id.to_string());
        }
    }
    drivers
}

fn fields(query: &mut Query, asked: &RequestContext) -> Result<Option<Vec<String>>, Fault> {
    match query.take("fields") {
        Some(_) if asked.version.0 < FIELDS_SINCE => Err(Fault::since("`fields`", FIELDS_SINCE)),
        fields => Ok(fields.map(|it| it.split(',').map(|it| it.trim().to_owned()).collect())),
    }
}

/// The driver with the fields asked for, or all.
fn chosen(mut driver: Value, fields: Option<&[String]>) -> Value {
    if let (Some(fields), Some(object)) = (fields, driver.as_object_mut()) {
        object.retain(|name, _| name == "links" || fields.contains(name));
    }
    driver
}

fn shown(
    rest: &Shared,
    driver: &str,
    hosts: &[String],
    asked: &RequestContext,
    detail: bool,
) -> Value {
    let name = hardware_type(driver);
    let mut shown = json!({
        "name": name,
        "hosts": hosts,
        "links": Links { asked, path: format!("drivers/{name}") },
    });
    if asked.version.0 >= PROPERTIES_LINK_SINCE {
        shown["properties"] = json!(Links { asked, path: format!("drivers/{name}/properties") });
    }
    if asked.version.0 >= INTERFACES_SINCE {
        shown["type"] = "dynamic".into();
    }
    if detail && asked.version.0 >= INTERFACES_SINCE {
        let deploy = rest
            .api
            .config
            .enabled_deploy_interfaces
            .iter()
            .map(|it| it.into_str())
            .filter(|name| *name != "fake" || driver == HardwareType::Fake.into_str());
        shown["default_deploy_interface"] = if driver == HardwareType::Fake.into_str() {
            "fake"
        } else {
            rest.api.setting(settings::DEFAULT_DEPLOY_INTERFACE).unwrap_or_default().into_str()
        }
        .into();
        shown["enabled_deploy_interfaces"] = deploy.collect();
        let boot = BootInterface::supported_by(driver).iter().map(|it| it.into_str());
        shown["default_boot_interface"] = BootInterface::default_of(driver).into_str().into();
        shown["enabled_boot_interfaces"] = boot.collect();
        for (field, _) in KINDS.iter().filter(|(_, since)| *since <= asked.version.0) {
            let names: Vec<_> = implementations(driver, kind(field)).collect();
            shown[format!("default_{field}")] = names.first().copied().into();
            shown[format!("enabled_{field}s")] = names.into();
        }
    }
    shown
}
