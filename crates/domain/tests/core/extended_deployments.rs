//! Deployments that need feature level 5.

use bessemer_domain::CommandBody;
use bessemer_domain::deployment::{
    BootcOptions, ConfigDrive, ConfigDriveFile, DeploymentSpec, ImageDownloadSource, ImageInput,
    ImageSpec, RootFilesystem,
};
use bessemer_domain::model::JsonMap;
use bessemer_domain::order::Action;
use bessemer_domain::plan::{RequestedStep, Step};

use crate::world::{Outcome, World, bootc, custom_agent, deployment, node_id, ramdisk, requested};

fn deploy(spec: DeploymentSpec) -> Action {
    Action::Deploy(spec.into())
}

fn without_steps() -> DeploymentSpec {
    DeploymentSpec { deploy_steps: Vec::new(), ..custom_agent() }
}

/// One deployment for each field or value that older members do not know.
fn extended() -> [DeploymentSpec; 4] {
    let input =
        ImageInput { source: "E31F568C-BB50-4F1A-ADD1-6D1005ABFBBE", ..ImageInput::default() };
    let files = vec![ConfigDriveFile {
        paths: vec!["openstack/content/0000".to_owned()],
        file_content: "YQ==".to_owned(),
    }];
    let drive = ConfigDrive {
        meta_data: JsonMap::new(),
        network_data: None,
        user_data: None,
        vendor_data: None,
        files,
    };
    [
        DeploymentSpec {
            image: Some(ImageSpec::try_new(&input).unwrap()),
            image_download_source: ImageDownloadSource::Swift,
            ..deployment()
        },
        DeploymentSpec { config_drive: Some(drive), ..deployment() },
        DeploymentSpec {
            bootc: Some(BootcOptions {
                filesystem: Some(RootFilesystem::Xfs),
                ..BootcOptions::default()
            }),
            ..bootc()
        },
        DeploymentSpec { boot_iso: Some("file:///srv/live.iso".to_owned()), ..ramdisk() },
    ]
}

fn extend(world: &mut World, steps: Vec<RequestedStep>) -> Outcome {
    let (epoch, plan) = (world.node().epoch(), world.node().plan.as_ref().unwrap().id);
    world.send(CommandBody::ExtendPlan { node: node_id(), epoch, plan, steps })
}

#[test]
fn extend_plan_inserts_steps_by_priority_once() {
    let mut world = World::available();
    world.verb(deploy(without_steps())).unwrap();
    world.begin(Step::Deploy);
    assert!(extend(&mut world, vec![requested("too_early", 100)]).is_err());
    for _ in 0..2 {
        extend(&mut world, vec![requested("late", 50), requested("write", 80)]).unwrap();
    }
    let steps: Vec<_> =
        world.node().plan.as_ref().unwrap().steps.iter().map(|it| it.step.name()).collect();
    assert_eq!(
        steps,
        ["deploy", "write", "prepare_instance_boot", "late", "tear_down_agent", "boot_instance"]
    );
    world.settle();
    assert!(extend(&mut world, vec![requested("write", 80)]).is_err(), "the plan has finished");
}

/// The frozen scenario with these deployments and the site's erase priorities.
pub(crate) fn scenario() -> World {
    let mut world = World::available();
    let policy = bessemer_domain::plan::cleaning::CleaningPolicy {
        erase_devices_priority: Some(20),
        erase_devices_metadata_priority: Some(10),
    };
    world.expect(CommandBody::ConfigureCleaning { policy });
    for spec in extended() {
        for verb in [deploy(spec), Action::Undeploy] {
            world.verb(verb).unwrap();
            world.settle();
        }
    }
    world.verb(deploy(without_steps())).unwrap();
    world.begin(Step::Deploy);
    extend(&mut world, vec![requested("write", 80)]).unwrap();
    world.settle();
    world
}

/// A deployment that completes when the deployed system reports its boot.
pub(crate) fn reported_boot() -> World {
    use bessemer_domain::deployment::DeploymentSpec;
    use bessemer_domain::plan::{Step, StepReport, StepResult};

    let mut world = World::available();
    let spec = DeploymentSpec { boot_timeout_seconds: Some(600), ..crate::world::deployment() };
    world.verb(Action::Deploy(spec.into())).unwrap();
    let (node, deployment) = (world.node().id, world.node().deployment.as_ref().unwrap().id);
    let report = |address: &str| CommandBody::ReportBoot {
        node,
        deployment,
        addresses: vec![address.parse().unwrap()],
    };
    world.expect(report("10.0.0.1"));
    world.begin(Step::WaitForBoot(600));
    assert!(!world.node().expects_agent(), "the deployed system could pose as the agent");
    world.expect(report("10.0.0.2"));
    world.expect(report("10.0.0.3"));
    world.report(StepReport::Completed(Box::new(StepResult::Done)));
    world.settle();
    world
}

#[test]
fn only_the_first_report_after_the_boot_counts() {
    let addresses = reported_boot().node().deployment.as_ref().unwrap().addresses.clone();
    assert_eq!(addresses, Some(vec!["10.0.0.2".parse().unwrap()]));
}

#[test]
fn system_that_does_not_report_stays_on() {
    use bessemer_domain::deployment::DeploymentSpec;
    use bessemer_domain::node::ProvisionState;
    use bessemer_domain::plan::Step;

    for (step, is_powered_off) in [(Step::WaitForBoot(600), false), (Step::BootInstance, true)] {
        let mut world = World::available();
        let spec = DeploymentSpec { boot_timeout_seconds: Some(600), ..crate::world::deployment() };
        world.verb(Action::Deploy(spec.into())).unwrap();
        world.begin(step);
        crate::standby::fail(&mut world);
        assert_eq!(world.node().provision.state, ProvisionState::DeployFailed);
        assert_eq!(world.node().power.request.is_some(), is_powered_off);
    }
}
