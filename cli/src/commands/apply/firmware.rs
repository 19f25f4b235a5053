//! The firmware of a BareMetalHost: what is left to do, and the requests that do and record it.
//!
//! Settings are compared with the node's last reading. Metal3's updates name no version, so `apply`
//! records in `extra` which URL it has flashed to each component.

use bessemer_domain::firmware::baseline::typed_like;
use bessemer_proto::v1::{
    Node, NodeFirmware, NodeSpec, RequestedStep, StepState, UpdateNodeRequest,
};
use prost_types::FieldMask;
use serde_json::{Map, Value, json};
use uuid::Uuid;

use crate::arguments::to_struct;
use crate::files::manifests::{FirmwareUpdate, FirmwareWork, HostFirmware, Servicing};
use crate::output::json;

const KEY: &str = "manifest_firmware";

/// The settings that are not known to be in effect, and the images that have not been flashed.
pub(super) fn pending(wanted: &FirmwareWork, node: &Node, reading: &NodeFirmware) -> FirmwareWork {
    let mut work = wanted.clone();
    if !reading.stale {
        let bios = &json(reading)["bios"];
        work.settings
            .retain(|name, value| typed_like(&bios[name], &value.as_str().into()) != bios[name]);
    }
    let flashed = flashed(node);
    work.updates.retain(|it| flashed.get(&it.component) != Some(&digest(it)));
    work
}

/// The part of `pending` for which the policy allows a restart of the deployed machine.
pub(super) fn allowed(
    policy: &HostFirmware,
    pending: &FirmwareWork,
    powers_on: bool,
) -> FirmwareWork {
    let allows = |it| it == Servicing::Now || (it == Servicing::AtPowerOn && powers_on);
    let mut work = pending.clone();
    work.settings.retain(|_, _| allows(policy.for_settings));
    work.updates.retain(|_| allows(policy.for_updates));
    work
}

/// The images come first, because a new BIOS may bring settings that the old one lacks.
pub(super) fn steps(work: &FirmwareWork) -> Vec<RequestedStep> {
    let settings = work.settings.iter().map(|(name, value)| json!({"name": name, "value": value}));
    let lists = [
        ("firmware.update", work.updates.iter().map(|it| json!(it)).collect()),
        ("bios.apply_configuration", settings.collect::<Vec<_>>()),
    ];
    let step = |(name, list): (&str, Vec<Value>)| RequestedStep {
        step: name.to_owned(),
        args: Some(to_struct(&Map::from_iter([("settings".to_owned(), list.into())]))),
        ..RequestedStep::default()
    };
    lists.into_iter().filter(|it| !it.1.is_empty()).map(step).collect()
}

/// `None` unless the node's plan has flashed the work's images. A later step may have failed.
pub(super) fn record(work: &FirmwareWork, node: &Node) -> Option<UpdateNodeRequest> {
    let mut flashed = flashed(node);
    flashed.extend(work.updates.iter().map(|it| (it.component.clone(), digest(it))));
    let extra = to_struct(&Map::from_iter([(KEY.to_owned(), flashed.into())]));
    let mut steps = node.status.iter().flat_map(|it| &it.plan).flat_map(|it| &it.steps);
    let is_flashed = steps.any(|it| it.interface == "firmware" && it.state() == StepState::Done);
    is_flashed.then(|| UpdateNodeRequest {
        node: node.metadata.as_ref().map(|it| it.id.clone()).unwrap_or_default(),
        spec: Some(NodeSpec { extra: Some(extra), ..NodeSpec::default() }),
        update_mask: Some(FieldMask { paths: vec![format!("spec.extra.{KEY}")] }),
        ..UpdateNodeRequest::default()
    })
}

fn flashed(node: &Node) -> Map<String, Value> {
    let spec = node.spec.as_ref().map(json).unwrap_or_default();
    spec["extra"][KEY].as_object().cloned().unwrap_or_default()
}

/// The URL itself may hold a token, and a lessee can read `extra`.
fn digest(update: &FirmwareUpdate) -> Value {
    Uuid::new_v5(&Uuid::NAMESPACE_URL, update.url.as_bytes()).to_string().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::from_json;

    fn work(url: &str) -> FirmwareWork {
        let settings =
            [("Cores", "4"), ("Turbo", "Off")].map(|it| (it.0.to_owned(), it.1.to_owned()));
        let update = FirmwareUpdate { component: "bios".to_owned(), url: url.to_owned() };
        FirmwareWork { settings: settings.into(), updates: vec![update] }
    }

    #[test]
    fn only_what_differs_is_left() {
        let mut reading: NodeFirmware =
            from_json(json!({"bios": {"Cores": 4, "Turbo": "On"}})).unwrap();
        assert_eq!(record(&work("http://a/1"), &Node::default()), None);
        let steps =
            json!([{"interface": "firmware", "name": "update", "state": "STEP_STATE_DONE"}]);
        let flashed = from_json(json!({"status": {"plan": {"steps": steps}}})).unwrap();
        let spec = record(&work("http://a/1"), &flashed).unwrap().spec;
        let node = Node { spec, ..Node::default() };
        let left = |url, reading: &NodeFirmware| pending(&work(url), &node, reading).to_string();
        assert_eq!(left("http://a/1", &reading), "set Turbo in its BIOS");
        assert_eq!(left("http://a/2", &reading), "set Turbo in its BIOS, and flash bios");
        reading.stale = true;
        assert_eq!(left("http://a/1", &reading), "set Cores, Turbo in its BIOS");
    }

    #[test]
    fn a_deployed_machine_is_restarted_only_by_its_policy() {
        let mut policy = HostFirmware::default();
        assert!(allowed(&policy, &work("http://a/1"), true).is_empty());
        policy.for_updates = Servicing::AtPowerOn;
        assert!(allowed(&policy, &work("http://a/1"), false).is_empty());
        assert_eq!(allowed(&policy, &work("http://a/1"), true).to_string(), "flash bios");
    }
}
