//! The disk that a kickstart names.

use bessemer_domain::deployment::KsTemplate;
use bessemer_domain::disk::queries::{InstallerDisk, installer_disk};
use bessemer_domain::disk::survey::{Contents, Source, Survey, SurveyedDisk};
use bessemer_domain::inspection::Disk;
use bessemer_domain::model::Problem;
use bessemer_domain::node::FieldChange;
use bessemer_domain::order::queries::warnings::of_installer_disk;
use bessemer_domain::order::{Action, Order, Part};

use super::*;
use crate::world::{anaconda, with};

const SYSTEM: &str = "disk/by-id/wwn-0x5000c500a0000001";
const DATA: &str = "disk/by-id/*[-_]DATA?2";

fn disks() -> [Disk; 2] {
    let disk = |name: &str, bay: u8, gib: u64| Disk {
        name: format!("/dev/{name}"),
        by_path: format!("/dev/disk/by-path/pci-0000:00:17.0-ata-{bay}"),
        size_bytes: gib << 30,
        ..Disk::default()
    };
    let wwn = "0x5000c500a0000001".to_owned();
    [
        Disk { serial: "SYSTEM".to_owned(), wwn, ..disk("sda", 1, 100) },
        Disk { serial: "DATA 2".to_owned(), ..disk("sdb", 2, 900) },
    ]
}

fn with_hint(hint: &str) -> DeploymentSpec {
    let pair = hint.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
    DeploymentSpec { root_device: pair.into_iter().collect(), ..anaconda() }
}

/// A deployment to a machine whose last survey has found these blank disks.
fn deploying(disks: &[Disk], spec: DeploymentSpec) -> World {
    let mut world = World::with_ipmi();
    order(&mut world, Action::Deploy(spec.into()));
    world.begin(Step::PrepareKickstart);
    survey(&mut world, disks);
    world
}

fn survey(world: &mut World, disks: &[Disk]) {
    let mut survey = Survey { source: Source::Agent, ..Survey::default() };
    for disk in disks {
        let contents = Contents { is_blank: true, ..Contents::default() };
        let mut surveyed = SurveyedDisk::unexamined(disk.clone());
        surveyed.contents = Some(contents);
        survey.disks.push(surveyed);
    }
    observe(world, Observation::Surveyed { survey, missing: Vec::new(), fates: Vec::new() });
}

fn target(world: &World) -> Result<InstallerDisk, Problem> {
    installer_disk(&world.state, world.node(), "")
}

/// The path, or the reason of the refusal.
fn outcome(world: &World) -> String {
    target(world).map_or_else(|it| it.reason.as_str().to_owned(), |it| it.path.unwrap_or_default())
}

fn installed(hint: &str) -> World {
    let mut world = deploying(&disks(), with_hint(hint));
    let disk = target(&world).unwrap().disk.unwrap();
    observe(&mut world, Observation::RootDisk(disk));
    world.settle();
    world
}

#[test]
fn every_hint_becomes_the_id_of_a_surveyed_disk() {
    for (hint, expected) in [
        ("", SYSTEM),
        ("serial=SYSTEM", SYSTEM),
        ("name=/dev/sda", SYSTEM),
        ("wwn=0x5000C500A0000001", SYSTEM),
        ("size=>= 500", DATA),
        ("by_path=/dev/disk/by-path/pci-0000:00:17.0-ata-2", DATA),
        ("name=/dev/sdq", "NO_ROOT_DEVICE"),
        ("serial=ABSENT", "NO_ROOT_DEVICE"),
    ] {
        assert_eq!(outcome(&deploying(&disks(), with_hint(hint))), expected, "{hint}");
    }
}

#[test]
fn hint_is_translated_only_without_a_survey() {
    for (hint, expected) in [
        ("", ""),
        ("name=/dev/sdq", "sdq"),
        ("serial=S1", "disk/by-id/*[-_]S1"),
        ("wwn=eui.0025", "disk/by-id/nvme-eui.0025"),
        ("wwn=5000C500CCCC0001", "disk/by-id/wwn-0x5000c500cccc0001"),
        ("size=100", "INVALID_NODE"),
    ] {
        assert_eq!(outcome(&deploying(&[], with_hint(hint))), expected, "{hint}");
    }
}

#[test]
fn protected_disk_is_never_named_nor_left_to_a_kernel_name() {
    let without_ids =
        disks().map(|it| Disk { name: it.name, size_bytes: it.size_bytes, ..Disk::default() });
    for (disks, protected, hint, expected) in [
        (&disks()[..], json!({"serial": "SYSTEM"}), "", DATA),
        (&disks()[..], json!({"serial": "SYSTEM"}), "name=/dev/sda", "NO_ROOT_DEVICE"),
        (&without_ids[..], json!({"size": 900}), "name=/dev/sda", "PROTECTED_DISK_AT_RISK"),
        (&[], json!({"serial": "DATA"}), "", "PROTECTED_DISK_AT_RISK"),
        (&[], json!({"serial": "DATA"}), "name=/dev/sda", "PROTECTED_DISK_AT_RISK"),
        (&[], json!({"serial": "DATA"}), "serial=S1", "disk/by-id/*[-_]S1"),
    ] {
        let world = deploying(disks, with_hint(hint));
        let mut node = world.node().clone();
        let properties = &mut std::sync::Arc::make_mut(&mut node.spec).properties;
        properties.insert("skip_block_devices".to_owned(), json!([protected]));
        let found = installer_disk(&world.state, &node, "");
        let found = found.map_or_else(|it| it.reason.as_str().to_owned(), |it| it.path.unwrap());
        assert_eq!(found, expected, "{protected} {hint}");
    }
}

