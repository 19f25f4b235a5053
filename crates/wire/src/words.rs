//! Human-readable descriptions of events. They depend only on the stored record, and tolerate
//! unknown event types from newer clusters.

use bessemer_domain::order::operation::OperationKind;
use serde_json::Value;

use crate::quantity;

/// Describes an event in one line, without its subject.
#[must_use]
#[expect(clippy::too_many_lines, reason = "an arm for each kind of event")]
pub fn describe(kind: &str, data: &Value) -> String {
    let text = |key: &str| data.get(key).and_then(Value::as_str).unwrap_or("?").to_owned();
    let number = |key: &str| data.get(key).and_then(Value::as_u64).unwrap_or_default();
    match kind {
        "cluster.restored" => {
            format!("the site was restored from a backup of revision {}", number("from_revision"))
        }
        "cluster.feature_level_raised" => {
            format!("upgraded to feature level {}", number("to"))
        }
        "cluster.cleaning_configured" => {
            let priority = |key: &str| {
                data["policy"][key].as_u64().map_or_else(|| "unset".to_owned(), |it| it.to_string())
            };
            format!(
                "erase_devices_priority is {}, erase_devices_metadata_priority is {}",
                priority("erase_devices_priority"),
                priority("erase_devices_metadata_priority")
            )
        }
        "node.plan_extended" => {
            let steps = data["steps"].as_array().into_iter().flatten();
            let names: Vec<_> = steps.filter_map(|step| step["step"].as_str()).collect();
            format!("the agent added its steps: {}", names.join(", "))
        }
        "cluster.initialised" => format!("site {} was formed", text("cluster_id")),
        "node.created" => {
            let driver = data.pointer("/spec/driver").and_then(Value::as_str).unwrap_or("?");
            format!("enrolled with driver {driver}")
        }
        "cluster.site_changed" => site_change(&data["change"]),
        "conductor.forgotten" => "removed from the list".to_owned(),
        "conductor.publishing_changed" if data["target"].is_null() => {
            "stops publishing events".to_owned()
        }
        "conductor.publishing_changed" => "publishes events".to_owned(),
        "conductor.drain_started" => "drain started".to_owned(),
        "conductor.drain_ended" => "drain ended".to_owned(),
        "node.updated" => "name or spec changed".to_owned(),
        "node.deleted" => "no longer managed".to_owned(),
        "node.claimed" => {
            format!("claimed by conductor {}, epoch {}", text("conductor"), number("epoch"))
        }
        "node.released" => "released by its conductor".to_owned(),
        "node.provision_state_changed" => format!("{} → {}", text("from"), text("to")),
        "node.maintenance_set" => format!("maintenance: {}", text("reason")),
        "node.maintenance_cleared" => "maintenance ended".to_owned(),
        "node.power_requested" => match data.get("boot_device").and_then(Value::as_str) {
            Some(device) => format!("power {} into {device} requested", text("target")),
            None => format!("power {} requested", text("target")),
        },
        "node.power_begun" => "sending the power request".to_owned(),
        "node.power_changed" => format!("power is {}{}", text("state"), cause(data)),
        "node.power_failed" => format!("power was not changed: {}", text("message")),
        "node.management_requested" => format!("{} requested", managed(data)),
        "node.management_changed" => managed(data),
        "node.management_failed" => text("message"),
        "node.deployment_requested" => requested(data),
        "node.rescue_requested" => "rescue requested".to_owned(),
        "node.deployment_cleared" => "deployment removed".to_owned(),
        "node.plan_started" => {
            let kind = data.pointer("/plan/kind").and_then(Value::as_str).unwrap_or("?");
            let steps = data.pointer("/plan/steps").and_then(Value::as_array).map_or(0, Vec::len);
            format!("{kind} begins: {steps} {}", if steps == 1 { "step" } else { "steps" })
        }
        "node.plan_aborted" => format!("stopped: {}", text("message")),
        "node.step_started" => match number("attempt") {
            0 | 1 => format!("{} begun", text("step")),
            attempt => format!("{} taken over, attempt {attempt}", text("step")),
        },
        "node.step_completed" => {
            format!("{} done{}", text("step"), result(data.get("result").unwrap_or(&Value::Null)))
        }
        "node.step_failed" => {
            format!("{} failed: {} ({})", text("step"), text("message"), text("reason"))
        }
        "node.warning_changed" => match data["message"].as_str() {
            Some(message) => format!("warning: {message}"),
            None => format!("warning cleared: {}", text("topic")),
        },
        "node.boot_seen" => {
            format!("the agent booted in {} mode", data["boot"]["mode"].as_str().unwrap_or("?"))
        }
        "node.kexec_advanced" => match data["phase"].as_str().unwrap_or_default() {
            "requested" => "kexec is requested".to_owned(),
            "canary" => "kexec is requested, but a canary boots through the firmware".to_owned(),
            "loaded" => "the agent has loaded the system's kernel".to_owned(),
            "started" => "the system has started by kexec".to_owned(),
            "abandoned" => "the system is silent after the kexec".to_owned(),
            phase => format!("kexec: {phase}"),
        },
        "node.system_chosen" => format!("the machine is the BMC's system {}", text("path")),
        "node.agent_identified" => "the agent reported the machine's identity".to_owned(),
        "node.machine_accepted" => "another machine was accepted".to_owned(),
        "node.idle_timeout_cancelled" => format!("idle timeout cancelled: {}", text("reason")),
        "node.vacancy_confirmed" => "the machine is unused, as in the backup".to_owned(),
        "node.url_secret_chosen" => "the machine's URLs have a new secret".to_owned(),
        "node.network_move_started" => {
            let network = data["change"]["target"]["network"].as_str().unwrap_or_default();
            format!("moving the ports to the {network} network")
        }
        "node.network_move_finished" => {
            let network = data["placement"]["network"].as_str().unwrap_or_default();
            format!("the ports are on the {network} network")
        }
        "node.network_move_failed" => format!("the ports were not moved: {}", text("message")),
        "node.network_forgotten" => {
            "the settings of the switch ports are no longer known".to_owned()
        }
        "node.vif_attached" => {
            format!("VIF {} attached", data["vif"]["id"].as_str().unwrap_or_default())
        }
        "node.vif_detached" => format!("VIF {} detached", text("id")),
        "node.labelled" => "the tenant of the written values recorded".to_owned(),
        "node.handed_over" => "handed over to its tenant".to_owned(),
        "node.automatic_lessee_changed" => match data["project"].as_str() {
            Some(project) => format!("the lease of {project} ends with the deployment"),
            None => "no lease ends with the deployment".to_owned(),
        },
        "node.held" => "held, because an upgrade decided its last request again".to_owned(),
        "node.hold_released" => "released from its hold".to_owned(),
        "rollout.node_skipped" => format!("node {} skipped: {}", text("node"), text("reason")),
        "rollout.scheduled" => "runbooks and limits recorded".to_owned(),
        "rollout.node_waiting" => format!("node {} waits for its release", text("node")),
        "rollout.node_released" => format!("node {} released", text("node")),
        "rollout.node_drifted" => format!("node {} has drift after all", text("node")),
        "node.firmware_confirmed" => "firmware read, and unchanged".to_owned(),
        "node.firmware_outdated" => "its firmware must be read again".to_owned(),
        "node.boot_timed" => format!("booted in {} s", data["seconds"]),
        "rollout.node_dismissed" => {
            format!("failed node {} no longer counts: {}", text("node"), text("reason"))
        }
        "node.boot_token_rule_changed" if data["is_required"] == true => {
            "its agent needs the token of its virtual media".to_owned()
        }
        "node.boot_token_rule_changed" => "its agent needs no boot token".to_owned(),
        "node.system_declared" => "the machine runs a system that is yet to be adopted".to_owned(),
        "node.system_disk_found" => format!(
            "the adopted system is on {} {}",
            data["disk"]["name"].as_str().unwrap_or_default(),
            data["disk"]["serial"].as_str().unwrap_or_default()
        ),
        "node.root_disk_chosen" => format!(
            "root disk: {} {}",
            data["disk"]["name"].as_str().unwrap_or_default(),
            data["disk"]["serial"].as_str().unwrap_or_default()
        ),
        "rollout.terms_recorded" => "content and options recorded".to_owned(),
        "node.config_drive_resealed" | "rollout.config_drive_resealed" => {
            "config drive sealed with the newest key".to_owned()
        }
        "node.request_resealed" | "rollout.request_resealed" => {
            "request sealed with the newest key".to_owned()
        }
        "node.source_resolved" => "checksum file read".to_owned(),
        "node.image_digest_recorded" => "raw digest of the image recorded".to_owned(),
        "cluster.automated_clean_set" => {
            format!("automated_clean of the site: {}", data["enabled"])
        }
        "node.deployment_reverted" => "back to the previous deployment".to_owned(),
        "cluster.http_url_changed" => {
            format!("conductor {} serves HTTP at {}", text("conductor"), text("url"))
        }
        "node.preview_confirmed" => "the operation matches its preview".to_owned(),
        "node.disks_previewed" => "the operation is held to the disks of its preview".to_owned(),
        "node.root_volume_changed" => match data["volume"]["volume"]["disk"]["name"].as_str() {
            Some(id) => format!("the root volume is `{id}`"),
            None => "the root volume is deleted".to_owned(),
        },
        "node.disks_surveyed" => surveyed(data),
        // Summaries have these texts, and must not have the ids of commands.
        "node.operation_started" => {
            let kind = serde_json::from_value::<OperationKind>(data["order"]["kind"].clone());
            kind.map_or_else(|_| "operation accepted".to_owned(), |it| format!("`{it}` accepted"))
        }
        "node.operation_ended" => {
            format!("operation {}", data["result"]["state"].as_str().unwrap_or("ended"))
        }
        "cluster.allocations_forgotten" => "ended allocations were forgotten".to_owned(),
        "cluster.clock_corrected" => "the time was set back to that of the clocks".to_owned(),
        "node.times_corrected" => "times from a wrong clock were set back".to_owned(),
        "node.step_extended" => "the step has more time".to_owned(),
        "node.interruption_refused" => "the BMC has refused to stop the system".to_owned(),
        "node.system_interrupted" => "stopping the deployed system".to_owned(),
        "node.duplicate_changed" => match data["duplicate"]["message"].as_str() {
            Some(message) => format!("is a duplicate: {message}"),
            None => "is no longer a duplicate".to_owned(),
        },
        "node.machine_moved" => format!("its board was moved to node {}", text("to")),
        "node.agent_bound" => "agent called in".to_owned(),
        "node.agent_reset" => "rebooting; the previous agent is no longer trusted".to_owned(),
        "node.installer_reported" => match text("status").as_str() {
            "fetched" => "installer has its kickstart".to_owned(),
            status => format!("installer reports `{status}`: {}", text("message")),
        },
        "node.identity_recorded" => "the BMC reported the machine's identity".to_owned(),
        "node.step_noted" => text("note"),
        "node.erasure_recorded" => "erase report recorded".to_owned(),
        "node.model_recorded" => "the BMC reported the machine's model".to_owned(),
        "node.checkpoint_reached" => {
            format!("checkpoint: {}", data["checkpoint"]["name"].as_str().unwrap_or_default())
        }
        "node.early_boot_advanced" if text("phase") == "started" => {
            "booting the agent while the image is prepared".to_owned()
        }
        "node.early_boot_advanced" => "powered on while the image is prepared".to_owned(),
        "node.staging_requested" => {
            let source = data.pointer("/deployment/spec/image/source").and_then(Value::as_str);
            format!("staging of {} requested", source.unwrap_or("?"))
        }
        "node.staging_ended" => match data["image"]["device"].as_str() {
            Some(device) => format!("image staged on {device}"),
            None => "image not staged".to_owned(),
        },
        "node.instance_booted" => "the deployed system reported in".to_owned(),
        "node.alert_raised" => {
            let alert = |key: &str| data["alert"][key].as_str().unwrap_or("?");
            format!("{} alert from {}: {}", alert("severity"), text("source"), alert("message"))
        }
        "node.alert_cleared" => format!("the alert from {} is cleared", text("source")),
        "node.parts_expected" if data["parts"].is_null() => {
            "its parts will be counted anew".to_owned()
        }
        "node.parts_expected" => format!("expected {}", parts(&data["parts"])),
        "node.fitness_checked" => {
            let health = data["health"].as_str().unwrap_or("not reported");
            match &data["parts"] {
                Value::Null => format!("checked: health is {health}"),
                found => format!("checked: health is {health}; found {}", parts(found)),
            }
        }
        "node.password_change_begun" => "a new password is sent to the BMC".to_owned(),
        "node.login_tried" => format!("trying the {} password", text("candidate")),
        "node.login_accepted" => "the BMC accepts the stored password".to_owned(),
        "node.login_rejected" => "the BMC rejects every password that it might have".to_owned(),
        "node.password_changed" => "the BMC accepts its new password".to_owned(),
        "node.password_recovery_requested" => {
            format!(
                "recovery of the password after {} changes requested",
                data["derivation"]["changes"]
            )
        }
        "node.password_revealed" => "the BMC's password was read".to_owned(),
        "node.withdrawn" => "withdrawn from the offer".to_owned(),
        "node.lease_started" => format!("leased to project {}", text("project")),
        "node.lease_ended" => format!("the lease of project {} ended", text("project")),
        "node.idle_timeout_restarted" => "idle timeout restarted".to_owned(),
        "allocation.moved" => format!("moved from node {} to node {}", text("from"), text("to")),
        "node.health_changed" => format!("health is {}", text("health")),
        "node.boot_token_issued" => "a boot token was issued for its virtual media".to_owned(),
        "node.lookup_conflict_recorded" => format!("an agent was refused: {}", text("message")),
        "node.boot_mode_changed" => format!("boot mode is {}{}", text("mode"), boot_cause(data)),
        "node.secure_boot_changed" => {
            format!("{}{}", secure_boot(&data["enabled"]), boot_cause(data))
        }
        "node.inventory_recorded" => "inventory recorded".to_owned(),
        "node.firmware_recorded" => "firmware and its settings recorded".to_owned(),
        "port.created" => {
            let address = data.pointer("/spec/address").and_then(Value::as_str).unwrap_or("?");
            format!("port {address} added")
        }
        "port.updated" => "port changed".to_owned(),
        "port.deleted" => "port removed".to_owned(),
        "conductor.registered" => {
            let address = data.pointer("/registration/address").and_then(Value::as_str);
            format!("conductor came up at {}", address.unwrap_or("?"))
        }
        "conductor.lost" => "conductor was lost: its lease ran out".to_owned(),
        "conductor.unregistered" => "conductor unregistered".to_owned(),
        "allocation.created"
        | "allocation.grouped"
        | "allocation.expiry_changed"
        | "allocation.expired" => of_allocation(kind, data),
        _ if kind.starts_with("rollout.") => of_rollout(kind, data),
        "node.allocated" => format!("assigned to allocation {}", text("allocation")),
        "node.returned" => "released by its allocation".to_owned(),
        _ => of_resource(kind, data).unwrap_or_else(|| match data {
            Value::Null => kind.to_owned(),
            data => data.to_string(),
        }),
    }
}

