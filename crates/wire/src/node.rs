//! Nodes as callers see them.

use bessemer_domain::bmc::{Management, PowerState, PowerTarget};
use bessemer_domain::deployment::rules::system::System;
use bessemer_domain::disk::{RaidArray, RaidVolume};
use bessemer_domain::model::Topic;
use bessemer_domain::node::rules::hold;
use bessemer_domain::node::{Claim, Node, NodeSpec};
use bessemer_domain::plan::queries::waiting_on;
use bessemer_domain::{Invalid, Reason, State};
use bessemer_proto::v1;

use crate::text::{DESCRIPTION_CHARACTERS_MAX, bounded};
use crate::{deployment, fitness, inventory, json, mask, plan, time};

/// The node as a message, with secrets masked. `state` supplies its wait condition and conductor.
/// Progress is soft state, and is left unset.
#[must_use]
pub fn to_proto(state: &State, node: &Node) -> v1::Node {
    v1::Node {
        metadata: Some(v1::Metadata {
            id: node.id.to_string(),
            name: node.name.as_ref().map(ToString::to_string).unwrap_or_default(),
            created_at: Some(time::to_proto(node.created_at)),
            updated_at: Some(time::to_proto(node.updated_at)),
        }),
        spec: Some(spec_to_proto(&node.spec, state.has_automatic_lessee(node))),
        status: Some(status_to_proto(state, node)),
        version: node.version,
    }
}

/// Whether the parts of [`to_proto`] that change without an event of the node are the same in
/// both states.
#[must_use]
pub fn has_same_context(before: &State, after: &State, node: &Node) -> bool {
    before.owner(node) == after.owner(node)
        && before.is_held(node.id) == after.is_held(node.id)
        && before.is_observe_only(&node.spec) == after.is_observe_only(&node.spec)
        && waiting_on(before, node) == waiting_on(after, node)
        && before.availability(node) == after.availability(node)
        && before.drift(node) == after.drift(node)
        && fitness::turn_to_proto(before, node) == fitness::turn_to_proto(after, node)
}

fn spec_to_proto(spec: &NodeSpec, automatic_lessee: bool) -> v1::NodeSpec {
    v1::NodeSpec {
        driver: spec.driver.clone(),
        driver_info: Some(json::stored_to_proto(&mask::masked(&spec.driver_info))),
        instance_info: Some(json::stored_to_proto(&mask::masked(&spec.instance_info))),
        properties: Some(json::stored_to_proto(&spec.properties)),
        resource_class: spec.resource_class.clone(),
        conductor_group: spec.conductor_group.clone(),
        deploy_interface: spec
            .deploy_interface
            .map_or_else(String::new, |chosen| chosen.into_str().to_owned()),
        boot_interface: spec
            .boot_interface
            .map_or_else(String::new, |chosen| chosen.into_str().to_owned()),
        automated_clean: spec.automated_clean,
        erase_devices: Some(spec.erase_devices),
        description: spec.description.clone(),
        owner: spec.owner.clone(),
        extra: Some(json::stored_to_proto(&spec.extra)),
        lessee: spec.lessee.clone(),
        automatic_lessee,
        shard: spec.shard.clone(),
        boot_device: spec.boot_device.map_or("", |it| it.into_str()).to_owned(),
        chassis_id: spec.chassis.map(|chassis| chassis.to_string()).unwrap_or_default(),
        parent_node: spec.parent_node.map(|parent| parent.to_string()).unwrap_or_default(),
        target_raid_config: spec
            .target_raid_config
            .as_ref()
            .map(|config| json::stored_to_proto(&config.to_json())),
        network_data: Some(json::stored_to_proto(&spec.network_data)),
        traits: spec.traits.iter().map(ToString::to_string).collect(),
        protected: spec.protected.is_some(),
        protected_reason: spec.protected.clone().unwrap_or_default(),
        retired: spec.retired.is_some(),
        retired_reason: spec.retired.clone().unwrap_or_default(),
        interfaces: (*spec.interfaces).clone(),
        instance_name: spec.instance_name.clone(),
        disable_power_off: spec.disable_power_off,
        boot_device_persistent: spec.boot_device_persistent,
        console_enabled: spec.console_enabled,
    }
}

