//! Runs a scenario with one conductor, and after an interruption with a second one.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::CommandBody;
use bessemer_domain::bmc::PowerState;
use bessemer_domain::boot::url_secrets::Purpose;
use bessemer_domain::order::Action;
use bessemer_domain::plan::Step;
use bessemer_domain::plan::queries::{Effect, effect};
use bessemer_domain::process::lease::OwnLease;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::bmc::Link;
use super::machine::{BOOT_TIME, Machine};
use super::scenarios::{NODE, Scenario, provision};
use super::services;
use super::world::{Point, World};
use crate::agent::sessions::Sessions;
use crate::cluster::epoch::Epoch;
use crate::cluster::replica::Replica;
use crate::cluster::{Cluster, Identity};
use crate::logs::{Logs, SavedLogs};
use crate::steps::{self, Context};

/// The time between an interruption and the takeover.
const LEASE: Duration = Duration::from_secs(10);

/// Runs the scenario, and interrupts its command at the point with this index.
pub(super) fn run(scenario: &Scenario, interrupt_at: Option<usize>) -> Run {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    runtime.block_on(async {
        let run = Box::pin(run_to_end(scenario, interrupt_at));
        timeout(Duration::from_secs(4 * 3600), run).await.expect("the plan ends")
    })
}

async fn run_to_end(scenario: &Scenario, interrupt_at: Option<usize>) -> Run {
    let world = World::new(scenario.spec.clone());
    let machine = Machine::new(&world, scenario.stages_changes);
    machine.lock().ignores_button = scenario.ignores_button;
    let (first, first_lease) = conductor(&world, &machine);
    let (command, setup) = scenario.commands.split_last().unwrap();
    for command in setup {
        world.apply(command.clone()).unwrap();
        work(&world, &first).await;
        sleep(BOOT_TIME + LEASE).await;
    }
    world.apply(command.clone()).unwrap();
    world.log().watch = Some(interrupt_at.unwrap_or(usize::MAX));
    let mut interrupted = Box::pin(work(&world, &first));
    tokio::select! {
        biased;
        () = world.interruption.notified() => {
            let lease = first_lease.send_replace(OwnLease::default());
            world.sessions().end_all();
            sleep(LEASE).await;
            let (second, _lease) = conductor(&world, &machine);
            // The worst case: only the epoch stops the first conductor.
            first_lease.send_replace(lease);
            tokio::select! {
                biased;
                () = work(&world, &second) => {}
                () = async { interrupted.await; std::future::pending().await } => {}
            }
        }
        () = &mut interrupted => assert_eq!(interrupt_at, None, "the point was not reached"),
    }
    sleep(BOOT_TIME + LEASE).await;

    let node = world.node();
    let recorded = (
        node.provision.state,
        node.power.state,
        &node.spec.properties,
        &node.machine.volumes,
        node.machine.secure_boot_by_deployment,
    );
    let end_state = {
        let state = &mut machine.lock().state;
        // The URL of a deploy ISO ends in a random secret.
        state.boot_always.truncate(state.boot_always.find('_').unwrap_or(usize::MAX));
        format!("{state:?} {recorded:?}")
    };
    // The URL of a deployment's medium must have the recorded secret, which is random.
    let secrets = world.state.borrow().url_secrets(NODE).clone();
    let token = node.deployment.as_ref().map(|it| secrets.token(it.id, Purpose::BootMedia));
    let end_state =
        token.map_or_else(|| end_state.clone(), |token| end_state.replace(&token, "TOKEN"));
    let boots = machine.lock().boots;
    let mut log = std::mem::take(&mut *world.log());
    log.faults.extend(node.last_error);
    Run { points: log.points, faults: log.faults, boots, end_state }
}

pub(super) struct Run {
    /// The points up to the interruption.
    pub(super) points: Vec<Point>,
    pub(super) faults: Vec<String>,
    pub(super) boots: u32,
    pub(super) end_state: String,
}

/// Starts a conductor, which replaces the previous one.
pub(super) fn conductor(
    world: &Arc<World>,
    machine: &Machine,
) -> (Context, watch::Sender<OwnLease>) {
    let own = Arc::new(world.register());
    let mut lease = OwnLease::default();
    lease.granted(std::time::Instant::now(), Duration::from_secs(24 * 3600));
    let lease = watch::Sender::new(lease);
    let link =
        Link { world: Arc::clone(world), machine: machine.clone(), conductor: own.incarnation };
    let cluster = Cluster {
        own,
        replica: Replica::new(world.state.subscribe(), None),
        lease: lease.subscribe(),
        proposer: Arc::new(link.clone()),
    };
    let logs = Logs::new(SavedLogs::open(&Default::default()).unwrap(), cluster.replica.clone());
    let sessions = Sessions::new(cluster.clone(), logs.clone());
    world.log().sessions = Some(sessions.clone());
    (services::context(link, cluster, sessions, logs), lease)
}

/// Runs steps until the node has none for this conductor.
pub(super) async fn work(world: &World, context: &Context) {
    let Identity { id, incarnation } = &*context.cluster.own;
    loop {
        let next = effect(&context.cluster.replica.state(), &world.node(), id, *incarnation);
        match next {
            Some(Effect::Claim) => {
                world
                    .apply(CommandBody::ClaimNode {
                        node: NODE,
                        conductor: id.clone(),
                        incarnation: *incarnation,
                    })
                    .unwrap();
            }
            Some(Effect::RunStep { epoch, plan, index, step }) => {
                world.log().step = Some((world.node().plan.unwrap().kind, step.clone()));
                let job = context.job(NODE, Epoch(epoch), plan, index, step);
                let run = Box::pin(steps::run(context, &job));
                if !matches!(job.step, Step::Hold(_)) {
                    run.await;
                } else if timeout(LEASE * 3, run).await.is_err() && world.is_current(*incarnation) {
                    world.apply(provision(Action::Unhold)).unwrap();
                }
            }
            // A failed plan leaves this request.
            Some(Effect::SetPower { epoch, requested_at, .. }) => {
                context.gate.bmc(NODE, Epoch(epoch)).unwrap().power_off().await.unwrap();
                let requested_at = Some(requested_at);
                let result = Ok(PowerState::Off);
                world
                    .apply(CommandBody::ReportPower { node: NODE, epoch, requested_at, result })
                    .unwrap();
            }
            _ => return,
        }
        if !world.is_current(*incarnation) {
            return;
        }
    }
}
