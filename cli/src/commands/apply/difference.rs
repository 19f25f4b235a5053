//! Computes the steps from a node's current state to its manifest, without I/O. The caller runs the
//! first step and then recomputes, so an interrupted run can be resumed.

use std::fmt;

use bessemer_domain::boot::capabilities;
use bessemer_proto::v1::{DeploymentSpec, Node, NodeSpec, PowerState};
use serde_json::Value;

use super::comparison::Verdict;
use super::fields::changed;
use super::{firmware, raid};
use crate::arguments::to_proto;
use crate::files::manifests::{FirmwareWork, Machine, RaidWork, Usage};
use crate::output::json;

const PROTECTION: [&str; 2] = ["spec.protected", "spec.protected_reason"];

const MANUAL_CLEAN: &str = "manual clean";

/// A node that `apply` cannot bring to its manifest. The text follows its name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Conflict {
    #[error(
        "driver_info.observe_only differs from the node's, and `apply` sets it only on new \
         nodes; remove it from the manifest, or change it with `bessemer node set`"
    )]
    ObserveOnly,
    #[error(
        "has a system that is not adopted, and which its manifest does not describe; \
         `bessemer node adopt` keeps it, and --reinstall erases it"
    )]
    FailedAdoption,
    #[error(
        "has a system whose image is not known, so it cannot be compared with the manifest; \
         --reinstall overwrites it"
    )]
    UnknownImage,
    #[error(
        "has the system of its manifest, whose disk was missing; if that is back, `bessemer node \
         adopt` keeps the system, and if it was replaced, --reinstall deploys again"
    )]
    MissingSystemDisk,
    #[error("is `{other}`, which an operator must resolve{last}{error}")]
    State { other: String, last: &'static str, error: String },
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Step {
    Create,
    /// Update these paths of the spec.
    Set(Vec<String>),
    /// Update these paths of the protection, which needs a system and would block its deployment.
    Protect(Vec<String>),
    /// Add a network interface.
    AddPort(String),
    /// Wait for the running operation to end.
    Wait(String),
    Manage,
    /// Adopt the machine with its running system.
    Adopt,
    /// Replace its arrays or volumes.
    Raid(RaidWork),
    /// Change the firmware of a free machine, in a cleaning.
    Firmware(FirmwareWork),
    /// Change the firmware of a deployed machine.
    Service(FirmwareWork),
    Provide,
    Deploy(String),
    /// Replace the current deployment.
    Rebuild(String),
    /// Return it to the deployment that a failed rebuild has left running.
    Revert,
    /// Switch it on, or shut it down.
    Power(bool),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create => f.write_str("enroll it"),
            Self::Set(paths) => write!(f, "change {}", paths.join(", ")),
            Self::Protect(_) => f.write_str("protect it"),
            Self::AddPort(address) => write!(f, "add port {address}"),
            Self::Wait(state) => write!(f, "wait: it is `{state}`"),
            Self::Manage => f.write_str("take it under management"),
            Self::Revert => f.write_str("return it to `active`, and stop if that is as wanted"),
            Self::Adopt => f.write_str("adopt it as it runs"),
            Self::Raid(work) => {
                let kind = if work.is_software { "software RAID" } else { "RAID volumes" };
                write!(f, "DELETE ITS {}", kind.to_uppercase())?;
                f.write_str(if work.levels.is_empty() { "" } else { ", and build spec.raid" })
            }
            Self::Firmware(work) => work.fmt(f),
            Self::Service(work) => write!(f, "{work}, WHICH RESTARTS ITS SYSTEM"),
            Self::Provide => f.write_str("clean and offer it"),
            Self::Deploy(what) => write!(f, "deploy {what}"),
            Self::Rebuild(what) => write!(f, "deploy {what} OVER WHAT RUNS ON IT"),
            Self::Power(on) => write!(f, "switch it {}", if *on { "on" } else { "off" }),
        }
    }
}

