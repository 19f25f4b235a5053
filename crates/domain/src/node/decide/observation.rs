//! Records what is new in an observation.

use std::sync::Arc;
use std::time::Duration;

use crate::disk::survey::identity::{Recognized, recognize};
use crate::disk::survey::{Assignment, Survey};
use crate::identity::rules::{completed_identity, describe_change};
use crate::identity::{Likeness, SystemIdentity, likeness};
use crate::inspection::Disk;
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::ids::{CommandId, PlanId};
use crate::model::{ErrorKind, RequestError, Topic};
use crate::node::Node;
use crate::node::observation::Observation;
use crate::plan::StepStatus;
use crate::tenant::{Item, Tenure};

#[expect(clippy::too_many_lines, reason = "it has one arm for each observation")]
pub(crate) fn record(state: &State, node: &Node, observation: &Observation) -> Decision {
    let parts = state.parts(node.id);
    let warn = |topic, message| warning(state, node, topic, message);
    let mut events = Vec::new();
    match observation {
        Observation::BmcIdentity(seen) => events.extend(bmc_identity(state, node, seen)),
        Observation::Fitness { parts, health } => {
            events.extend(crate::fitness::decide::checked(
                state,
                node,
                parts.as_ref(),
                health.as_ref(),
            ));
        }
        Observation::IdleAgentLost => {
            let reason = "its agent does not answer, so it may run another system".to_owned();
            events.extend(node.idle_timeout().map(|_| Event::IdleTimeoutCancelled { reason }));
        }
        Observation::RootDisk(disk) => events.extend(root_disk(state, node, disk)),
        Observation::Surveyed { survey, missing, fates } => {
            events.extend(surveyed(state, node, survey, missing, fates));
            events.extend(adopted_disk(state, node, survey, missing));
        }
        Observation::RootVolume(volume) => {
            let is_new = state.root_volume(node.id) != volume.as_deref();
            events.extend(is_new.then(|| Event::RootVolumeChanged { volume: volume.clone() }));
        }
        Observation::Warning(topic, message) => events.extend(warn(*topic, message.clone())),
        Observation::OtherConfigDrives(disks) => {
            events.extend(warn(Topic::ConfigDrive, other_config_drives(disks)));
        }
        Observation::UsedDiskAdded => events.extend(data_of_owner(state, node)),
        Observation::SourceChecksum(checksum) => {
            let is_new = state.source_checksum(node.id).is_none();
            events.extend(is_new.then(|| Event::SourceResolved { checksum: checksum.clone() }));
        }
        Observation::StepNote { plan, index, note } => {
            let is_current =
                node.current_step().is_some_and(|it| it.0.id == *plan && it.1 == *index);
            if is_current && !parts.work.step_notes.contains(&(*index, note.clone())) {
                events.push(Event::StepNoted { index: *index, note: note.clone() });
            }
        }
        Observation::Erased(plan, erasure) => {
            events.extend(state.record_erasure(node, *plan, erasure))
        }
        Observation::MissingDrivers(devices) => {
            let message = format!("the deploy ramdisk has no driver for: {}", devices.join(", "));
            events.extend(warn(Topic::Drivers, (!devices.is_empty()).then_some(message)));
        }
        Observation::SecureBootDeferred => {
            let message = "the BMC will disable Secure Boot at the machine's next start";
            events.extend(warn(Topic::SecureBoot, Some(message.to_owned())));
        }
        Observation::NetworkMoved { id, failure } => {
            events.extend(crate::network::decide::reported(state, node, *id, failure.as_deref()));
        }
        Observation::UrlSecret { deployment, secret } => {
            events.extend(url_secret(state, node, *deployment, secret));
        }
        Observation::Interrupting(plan) => events.extend(interruption(state, node, *plan)?),
        Observation::InterruptionRefused(plan) => {
            let is_current = node.current_step().is_some_and(|it| it.0.id == *plan);
            events.extend(is_current.then_some(Event::InterruptionRefused {}));
        }
        Observation::StepNeedsTime { plan, index, seconds } => {
            events.extend(extension(state, node, (*plan, *index), *seconds));
        }
        Observation::SystemChosen(path) => {
            let is_new = state.chosen_system(node.id) != Some(path);
            events.extend(is_new.then(|| Event::SystemChosen { path: path.clone() }));
        }
        Observation::BootSeen(boot) => {
            let is_new = state.seen_boot(node.id) != Some(*boot);
            events.extend(is_new.then_some(Event::BootSeen { boot: *boot }));
        }
        Observation::Kexec(deployment, phase) => {
            events.extend(crate::boot::decide::advance(state, node, *deployment, *phase)?);
        }
        Observation::Login(report) => {
            events.extend(crate::bmc::decide::login::reported(state, node, report)?);
        }
        Observation::Vacant => {
            events.extend(state.is_unverified(node.id).then_some(Event::VacancyConfirmed {}));
        }
        Observation::AgentIdentity(identity) => {
            if parts.identity.of_agent.is_none() {
                events.push(Event::AgentIdentified { identity: identity.clone() });
            }
        }
    }
    Ok(events.into_iter().map(|event| (Subject::Node(node.id), event)).collect())
}

