//! From a command to events, or to a rejection. One file for each subject of commands; this one only dispatches.

mod agent;
mod allocation;
mod chassis;
mod conductor;
mod hold;
mod inspected_ports;
mod inspection_rule;
mod installer;
pub(crate) mod level_6_preview;
mod machine;
mod management;
pub(crate) mod network;
mod node;
mod observation;
mod occupant;
mod port;
mod portgroup;
mod power;
mod provide_and_deploy;
pub(crate) mod provision;
pub(crate) mod rollout;
mod rules;
mod site;
mod stage;
mod step;
mod template;
mod terms;
mod volume;

use std::fmt::Display;

use crate::machine::{Command, CommandBody as Body, Event, State, Subject};
use crate::model::ids::{ClusterId, ConductorId, Incarnation, NodeId};
use crate::model::node::{MachineFact, Node};
use crate::model::order::Terms;
use crate::model::{FeatureLevel, Invalid, Rejection};

/// What a command leads to, in order.
pub(crate) type Decision = Result<Vec<(Subject, Event)>, Rejection>;

/// Decides a command against a state. Does not change it.
pub(crate) fn decide(state: &State, command: &Command) -> Decision {
    command.body.check_level(state.feature_level)?;
    hold::check(state, command.body.order())?;
    let none = Terms::default();
    let terms = if let Body::WithTerms { terms, .. } = &command.body { terms } else { &none };
    let mut events = dispatch(state, command, terms)?;
    if state.feature_level >= FeatureLevel::BINDS_ORDERS {
        network::check_edits(state, &events)?;
        network::complete_plans(state, &mut events);
        events.extend(network::detach_vifs(state, &events));
        events = terms::apply(state, terms, events)?;
        if let Some(expected) = &terms.expected {
            events.push(level_6_preview::confirm(state, &events, expected)?);
        }
        events.extend(occupant::cancel_deferred_orders(state, &events));
    }
    Ok(events)
}