/// The counts of a machine's main parts.
fn parts(counts: &Value) -> String {
    let number = |value: &Value| value.as_u64().unwrap_or_default();
    let gpus: u64 =
        counts["gpus"].as_object().into_iter().flatten().map(|(_, count)| number(count)).sum();
    let memory = quantity::bytes(number(&counts["memory_bytes"]));
    format!("processors: {}, memory: {memory}, GPUs: {gpus}", number(&counts["processors"]))
}

/// The number of disks with each fate.
fn surveyed(data: &Value) -> String {
    let count = |list: &Value| list.as_array().map_or(0, Vec::len);
    let mut parts = vec![format!("disks surveyed: {} found", count(&data["survey"]["disks"]))];
    parts.extend(
        Some(count(&data["missing"])).filter(|it| *it > 0).map(|it| format!("{it} missing")),
    );
    for (fate, words) in
        [("written", "to write"), ("erased", "to erase"), ("protected", "protected")]
    {
        let disks = data["fates"].as_array().into_iter().flatten().filter(|it| it["fate"] == fate);
        parts.extend(Some(disks.count()).filter(|it| *it > 0).map(|it| format!("{it} {words}")));
    }
    parts.join(", ")
}

fn site_change(change: &Value) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let kind = text(&change["kind"]).replace('_', " ");
    let mut key = text(&change["key"]);
    if ["token", "join token", "image pin", "pending eviction"].contains(&kind.as_str()) {
        key = key.chars().take(12).collect();
    }
    let value = &change["value"];
    let detail = match kind.as_str() {
        _ if value.is_null() => "removed".to_owned(),
        "setting" => text(&value["value"]),
        "host" => format!("{} at {}", text(&value["state"]), text(&value["address"])),
        "token" if value["is_revoked"] == true => "revoked".to_owned(),
        "token" => format!("{} {}", text(&value["grant"]["role"]), text(&value["grant"]["name"])),
        "join token" if value["used_by"].is_null() => "issued".to_owned(),
        "join token" => format!("used by host {}", value["used_by"]),
        "rotation" => text(&value["phase"]),
        "image name" => text(&value["image"]),
        _ => text(value),
    };
    format!("{kind} {key}: {detail}")
}