fn warning(state: &State, node: &Node, topic: Topic, message: Option<String>) -> Option<Event> {
    let is_new = state.warnings(node.id).get(&topic) != message.as_ref();
    is_new.then_some(Event::WarningChanged { topic, message })
}

/// Like the data on the disks of a new node, that of an added disk is the owner's.
fn data_of_owner(state: &State, node: &Node) -> Option<Event> {
    let owner = Tenure::of(&node.spec).of_owner();
    let is_new = state.label(node, &Item::Data).iter().all(|it| *it != owner);
    is_new.then(|| Event::NodeLabelled { items: vec![Item::Data], tenure: Some(owner) })
}

fn other_config_drives(disks: &[Disk]) -> Option<String> {
    let names = disks.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let message = format!(
        "an old config drive is on disk {names}, and the system may take its name and keys from \
         there; remove that partition, or clean the node"
    );
    (!disks.is_empty()).then_some(message)
}

fn url_secret(
    state: &State,
    node: &Node,
    deployment: Option<CommandId>,
    secret: &str,
) -> Option<Event> {
    let held = node.deployment.as_ref().map(|it| it.id);
    deployment
        .is_none_or(|id| held == Some(id) && state.url_secrets(node.id).of_deployment(id).is_none())
        .then(|| Event::UrlSecretChosen { deployment, secret: secret.to_owned() })
}

fn bmc_identity(state: &State, node: &Node, seen: &SystemIdentity) -> Vec<Event> {
    let recorded = &node.machine.identity;
    match likeness(recorded, seen) {
        Likeness::Other => {
            let message = describe_change(state, node, "BMC", recorded, seen);
            warning(state, node, Topic::Machine, Some(message)).into_iter().collect()
        }
        Likeness::Same => {
            let identity = completed_identity(recorded, seen.clone());
            let new = (identity != *recorded).then_some(Event::IdentityRecorded { identity });
            new.into_iter().chain(warning(state, node, Topic::Machine, None)).collect()
        }
        Likeness::Unknown => Vec::new(),
    }
}

/// The rejection keeps the conductor of an aborted plan from stopping the system after all.
fn interruption(state: &State, node: &Node, plan: PlanId) -> Result<Option<Event>, RequestError> {
    if node.current_step().is_none_or(|(running, ..)| running.id != plan) {
        return Err(ErrorKind::StepNotInProgress { plan, index: 0 }.into());
    }
    Ok(state.is_system_untouched(node.id).then_some(Event::SystemInterrupted {}))
}

/// A deadline only ever moves to a later time.
fn extension(state: &State, node: &Node, step: (PlanId, usize), seconds: u32) -> Option<Event> {
    let (_, index, planned) = node.current_step().filter(|it| (it.0.id, it.1) == step)?;
    let until = state.now() + Duration::from_secs(seconds.into());
    matches!(planned.status, StepStatus::Running { until: before, .. } if before < until)
        .then_some(Event::StepExtended { index, until })
}

/// A survey that is on record is repeated only for the fates of an order.
fn surveyed(
    state: &State,
    node: &Node,
    survey: &Survey,
    missing: &[Disk],
    fates: &[Assignment],
) -> Option<Event> {
    let is_known = state.survey(node.id) == Some(survey) && state.missing_disks(node.id) == missing;
    (!is_known || !fates.is_empty()).then(|| Event::DisksSurveyed {
        survey: Arc::new(survey.clone()),
        missing: missing.to_vec(),
        fates: fates.to_vec(),
    })
}

/// Records the disk of an adopted system as soon as a survey leaves no doubt.
fn adopted_disk(state: &State, node: &Node, survey: &Survey, missing: &[Disk]) -> Option<Event> {
    let home = state.storage(node.id).system.installed()?.home.as_ref()?;
    let disk = home.certain_adopted_disk(survey, missing)?;
    Some(Event::SystemDiskFound { disk: Box::new(disk.clone()) })
}

/// A root disk that an agent finds again is recorded as it is described now.
fn root_disk(state: &State, node: &Node, disk: &Disk) -> Option<Event> {
    let storage = state.storage(node.id);
    let is_new = storage.chosen_disk() != Some(disk);
    let is_kept = storage.written_disk().is_some();
    let is_other = |it: &Disk| recognize(it, &[], std::slice::from_ref(disk)) != Recognized::At(0);
    // Disks without ids may be twins, so only the agent can tell.
    let left =
        state.left_disk(node).filter(|it| it != disk && (is_other(it) || it.id_hint().is_none()));
    (is_new && node.deployment.is_some()).then(|| Event::RootDiskChosen {
        disk: Box::new(disk.clone()),
        is_kept,
        left: left.map(Box::new),
    })
}
