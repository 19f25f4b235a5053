//! The steps of a deployment, which depend only on the request.

use bessemer_domain::bmc::PowerState;
use bessemer_domain::boot::BootInterface;
use bessemer_domain::deployment::{
    BootcOptions, ConfigDrive, DeployInterface, DeploymentSpec, DiskFormat, ImageSpec,
    KernelAndRamdisk,
};
use bessemer_domain::model::ids::PlanId;
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::{Action, DeployOrder};
use bessemer_domain::plan::{Plan, RequestedStep, Step, StepReport};
use bessemer_domain::{CommandBody, ErrorKind};
use serde_json::json;
use uuid::Uuid;

use crate::world::{
    World, anaconda, bootc, custom_agent, deployment, node_id, plugin_step, ramdisk, raw_over_http,
    requested,
};

fn plan(spec: &DeploymentSpec) -> Plan {
    Plan::deploy(PlanId::new(Uuid::from_u128(1)), spec)
}

/// Names and priorities, in order.
fn steps(spec: &DeploymentSpec) -> Vec<String> {
    let steps = plan(spec).steps;
    steps.iter().map(|it| format!("{} {}", it.step.name(), it.priority())).collect()
}

fn with_steps(steps: Vec<RequestedStep>) -> DeploymentSpec {
    DeploymentSpec { deploy_steps: steps, ..deployment() }
}

fn with_drive(spec: DeploymentSpec) -> DeploymentSpec {
    let drive = ConfigDrive {
        meta_data: serde_json::Map::new(),
        network_data: None,
        user_data: None,
        vendor_data: None,
        files: Vec::new(),
    };
    DeploymentSpec { config_drive: Some(drive), ..spec }
}

#[test]
fn deploy_plan_has_the_steps_of_its_interface() {
    let direct = [
        "prepare_image 300",
        "deploy 100",
        "write_image 80",
        "prepare_instance_boot 60",
        "tear_down_agent 40",
        "boot_instance 20",
    ];
    assert_eq!(steps(&deployment()), direct);
    assert_eq!(steps(&raw_over_http()), direct[1..]);
    let custom = [
        "deploy 100",
        "burn_in 95",
        "write_raw 80",
        "write_configdrive 70",
        "prepare_instance_boot 60",
        "tear_down_agent 40",
        "boot_instance 20",
    ];
    assert_eq!(steps(&with_drive(custom_agent())), custom);
    assert_eq!(steps(&ramdisk()), ["boot_ramdisk 100"]);
    let bootc_steps = [
        "pin_container 300",
        "deploy 100",
        "execute_bootc_install 80",
        "write_configdrive 70",
        "prepare_instance_boot 60",
        "tear_down_agent 40",
        "boot_instance 20",
    ];
    assert_eq!(steps(&with_drive(bootc())), bootc_steps);
    let installed = [
        "prepare_kickstart 300",
        "run_installer 100",
        "prepare_instance_boot 60",
        "tear_down_installer 40",
        "boot_instance 20",
    ];
    assert_eq!(steps(&with_drive(anaconda())), installed);
    let ansible = DeploymentSpec { deploy_interface: DeployInterface::Ansible, ..deployment() };
    let ansible_steps = direct.map(|step| step.replace("write_image", "run_playbook"));
    assert_eq!(steps(&ansible), ansible_steps);
    let no_image = DeploymentSpec { image: None, ..ansible };
    assert_eq!(no_image.check(), Ok(()));
    assert_eq!(steps(&no_image), ansible_steps[1..]);
}

#[test]
fn deploy_plan_merges_requested_steps_by_priority() {
    let spec = with_steps(vec![
        requested("after_boot_setup", 41),
        requested("beside_the_write", 80),
        requested("first", 99),
        requested("prepare_instance_boot", 90),
    ]);
    let expected = [
        "prepare_image 300",
        "deploy 100",
        "first 99",
        "prepare_instance_boot 90",
        "write_image 80",
        "beside_the_write 80",
        "after_boot_setup 41",
        "tear_down_agent 40",
        "boot_instance 20",
    ];
    assert_eq!(steps(&spec), expected);
}

#[test]
fn priority_0_omits_a_step() {
    let left_out = ["write_image", "write_configdrive", "prepare_instance_boot", "boot_instance"];
    let spec = with_drive(with_steps(left_out.map(|step| requested(step, 0)).to_vec()));
    // Without a write there is nothing to prepare.
    assert_eq!(steps(&spec), ["deploy 100", "tear_down_agent 40"]);
}