fn secure_boot(enabled: &Value) -> &'static str {
    if *enabled == true { "Secure Boot enabled" } else { "Secure Boot disabled" }
}

fn boot_cause(data: &Value) -> &'static str {
    if data["cause"] == "deployment" { ", for the deployment" } else { ", as observed" }
}

/// The change in a management request.
fn managed(data: &Value) -> String {
    match (data["change"]["type"].as_str(), data["change"]["data"].as_str()) {
        (Some("indicator"), state) => format!("indicator {}", state.unwrap_or("?")),
        (Some("boot_mode"), mode) => format!("boot mode {}", mode.unwrap_or("?")),
        (Some("secure_boot"), _) => secure_boot(&data["change"]["data"]).to_owned(),
        (_, Some(url)) => format!("virtual CD {url}"),
        (_, None) => "no virtual CD".to_owned(),
    }
}

/// Describes a deployment request.
fn requested(data: &Value) -> String {
    let spec =
        |field: &str| data.pointer(&format!("/deployment/spec/{field}")).and_then(Value::as_str);
    let sources = ["image/source", "boot_iso", "installation/source/url"];
    match sources.into_iter().find_map(spec) {
        Some(source) => format!("deployment of {source} requested"),
        None => format!("deployment by {} requested", spec("deploy_interface").unwrap_or("?")),
    }
}