/// What `apply` has found out about a node, besides its record.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// Its MAC addresses.
    pub(super) ports: Vec<String>,
    pub(super) verdict: Verdict,
    /// The part of the manifest's firmware that it lacks.
    pub(super) firmware: FirmwareWork,
}

/// The remaining steps, in order.
///
/// # Errors
/// If the node is in a state that `apply` may not move it out of.
pub(super) fn steps(
    machine: &Machine,
    node: Option<&Node>,
    findings: &Findings,
) -> Result<Vec<Step>, Conflict> {
    if matches!(machine.usage, Usage::LeftAlone(_)) {
        return Ok(Vec::new());
    }
    let Some(node) = node else {
        let mut steps = vec![Step::Create];
        steps.extend(way(machine, &Node::default(), "enroll", findings)?);
        let is_protected = machine.spec.protected && gets_system(machine);
        steps.extend(is_protected.then(|| Step::Protect(PROTECTION.map(String::from).into())));
        return Ok(steps);
    };
    let mut steps = Vec::new();
    let status = node.status.clone().unwrap_or_default();
    if !status.target_provision_state.is_empty() {
        steps.push(Step::Wait(status.provision_state.clone()));
    }
    let state = match status.target_provision_state.as_str() {
        "" => &status.provision_state,
        target => target,
    };
    let way = way(machine, node, state, findings)?;
    let current = node.spec.clone().unwrap_or_default();
    let mut paths = changed(&wanted_spec(machine, node), &machine.named, &current);
    // A manifest from before a takeover, or before its reversal, must not undo that.
    if paths.iter().any(|path| path == "spec.driver_info.observe_only") {
        return Err(Conflict::ObserveOnly);
    }
    // The first release did not store `bootMode: UEFI`. Its deployed hosts need it only for their
    // next deployment.
    let stays_deployed =
        state == "active" && !way.iter().any(|step| matches!(step, Step::Rebuild(_)));
    if stays_deployed && adds_only_uefi(machine, &current) {
        paths.retain(|path| path != "spec.properties.capabilities");
    }
    let installs =
        way.iter().any(|it| matches!(it, Step::Deploy(_) | Step::Rebuild(_) | Step::Adopt));
    let is_later =
        |path: &mut String| installs && machine.spec.protected && PROTECTION.contains(&&**path);
    let protection = Vec::from_iter(paths.extract_if(.., is_later));
    if !paths.is_empty() {
        steps.push(Step::Set(paths));
    }
    let missing = machine.ports.iter().filter(|port| !findings.ports.contains(port));
    steps.extend(missing.cloned().map(Step::AddPort));
    steps.extend(way);
    steps.extend((!protection.is_empty()).then_some(Step::Protect(protection)));
    Ok(steps)
}

/// Whether a new node for this manifest ends `active`.
pub(super) fn gets_system(machine: &Machine) -> bool {
    machine.deployment.is_some() || machine.usage == Usage::InUse
}

fn adds_only_uefi(machine: &Machine, current: &NodeSpec) -> bool {
    let capabilities_of = |spec: &NodeSpec| json(spec)["properties"]["capabilities"].clone();
    machine.named.is_empty()
        && capabilities_of(&machine.spec) == "boot_mode:uefi"
        && capabilities_of(current).is_null()
}