#[test]
fn deploy_step_validation_names_the_invalid_field() {
    let large = json!({"blob": "x".repeat(70_000)}).as_object().unwrap().clone();
    let args = json!({"a": 1}).as_object().unwrap().clone();
    let cases = [
        (vec![requested("burn_in", 40)], "deploy_steps[0].priority", "between 41 and 99"),
        (vec![requested("burn_in", 100)], "deploy_steps[0].priority", "between 41 and 99"),
        (vec![requested("burn_in", 0)], "deploy_steps[0].priority", "between 41 and 99"),
        (vec![requested("write_image", 40)], "deploy_steps[0].priority", "must be 0"),
        (vec![requested("boot_instance", 30)], "deploy_steps[0].priority", "cannot be moved"),
        (vec![requested("deploy", 0)], "deploy_steps[0].step", "neither moved nor left out"),
        (vec![requested("tear_down_agent", 0)], "deploy_steps[0].step", "neither moved"),
        (vec![requested("a b", 90)], "deploy_steps[0].step", "is not a name of a step"),
        (vec![requested("../x", 90)], "deploy_steps[0].step", "is not a name of a step"),
        (vec![requested("", 90)], "deploy_steps[0].step", "is not a name of a step"),
        (vec![requested("a", 90), requested("a", 91)], "deploy_steps[1].step", "is there twice"),
        (
            vec![RequestedStep { args: large, ..requested("a", 90) }],
            "deploy_steps[0].args",
            "are larger than 65536 bytes",
        ),
        (
            vec![RequestedStep { args, ..requested("write_image", 90) }],
            "deploy_steps[0].args",
            "takes none",
        ),
        (
            vec![RequestedStep { limit_seconds: Some(0), ..requested("a", 90) }],
            "deploy_steps[0].limit_seconds",
            "is not between 1 and 604800",
        ),
    ];
    for (steps, field, reason) in cases {
        let invalid = with_steps(steps).check().unwrap_err();
        assert_eq!(invalid.field, field, "{invalid}");
        assert!(invalid.reason.contains(reason), "{invalid}");
    }
    let many = (0..65).map(|number| requested(&format!("a{number}"), 90)).collect();
    assert_eq!(with_steps(many).check().unwrap_err().field, "deploy_steps");
}

#[test]
fn deployment_validation_depends_on_the_interface() {
    let no_image = DeploymentSpec { image: None, ..deployment() };
    assert_eq!(no_image.check().unwrap_err().field, "image");
    // The image is only passed to the steps; this cluster need not be able to write it.
    let with_image = DeploymentSpec { image: deployment().image, ..custom_agent() };
    assert_eq!(with_image.check(), Ok(()));
    let idle = DeploymentSpec { deploy_steps: Vec::new(), ..custom_agent() };
    assert_eq!(idle.check(), Ok(()), "the system may be installed already");
    let steps_alone =
        DeploymentSpec { deploy_interface: DeployInterface::Autodetect, ..custom_agent() };
    assert_eq!(steps_alone.check(), Ok(()));
    let partitioned = DeploymentSpec { partitions: Some(Default::default()), ..custom_agent() };
    assert_eq!(partitioned.check().unwrap_err().field, "partitions");

    let boot_iso = || Some("http://images/live.iso".to_owned());
    assert_eq!(ramdisk().check(), Ok(()));
    // The config drive is attached alongside the ISO; the steps are the same.
    assert_eq!(with_drive(ramdisk()).check(), Ok(()));
    assert_eq!(steps(&with_drive(ramdisk())), ["boot_ramdisk 100"]);
    let boots = |kernel: &str| {
        let (kernel, ramdisk) = (kernel.to_owned(), "http://images/initrd".to_owned());
        Some(KernelAndRamdisk { kernel, ramdisk, arguments: Default::default() }.into())
    };
    let from_kernel = || DeploymentSpec {
        boot_iso: None,
        network_boot: boots("http://images/kernel"),
        ..ramdisk()
    };
    assert_eq!(from_kernel().check(), Ok(()));
    assert_eq!(from_kernel().check_bootable_by(BootInterface::Ipxe), Ok(()));
    assert_eq!(ramdisk().check_bootable_by(BootInterface::RedfishVirtualMedia), Ok(()));
    assert_eq!(from_kernel().check_bootable_by(BootInterface::RedfishVirtualMedia), Ok(()));
    assert_eq!(ramdisk().check_bootable_by(BootInterface::Ipxe), Ok(()));
    assert_eq!(deployment().check_bootable_by(BootInterface::Http), Ok(()));
    for (spec, boot, field) in [
        (ramdisk(), BootInterface::Http, "boot_iso"),
        (from_kernel(), BootInterface::Http, "kernel"),
        (with_drive(from_kernel()), BootInterface::Ipxe, "config_drive"),
        (anaconda(), BootInterface::RedfishVirtualMedia, "kernel"),
    ] {
        assert_eq!(spec.check_bootable_by(boot).unwrap_err().field, field);
    }
    let autodetected =
        DeploymentSpec { deploy_interface: DeployInterface::Autodetect, ..from_kernel() };
    assert_eq!(autodetected.detected().deploy_interface, DeployInterface::Ramdisk);
    let refused = [
        (DeploymentSpec { network_boot: boots("http://a/k"), ..ramdisk() }, "kernel"),
        (DeploymentSpec { network_boot: boots("http://a/k"), ..deployment() }, "kernel"),
        (DeploymentSpec { network_boot: boots("http://a/ k"), ..from_kernel() }, "kernel"),
        (DeploymentSpec { network_boot: boots("http://a/${k}"), ..from_kernel() }, "kernel"),
        (DeploymentSpec { boot_iso: None, ..ramdisk() }, "boot_iso"),
        (DeploymentSpec { boot_iso: Some("file://a.iso".to_owned()), ..ramdisk() }, "boot_iso"),
        (DeploymentSpec { boot_iso: Some("http://".to_owned()), ..ramdisk() }, "boot_iso"),
        (
            DeploymentSpec { boot_iso: Some("http://me:secret@images/a".to_owned()), ..ramdisk() },
            "boot_iso",
        ),
        (DeploymentSpec { image: deployment().image, ..ramdisk() }, "image"),
        (DeploymentSpec { deploy_steps: vec![requested("a", 90)], ..ramdisk() }, "deploy_steps"),
        (DeploymentSpec { boot_iso: boot_iso(), ..deployment() }, "boot_iso"),
        (DeploymentSpec { boot_iso: boot_iso(), ..custom_agent() }, "boot_iso"),
    ];
    for (spec, field) in refused {
        let invalid = spec.check().unwrap_err();
        assert_eq!(invalid.field, field, "{invalid}");
        assert!(!invalid.to_string().contains("secret"), "{invalid}");
    }
}

