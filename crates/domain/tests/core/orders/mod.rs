//! Orders from feature level 7: their operations, the system that they may replace, and the node
//! through which they may act.

mod allocations;
mod comparison;
pub(crate) mod config_drives;
pub(crate) mod declared_systems;
mod derived;
mod holders;
mod inheritance;
mod installer_disks;
pub(crate) mod left_systems;
mod operations;
mod previewed;
pub(crate) mod system_disks;
mod systems;
mod volumes;

use bessemer_domain::CommandBody;
use bessemer_domain::bmc::PowerTarget;
use bessemer_domain::deployment::{
    DeploymentSpec, Ephemeral, ImageInput, ImageSpec, PartitionLayout,
};
use bessemer_domain::model::ids::CommandId;
use bessemer_domain::node::ProvisionState;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::order::operation::Ending;
use bessemer_domain::order::{Action, Order};
use bessemer_domain::plan::{RequestedStep, Step};
use serde_json::json;

use crate::node_record::observe;
use crate::standby::fail;
use crate::world::{World, deployment, requested};

fn active(spec: DeploymentSpec) -> World {
    let mut world = World::available();
    world.verb(Action::Deploy(spec.into())).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    world
}

fn image(name: &str) -> DeploymentSpec {
    let source = format!("http://images/{name}");
    let input = ImageInput { source: &*source, checksum: &"ab".repeat(32), ..Default::default() };
    DeploymentSpec { image: Some(ImageSpec::try_new(&input).unwrap()), ..deployment() }
}

fn hinted(serial: &str, spec: DeploymentSpec) -> DeploymentSpec {
    DeploymentSpec { root_device: [("serial".to_owned(), serial.to_owned())].into(), ..spec }
}

fn with_ephemeral(preserve: bool, spec: DeploymentSpec) -> DeploymentSpec {
    let ephemeral = Some(Ephemeral { size_gib: 1, format: Default::default(), preserve });
    let layout = PartitionLayout { root_gib: Some(2), swap_mib: None, ephemeral };
    DeploymentSpec { partitions: Some(layout), ..spec }
}

fn raid_step(delete_existing: bool) -> RequestedStep {
    let config = json!({"logical_disks": [{"size_gb": "MAX", "raid_level": "1"}]});
    let args = json!({"raid_config": config, "delete_existing": delete_existing});
    let args = args.as_object().unwrap().clone();
    RequestedStep { args, ..requested("raid.apply_configuration", 90) }
}

fn last_command(world: &World) -> CommandId {
    world.commands.last().unwrap().id
}

/// Returns the id of the operation.
fn order(world: &mut World, verb: Action) -> CommandId {
    world.verb(verb).unwrap();
    last_command(world)
}

fn rebuild(world: &mut World, spec: DeploymentSpec) -> CommandId {
    order(world, Action::Rebuild(spec.into()))
}

fn power(world: &mut World, target: PowerTarget) -> CommandId {
    world.expect(CommandBody::from(Order::new(world.subject, Action::power(target))));
    last_command(world)
}

/// Reports what a conductor does before the running step stops the system.
fn interrupt(world: &mut World) {
    let plan = world.node().current_step().unwrap().0.id;
    observe(world, Observation::Interrupting(plan));
}

fn fail_at(world: &mut World, step: Step) {
    world.begin(step);
    fail(world);
}

fn ending(world: &World, id: CommandId) -> Option<Ending> {
    world.state.operations().get(id).unwrap().end.as_ref().map(|end| end.result.state)
}

pub(crate) fn scenario() -> World {
    let mut world = active(hinted("ROOT", image("old")));
    rebuild(&mut world, image("new"));
    world.begin(Step::Deploy);
    interrupt(&mut world);
    let plan = world.node().current_step().unwrap().0.id;
    observe(&mut world, Observation::InterruptionRefused(plan));
    assert!(world.state.is_system_untouched(world.subject));
    interrupt(&mut world);
    fail(&mut world);
    world.settle();
    order(&mut world, Action::Abort);
    world.settle();
    power(&mut world, PowerTarget::Reboot);
    power(&mut world, PowerTarget::Off);
    world.settle();
    previewed::order(&mut world, Action::Undeploy);
    world.settle();
    holders::move_board(&mut world);
    world
}