/// The manifest's spec. A BareMetalHost sets only the boot capabilities, so the node keeps its
/// others.
pub(super) fn wanted_spec(machine: &Machine, node: &Node) -> NodeSpec {
    let mut spec = machine.spec.clone();
    if machine.raid.is_some() && !spec.interfaces.is_empty() {
        let current = node.spec.iter().flat_map(|it| it.interfaces.clone());
        spec.interfaces = current.chain(spec.interfaces).collect();
    }
    if machine.verifies_certificate
        && node.spec.iter().any(|it| json(it)["driver_info"]["redfish_verify_ca"] == false)
    {
        spec.driver_info
            .get_or_insert_default()
            .fields
            .insert("redfish_verify_ca".to_owned(), to_proto(&true.into()));
    }
    // A manifest of kind `Node` replaces the whole value of each field that it names.
    if !machine.named.is_empty() {
        return spec;
    }
    let capabilities_of = |spec: &NodeSpec| {
        let properties = json(spec)["properties"].as_object().cloned().unwrap_or_default();
        (capabilities(&properties).unwrap_or_default(), properties.get("capabilities").cloned())
    };
    let (wanted, _) = capabilities_of(&spec);
    if wanted.is_empty() {
        return spec;
    }
    let (current, as_stored) = capabilities_of(&node.spec.clone().unwrap_or_default());
    let mut merged = current.clone();
    merged.remove("secure_boot");
    merged.extend(wanted);
    let pair = |(name, value): (&String, &Value)| {
        format!("{name}:{}", value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    };
    let text = || merged.iter().map(pair).collect::<Vec<_>>().join(",").into();
    let value = as_stored.filter(|_| merged == current).unwrap_or_else(text);
    spec.properties
        .get_or_insert_default()
        .fields
        .insert("capabilities".to_owned(), to_proto(&value));
    spec
}

/// The transitions from `state` to the desired state.
fn way(
    machine: &Machine,
    node: &Node,
    state: &str,
    Findings { verdict, firmware: pending, .. }: &Findings,
) -> Result<Vec<Step>, Conflict> {
    if machine.usage == Usage::InUse {
        return Ok(match state {
            "enroll" | "verifying" | "adopt failed" | "inspect failed" => {
                vec![Step::Manage, Step::Adopt]
            }
            "manageable" => vec![Step::Adopt],
            _ => Vec::new(),
        });
    }
    let status = node.status.clone().unwrap_or_default();
    let image = machine.deployment.as_ref().filter(|_| !is_offline(machine));
    let deploy = || image.map(|spec| Step::Deploy(what(spec)));
    if has_unadopted_system(node, state) {
        let manage = (state != "manageable").then_some(Step::Manage);
        match verdict {
            Verdict::Replaced if machine.reinstalls => {}
            Verdict::Matches => return Ok(manage.into_iter().chain([Step::Adopt]).collect()),
            _ if machine.deployment.is_none() => return Ok(Vec::new()),
            _ => {
                return Err(Conflict::FailedAdoption);
            }
        }
    }
    if off_offer(machine, node, pending).is_some() {
        return Ok(Vec::new());
    }
    let raid = raid::pending(machine, node).cloned().map(Step::Raid);
    let flash = (!pending.is_empty()).then(|| Step::Firmware(pending.clone()));
    let mut steps: Vec<_> = match state {
        "available" if raid.is_none() && flash.is_none() => Vec::new(),
        "enroll" | "verifying" | "adopt failed" | "inspect failed" | "clean failed"
        | "manageable" | "available" => {
            let manage = (state != "manageable").then_some(Step::Manage);
            [manage, raid, flash, Some(Step::Provide)].into_iter().flatten().collect()
        }
        "active" | "deploy failed" | "error" => {
            let is_kept = match verdict {
                Verdict::Unknown => {
                    return Err(Conflict::UnknownImage);
                }
                Verdict::Matches | Verdict::Pending(_) => true,
                Verdict::None => state == "active" && machine.describes(&status.manifest_digest),
                Verdict::Replaced => false,
            };
            if is_kept && state != "active" && status.can_revert {
                return Ok(vec![Step::Revert]);
            }
            let may_be_intact = is_kept && state != "active" && status.system.is_some();
            if may_be_intact && machine.deployment.is_some() && !machine.reinstalls {
                return Err(Conflict::MissingSystemDisk);
            }
            let rebuild = image.filter(|_| state != "active" || !is_kept);
            let mut steps: Vec<_> =
                rebuild.map(|spec| Step::Rebuild(what(spec))).into_iter().collect();
            let is_rebuilt = !steps.is_empty();
            if is_rebuilt && status.can_revert && !machine.describes(&status.manifest_digest) {
                steps.insert(0, Step::Revert);
            }
            // After a failed deployment the disk may be half written, so the machine stays off.
            if is_rebuilt || state == "active" {
                steps.extend(with_system(machine, node, pending, is_rebuilt));
            }
            return Ok(steps);
        }
        other => {
            let last = if status.last_error.is_empty() { "" } else { ": " };
            let error = &status.last_error;
            return Err(Conflict::State {
                other: other.to_string(),
                last,
                error: error.to_string(),
            });
        }
    };
    steps.extend(deploy());
    // A deployment leaves the machine powered on.
    steps.extend(machine.is_on.filter(|on| !on && image.is_some()).map(Step::Power));
    Ok(steps)
}

/// Why `apply` neither provides nor deploys a node without a system: that would end its repair. It
/// does repeat RAID and firmware steps of its own that have failed.
pub(super) fn off_offer(machine: &Machine, node: &Node, firmware: &FirmwareWork) -> Option<String> {
    const PROVIDE: &str = "`bessemer node provide` offers it";
    let (status, spec) = (node.status.as_ref()?, node.spec.as_ref()?);
    let state = match status.target_provision_state.as_str() {
        "" => status.provision_state.as_str(),
        target => target,
    };
    let has_work = raid::pending(machine, node).is_some() || !firmware.is_empty();
    let is_manual = status.plan.as_ref().is_some_and(|plan| plan.kind == MANUAL_CLEAN);
    let is_own_failure = has_work && is_manual && !status.withdrawn;
    let is_unfit = status.availability == "unfit";
    Some(match state {
        "clean failed" | "inspect failed" if !is_own_failure || is_unfit => {
            format!("it is `{state}`; after its repair, `bessemer node manage` it, and {PROVIDE}")
        }
        "manageable" if spec.retired => "it is retired".to_owned(),
        "manageable" if status.withdrawn => format!("it was withdrawn; {PROVIDE}"),
        "manageable" | "available" if is_unfit && (machine.deployment.is_some() || has_work) => {
            let alert = status.alerts.first()?;
            format!("it has a critical alert from `{}`; `bessemer node show` has it", alert.source)
        }
        _ => return None,
    })
}

/// The steps for a machine that has its system. A rebuild leaves it on.
fn with_system(
    machine: &Machine,
    node: &Node,
    pending: &FirmwareWork,
    is_rebuilt: bool,
) -> Vec<Step> {
    let status = node.status.clone().unwrap_or_default();
    // In Metal3, the claim of a host sets `online`, whatever its own manifest says.
    let is_claimed = machine.namespace.is_some()
        && machine.deployment.is_none()
        && !status.allocation_id.is_empty();
    if (is_claimed || is_spared(machine, node)) && machine.is_on == Some(false) {
        return Vec::new();
    }
    let is_on = is_rebuilt || status.power_state() == PowerState::On;
    let power = machine.is_on.filter(|wanted| *wanted != is_on);
    let work = firmware::allowed(&machine.firmware, pending, power == Some(true));
    let service = (!work.is_empty()).then_some(Step::Service(work));
    service.into_iter().chain(power.map(Step::Power)).collect()
}

/// Metal3 provisions no host that has `online: false`.
pub(super) fn is_offline(machine: &Machine) -> bool {
    machine.namespace.is_some() && machine.is_on == Some(false)
}

/// Whether the node is protected, and its manifest does not say whether it should be.
pub(super) fn is_spared(machine: &Machine, node: &Node) -> bool {
    node.spec.as_ref().is_some_and(|it| it.protected)
        && !machine.named.iter().any(|it| it.ends_with("protected"))
}

/// Whether the machine is known to run a system, although the node is not `active` with it.
pub(super) fn has_unadopted_system(node: &Node, state: &str) -> bool {
    let has_system = node.status.as_ref().is_some_and(|it| it.system.is_some());
    let is_unprovided = ["enroll", "manageable", "inspect failed", "clean failed"].contains(&state);
    state == "adopt failed" || (has_system && is_unprovided)
}

/// The error, if the node's last deployment is the manifest's and has failed.
pub(super) fn failure<'a>(machine: &Machine, node: &'a Node) -> Option<&'a str> {
    let status = node.status.as_ref().filter(|it| it.provision_state == "deploy failed")?;
    machine.describes(&status.manifest_digest).then_some(status.last_error.as_str())
}