fn of_allocation(kind: &str, data: &Value) -> String {
    let outcome = data["outcome"]["data"].as_str().unwrap_or("?");
    match kind {
        "allocation.grouped" => {
            let member = &data["membership"];
            let group = member["group"].as_str().unwrap_or("?");
            format!("is {} of {} in group {group}", member["number"], member["size"])
        }
        "allocation.expiry_changed" => match data["expiry"]["ttl_seconds"].as_u64() {
            Some(seconds) => format!("expires in {seconds} s, unless it is renewed"),
            None => "no longer expires, because its node is deployed".to_owned(),
        },
        "allocation.expired" => "was not renewed in time".to_owned(),
        _ if data["outcome"]["state"] == "active" => format!("allocated node {outcome}"),
        _ => format!("not allocated: {outcome}"),
    }
}

/// Describes an event of a spec-only resource.
fn of_resource(kind: &str, data: &Value) -> Option<String> {
    let (resource, what) = kind.split_once('.')?;
    let verb = match what {
        "created" => "made",
        "updated" => "changed",
        "deleted" => return Some("deleted".to_owned()),
        _ => return None,
    };
    let spec = data.get("spec")?;
    let resource = spec["kind"].as_str().unwrap_or(resource).replace('_', " ");
    let names = ["name", "address", "connector_id", "volume_id"];
    let name = names.iter().find_map(|key| spec[*key].as_str());
    Some(format!("{resource} {}{verb}", name.map(|name| format!("{name} ")).unwrap_or_default()))
}

