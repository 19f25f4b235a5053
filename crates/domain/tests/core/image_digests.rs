//! Images whose raw digest is computed after their deployment has started.

use bessemer_domain::CommandBody;
use bessemer_domain::deployment::ResolvedImage;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::ProvisionState;
use bessemer_domain::plan::{Step, StepReport, StepResult};
use bessemer_domain::rollout::{RolloutSpec, RolloutWork};

use crate::rollouts;
use crate::world::{World, deployment, resolved};

fn pending(id: &str) -> ResolvedImage {
    ResolvedImage { id: id.repeat(32), raw_hash_value: String::new(), ..resolved(1 << 30) }
}

fn prepare(world: &mut World, node: NodeId, image: ResolvedImage) {
    world.subject = node;
    world.begin(Step::PrepareImage);
    world.report(StepReport::Completed(Box::new(StepResult::Image(image))));
}

fn record(world: &mut World, id: &str, algorithm: &str, digest: &str) {
    world.expect(CommandBody::RecordImageDigest {
        image: id.repeat(32),
        algorithm: algorithm.to_owned(),
        digest: digest.repeat(32),
    });
}

/// A rollout of two nodes, of which the first is active without a digest.
fn rollout() -> (World, Vec<NodeId>) {
    let (mut world, nodes) = rollouts::fleet(2);
    let spec =
        RolloutSpec { work: RolloutWork::Deploy(deployment().into()), ..rollouts::spec(1, 1, 0) };
    rollouts::create(&mut world, 1, &spec, &nodes).unwrap();
    prepare(&mut world, nodes[0], pending("11"));
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    (world, nodes)
}

fn digest_of(world: &World, node: NodeId) -> &str {
    let deployment = world.state.node(node).unwrap().deployment.as_ref().unwrap();
    &deployment.image.as_ref().unwrap().raw_hash_value
}

pub(crate) fn scenario() -> World {
    let (mut world, _) = rollout();
    record(&mut world, "11", "sha256", "cd");
    world
}

#[test]
fn digest_is_recorded_once_and_only_for_its_image_and_algorithm() {
    let (mut world, nodes) = rollout();
    record(&mut world, "22", "sha256", "aa");
    record(&mut world, "11", "sha512", "aa");
    assert_eq!(digest_of(&world, nodes[0]), "");
    assert_eq!(
        world.state.images_without_digest(),
        [("11".repeat(32), "sha256".to_owned())].into()
    );
    record(&mut world, "11", "sha256", "cd");
    record(&mut world, "11", "sha256", "aa");
    assert!(nodes.iter().all(|node| digest_of(&world, *node) == "cd".repeat(32)));
    assert!(world.state.images_without_digest().is_empty());
}

#[test]
fn rollout_pins_image_by_id_until_digest_is_known() {
    let repacked = resolved(1 << 30);
    for (is_recorded, image, is_accepted) in [
        (false, pending("11"), true),
        (false, ResolvedImage { id: "11".repeat(32), ..repacked.clone() }, true),
        (false, pending("22"), false),
        (false, repacked.clone(), false),
        (true, pending("22"), false),
        (true, repacked, true),
    ] {
        let (mut world, nodes) = rollout();
        if is_recorded {
            record(&mut world, "11", "sha256", "cd");
        }
        prepare(&mut world, nodes[1], image.clone());
        let has_failed = world.node().provision.state == ProvisionState::DeployFailed;
        assert_eq!(has_failed, !is_accepted, "{is_recorded} {image:?}");
    }
}