/// A short label for a deployment.
pub(super) fn what(spec: &DeploymentSpec) -> String {
    match &spec.image {
        Some(image) => image.source.clone(),
        None if !spec.boot_iso.is_empty() => spec.boot_iso.clone(),
        None => format!("by {}", spec.deploy_interface),
    }
}

#[cfg(test)]
mod tests {
    use bessemer_proto::v1::{Deployment, NodeStatus, RaidArray};
    use prost_types::Struct;

    use super::*;
    use crate::arguments::to_proto;
    use crate::commands::apply::fields::MASK;
    use crate::files::manifests::{HostFirmware, Servicing, digest};
    use crate::output::from_json;

    fn steps(
        machine: &Machine,
        node: Option<&Node>,
        ports: &[String],
        verdict: &Verdict,
    ) -> Result<Vec<Step>, Conflict> {
        let firmware = machine.firmware.work.clone();
        super::steps(
            machine,
            node,
            &Findings { ports: ports.to_vec(), verdict: verdict.clone(), firmware },
        )
    }

    fn machine() -> Machine {
        Machine {
            firmware: HostFirmware::default(),
            has_stored_network: false,
            name: "m1".to_owned(),
            spec: NodeSpec { driver: "fake".to_owned(), ..NodeSpec::default() },
            named: Vec::new(),
            follows_url: false,
            namespace: None,
            origin: "Node/default".to_owned(),
            reinstalls: false,
            verifies_certificate: false,
            usage: Usage::Free,
            legacy_deployment: Default::default(),
            ports: vec!["52:54:00:00:00:01".to_owned()],
            deployment: Some(DeploymentSpec {
                boot_iso: "http://a/b".into(),
                ..Default::default()
            }),
            is_on: None,
            raid: None,
            notes: Vec::new(),
        }
    }

