//! A node's fields: name, first microversion and accessor.

use bessemer_domain::bmc::{PowerState, PowerTarget};
use bessemer_domain::deployment::{INJECTED_FILES, change_private_map};
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::{Node, ProvisionState};
use bessemer_domain::plan::{PlanKind, StepStatus};
use bessemer_domain::{State, Timestamp};
use bessemer_runtime::text::legacy;
use bessemer_wire::{mask, redact};
use serde_json::{Value, json};
use uuid::Uuid;

use super::interfaces::{hardware_type, kind};
use super::raid;
use crate::handlers::instance_info::deploy_interface;
use crate::rest::resource::{Context, Field, Resource};
use crate::rest::shown::{FieldValue, Links, optional, text, texts};

pub(in crate::rest) const NODE: Resource<Node> =
    Resource::new("nodes", FIELDS, |node| node.id.to_string());

/// Fields that `GET …/states` shows.
pub(super) const STATES: &[&str] = &[
    "boot_mode",
    "console_enabled",
    "last_error",
    "power_state",
    "provision_state",
    "provision_updated_at",
    "raid_config",
    "secure_boot",
    "target_power_state",
    "target_provision_state",
    "target_raid_config",
];

type F = Field<Node>;

const FIELDS: &[F] = &[
    F::new("uuid", 1, |node, _| FieldValue::Name(&node.id)).summary(),
    F::new("name", 5, |node, _| optional(node.name.as_ref())).summary(),
    F::new("instance_uuid", 1, |node, _| optional(node.allocation.as_ref())).summary(),
    F::new("maintenance", 1, |node, _| node.maintenance.is_some().into()).summary(),
    F::new("power_state", 1, |node, _| node.power.state.map(power_state).into()).summary(),
    F::new("provision_state", 1, |node, context| {
        provision_state(node.provision.state, context.asked.version.0)
    })
    .summary(),
    F::new("maintenance_reason", 1, |node, _| {
        reason(node.maintenance.as_ref().map(|maintenance| maintenance.reason.as_str()))
    }),
    F::new("target_power_state", 1, |node, _| target_power_state(node).into()),
    F::new("target_provision_state", 1, |node, _| optional(node.provision.target.as_ref())),
    F::new("provision_updated_at", 1, |node, _| {
        (node.provision.since != node.created_at).then_some(node.provision.since).into()
    }),
    F::new("last_error", 1, |node, _| last_error(node)),
    F::new("fault", 42, |node, _| fault(node).into()),
    F::new("reservation", 1, |node, context| {
        // Clients use this to detect whether virtual media are attached yet.
        if !node.management.requests.is_empty() {
            return optional(context.state.owner(node));
        }
        optional(node.current_step().and_then(|_| context.state.claimant(node)))
    }),
    F::new("conductor", 49, |node, context| optional(context.state.owner(node))).unsortable(),
    F::new("conductor_group", 46, |node, _| node.spec.conductor_group.as_str().into()),
    F::new("driver", 1, |node, _| hardware_type(&node.spec.driver).into()),
    F::new("driver_info", 1, |node, context| shown(&node.spec.driver_info, context).into())
        .unsortable(),
    F::new("driver_internal_info", 3, |node, context| resolved_info(context.state, node).into())
        .unsortable(),
    F::new("instance_info", 1, |node, context| instance_info(node, context).into()).unsortable(),
    F::new("properties", 1, properties).unsortable(),
    F::new("extra", 1, |node, _| FieldValue::Object(&node.spec.extra)).unsortable(),
    F::new("resource_class", 21, |node, _| text(&node.spec.resource_class)),
    F::new("description", 51, |node, _| text(&node.spec.description)),
    F::new("owner", 50, |node, _| text(&node.spec.owner)),
    F::new("lessee", 65, |node, _| text(&node.spec.lessee)),
    F::new("shard", 82, |node, _| text(&node.spec.shard)),
    F::new("chassis_uuid", 1, |node, _| optional(node.spec.chassis.as_ref())),
    F::new("parent_node", 83, |node, _| optional(node.spec.parent_node.as_ref())),
    F::new("traits", 37, |node, _| traits(node)).unsortable(),
    F::new("allocation_uuid", 52, |node, _| optional(node.allocation.as_ref())).unsortable(),
    F::new("raid_config", 12, |node, _| raid::formed(node).into()).unsortable(),
    F::new("target_raid_config", 12, |node, _| raid::target(node).into()).unsortable(),
    F::new("protected", 48, |node, _| node.spec.protected.is_some().into()),
    F::new("protected_reason", 48, |node, _| reason(node.spec.protected.as_deref())),
    F::new("retired", 61, |node, _| node.spec.retired.is_some().into()),
    F::new("retired_reason", 61, |node, _| reason(node.spec.retired.as_deref())),
    F::new("automated_clean", 47, |node, _| node.spec.automated_clean.into()),
    F::new("deploy_interface", 31, |node, _| deploy_interface(node).into_str().into()),
    F::new("bios_interface", 40, |node, _| interface(node, "bios_interface")),
    F::new("boot_interface", 31, |node, _| node.spec.boot_interface_name().into()),
    F::new("console_interface", 31, |node, _| interface(node, "console_interface")),
    F::new("firmware_interface", 86, |node, _| interface(node, "firmware_interface")),
    F::new("inspect_interface", 31, |node, _| interface(node, "inspect_interface")),
    F::new("management_interface", 31, |node, _| interface(node, "management_interface")),
    F::new("network_interface", 20, |node, _| interface(node, "network_interface")),
    F::new("power_interface", 31, |node, _| interface(node, "power_interface")),
    F::new("raid_interface", 31, |node, _| interface(node, "raid_interface")),
    F::new("rescue_interface", 38, |node, _| interface(node, "rescue_interface")),
    F::new("storage_interface", 33, |node, _| interface(node, "storage_interface")),
    F::new("vendor_interface", 31, |node, _| interface(node, "vendor_interface")),
    F::new("clean_step", 7, |node, _| step(node, &[PlanKind::Clean, PlanKind::ManualClean]).into())
        .unsortable(),
    F::new("deploy_step", 44, |node, _| step(node, &[PlanKind::Deploy]).into()).unsortable(),
    F::new("service_step", 87, |node, _| step(node, &[PlanKind::Service]).into()).unsortable(),
    F::new("inspection_started_at", 6, |node, _| inspected(node).0.into()),
    F::new("inspection_finished_at", 6, |node, context| {
        inspected(node).1.or_else(|| context.state.inspected_at(node.id)).into()
    }),
    F::new("created_at", 1, |node, _| FieldValue::At(node.created_at)),
    F::new("updated_at", 1, |node, _| (node.version > 1).then_some(node.updated_at).into()),
    F::new("instance_name", 104, |node, _| text(&node.spec.instance_name)),
    F::new("network_data", 66, |node, _| FieldValue::Object(&node.spec.network_data)).unsortable(),
    F::new("boot_mode", 75, |node, _| node.machine.boot_mode.map(|it| it.into_str()).into()),
    F::new("secure_boot", 75, |node, _| {
        node.machine.secure_boot.map_or(FieldValue::Nothing, FieldValue::from)
    }),
    F::new("disable_power_off", 95, |node, _| node.spec.disable_power_off.into()),
    F::new("health", 109, |node, _| {
        node.health().map_or(FieldValue::Nothing, |health| FieldValue::Text(health.into_str()))
    }),
    F::new("console_enabled", 1, |node, _| node.spec.console_enabled.into()),
    // Links to subresources.
    F::new("ports", 1, |node, context| children(node, context, "ports")).unsortable(),
    F::new("portgroups", 24, |node, context| children(node, context, "portgroups")).unsortable(),
    F::new("volume", 32, |node, context| children(node, context, "volume")).unsortable(),
    F::new("states", 14, |node, context| children(node, context, "states")).unsortable(),
];