#[expect(clippy::too_many_lines, reason = "an arm for each kind of command")]
fn dispatch(state: &State, command: &Command, terms: &Terms) -> Decision {
    match command.body.order() {
        Body::InitialiseCluster { cluster_id, feature_level } => {
            initialise(state, *cluster_id, *feature_level)
        }
        Body::RaiseFeatureLevel { to } => Ok(raise(state, *to)),
        Body::ConfigureCleaning { policy } => {
            let event = (Subject::Cluster, Event::CleaningConfigured { policy: *policy });
            Ok((*policy != state.cleaning).then_some(event).into_iter().collect())
        }
        Body::CreateNode { node, name, spec, ports } => {
            node::create(state, *node, name.as_ref(), spec, ports)
        }
        Body::MakeAvailable { node } => node::make_available(known(state, *node)?),
        Body::UpdateNode { node, expected_version, changes } => {
            node::update(state, versioned(state, *node, *expected_version)?, changes)
        }
        Body::DeleteNode { node, expected_version } => {
            node::delete(state, versioned(state, *node, *expected_version)?)
        }
        Body::SetMaintenance { node, expected_version, reason } => {
            let node = versioned(state, *node, *expected_version)?;
            Ok(node::maintenance(state, node, reason.as_deref()))
        }
        Body::Provision { node, expected_version, verb } => provision::decide(
            state,
            command,
            versioned(state, *node, *expected_version)?,
            verb,
            terms,
        ),
        Body::ProvideAndDeploy { node, expected_version, spec } => provide_and_deploy::request(
            state,
            command,
            versioned(state, *node, *expected_version)?,
            spec,
        ),
        Body::StageImage { node, expected_version, spec } => {
            stage::request(state, command, versioned(state, *node, *expected_version)?, spec)
        }
        Body::ExpireIdleAgent { node, epoch, until } => {
            Ok(agent::expire_idle(state, claimed(state, *node, *epoch)?, *until))
        }
        Body::SetPower { node, expected_version, target, limit_seconds, boot_device } => {
            let node = versioned(state, *node, *expected_version)?;
            power::request(state, node, *target, *limit_seconds, *boot_device)
        }
        Body::BeginPower { node, epoch, requested_at } => {
            Ok(power::begin(claimed(state, *node, *epoch)?, *requested_at))
        }
        Body::ReportPower { node, epoch, requested_at, result } => {
            Ok(power::report(claimed(state, *node, *epoch)?, *requested_at, result))
        }
        Body::SyncPower { node, version, conductor, incarnation, seen, force } => {
            let node = owned(state, *node, *version, (conductor, *incarnation))?;
            Ok(power::sync(state, node, seen, *force))
        }
        Body::ReportBoot { node, deployment, addresses } => {
            Ok(machine::booted(known(state, *node)?, *deployment, addresses))
        }
        Body::SyncHealth { node, conductor, incarnation, health } => {
            let node = known(state, *node)?;
            conductor::check_owner(state, node, conductor, *incarnation)?;
            Ok(machine::record(node, &[MachineFact::Health(*health)]))
        }
        Body::SetManagement { node, expected_version, change } => {
            management::request(state, versioned(state, *node, *expected_version)?, change)
        }
        Body::ReportManagement { node, epoch, request, failure } => {
            Ok(management::report(claimed(state, *node, *epoch)?, request, failure.as_deref()))
        }
        Body::CreatePort { port, spec } => port::create(state, *port, spec),
        Body::UpdatePort { port, expected_version, changes } => {
            port::update(state, *port, *expected_version, changes)
        }
        Body::DeletePort { port } => port::delete(state, *port),
        Body::AttachVif { node, vif, physical_networks } => {
            network::attach(state, known(state, *node)?, vif, physical_networks)
        }
        Body::DetachVif { node, id } => network::detach(state, known(state, *node)?, id),
        Body::Portgroup(edit) => portgroup::decide(state, edit),
        Body::VolumeTarget(edit) => volume::target(state, edit),
        Body::VolumeConnector(edit) => volume::connector(state, edit),
        Body::Chassis(edit) => chassis::decide(state, edit),
        Body::CreateAllocation { allocation, spec, node } => {
            allocation::create(state, *allocation, spec, *node, terms.own_nodes_only)
        }
        Body::UpdateAllocation { allocation, expected_version, name, extra } => {
            allocation::update(state, *allocation, *expected_version, name.as_ref(), extra)
        }
        Body::DeleteAllocation { allocation } => allocation::delete(state, *allocation),
        Body::CreateTemplate { template, spec } => template::create(state, *template, spec),
        Body::UpdateTemplate { template, expected_version, spec } => {
            template::update(state, *template, *expected_version, spec)
        }
        Body::DeleteTemplate { template } => template::delete(state, *template),
        Body::CreateInspectionRule { rule, spec } => inspection_rule::create(state, *rule, spec),
        Body::UpdateInspectionRule { rule, expected_version, spec } => {
            inspection_rule::update(state, *rule, *expected_version, spec)
        }
        Body::DeleteInspectionRule { rule } => inspection_rule::delete(state, *rule),
        Body::CreateRollout { rollout, spec, nodes, image_bytes } => {
            rollout::create(state, *rollout, spec, nodes, *image_bytes)
        }
        Body::SteerRollout { rollout, verb } => rollout::steer(state, *rollout, *verb),
        Body::ReportHealth { rollout, node, conductor, incarnation, failure } => {
            rollout::report_health(state, *rollout, *node, (conductor, *incarnation), failure)
        }
        Body::CallBack { rollout, node, failure } => {
            rollout::call_back(state, *rollout, *node, failure)
        }
        Body::RegisterConductor { conductor, registration } => {
            Ok(conductor::register(state, conductor, registration))
        }
        Body::UnregisterConductor { conductor, incarnation } => {
            conductor::leave(state, conductor, *incarnation, Event::ConductorUnregistered {})
        }
        Body::ExpireConductor { conductor, incarnation } => {
            conductor::leave(state, conductor, *incarnation, Event::ConductorLost {})
        }
        Body::DrainConductor { conductor, force } => conductor::drain(state, conductor, *force),
        Body::ResumeConductor { conductor } => conductor::resume(state, conductor),
        Body::ClaimNode { node, conductor, incarnation } => {
            conductor::claim(state, known(state, *node)?, conductor, *incarnation)
        }
        Body::ReleaseNode { node, epoch } => Ok(conductor::release(claimed(state, *node, *epoch)?)),
        Body::ReportStep { node, epoch, plan, index, report } => {
            step::report(state, command, claimed(state, *node, *epoch)?, *plan, *index, report)
        }
        Body::ExtendPlan { node, epoch, plan, steps } => {
            step::extend_plan(state, claimed(state, *node, *epoch)?, *plan, steps)
        }
        Body::RecordCheckpoint { node, epoch, plan, index, checkpoint } => {
            step::record_checkpoint(claimed(state, *node, *epoch)?, *plan, *index, checkpoint)
        }
        Body::ResetAgent { node, epoch } => Ok(agent::reset(claimed(state, *node, *epoch)?)),
        Body::RecordMachine { node, epoch, facts } => {
            let node = claimed(state, *node, *epoch)?;
            machine::check_identity(state, node, facts)?;
            Ok(machine::record(node, facts))
        }
        Body::RecordLookupConflict { nodes, message } => {
            Ok(machine::lookup_conflict(state, nodes, message))
        }
        Body::Observe { node, epoch, observation } => {
            Ok(observation::record(state, claimed(state, *node, *epoch)?, observation))
        }
        Body::AcceptMachine { node, expected_version, identity, ports, force } => {
            let node = versioned(state, *node, *expected_version)?;
            machine::accept(state, node, identity, ports, *force)
        }
        Body::ReleaseHolds { nodes, resume, keep_available } => {
            hold::release(state, nodes, *resume, *keep_available)
        }
        Body::WithTerms { .. } => Err(Invalid::new("terms", "", "are given twice").into()),
        Body::ChangeSite { changes } => site::decide(state, changes, command.at),
        Body::RecordImageDigest { image, algorithm, digest } => {
            Ok(state.record_image_digest(image, algorithm, digest))
        }
        Body::ForgetConductor { conductor } => conductor::forget(state, conductor),
        Body::AnnouncePublishing { conductor, target } => {
            conductor::announce_publishing(state, conductor, *target)
        }
        Body::SetAutomatedClean { enabled } => {
            let event = (Subject::Cluster, Event::AutomatedCleanSet { enabled: *enabled });
            Ok((*enabled != state.automated_clean()).then_some(event).into_iter().collect())
        }
        Body::AnnounceHttpUrl { conductor, url } => {
            let event = Event::HttpUrlChanged { conductor: conductor.clone(), url: url.clone() };
            Ok(vec![(Subject::Cluster, event)])
        }
        Body::BindAgent { node, token_digest, held_digest } => {
            agent::bind(state, known(state, *node)?, token_digest, held_digest.as_deref())
        }
        Body::ReportInstaller { node, token_digest, status, message } => {
            installer::report(known(state, *node)?, token_digest, *status, message)
        }
    }
}

