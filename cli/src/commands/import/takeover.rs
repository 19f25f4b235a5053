//! Moves the control of nodes from Ironic to this site.
//!
//! Ironic may have deployed or moved an observed node since its import. So the node is put into
//! maintenance there, and its record here is reset and copied again before it may be changed.

use bessemer_client::{Client, Error};
use bessemer_domain::machine::rules::observe_only;
use bessemer_domain::model::node::{HardwareType, JsonMap, SystemIdentity};
use bessemer_proto::{message, v1};
use bessemer_wire::redact;
use prost_types::{FieldMask, Timestamp};
use serde_json::{Map, Value, json};

use super::ironic::{has_mask, text};
use crate::arguments::to_struct;
use crate::commands::node::state;
use crate::files::inventory::node::{OPTIONAL, SAME};
use crate::output::json;

/// The maintenance reason in Ironic, by which later imports recognize the node.
pub(super) const REASON: &str = "taken over by Bessemer";

/// The endings of the keys of `driver_info` that say which BMC, and with which login.
const IRONICS_KEYS: [&str; 6] =
    ["_address", "_port", "_priv_level", "_system_id", "_username", "_password"];

/// The key of `extra` that keeps the flags which a reset clears, for a takeover that is repeated.
const SAVED_FLAGS: &str = "flags_before_takeover";

/// The key of `extra` that marks a node which this site has controlled since it was last copied.
const ORIGIN: &str = "taken_over_from";

/// Belongs to the login: a read-only IPMI account needs a lower one.
pub(super) const PRIVILEGE_LEVEL: &str = "ipmi_priv_level";

pub(super) fn is_marked(item: &Value) -> bool {
    item["maintenance"] == true && text(item, "maintenance_reason").starts_with(REASON)
}

/// The reason to set in Ironic. It includes an operator's own, which [`unmark`] recovers.
pub(super) fn reason_for(item: &Value) -> String {
    if item["maintenance"] == true {
        format!("{REASON}; before: {}", text(item, "maintenance_reason"))
    } else {
        REASON.to_owned()
    }
}

/// Gives the item the maintenance that it had before the takeover.
pub(super) fn unmark(item: &mut Value) {
    let reason = text(item, "maintenance_reason");
    let own = reason.strip_prefix(REASON).and_then(|it| it.strip_prefix("; before:"));
    item["maintenance"] = own.is_some().into();
    item["maintenance_reason"] = own.map(str::trim).into();
}

/// Adds the node's own protection, retirement and maintenance to Ironic's item.
pub(super) fn keep_flags(item: &mut Value, node: &v1::Node) {
    let spec = node.spec.clone().unwrap_or_default();
    let status = node.status.clone().unwrap_or_default();
    let saved = json(&spec)["extra"][SAVED_FLAGS].take();
    let state = text(item, "provision_state");
    for (flag, is_possible, is_set, reason) in [
        ("protected", state == "active", spec.protected, spec.protected_reason),
        ("retired", state != "available", spec.retired, spec.retired_reason),
        (
            "maintenance",
            true,
            status.maintenance && status.fault.is_empty(),
            status.maintenance_reason,
        ),
    ] {
        let reason = if is_set { Some(reason.as_str()) } else { saved[flag].as_str() };
        if let Some(reason) = reason.filter(|_| is_possible && item[flag] != true) {
            item[flag] = true.into();
            item[format!("{flag}_reason")] = reason.into();
            item["extra"][SAVED_FLAGS][flag] = reason.into();
        }
    }
}

/// Checks that Ironic has left the node alone since `copied` was read.
pub(super) fn check_unchanged(copied: &Value, current: &Value) -> Result<(), String> {
    if !is_marked(current) {
        return Err("its maintenance in Ironic was ended or changed meanwhile".to_owned());
    }
    let fields = ["provision_state", "instance_uuid", "instance_info"];
    match fields.into_iter().find(|it| copied[it] != current[it]) {
        Some(field) => Err(format!("its {field} has changed in Ironic meanwhile")),
        None => Ok(()),
    }
}

pub(super) fn check_at_rest(item: &Value) -> Result<(), String> {
    if item["fault"] == "power failure" {
        return Err("Ironic cannot reach its BMC, and would end the maintenance once it can".into());
    }
    if item["target_power_state"].is_string() {
        return Err("Ironic is changing its power state".into());
    }
    Ok(())
}

/// Tries the login with which the node will be controlled, as far as that needs no node.
pub(super) async fn check_login(
    client: &Client,
    spec: v1::NodeSpec,
    own: Option<&v1::Node>,
) -> Result<(), String> {
    if !HardwareType::named(&spec.driver).is_some_and(HardwareType::is_redfish) {
        return Ok(());
    }
    let request = message!(v1::ProbeBmcRequest {
        driver_info: spec.driver_info,
        conductor_group: spec.conductor_group,
        read_systems: true,
    });
    let probed = client.probe_bmc(request).await.map_err(|it| it.to_string())?;
    if !probed.error.is_empty() {
        return Err(probed.error);
    }
    let recorded = own.iter().flat_map(|it| &it.status).flat_map(|it| &it.serial_numbers);
    let seen = SystemIdentity::new("", probed.systems.iter().map(|it| &it.serial_number));
    if SystemIdentity::new("", recorded).same_serial(&seen) == Some(false) {
        return Err(format!(
            "its BMC now reports {seen}; correct its address, or run `bessemer node accept-machine`"
        ));
    }
    Ok(())
}