#[test]
fn template_chooses_the_disks_only_without_hints() {
    let own = |mut spec: DeploymentSpec| {
        let template = Some(KsTemplate::Text("autopart".to_owned()));
        spec.installation.iter_mut().for_each(|it| it.ks_template.clone_from(&template));
        spec
    };
    assert_eq!(outcome(&deploying(&disks(), own(with_hint("")))), "");
    assert_eq!(outcome(&deploying(&disks(), own(with_hint("size=900")))), DATA);
    let world = deploying(&disks(), with_hint(""));
    let of_site = installer_disk(&world.state, world.node(), "text\nignoredisk --drives=sdb\n");
    assert_eq!(of_site.unwrap().path, None);

    // A system's disk is kept, unless the template places the partitions.
    let mut world = installed("");
    rebuild(&mut world, own(with_hint("")));
    assert_eq!(outcome(&world), SYSTEM);
    let placed = installer_disk(&world.state, world.node(), "part / --ondisk=sdb");
    assert_eq!(placed.unwrap().path, None);
}

#[test]
fn adopted_system_with_unknown_disks_needs_a_hint() {
    for (hint, expected) in [("", "AMBIGUOUS_ROOT_DEVICE"), ("name=/dev/sda", "sda")] {
        let mut world = World::with_ipmi();
        order(&mut world, Action::Manage);
        order(&mut world, Action::Adopt(image("old").into()));
        world.settle();
        rebuild(&mut world, with_hint(hint));
        assert_eq!(outcome(&world), expected);
    }
}

#[test]
fn rebuild_keeps_its_disk_and_trusts_no_old_survey_of_the_others() {
    let mut world = installed("size=900");
    rebuild(&mut world, with_hint(""));
    assert_eq!(outcome(&world), DATA);

    // The survey shows the smaller disk as blank, but a system has run since.
    let mut world = installed("size=900");
    let verb = Action::Rebuild(with_hint("").into());
    let body = CommandBody::from(Order::new(world.subject, verb));
    world.expect(with(body, |it| it.reset = [Part::RootDisk].into()));
    assert_eq!(outcome(&world), DATA);
}

#[test]
fn replaced_disk_is_found_by_its_bay_or_by_a_new_id() {
    let mut world = installed("");
    rebuild(&mut world, with_hint(""));
    let bay = target(&world).unwrap().bay.unwrap();
    assert_eq!(bay.path, "disk/by-path/pci-0000:00:17.0-ata-1");
    assert_eq!(bay.others, [DATA]);

    let mut world = installed("serial=SYSTEM");
    rebuild(&mut world, with_hint(""));
    assert_eq!(target(&world).unwrap().bay, None);
    world.settle();
    let warning = |hint| of_installer_disk(&world.state, world.node(), &with_hint(hint));
    assert!(warning("serial=NEW").unwrap().contains("matches no known disk"));
    assert_eq!(warning("serial=SYSTEM"), None);
    rebuild(&mut world, with_hint("serial=NEW"));
    assert_eq!(outcome(&world), "disk/by-id/*[-_]NEW");
}

#[test]
fn usb_disk_is_named_by_its_position() {
    let [_, mut disk] = disks();
    disk.by_path = "/dev/disk/by-path/pci-0000:00:14.0-usb-0:4:1.0-scsi-0:0:0:0".to_owned();
    let expected = disk.by_path.replace("/dev/", "");
    assert_eq!(outcome(&deploying(&[disk], with_hint(""))), expected);
}

#[test]
fn disk_is_chosen_after_the_cleaning_of_the_same_order() {
    let mut world = World::with_ipmi();
    order(&mut world, Action::Manage);
    world.update(FieldChange::AutomatedClean(Some(true))).unwrap();
    let spec = Box::new(with_hint("size=900"));
    world.expect(CommandBody::from(Order::new(
        world.subject,
        Action::ProvideAndDeploy((*spec).into()),
    )));
    world.begin(Step::PrepareKickstart);
    assert_eq!(target(&world).unwrap().disk, None);
    while world.node().pending_deployment().is_some() {
        assert!(world.work());
    }
    assert_eq!(world.node().current_step().unwrap().2.step, Step::PrepareKickstart);
    world.begin(Step::PrepareKickstart);
    survey(&mut world, &disks());
    assert_eq!(outcome(&world), DATA);
}