/// Clients distinguish an abort from a failure by Ironic's wording.
fn last_error(node: &Node) -> FieldValue<'_> {
    let error = node.last_error.as_deref().map(legacy::with_ironic_abort);
    let errors = error
        .into_iter()
        .chain(node.management.failure.clone())
        .chain(node.machine.lookup_conflict.clone());
    errors
        .reduce(|one, other| format!("{one}; {other}"))
        .map_or(FieldValue::Nothing, |it| FieldValue::Made(redact::text(&it).into()))
}

/// In Ironic a fault exists only during maintenance: clients end that, and wait for the fault to
/// clear.
pub(super) fn fault(node: &Node) -> Option<&'static str> {
    node.maintenance.as_ref()?.fault.map(|it| it.into_str())
}

fn reason(reason: Option<&str>) -> FieldValue<'_> {
    text(reason.unwrap_or_default())
}

/// A node's traits, as a list.
pub(super) fn traits(node: &Node) -> FieldValue<'_> {
    texts(&*node.spec.traits)
}

fn interface<'a>(node: &'a Node, field: &str) -> FieldValue<'a> {
    FieldValue::Text(node.spec.interface(kind(field)))
}

/// A state's name, which may differ in older microversions.
pub(super) fn provision_state(state: ProvisionState, version: u16) -> FieldValue<'static> {
    match state {
        ProvisionState::Available if version < 2 => FieldValue::Nothing,
        ProvisionState::InspectWait if version < 39 => ProvisionState::Inspecting.into_str().into(),
        state => state.into_str().into(),
    }
}

