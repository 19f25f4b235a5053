//! Routes each kind of command to the file of its subject.

use super::decision::Decision;
use super::guards::{claimed, known, owned, versioned};
use crate::bmc::decide::{management, power};
use crate::deployment::decide::installer;
use crate::identity::decide::machine;
use crate::machine::{Command, CommandBody as Body, Event, State, Subject};
use crate::network::decide::{port, portgroup};
use crate::node::decide::{hold, observation};
use crate::plan::decide::{step, template};
use crate::resource::decide::{chassis, volume};
use crate::site::decide::{cluster, reboot};
use crate::{
    agent, allocation, conductor, fitness, inspection, network, node, order, rollout, site, tenant,
};

#[expect(clippy::too_many_lines, reason = "an arm for each kind of command")]
pub(super) fn dispatch(state: &State, command: &Command) -> Decision {
    let project = command.project.as_deref();
    match &command.body {
        Body::InitialiseCluster { cluster_id, feature_level } => {
            cluster::initialise(state, *cluster_id, *feature_level)
        }

        Body::ConfigureCleaning { policy } => {
            let event = (Subject::Cluster, Event::CleaningConfigured { policy: *policy });
            Ok((*policy != state.cleaning).then_some(event).into_iter().collect())
        }
        Body::CreateNode { node, name, spec, ports, has_system, has_automatic_lessee: _ } => {
            node::decide::create(state, *node, name.as_ref(), spec, ports, *has_system, project)
        }
        Body::MakeAvailable { node } => node::decide::make_available(known(state, *node)?),
        Body::ResetObservedNode { node, expected_version } => {
            crate::node::decide::observe_only::reset(
                state,
                versioned(state, *node, *expected_version)?,
            )
        }
        Body::UpdateNode { node, expected_version, changes }
        | Body::ResealNode { node, expected_version, changes } => node::decide::update(
            state,
            versioned(state, *node, *expected_version)?,
            changes,
            project,
        ),
        Body::HandOverNodes { nodes, owner, lessee } => tenant::decide::hand_over::decide(
            state,
            nodes,
            owner.as_deref(),
            lessee.as_deref(),
            project,
        ),
        Body::ResealRequest { holder, node_version, request } => {
            crate::deployment::decide::reseal::decide(state, *holder, *node_version, request)
        }
        Body::DeleteNode { node, expected_version } => {
            node::decide::delete(state, versioned(state, *node, *expected_version)?)
        }
        Body::SetMaintenance { node, expected_version, reason } => {
            let node = versioned(state, *node, *expected_version)?;
            Ok(node::decide::maintenance(state, node, reason.as_deref()))
        }
        Body::Order(order) => order::decide::decide(state, command, order),
        Body::ExpireIdleAgent { node, epoch, until } => {
            Ok(agent::decide::expire_idle(state, claimed(state, *node, *epoch)?, *until))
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
        Body::SyncHealth { node, conductor, incarnation, health, cause } => {
            let node = known(state, *node)?;
            conductor::decide::check_owner(state, node, conductor, *incarnation)?;
            let events = fitness::decide::health_read(state, node, *health, cause.as_deref());
            Ok(events.into_iter().map(|event| (Subject::Node(node.id), event)).collect())
        }
        Body::RevealPassword { node } => crate::bmc::decide::login::reveal(known(state, *node)?),
        Body::InheritPassword { node, from } => {
            crate::bmc::decide::login::inherit(state, known(state, *node)?, known(state, *from)?)
        }
        Body::RecoverPassword { node, derivation, force } => {
            crate::bmc::decide::login::recover(state, known(state, *node)?, derivation, *force)
        }
        Body::SetAlert { node, source, alert } => {
            fitness::decide::set(state, known(state, *node)?, source, alert.as_ref(), project)
        }
        Body::GrowGroup { group, allocations, ttl_seconds } => {
            allocation::decide::group::grow(state, command, group, allocations, *ttl_seconds)
        }
        Body::ReplaceAllocation { allocation, reason } => {
            allocation::decide::group::replace(state, *allocation, reason.as_deref(), project)
        }
        Body::SyncFirmware { node, conductor, incarnation, recorded, firmware } => {
            let node = known(state, *node)?;
            conductor::decide::check_owner(state, node, conductor, *incarnation)?;
            Ok(crate::firmware::decide::read(state, node, *recorded, firmware.as_deref()))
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
            network::decide::attach(state, known(state, *node)?, vif, physical_networks)
        }
        Body::DetachVif { node, id } => network::decide::detach(state, known(state, *node)?, id),
        Body::Portgroup(edit) => portgroup::decide(state, edit),
        Body::VolumeTarget(edit) => volume::target(state, edit),
        Body::VolumeConnector(edit) => volume::connector(state, edit),
        Body::Chassis(edit) => chassis::decide(state, edit),
        Body::CreateAllocation { allocation, spec, node } => {
            allocation::decide::create(state, *allocation, spec, *node, project.is_some())
        }
        Body::UpdateAllocation { allocation, expected_version, name, extra } => {
            allocation::decide::update(state, *allocation, *expected_version, name.as_ref(), extra)
        }
        Body::DeleteAllocation { allocation } => allocation::decide::delete(state, *allocation),
        Body::AllocateNodes { request } => {
            allocation::decide::group::create(state, command, request)
        }
        Body::DeleteAllocations { allocations } => {
            allocation::decide::delete_all(state, allocations)
        }
        Body::RenewAllocations { allocations, ttl_seconds } => {
            allocation::decide::expiry::renew(state, allocations, *ttl_seconds, command.at)
        }
        Body::ExpireAllocations { allocations } => {
            Ok(allocation::decide::expiry::expire(state, allocations, command.at))
        }
        Body::CreateTemplate { template, spec } => template::create(state, *template, spec),
        Body::UpdateTemplate { template, expected_version, spec } => {
            template::update(state, *template, *expected_version, spec)
        }
        Body::DeleteTemplate { template } => template::delete(state, *template),
        Body::CreateInspectionRule { rule, spec } => {
            inspection::decide::rule::create(state, *rule, spec)
        }
        Body::UpdateInspectionRule { rule, expected_version, spec } => {
            inspection::decide::rule::update(state, *rule, *expected_version, spec)
        }
        Body::DeleteInspectionRule { rule } => inspection::decide::rule::delete(state, *rule),
        Body::CreateRollout { rollout, spec, options, nodes, image_bytes } => {
            rollout::decide::create(state, *rollout, spec, options, nodes, *image_bytes)
        }
        Body::SteerRollout { rollout, verb } => {
            rollout::decide::steer(state, command, *rollout, *verb)
        }
        Body::ReportHealth { rollout, node, conductor, incarnation, failure } => {
            rollout::decide::report_health(
                state,
                *rollout,
                *node,
                (conductor, *incarnation),
                failure,
            )
        }
        Body::CallBack { rollout, node, failure } => {
            rollout::decide::call_back(state, *rollout, *node, failure)
        }
        Body::ReleaseTurn { rollout, node } => rollout::decide::release(state, *rollout, *node),
        Body::SkipTurn { rollout, node, reason } => {
            rollout::decide::skip(state, *rollout, *node, reason)
        }
        Body::RegisterConductor { conductor, registration } => {
            Ok(conductor::decide::register(state, conductor, registration))
        }
        Body::UnregisterConductor { conductor, incarnation } => conductor::decide::leave(
            state,
            conductor,
            *incarnation,
            Event::ConductorUnregistered {},
        ),
        Body::ExpireConductor { conductor, incarnation } => {
            conductor::decide::leave(state, conductor, *incarnation, Event::ConductorLost {})
        }
        Body::DrainConductor { conductor, force } => {
            conductor::decide::drain(state, conductor, *force)
                .map(|events| reboot::by_operator(state, conductor, true, events))
        }
        Body::ResumeConductor { conductor } => conductor::decide::resume(state, conductor)
            .map(|events| reboot::by_operator(state, conductor, false, events)),
        Body::ClaimNode { node, conductor, incarnation } => {
            conductor::decide::claim(state, known(state, *node)?, conductor, *incarnation)
        }
        Body::ReleaseNode { node, epoch } => {
            Ok(conductor::decide::release(claimed(state, *node, *epoch)?))
        }
        Body::ReportStep { node, epoch, plan, index, report } => {
            step::report(state, command, claimed(state, *node, *epoch)?, *plan, *index, report)
        }
        Body::ExtendPlan { node, epoch, plan, steps } => {
            step::extend_plan(claimed(state, *node, *epoch)?, *plan, steps)
        }
        Body::RecordCheckpoint { node, epoch, plan, index, checkpoint } => {
            step::record_checkpoint(claimed(state, *node, *epoch)?, *plan, *index, checkpoint)
        }
        Body::ResetAgent { node, epoch } => {
            Ok(agent::decide::reset(claimed(state, *node, *epoch)?))
        }
        Body::RecordMachine { node, epoch, facts } => {
            let node = claimed(state, *node, *epoch)?;
            machine::check_identity(node, facts)?;
            Ok(machine::record(state, node, facts))
        }
        Body::RecordLookupConflict { nodes, message } => {
            Ok(machine::lookup_conflict(state, nodes, message))
        }
        Body::Observe { node, epoch, observation } => {
            observation::record(state, claimed(state, *node, *epoch)?, observation)
        }
        Body::AcceptMachine { node, expected_version, identity, ports, force } => {
            let node = versioned(state, *node, *expected_version)?;
            crate::identity::decide::accept::decide(state, node, identity, ports, *force)
        }
        Body::ReleaseHolds { nodes, resume, keep_available } => {
            hold::release(state, nodes, *resume, *keep_available)
        }
        Body::ChangeSite { changes } => site::decide::decide(state, changes, command.at),
        Body::RecordImageDigest { image, algorithm, digest } => {
            Ok(state.record_image_digest(image, algorithm, digest))
        }
        Body::ForgetConductor { conductor } => conductor::decide::forget(state, conductor),
        Body::AnnouncePublishing { conductor, target } => {
            conductor::decide::announce_publishing(state, conductor, *target)
        }
        Body::CorrectClock {} => Ok(cluster::correct_clock(state, command.at)),
        Body::SetAutomatedClean { enabled } => {
            let event = (Subject::Cluster, Event::AutomatedCleanSet { enabled: *enabled });
            Ok((*enabled != state.automated_clean()).then_some(event).into_iter().collect())
        }
        Body::AnnounceHttpUrl { conductor, url } => {
            conductor::decide::announce_http_url(state, conductor, url.clone())
        }
        Body::BindAgent { node, token_digest, held_digest } => {
            agent::decide::bind(state, known(state, *node)?, token_digest, held_digest.as_deref())
        }
        Body::ReportInstaller { node, token_digest, status, message } => {
            installer::report(known(state, *node)?, token_digest, *status, message)
        }
    }
}
