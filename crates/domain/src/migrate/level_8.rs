//! Up to level 8, a node did not record whose data its disks hold after a cleaning.
//!
//! A manifest's digest was a part of its deployment's id, and the condition that an allocation had
//! failed was only named in its error. A node had no alerts, no expected parts and no mark of its
//! withdrawal.
//!
//! Today's folds read the events of that level. The conversion replaces all that they have derived
//! about this data, so that a snapshot and its events give the same state.

use std::sync::Arc;

use uuid::{Uuid, Version};

use crate::allocation::AllocationOutcome;
use crate::bmc::login::Login;
use crate::disk::survey::Source;
use crate::fitness::fold::Fitness;
use crate::fitness::{Alert, BMC, PartCounts, Severity, bmc_message};
use crate::machine::State;
use crate::model::FeatureLevel;
use crate::node::{Node, ProvisionState};
use crate::plan::{Plan, PlanKind, Step};
use crate::tenant::fold::data::protects_disks;
use crate::tenant::{Item, Label, Tenure};

pub(super) const LAST: FeatureLevel = FeatureLevel(8);

pub(super) fn convert(state: &mut State) {
    for id in state.records.keys().copied().collect::<Vec<_>>() {
        let node = &state.records[&id].node;
        let data = data_of(state, node);
        let is_staged = node.machine.staged.is_some() || node.is_staging();
        let staged = is_staged.then(|| Tenure::of(&node.spec).of_owner());
        let may_have_kept = node.deployment.is_none()
            && protects_disks(&node.spec)
            && !state.tenures(node).history.is_empty();
        let (fitness, alert) = (fitness_of(state, node), bmc_alert(node));
        let record = &mut state.records[&id];
        record.parts_mut().fitness = fitness;
        // No release up to this level has changed a password or kept a console log.
        record.parts_mut().login = Login::default();
        record.parts_mut().console_log_since = None;
        if let Some(alert) = alert {
            Arc::make_mut(&mut record.node).machine.alerts.insert(BMC.to_owned(), alert);
        }
        let tenures = &mut record.parts_mut().tenures;
        tenures.set(Item::Data, data);
        tenures.staged = staged;
        tenures.protected = if may_have_kept { Tenure::UNKNOWN.into() } else { Label::default() };
        tenures.uncleaned = Label::default();
        record.change_deployments(|it| it.manifest_digest = manifest_digest(it.id.as_uuid()));
        record.shrink();
    }
    for id in state.allocations.keys().copied().collect::<Vec<_>>() {
        let allocation = &mut state.allocations[&id];
        if let AllocationOutcome::Error(error) = &allocation.outcome {
            allocation.failed_condition = failed_condition(error).map(str::to_owned);
        }
    }
}

fn data_of(state: &State, node: &Node) -> Label {
    let tenures = state.tenures(node);
    let is_erased = state
        .last_erasure(node.id)
        .is_some_and(|it| !it.is_outdated && it.report.step == Step::EraseDevices.to_string());
    let deployments = state.deployments(node).filter(|_| node.pending_deployment().is_none());
    let systems = deployments.flat_map(|id| tenures.label(&Item::System(id)).iter());
    let mut all: Vec<_> = systems.map(|it| state.served(node, it)).collect();
    all.extend(tenures.label(&Item::Disks).iter().cloned());
    if !is_erased && !tenures.history.is_empty() {
        // The node has changed hands, and the earlier tenant is not on record.
        all.push(Tenure::UNKNOWN);
    } else if !is_erased && all.is_empty() {
        all.push(Tenure::of(&node.spec).of_owner());
    }
    all.iter().collect()
}

/// `apply` drew ids of version 8 that begin with the digest. From version 0.2.0 on they end with a
/// marker; the first release, which read manifests differently, had none.
fn manifest_digest(id: Uuid) -> Option<String> {
    let release = if id.as_bytes().ends_with(&[0xb5, 0x00, 0x02]) { "" } else { "0.1.0-" };
    let digest = || format!("{release}{:016x}", id.as_u64_pair().0);
    (id.get_version() == Some(Version::Custom)).then(digest)
}

fn failed_condition(error: &str) -> Option<&str> {
    Some(error.strip_prefix("no node fits: condition `")?.split_once("` leaves ")?.0)
}

/// The last inventory stands for the last inspection. A `manageable` node was withdrawn if its last
/// plan has failed, or is one that only a node on offer has.
fn fitness_of(state: &State, node: &Node) -> Fitness {
    let is_python = state.survey(node.id).is_some_and(|it| it.source == Source::PythonAgent);
    let expected = node.inventory.as_deref().and_then(|it| PartCounts::of(it, is_python));
    let was_offered = |plan: &Plan| {
        plan.error().is_some()
            || [PlanKind::Clean, PlanKind::Stage, PlanKind::Undeploy].contains(&plan.kind)
    };
    let is_manageable = node.provision.state == ProvisionState::Manageable;
    let is_withdrawn = is_manageable && node.plan.as_ref().is_some_and(was_offered);
    Fitness { expected: expected.map(Arc::new), checked_at: None, is_withdrawn }
}

fn bmc_alert(node: &Node) -> Option<Alert> {
    let health = node.machine.health?;
    let (severity, message) = (Severity::of(health)?, bmc_message(health, None));
    Some(Alert { severity, message, since: node.updated_at, tenure: None })
}