/// Describes an event of a rollout.
fn of_rollout(kind: &str, data: &Value) -> String {
    let text = |path| data.pointer(path).and_then(Value::as_str).unwrap_or("?");
    let count = |path| data.pointer(path).and_then(Value::as_array).map_or(0, Vec::len);
    match (kind, data.get("failure"), data.get("reason").and_then(Value::as_str)) {
        ("rollout.created", ..) => {
            let (nodes, skipped) = (count("/plan/nodes"), count("/plan/skipped"));
            format!("to {} {nodes} nodes; {skipped} are not touched", text("/spec/verb"))
        }
        ("rollout.node_begun", ..) => format!("started node {}", text("/node")),
        ("rollout.node_ended", None, _) => format!("done with node {}", text("/node")),
        ("rollout.node_ended", Some(_), _) => {
            format!("node {} failed: {}", text("/node"), text("/failure"))
        }
        ("rollout.state_changed", _, Some(reason)) => format!("{}: {reason}", text("/state")),
        ("rollout.state_changed", ..) => text("/state").to_owned(),
        _ => "removed from the list of rollouts".to_owned(),
    }
}

/// Longest result of a plug-in that is shown in a line; `-o json` has all of it.
const RESULT_CHARACTERS_MAX: usize = 120;

/// Describes a step's result, if it is of interest.
fn result(result: &Value) -> String {
    let data = result.get("data").unwrap_or(&Value::Null);
    let number = |key: &str| data.get(key).and_then(Value::as_u64).unwrap_or_default();
    match result.get("type").and_then(Value::as_str) {
        Some("power") => format!(", power is {}", data.as_str().unwrap_or("?")),
        Some("image") => format!(
            ", {} raw, {} packed",
            quantity::bytes(number("raw_size_bytes")),
            quantity::bytes(number("pack_size_bytes"))
        ),
        Some("written") => format!(
            ", {} from {} on the wire",
            quantity::bytes(number("image_bytes")),
            quantity::bytes(number("wire_bytes"))
        ),
        Some("agent_kept") => format!(", the agent stays up for {} s", number("idle_seconds")),
        Some("pinned") => {
            format!(", {}", data.get("reference").and_then(Value::as_str).unwrap_or("?"))
        }
        Some("installed") => {
            format!(", on {}", data.get("device").and_then(Value::as_str).unwrap_or("?"))
        }
        Some("plugin") if data.as_object().is_some_and(|said| !said.is_empty()) => {
            let said = data.to_string();
            let shown: String = said.chars().take(RESULT_CHARACTERS_MAX).collect();
            let cut = if shown.len() < said.len() { "…" } else { "" };
            format!(", {shown}{cut}")
        }
        _ => String::new(),
    }
}