#[expect(clippy::too_many_lines, reason = "it has one line for each field")]
fn status_to_proto(state: &State, node: &Node) -> v1::NodeStatus {
    let target = node.power.request.as_ref().map(|request| request.target.state());
    let identity = node.identity();
    let model = node.machine.model.clone().unwrap_or_default();
    let survey = state.survey(node.id).map(|it| it.disks.clone()).unwrap_or_default();
    let running = state.operations().running_on(node.id);
    let volumes = node.machine.volumes.iter().map(volume_to_proto);
    let architecture = node.architecture().map_or("", |it| it.into_str());
    v1::NodeStatus {
        provision_state: node.provision.state.to_string(),
        provision_state_since: Some(time::to_proto(node.provision.since)),
        target_provision_state: node.provision.target.map(|it| it.to_string()).unwrap_or_default(),
        power_state: power_to_proto(node.power.state).into(),
        target_power_state: power_to_proto(target).into(),
        maintenance: node.maintenance.is_some(),
        maintenance_reason: node
            .maintenance
            .as_ref()
            .map(|maintenance| maintenance.reason.clone())
            .unwrap_or_default(),
        last_error: node.last_error.clone().unwrap_or_default(),
        failure_reason: state.failure_reason(node.id).unwrap_or_default().to_owned(),
        failure_remedy: state
            .failure_reason(node.id)
            .and_then(Reason::named)
            .map_or("", Reason::remedy)
            .to_owned(),
        failed: node.has_failed(),
        observe_only: state.is_observe_only(&node.spec),
        waiting_on: waiting_on(state, node).map(|wait| v1::WaitingOn {
            what: wait.what,
            since: Some(time::to_proto(wait.since)),
            until: wait.until.map(time::to_proto),
            ..Default::default()
        }),
        claim: node.claim.as_ref().map(claim_to_proto),
        deployment: node.deployment.as_deref().map(deployment::to_proto),
        plan: plan::to_proto(node, state.step_notes(node.id)),
        inventory: node.inventory.as_deref().map(inventory::to_proto),
        progress: None,
        conductor: state.owner(node).map(ToString::to_string).unwrap_or_default(),
        deploy_interface: node.spec.deploy_interface().into_str().to_owned(),
        boot_interface: node.spec.boot_interface().into_str().to_owned(),
        allocation_id: node.allocation.map(|it| it.to_string()).unwrap_or_default(),
        fault: node.fault.map_or_else(String::new, |fault| fault.into_str().to_owned()),
        raid: node.raid.iter().map(raid_to_proto).chain(volumes).collect(),
        management: Some(management_to_proto(&node.management)),
        boot_mode: node.machine.boot_mode.map_or("", |it| it.into_str()).to_owned(),
        secure_boot: node.machine.secure_boot,
        system_uuid: identity.uuid.unwrap_or_default(),
        serial_numbers: identity.serials,
        lookup_conflict: node.machine.lookup_conflict.clone().unwrap_or_default(),
        problems: Vec::new(),
        can_revert: state.can_revert(node),
        network: node
            .spec
            .network_backend()
            .map(|_| crate::network::to_proto(state.attachment(node.id))),
        survey: survey.into_iter().map(crate::survey::to_proto).collect(),
        missing_disks: state.missing_disks(node.id).iter().map(inventory::disk_to_proto).collect(),
        root_disk: state.root_disk(node).as_ref().map(inventory::disk_to_proto),
        warnings: warnings(state, node),
        running_operations: running.map(|it| it.order.id.to_string()).collect(),
        operation: None,
        system: state.system(node).map(|it| Box::new(system_to_proto(it))),
        order_warnings: Vec::new(),
        manifest_digest: node
            .deployment
            .as_ref()
            .and_then(|it| it.manifest_digest.clone())
            .unwrap_or_default(),
        has_unsealed_secrets: false,
        health: node.health().map_or("", |health| health.into_str()).to_owned(),
        alerts: fitness::alerts_to_proto(node),
        fitness_checked_at: state.fitness_checked_at(node.id).map(time::to_proto),
        availability: state.availability(node).into_str().to_owned(),
        withdrawn: state.is_withdrawn(node.id),
        rollout: fitness::turn_to_proto(state, node),
        drift: state.drift(node).map_or("", |drift| drift.into_str()).to_owned(),
        allocation_name: node.allocation.map(|id| state.allocation_label(id)).unwrap_or_default(),
        vendor: model.vendor,
        product: model.product,
        architecture: architecture.to_owned(),
        idle_until: node.idle_timeout().map(time::to_proto),
        staged_image: node.machine.staged.as_deref().map(|staged| v1::StagedImage {
            source: staged.source.clone(),
            image_id: staged.image_id.clone(),
            device: staged.device.clone(),
        }),
    }
}

fn system_to_proto(system: System<'_>) -> v1::InstalledSystem {
    let System { deployment, is_adopted, is_interrupted, .. } = system;
    bessemer_proto::message!(v1::InstalledSystem {
        deployment_id: deployment.id.to_string(),
        manifest_digest: deployment.manifest_digest.clone().unwrap_or_default(),
        source: deployment.source().unwrap_or_default().to_owned(),
        requested_at: Some(time::to_proto(deployment.requested_at)),
        is_adopted,
        is_interrupted,
    })
}

/// The system on the machine in words, if that is not simply the node's deployment.
#[must_use]
pub fn other_system(status: &v1::NodeStatus) -> Option<String> {
    let held = status.deployment.as_ref().map(|it| &it.id);
    let system = status.system.as_ref().filter(|it| Some(&it.deployment_id) != held)?;
    let source = if system.source.is_empty() { "an adopted system" } else { &system.source };
    let condition = if system.is_interrupted { "intact, but stopped" } else { "intact" };
    Some(format!("{}, {condition}", crate::redact::text(source)))
}