fn initialise(state: &State, cluster_id: ClusterId, feature_level: FeatureLevel) -> Decision {
    if state.cluster_id.is_some() {
        return Err(Rejection::AlreadyInitialised { revision: state.tip.revision });
    }
    Ok(vec![(Subject::Cluster, Event::ClusterInitialised { cluster_id, feature_level })])
}

/// A level is never lowered: history may hold what needs it.
fn raise(state: &State, to: FeatureLevel) -> Vec<(Subject, Event)> {
    let is_higher = to > state.feature_level;
    is_higher.then_some((Subject::Cluster, Event::FeatureLevelRaised { to })).into_iter().collect()
}

fn known(state: &State, id: NodeId) -> Result<&Node, Rejection> {
    state
        .node(id)
        .ok_or_else(|| Rejection::NotFound { kind: "node".to_owned(), reference: id.to_string() })
}

/// The node, if it still has the version that the caller read.
fn versioned(state: &State, id: NodeId, expected: Option<u64>) -> Result<&Node, Rejection> {
    let node = known(state, id)?;
    match expected {
        Some(expected) if expected != node.version => {
            Err(Rejection::VersionConflict { node: node.label(), expected, current: node.version })
        }
        Some(_) | None => Ok(node),
    }
}

/// Refuses an order to the BMC of a machine that a plan is at work on.
fn check_idle(node: &Node, verb: impl Display) -> Result<(), Rejection> {
    let Some((plan, _, step)) = node.current_step() else { return Ok(()) };
    Err(Rejection::Busy {
        node: node.label(),
        work: format!("plan {} at step {}", plan.kind, step.step),
        verb: verb.to_string(),
    })
}

/// The node, if it is the conductor's, and still as that has seen it.
fn owned<'a>(
    state: &'a State,
    id: NodeId,
    version: u64,
    (conductor, incarnation): (&ConductorId, Incarnation),
) -> Result<&'a Node, Rejection> {
    let node = versioned(state, id, Some(version))?;
    conductor::check_owner(state, node, conductor, incarnation)?;
    Ok(node)
}

/// The node, if the epoch is that of its claim.
fn claimed(state: &State, id: NodeId, epoch: u64) -> Result<&Node, Rejection> {
    let node = known(state, id)?;
    if node.epoch() != epoch {
        return Err(Rejection::StaleEpoch { given: epoch, held: node.epoch() });
    }
    Ok(node)
}