    fn node(state: &str, target: &str) -> Node {
        Node {
            spec: Some(machine().spec),
            status: Some(NodeStatus {
                provision_state: state.to_owned(),
                target_provision_state: target.to_owned(),
                power_state: PowerState::On.into(),
                ..NodeStatus::default()
            }),
            ..Node::default()
        }
    }

    fn told(machine: &Machine, node: Option<&Node>) -> Vec<String> {
        let steps = steps(machine, node, &machine.ports, &Verdict::None).unwrap();
        steps.iter().map(Step::to_string).collect()
    }

    #[test]
    fn plans_remaining_steps_from_any_state() {
        let all =
            ["enroll it", "take it under management", "clean and offer it", "deploy http://a/b"];
        assert_eq!(told(&machine(), None), all);
        assert_eq!(told(&machine(), Some(&node("enroll", ""))), all[1..]);
        assert_eq!(told(&machine(), Some(&node("manageable", ""))), all[2..]);
        let cleaning = told(&machine(), Some(&node("cleaning", "available")));
        assert_eq!(cleaning, ["wait: it is `cleaning`", "deploy http://a/b"]);
        let over = ["deploy http://a/b OVER WHAT RUNS ON IT"];
        assert_eq!(told(&machine(), Some(&node("active", ""))), over);
        assert_eq!(told(&machine(), Some(&node("deploy failed", ""))), over);
        steps(&machine(), Some(&node("rescue", "")), &[], &Verdict::None).unwrap_err();
    }