fn warnings(state: &State, node: &Node) -> Vec<String> {
    let held = state.is_held(node.id).then(|| format!("the node {}", hold::WARNING));
    let revert = state.can_revert(node).then(|| "`abort` returns the node to `active`".to_owned());
    let failure = state.attachment(node.id).failure.as_ref();
    let network = failure.map(|it| format!("the ports were not moved: {it}"));
    let duplicate = state.duplicate(node.id).map(|it| it.message.clone());
    let stored = state.warnings(node.id).iter();
    // A deployment takes the idle agent over.
    let stored = stored.filter(|it| *it.0 != Topic::IdleTimeout || node.deployment.is_none());
    let stored = stored.map(|it| it.1.clone());
    let stored = stored.chain(state.tenure_warnings(node));
    stored.chain(duplicate).chain(network).chain(held).chain(revert).collect()
}

fn management_to_proto(management: &Management) -> v1::ManagementStatus {
    v1::ManagementStatus {
        indicator: management.indicator.map_or("", |it| it.into_str()).to_owned(),
        virtual_media_url: management.virtual_media.clone().unwrap_or_default(),
        is_changing: !management.requests.is_empty(),
        last_error: management.failure.clone().unwrap_or_default(),
    }
}

fn raid_to_proto(array: &RaidArray) -> v1::RaidArray {
    v1::RaidArray {
        device: array.device.clone(),
        raid_level: array.raid_level.into_str().to_owned(),
        size_bytes: array.size_bytes,
        disks: array.disks.clone(),
        controller: String::new(),
    }
}

fn volume_to_proto(volume: &RaidVolume) -> v1::RaidArray {
    let RaidVolume { name, controller, raid_level, size_bytes, disks } = volume.clone();
    v1::RaidArray { device: name, raid_level, size_bytes, disks, controller }
}

fn claim_to_proto(claim: &Claim) -> v1::Claim {
    v1::Claim {
        conductor_id: claim.conductor.to_string(),
        epoch: claim.epoch,
        at: Some(time::to_proto(claim.at)),
    }
}

const fn power_to_proto(state: Option<PowerState>) -> v1::PowerState {
    match state {
        None => v1::PowerState::Unspecified,
        Some(PowerState::On) => v1::PowerState::On,
        Some(PowerState::Off) => v1::PowerState::Off,
    }
}

/// The requested power state.
///
/// # Errors
/// [`Invalid`] if it is unspecified or unknown.
pub fn power_target_from_proto(target: i32) -> Result<PowerTarget, Invalid> {
    match v1::PowerTarget::try_from(target) {
        Ok(v1::PowerTarget::On) => Ok(PowerTarget::On),
        Ok(v1::PowerTarget::Off) => Ok(PowerTarget::Off),
        Ok(v1::PowerTarget::Reboot) => Ok(PowerTarget::Reboot),
        Ok(v1::PowerTarget::SoftOff) => Ok(PowerTarget::SoftOff),
        Ok(v1::PowerTarget::SoftReboot) => Ok(PowerTarget::SoftReboot),
        Ok(v1::PowerTarget::Nmi) => Ok(PowerTarget::Nmi),
        Ok(v1::PowerTarget::ShutDown) => Ok(PowerTarget::ShutDown),
        Ok(v1::PowerTarget::Unspecified) => {
            let reason = "is required: on, off, reboot, soft off, soft reboot, shut down or nmi";
            Err(Invalid::new("target", "", reason))
        }
        Err(_) => {
            let reason = "is not on, off, reboot, soft off, soft reboot, shut down or nmi";
            Err(Invalid::new("target", &target.to_string(), reason))
        }
    }
}

/// The maintenance reason; `None` if the request ends maintenance.
///
/// # Errors
/// [`Invalid`] if the reason is too long.
pub fn maintenance_from_proto(
    request: &v1::SetNodeMaintenanceRequest,
) -> Result<Option<String>, Invalid> {
    let reason = bounded("reason", &request.reason, DESCRIPTION_CHARACTERS_MAX)?;
    Ok(request.maintenance.then_some(reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_power_targets_and_rejects_others() {
        assert_eq!(power_target_from_proto(3), Ok(PowerTarget::Reboot));
        assert_eq!(power_target_from_proto(0).unwrap_err().field, "target");
        assert_eq!(power_target_from_proto(9).unwrap_err().value, "9");
    }

    #[test]
    fn erase_devices_round_trips() {
        for (given, told) in [(None, false), (Some(false), false), (Some(true), true)] {
            let spec =
                v1::NodeSpec { driver: "fake".into(), erase_devices: given, ..Default::default() };
            let stored = crate::spec::from_proto(Some(&spec)).unwrap();
            assert_eq!(spec_to_proto(&stored, false).erase_devices, Some(told), "{given:?}");
        }
    }
}