#[test]
fn bootc_requires_registry_image_and_rejects_disk_image_options() {
    assert_eq!(bootc().check(), Ok(()));
    assert_eq!(DeploymentSpec { bootc: None, ..bootc() }.check(), Ok(()));
    let detected = DeploymentSpec { deploy_interface: DeployInterface::Autodetect, ..bootc() };
    assert_eq!(detected.detected(), bootc());
    let keys = |keys: &str| {
        let options =
            BootcOptions { authorized_keys: keys.to_owned(), tpm2_luks: false, filesystem: None };
        DeploymentSpec { bootc: Some(options), ..bootc() }
    };
    let with_format = || {
        let image =
            bootc().image.map(|image| ImageSpec { disk_format: Some(DiskFormat::Raw), ..image });
        DeploymentSpec { image, ..bootc() }
    };
    let refused = [
        (DeploymentSpec { image: None, ..bootc() }, "image"),
        (DeploymentSpec { image: deployment().image, ..bootc() }, "image.source"),
        (with_format(), "image.disk_format"),
        (DeploymentSpec { partitions: Some(Default::default()), ..bootc() }, "partitions"),
        (DeploymentSpec { boot_iso: Some("http://a/b".to_owned()), ..bootc() }, "boot_iso"),
        (DeploymentSpec { bootc: bootc().bootc, ..deployment() }, "bootc"),
        (keys("only-one-word"), "bootc.authorized_keys"),
        (keys(&"ssh-rsa A\n".repeat(10_000)), "bootc.authorized_keys"),
    ];
    for (spec, field) in refused {
        let invalid = spec.check().unwrap_err();
        assert_eq!(invalid.field, field, "{invalid}");
    }
}

#[test]
fn older_requests_deserialize_as_direct_and_steps_keep_their_form() {
    let mut stored = serde_json::to_value(deployment()).unwrap();
    let request: DeploymentSpec = serde_json::from_value(stored.clone()).unwrap();
    assert_eq!(request.deploy_interface, DeployInterface::Direct);
    stored["deploy_interface"] = json!("direct");
    assert_eq!(serde_json::from_value::<DeploymentSpec>(stored).unwrap(), deployment());
    let step: Step = serde_json::from_value(json!("write_image")).unwrap();
    assert_eq!(step, Step::WriteImage);
    assert_eq!(serde_json::to_value(Step::WriteImage).unwrap(), json!("write_image"));
    let stored = json!({"plugin": {"step": "burn_in", "priority": 95}});
    assert_eq!(serde_json::to_value(plugin_step("burn_in", 95)).unwrap(), stored);
    assert_eq!(serde_json::from_value::<Step>(stored).unwrap(), plugin_step("burn_in", 95));
}