const fn power_state(state: PowerState) -> &'static str {
    match state {
        PowerState::On => "power on",
        PowerState::Off => "power off",
    }
}

fn target_power_state(node: &Node) -> Option<&'static str> {
    Some(match node.power.request.as_ref()?.target {
        PowerTarget::Reboot => "rebooting",
        PowerTarget::SoftOff | PowerTarget::ShutDown => "soft power off",
        PowerTarget::SoftReboot => "soft rebooting",
        target => power_state(target.state()),
    })
}

/// The object with its secrets masked, and its URLs as they were given.
fn shown(stored: &JsonMap, context: &Context<'_>) -> JsonMap {
    let mut shown = mask::masked(stored);
    let keys = context.asked.keys.as_ref();
    change_private_map(&mut shown, &mut |kind, text| {
        drop(bessemer_secrets::open_text(keys, kind, text))
    });
    shown
}

/// `properties` with its injected files as they were given.
fn properties<'a>(node: &'a Node, context: &Context<'_>) -> FieldValue<'a> {
    if !node.spec.properties.contains_key(INJECTED_FILES) {
        return FieldValue::Object(&node.spec.properties);
    }
    bessemer_secrets::shown_node(context.asked.keys.as_ref(), node).spec.properties.clone().into()
}

/// `instance_info` with its secrets and config drive masked.
fn instance_info(node: &Node, context: &Context<'_>) -> JsonMap {
    let mut info = shown(&node.spec.instance_info, context);
    if let Some(drive) = info.get_mut("configdrive") {
        *drive = mask::MASK.into();
    }
    info
}

/// The deployment's resolved values, kept separate from the requested ones.
fn resolved_info(state: &State, node: &Node) -> Value {
    let mut found = serde_json::Map::new();
    if state.has_automatic_lessee(node) {
        found.insert("automatic_lessee".to_owned(), true.into());
    }
    let Some(deployment) = &node.deployment else { return found.into() };
    if deployment.spec.image.is_some() {
        found.insert("is_whole_disk_image".to_owned(), deployment.spec.partitions.is_none().into());
    }
    if let Some(uuid) = deployment.write.as_ref().and_then(|write| write.root_uuid.as_ref()) {
        found.insert("root_uuid_or_disk_id".to_owned(), uuid.as_str().into());
    }
    found.into()
}

/// The step in progress, if it is one of a plan of these kinds.
fn step(node: &Node, kinds: &[PlanKind]) -> Value {
    match node.current_step() {
        Some((plan, _, planned)) if kinds.contains(&plan.kind) => json!({
            "interface": planned.step.interface(),
            "step": planned.step.name(),
            "priority": planned.priority(),
        }),
        Some(_) | None => json!({}),
    }
}

/// When the last plan began and ended, if it was an inspection.
fn inspected(node: &Node) -> (Option<Timestamp>, Option<Timestamp>) {
    let plan = node.plan.as_ref().filter(|plan| plan.kind == PlanKind::Inspect);
    let steps = plan.map(|plan| plan.steps.as_slice()).unwrap_or_default();
    let began = steps.first().and_then(|first| match first.status {
        StepStatus::Pending => None,
        StepStatus::Running { started_at, .. }
        | StepStatus::Done { started_at, .. }
        | StepStatus::Failed { started_at, .. } => Some(started_at),
    });
    let ended = steps.last().and_then(|last| match last.status {
        StepStatus::Done { finished_at, .. } => Some(finished_at),
        StepStatus::Pending | StepStatus::Running { .. } | StepStatus::Failed { .. } => None,
    });
    (began, ended)
}

fn children<'a>(node: &Node, context: &Context<'a>, name: &str) -> FieldValue<'a> {
    let mut id = Uuid::encode_buffer();
    let path = ["nodes", node.id.as_uuid().hyphenated().encode_lower(&mut id), name].join("/");
    FieldValue::Links(Links { asked: context.asked, path })
}