/// Adds the settings that were made here while the node was observed to Ironic's item.
pub(super) fn keep_settings(item: &mut Value, own: &v1::NodeSpec) {
    let object =
        |it: &Option<_>| bessemer_wire::json::from_proto("", it.as_ref()).unwrap_or_default();
    let mut driver_info = object(&own.driver_info);
    driver_info.remove(PRIVILEGE_LEVEL);
    for (key, value) in item["driver_info"].as_object().into_iter().flatten() {
        let is_masked = driver_info.get(key).is_some_and(has_mask);
        if is_masked || IRONICS_KEYS.iter().any(|it| key.ends_with(it)) {
            driver_info.insert(key.clone(), value.clone());
        }
    }
    item["driver_info"] = driver_info.into();
    for (field, own) in [("properties", &own.properties), ("extra", &own.extra)] {
        for (key, value) in
            object(own).into_iter().filter(|(key, it)| key != ORIGIN && !has_mask(it))
        {
            match (&mut item[field][&key], value) {
                (Value::Array(all), Value::Array(mut own)) if key == "skip_block_devices" => {
                    own.retain(|it| !all.contains(it));
                    all.extend(own);
                }
                (unset @ Value::Null, value) => *unset = value,
                _ => {}
            }
        }
    }
    if own.automated_clean == Some(false) || item["automated_clean"].is_null() {
        item["automated_clean"] = own.automated_clean.into();
    }
    let all = json(own);
    for field in ["conductor_group", "boot_interface"] {
        item[field] = all[field].clone();
    }
    if !object(&own.network_data).is_empty() {
        item["network_data"] = object(&own.network_data).into();
    }
    for (kind, name) in own.interfaces.iter().filter(|(kind, _)| *kind != "network") {
        item[format!("{kind}_interface")] = json!(name);
    }
}

/// Refuses to replace a root disk that was chosen here with Ironic's.
pub(super) fn check_root_device(item: &Value, node: &v1::Node) -> Result<(), String> {
    let hints = |all: &JsonMap| all.get("root_device").cloned();
    let properties = node.spec.as_ref().and_then(|it| it.properties.as_ref());
    let own = bessemer_wire::json::from_proto("", properties).ok().and_then(|it| hints(&it));
    if let Some((own, other)) = own.zip(item["properties"].as_object().and_then(hints))
        && own != other
    {
        return Err(format!("root_device is {own} here and {other} in Ironic; make them equal"));
    }
    Ok(())
}

/// Refuses to replace a record that differs from Ironic's, and may be the newer one.
pub(super) fn check_current(item: &Value, node: &v1::Node) -> Result<(), String> {
    let spec = node.spec.clone().unwrap_or_default();
    let deployment = node.status.as_ref().and_then(|it| it.deployment.clone()).unwrap_or_default();
    let changed = text(item, "provision_updated_at").parse::<Timestamp>().unwrap_or_default();
    let is_deployed_later = item["provision_state"] != "active"
        && deployment.requested_at.is_some_and(|it| it.seconds > changed.seconds);
    if !is_deployed_later && json(&spec)["extra"][ORIGIN].is_null() {
        return Ok(());
    }
    let mut fields = vec![
        ("state", state(node).to_owned(), text(item, "provision_state")),
        ("owner", spec.owner, text(item, "owner")),
        ("lessee", spec.lessee, text(item, "lessee")),
    ];
    let image = deployment.spec.and_then(|it| it.image);
    let images = image.zip(item["instance_info"]["image_source"].as_str());
    fields.extend(images.map(|it| ("image", redact::text(&it.0.source), redact::text(it.1))));
    let Some((field, own, other)) = fields.into_iter().find(|it| it.1 != it.2) else {
        return Ok(());
    };
    let shown = |value: &str| if value.is_empty() { "unset".into() } else { format!("`{value}`") };
    Err(format!(
        "its {field} is {} here and {} in Ironic, and either record may be the newer one; correct \
         Ironic's, or add --prefer-ironic if it is right",
        shown(&own),
        shown(&other)
    ))
}