#[test]
fn deploy_interface_defaults_to_that_of_hardware_type() {
    let mut world = World::new();
    assert_eq!(world.node().spec.deploy_interface(), DeployInterface::Direct);
    let mut choose = |to| {
        let changes = vec![FieldChange::DeployInterface(to)];
        world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
        world.node().spec.deploy_interface()
    };
    assert_eq!(choose(Some(DeployInterface::CustomAgent)), DeployInterface::CustomAgent);
    assert_eq!(choose(None), DeployInterface::Direct);
}

#[test]
fn custom_agent_deploys_with_requested_steps_only() {
    let mut world = World::available();
    world.verb(Action::Deploy(custom_agent().into())).unwrap();
    world.begin(plugin_step("write_raw", 80));
    assert_eq!(world.node().provision.state, ProvisionState::WaitCallBack);
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert_eq!(world.node().deployment.as_ref().unwrap().spec, custom_agent());

    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    world.begin(plugin_step("burn_in", 95));
    let (reason, message) = ("STEP_FAILED".to_owned(), "it smokes".to_owned());
    world.report(StepReport::Failed { reason, message });
    assert_eq!(world.node().provision.state, ProvisionState::DeployFailed);
    assert_eq!(world.node().last_error.as_deref(), Some("it smokes"));
}

#[test]
fn custom_agent_without_steps_is_adopted() {
    let idle = || Box::new(DeploymentSpec { deploy_steps: Vec::new(), ..custom_agent() });
    let mut world = World::available();

    world.verb(Action::Manage).unwrap();
    world.verb(Action::Adopt((*idle()).into())).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
}

#[test]
fn ramdisk_deploy_completes_at_power_on_and_accepts_no_agent() {
    let mut world = World::available();
    world.verb(Action::Deploy(ramdisk().into())).unwrap();
    world.begin(Step::BootRamdisk);
    assert_eq!(world.node().provision.state, ProvisionState::Deploying);
    let bind = CommandBody::BindAgent {
        node: node_id(),
        token_digest: "ab".repeat(32),
        held_digest: None,
    };
    assert!(matches!(world.send(bind), Err(ErrorKind::AgentNotExpected { .. })));
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert_eq!(world.node().power.state, Some(PowerState::On));

    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    world.begin(Step::BootRamdisk);
    world.interrupt();
    world.verb(Action::Abort).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::DeployFailed);
    assert_eq!(world.node().power.state, Some(PowerState::Off));
}

#[test]
fn unsupported_interface_error_lists_alternatives() {
    for (driver, default) in
        [("fake", "fake"), ("ipmi", "ipxe"), ("redfish", "redfish-virtual-media")]
    {
        assert_eq!(BootInterface::default_of(driver).into_str(), default);
    }
    assert_eq!(BootInterface::Http.check_supported_by("redfish"), Ok(()));
    let invalid = BootInterface::Http.check_supported_by("ipmi").unwrap_err().to_string();
    assert_eq!(
        invalid,
        "boot_interface `http` is not supported by hardware type `ipmi`; available: ipxe"
    );
    let unknown = "pxe".parse::<BootInterface>().unwrap_err().to_string();
    assert_eq!(
        unknown,
        "boot_interface `pxe` is not one of: fake, redfish-virtual-media, ipxe, http"
    );
    let unknown = "iscsi".parse::<DeployInterface>().unwrap_err().to_string();
    assert_eq!(
        unknown,
        "deploy_interface `iscsi` is not one of: direct, custom-agent, ramdisk, ansible, bootc, anaconda, noop, autodetect, fake"
    );
}

#[test]
fn cleaning_runs_plugin_steps() {
    let mut world = World::available();
    world.verb(Action::Manage).unwrap();
    let steps = vec![Step::EraseDevices, plugin_step("burn_in", 50)];
    world.verb(Action::Clean(steps)).unwrap();
    let planned = &world.node().plan.as_ref().unwrap().steps;
    let names: Vec<_> = planned.iter().map(|it| it.step.name().to_owned()).collect();
    assert_eq!(names, ["prepare_cleaning", "burn_in", "erase_devices", "tear_down_cleaning"]);
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Manageable);

    let refused = world.verb(Action::Clean(vec![plugin_step("burn_in", 300)])).unwrap_err();
    let ErrorKind::Invalid(invalid) = refused else { panic!("{refused}") };
    assert_eq!(invalid.field, "plugin_steps[0].priority");
}