/// The suffix for a power change that Bessemer did not request.
fn cause(data: &Value) -> &'static str {
    if data["cause"] == "outside" { ", changed outside" } else { "" }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn events_read_as_sentences() {
        let cases = [
            (
                "node.provision_state_changed",
                json!({"from": "deploying", "to": "wait call-back", "trigger": "wait"}),
                "deploying → wait call-back",
            ),
            (
                "node.step_completed",
                json!({"index": 2, "step": "deploy.write_image", "result": {"type": "written", "data":
                    {"image_bytes": 1_073_741_824_u64, "wire_bytes": 52_428_800}}}),
                "deploy.write_image done, 1.0 GiB from 50 MiB on the wire",
            ),
            (
                "node.step_completed",
                json!({"index": 1, "step": "deploy.flash", "result": {"type": "plugin", "data":
                    {"version": "1.2"}}}),
                r#"deploy.flash done, {"version":"1.2"}"#,
            ),
            (
                "node.step_completed",
                json!({"step": "deploy.flash", "result": {"type": "plugin", "data": {}}}),
                "deploy.flash done",
            ),
            (
                "node.deployment_requested",
                json!({"deployment": {"spec": {"boot_iso": "http://a/b.iso", "image": null}}}),
                "deployment of http://a/b.iso requested",
            ),
            (
                "node.deployment_requested",
                json!({"deployment": {"spec": {"deploy_interface": "custom-agent"}}}),
                "deployment by custom-agent requested",
            ),
            (
                "node.step_started",
                json!({"step": "deploy.write_image", "attempt": 2}),
                "deploy.write_image taken over, attempt 2",
            ),
            (
                "node.plan_started",
                json!({"plan": {"kind": "verify", "steps": [{}]}}),
                "verify begins: 1 step",
            ),
            ("port.deleted", json!({}), "port removed"),
            (
                "node.fitness_checked",
                json!({"health": "OK", "parts": {"processors": 8, "memory_bytes": 1 << 30, "gpus": {"10de:2330": 7}}}),
                "checked: health is OK; found processors: 8, memory: 1.0 GiB, GPUs: 7",
            ),
            (
                "allocation.created",
                json!({"outcome": {"state": "error", "data": "no node fits"}}),
                "not allocated: no node fits",
            ),
            (
                "template.created",
                json!({"spec": {"kind": "runbook", "name": "CUSTOM_A"}}),
                "runbook CUSTOM_A made",
            ),
            ("portgroup.updated", json!({"spec": {"mode": "802.3ad"}}), "portgroup changed"),
            ("portgroup.deleted", json!({}), "deleted"),
            (
                "rollout.created",
                json!({"spec": {"verb": "deploy"}, "plan": {"nodes": ["a", "b"]}}),
                "to deploy 2 nodes; 0 are not touched",
            ),
            ("rollout.node_ended", json!({"node": "a"}), "done with node a"),
            (
                "rollout.state_changed",
                json!({"state": "stopped", "reason": "the canary failed"}),
                "stopped: the canary failed",
            ),
        ];
        for (kind, data, text) in cases {
            assert_eq!(describe(kind, &data), text);
        }
    }

    #[test]
    fn describes_bmc_requests() {
        let blinking = json!({"change": {"type": "indicator", "data": "blinking"}});
        assert_eq!(
            describe("node.management_requested", &blinking),
            "indicator blinking requested"
        );
        let detached = json!({"change": {"type": "virtual_media", "data": null}});
        assert_eq!(describe("node.management_changed", &detached), "no virtual CD");
    }

    #[test]
    fn shows_unknown_event_type_verbatim() {
        assert_eq!(describe("node.cloned", &json!({"from": "m1"})), r#"{"from":"m1"}"#);
        assert_eq!(describe("node.cloned", &Value::Null), "node.cloned");
    }
}