    #[test]
    fn keeps_matching_and_omitted_fields() {
        let mut machine = machine();
        let mut node = node("active", "");
        let status = node.status.as_mut().unwrap();
        status.manifest_digest = digest::of(machine.deployment.as_ref().unwrap());
        status.deployment = Some(Deployment::default());
        node.spec.as_mut().unwrap().description = "by hand".to_owned();
        assert_eq!(told(&machine, Some(&node)), Vec::<String>::new());
        machine.is_on = Some(false);
        assert_eq!(told(&machine, Some(&node)), ["switch it off"]);
        machine.is_on = None;
        machine.deployment = None;
        assert_eq!(told(&machine, Some(&node)), Vec::<String>::new());
    }

    #[test]
    fn builds_raid_once_and_only_on_a_free_machine() {
        let work =
            RaidWork { digest: "a".to_owned(), is_software: true, levels: vec!["1".to_owned()] };
        let machine = Machine { raid: Some(work.clone()), deployment: None, ..machine() };
        let of = |node: &Node| steps(&machine, Some(node), &machine.ports, &Verdict::None).unwrap();
        let mut available = node("available", "");
        let all = [Step::Manage, Step::Raid(work.clone()), Step::Provide];
        assert_eq!(of(&available), all);
        assert_eq!(of(&node("active", "")), []);

        available.spec.as_mut().unwrap().extra =
            raid::record(&work, &available).spec.unwrap().extra;
        assert_eq!(of(&available), all, "its arrays were deleted");
        for (level, is_built) in [("0", false), ("1", true)] {
            let array = RaidArray { raid_level: level.to_owned(), ..RaidArray::default() };
            available.status.as_mut().unwrap().raid = vec![array];
            assert_eq!(of(&available).is_empty(), is_built, "{level}");
        }
    }

    #[test]
    fn changes_firmware_while_free_and_otherwise_by_the_policy() {
        let mut machine = Machine { deployment: None, is_on: Some(true), ..machine() };
        machine.firmware.work.settings.insert("Turbo".to_owned(), "Off".to_owned());
        let free = ["take it under management", "set Turbo in its BIOS", "clean and offer it"];
        assert_eq!(told(&machine, Some(&node("available", ""))), free);

        let mut off = node("active", "");
        off.status.as_mut().unwrap().power_state = PowerState::Off.into();
        assert_eq!(told(&machine, Some(&off)), ["switch it on"]);
        machine.firmware.for_settings = Servicing::AtPowerOn;
        let service = "set Turbo in its BIOS, WHICH RESTARTS ITS SYSTEM";
        assert_eq!(told(&machine, Some(&off)), [service, "switch it on"]);
        assert!(told(&machine, Some(&node("active", ""))).is_empty());
    }

    #[test]
    fn offline_host_stays_on_while_a_claim_has_it() {
        let namespace = Some(String::new());
        let machine = Machine { namespace, deployment: None, is_on: Some(false), ..machine() };
        let of = |node: &Node| steps(&machine, Some(node), &machine.ports, &Verdict::None).unwrap();
        let mut active = node("active", "");
        assert_eq!(of(&active), [Step::Power(false)]);
        active.status.as_mut().unwrap().allocation_id = "a".to_owned();
        assert_eq!(of(&active), []);
    }

    #[test]
    fn keeps_failed_machine_off_until_redeployed() {
        let mut machine = machine();
        machine.is_on = Some(true);
        let mut node = node("deploy failed", "");
        node.status.as_mut().unwrap().power_state = PowerState::Off.into();
        assert_eq!(told(&machine, Some(&node)), ["deploy http://a/b OVER WHAT RUNS ON IT"]);
        machine.deployment = None;
        assert_eq!(told(&machine, Some(&node)), Vec::<String>::new());
        node.status.as_mut().unwrap().provision_state = "active".to_owned();
        assert_eq!(told(&machine, Some(&node)), ["switch it on"]);
    }