/// Returns an observed node to `enroll`, with the name and spec of `wanted`.
pub(super) async fn reset(
    client: &Client,
    item: &Value,
    wanted: v1::CreateNodeRequest,
) -> Result<(), Error> {
    let id = &wanted.id;
    let extra = wanted.spec.as_ref().and_then(|it| it.extra.clone());
    update(client, id, &["extra", "protected", "retired"], message!(v1::NodeSpec { extra }))
        .await?;
    client.reset_observed_node(message!(v1::NodeVerbRequest { node: id.clone() })).await?;
    let request = message!(v1::SetNodeMaintenanceRequest { node: id.clone() });
    let allocation =
        client.set_node_maintenance(request).await?.status.unwrap_or_default().allocation_id;
    if !allocation.is_empty() && item["instance_uuid"] != *allocation {
        client.delete_allocation(message!(v1::DeleteAllocationRequest { allocation })).await?;
    }
    let spec = wanted.spec.unwrap_or_default();
    // A change of project clears `instance_info`, so it comes first.
    update(client, id, &["owner", "lessee"], spec.clone()).await?;
    let others = ["driver", "interfaces", "chassis_id", "parent_node"];
    update(client, id, &[&SAME[..], &OPTIONAL, &others].concat(), spec).await?;
    let update_mask = Some(FieldMask { paths: vec!["name".to_owned()] });
    let request =
        message!(v1::UpdateNodeRequest { node: id.clone(), name: wanted.name, update_mask });
    client.update_node(request).await.map(drop)
}

/// Deletes the node's ports that Ironic no longer has. A new port may need one's address.
pub(super) async fn delete_other_ports(
    client: &Client,
    id: &str,
    ports: &[Value],
) -> Result<(), Error> {
    let request = message!(v1::ListPortsRequest { node: id.to_owned() });
    for port in client.list_ports(request).await?.ports {
        let port = port.metadata.unwrap_or_default().id;
        if !ports.iter().any(|it| it["uuid"] == *port) {
            client.delete_port(message!(v1::DeletePortRequest { port })).await?;
        }
    }
    Ok(())
}

pub(super) async fn end_observation(client: &Client, id: &str) -> Result<(), Error> {
    let info = Map::from_iter([(observe_only::KEY.to_owned(), false.into())]);
    let extra = Some(to_struct(&Map::from_iter([(ORIGIN.to_owned(), "ironic".into())])));
    let spec = message!(v1::NodeSpec { driver_info: Some(to_struct(&info)), extra });
    update(
        client,
        id,
        &[
            &format!("driver_info.{}", observe_only::KEY),
            &format!("extra.{SAVED_FLAGS}"),
            &format!("extra.{ORIGIN}"),
        ],
        spec,
    )
    .await
}

async fn update(
    client: &Client,
    id: &str,
    fields: &[&str],
    spec: v1::NodeSpec,
) -> Result<(), Error> {
    let update_mask =
        Some(FieldMask { paths: fields.iter().map(|it| format!("spec.{it}")).collect() });
    let request =
        message!(v1::UpdateNodeRequest { node: id.to_owned(), spec: Some(spec), update_mask });
    client.update_node(request).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(spec: Value) -> v1::Node {
        crate::output::from_json(json!({ "spec": spec })).unwrap()
    }

    #[test]
    fn protection_survives_a_takeover_that_is_repeated_after_the_reset() {
        let ironics = json!({"provision_state": "active", "extra": {}});
        let mut first = ironics.clone();
        keep_flags(&mut first, &node(json!({"protected": true, "protected_reason": "payroll"})));
        let mut second = ironics;
        keep_flags(&mut second, &node(json!({"extra": first["extra"]})));
        assert_eq!(second, first);
        assert_eq!(second["protected_reason"], "payroll");
    }

    #[test]
    fn change_in_ironic_during_the_takeover_is_detected() {
        let copied = json!({"provision_state": "available", "maintenance": true, "maintenance_reason": REASON});
        assert_eq!(check_unchanged(&copied, &copied), Ok(()));
        for (field, value) in [("maintenance", json!(false)), ("provision_state", json!("active"))]
        {
            let mut current = copied.clone();
            current[field] = value;
            assert!(check_unchanged(&copied, &current).unwrap_err().contains(field));
        }
    }

    #[test]
    fn differing_record_is_replaced_only_if_it_is_a_copy() {
        let own = |extra: Value| {
            let deployment = json!({"spec": {"image": {"source": "http://a/new"}}});
            let status = json!({"provision_state": "active", "deployment": deployment});
            let node = json!({"spec": {"extra": extra, "lessee": "red"}, "status": status});
            crate::output::from_json::<v1::Node>(node).unwrap()
        };
        let controlled = own(json!({ORIGIN: "ironic"}));
        let same = json!({"provision_state": "active", "lessee": "red"});
        assert_eq!(check_current(&same, &controlled), Ok(()));
        for (field, value, named) in [
            ("provision_state", json!("available"), "state is `active` here and `available`"),
            ("lessee", Value::Null, "lessee is `red` here and unset"),
            ("instance_info", json!({"image_source": "http://a/old"}), "http://a/old"),
        ] {
            let mut item = same.clone();
            item[field] = value;
            assert!(check_current(&item, &controlled).unwrap_err().contains(named), "{field}");
            assert_eq!(check_current(&item, &own(json!({}))), Ok(()));
        }
    }

    #[test]
    fn conflicting_root_device_is_refused() {
        let with = |size: u32| json!({"properties": {"root_device": {"size": size}}});
        assert_eq!(check_root_device(&with(480), &node(with(480))), Ok(()));
        assert!(
            check_root_device(&with(960), &node(with(480))).unwrap_err().contains("root_device")
        );
    }
}