    #[test]
    fn reports_failure_only_for_desired_deployment() {
        let machine = machine();
        let mut node = node("deploy failed", "");
        node.status.as_mut().unwrap().last_error = "checksum is wrong".to_owned();
        assert_eq!(failure(&machine, &node), None);
        let status = node.status.as_mut().unwrap();
        status.manifest_digest = digest::of(machine.deployment.as_ref().unwrap());
        status.deployment = Some(Deployment::default());
        assert_eq!(failure(&machine, &node), Some("checksum is wrong"));
    }

    #[test]
    fn updates_differing_keys_and_skips_masked_secrets() {
        let info = |pairs: &[(&str, &str)]| {
            let fields =
                pairs.iter().map(|(key, value)| ((*key).to_owned(), to_proto(&(*value).into())));
            Some(Struct { fields: fields.collect() })
        };
        let mut machine = machine();
        machine.deployment = None;
        machine.spec.driver_info = info(&[("redfish_password", "x"), ("redfish_address", "b")]);
        let mut node = node("available", "");
        let current = info(&[("redfish_password", MASK), ("redfish_address", "a"), ("other", "o")]);
        node.spec.as_mut().unwrap().driver_info = current;
        // A new BMC must not receive the previous BMC's password.
        let expected =
            ["change spec.driver_info.redfish_address, spec.driver_info.redfish_password"];
        assert_eq!(told(&machine, Some(&node)), expected);
        machine.spec.driver_info = info(&[("redfish_password", "x"), ("other", "p")]);
        assert_eq!(told(&machine, Some(&node)), ["change spec.driver_info.other"]);
    }

    #[test]
    fn detects_key_removed_from_nested_object() {
        let spec = |spec: Value| from_json::<NodeSpec>(spec).unwrap();
        let wanted = spec(serde_json::json!({
            "extra": {"labels": {"rack": "8"}},
            "network_data": {"links": [{"id": "a"}]},
        }));
        let current = spec(serde_json::json!({
            "extra": {"labels": {"rack": "8", "pool": "gpu"}, "by": "hand"},
            "network_data": {"links": [{"id": "a", "mtu": 9000}]},
        }));
        assert_eq!(changed(&wanted, &[], &current), ["spec.extra.labels", "spec.network_data"]);
    }

    #[test]
    fn compares_explicit_false_and_empty_values() {
        let named = ["owner", "retired", "shard", "traits"].map(str::to_owned);
        let current = NodeSpec {
            owner: "ada".to_owned(),
            retired: true,
            traits: vec!["CUSTOM_A".to_owned()],
            protected: true,
            ..NodeSpec::default()
        };
        let wanted = NodeSpec::default();
        let expected = ["spec.owner", "spec.retired", "spec.traits"];
        assert_eq!(changed(&wanted, &named, &current), expected);
        assert_eq!(changed(&wanted, &named, &wanted), Vec::<String>::new());
    }

    #[test]
    fn ignores_api_defaults_normalization_and_masks() {
        let spec = |spec: Value| from_json::<NodeSpec>(spec).unwrap();
        let wanted = spec(serde_json::json!({
            "traits": ["CUSTOM_B", "CUSTOM_A"],
            "chassis_id": "0B5C3A1E-7E0F-4C55-9D0B-6F1F6C1D2E3F",
            "driver_info": {"snmp": {"token": "t", "port": 161}},
            "target_raid_config": {
                "logical_disks": [{"size_gb": "MAX", "raid_level": "1", "physical_disks": []}],
            },
        }));
        let current = spec(serde_json::json!({
            "traits": ["CUSTOM_A", "CUSTOM_B"],
            "chassis_id": "0b5c3a1e-7e0f-4c55-9d0b-6f1f6c1d2e3f",
            "driver_info": {"snmp": {"token": MASK, "port": 161}},
            "target_raid_config": {
                "logical_disks": [{"size_gb": "MAX", "raid_level": "1", "controller": "software"}],
            },
        }));
        assert_eq!(changed(&wanted, &[], &current), Vec::<String>::new());
        let none = spec(serde_json::json!({"target_raid_config": {}}));
        assert_eq!(changed(&none, &[], &current), ["spec.target_raid_config"]);
        assert_eq!(changed(&none, &[], &NodeSpec::default()), Vec::<String>::new());
        let other = spec(serde_json::json!({"driver_info": {"snmp": {"port": 162}}}));
        assert_eq!(changed(&other, &[], &current), ["spec.driver_info.snmp"]);
    }

    #[test]
    fn protects_after_the_deployment() {
        let mut machine = machine();
        machine.spec.protected = true;
        machine.named = vec!["protected".to_owned()];
        for node in [None, Some(node("available", "")), Some(node("active", ""))] {
            let steps = steps(&machine, node.as_ref(), &machine.ports, &Verdict::Replaced).unwrap();
            let [.., Step::Deploy(_) | Step::Rebuild(_), Step::Protect(_)] = steps[..] else {
                panic!("{steps:?}");
            };
            assert!(!steps.iter().any(|it| matches!(it, Step::Set(_))), "{steps:?}");
        }
        let steps = steps(&machine, Some(&node("active", "")), &machine.ports, &Verdict::Matches);
        assert_eq!(steps, Ok(vec![Step::Set(vec!["spec.protected".to_owned()])]));
    }

    #[test]
    fn rebuilds_only_if_verdict_requires_it() {
        let mut machine = machine();
        let steps_in = |machine: &Machine, state, verdict| {
            steps(machine, Some(&node(state, "")), &machine.ports, &verdict)
        };
        assert_eq!(steps_in(&machine, "active", Verdict::Pending(Vec::new())), Ok(Vec::new()));
        assert!(steps_in(&machine, "active", Verdict::Unknown).is_err());
        let adoption = vec![Step::Manage, Step::Adopt];
        assert_eq!(steps_in(&machine, "adopt failed", Verdict::Matches), Ok(adoption));
        assert!(steps_in(&machine, "adopt failed", Verdict::Replaced).is_err());
        machine.reinstalls = true;
        assert_eq!(
            steps_in(&machine, "adopt failed", Verdict::Replaced).unwrap()[1],
            Step::Provide
        );
        machine.deployment = None;
        assert_eq!(steps_in(&machine, "adopt failed", Verdict::None), Ok(Vec::new()));
    }

    #[test]
    fn compares_untouched_system_before_rebuild() {
        let mut node = node("deploy failed", "");
        node.status.as_mut().unwrap().can_revert = true;
        let steps = |verdict| steps(&machine(), Some(&node), &machine().ports, &verdict).unwrap();
        assert_eq!(steps(Verdict::Replaced)[0], Step::Revert);
        assert_eq!(steps(Verdict::Matches), [Step::Revert]);
    }

    #[test]
    fn keeps_matching_system_whose_disk_was_missing() {
        let mut node = node("deploy failed", "");
        node.status.as_mut().unwrap().system = Some(Default::default());
        let mut machine = machine();
        let steps_of = |it: &Machine, verdict| steps(it, Some(&node), &it.ports, &verdict);
        assert_eq!(steps_of(&machine, Verdict::Matches), Err(Conflict::MissingSystemDisk));
        assert!(matches!(steps_of(&machine, Verdict::Replaced).unwrap()[0], Step::Rebuild(_)));
        machine.reinstalls = true;
        assert!(matches!(steps_of(&machine, Verdict::Matches).unwrap()[0], Step::Rebuild(_)));
    }
}
