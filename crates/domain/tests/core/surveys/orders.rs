//! Surveys in the ledger.

use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::disk;
use bessemer_domain::model::Topic;
use bessemer_domain::node::ProvisionState;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::order::Part;
use bessemer_domain::plan::Step;
use serde_json::json;

use super::*;
use crate::node_record::{active, observe, rebuild};
use crate::previews::previewed_rebuild;
use crate::world::{World, deployment};

fn surveyed(disks: impl IntoIterator<Item = SurveyedDisk>, missing: &[Disk]) -> Observation {
    Observation::Surveyed { survey: survey(disks), missing: missing.to_vec(), fates: Vec::new() }
}

fn both() -> [SurveyedDisk; 2] {
    [system("sda", 8, "ROOT"), data("sdb", 8, "DATA")]
}

/// A previewed rebuild, whose agent finds other disks.
pub(crate) fn scenario() -> World {
    let mut world = active();
    observe(&mut world, surveyed(both(), &[]));
    world.expect(previewed_rebuild(&world));
    world.begin(Step::Deploy);
    let stick = with(on(Bus::Usb, member("sda", "STICK", "old")), |it| it.removable = true);
    let survey = survey([stick, system("sdb", 8, "ROOT")]);
    let work = disk::queries::work(&world.state, world.node());
    let fates = plan(&survey, &DiskRules::default(), &work).fates;
    let missing = vec![disk("sdb", 8, "DATA")];
    observe(&mut world, Observation::Surveyed { survey, missing, fates });
    observe(&mut world, Observation::RootDisk(disk("sdb", 8, "ROOT")));
    observe(&mut world, Observation::Warning(Topic::Boot, Some("another system".to_owned())));
    observe(&mut world, Observation::Warning(Topic::UncleanedDisks, Some("a stick".to_owned())));
    world
}

#[test]
fn missing_disk_stays_known() {
    let world = scenario();
    let known = world.state.known_disks(world.node());
    assert_eq!(known.iter().map(|it| &it.serial).collect::<Vec<_>>(), ["STICK", "ROOT", "DATA"]);
}

#[test]
fn previewed_fates_last_as_long_as_their_order() {
    let mut world = scenario();
    let written = world.state.previewed_disks(world.subject).unwrap().written();
    assert_eq!(written.unwrap().serial, "ROOT");
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert_eq!(world.state.previewed_disks(world.subject), None);
}

#[test]
fn unchanged_survey_adds_no_event() {
    let mut world = active();
    observe(&mut world, surveyed(both(), &[]));
    let count = world.events().count();
    observe(&mut world, surveyed(both(), &[]));
    assert_eq!(world.events().count(), count);
}

#[test]
fn rebuild_that_leaves_its_disk_still_knows_the_replaced_system() {
    let mut world = active();
    let spec = DeploymentSpec { root_device: Hints::new(), ..deployment() };
    world.expect(rebuild(spec, |it| it.reset = [Part::RootDisk].into()));
    let work = disk::queries::work(&world.state, world.node());
    let now = survey([data("sda", 8, "DATA"), system("sdb", 8, "ROOT")]);
    assert_eq!(outcome(plan(&now, &DiskRules::default(), &work)), "kept, written");
}

/// A node whose agent has found these disks, and that then protects some by this name.
fn protected_by_name(name: &str, disks: &[SurveyedDisk]) -> World {
    let mut world = active();
    observe(&mut world, surveyed(disks.to_vec(), &[]));
    world.set_property("skip_block_devices", json!([{ "name": name }]));
    world
}

#[test]
fn cleaning_stops_if_another_disk_has_the_name_of_a_protected_one() {
    for (name, serials, fates) in [
        ("/dev/sdc", ["A", "B", "C"], "erased, erased, protected"),
        ("/dev/sdc", ["", "", ""], "erased, erased, protected"),
        ("/dev/sdc", ["A", "B", "0123456789ABCDEF"], "erased, erased, protected"),
        ("<or> /dev/sdb <or> /dev/sdc", ["A", "B", "C"], "erased, protected, protected"),
    ] {
        let [a, b, c] = serials;
        let before = [data("sda", 8, a), data("sdb", 16, b), data("sdc", 32, c)];
        let world = protected_by_name(name, &before);
        let rules = disk::queries::rules(&world.state, world.node()).unwrap();
        assert_eq!(outcome(cleaning(&survey(before), &rules)), fates);
        let reordered = survey([data("sda", 32, c), data("sdb", 16, b), data("sdc", 8, a)]);
        assert_has(&outcome(cleaning(&reordered, &rules)), &["PROTECTED_DISK_MISSING"]);
    }
}

#[test]
fn python_agent_gets_the_id_of_a_disk_that_is_protected_by_name() {
    let world = protected_by_name("/dev/sdb", &both());
    let sent = disk::queries::for_python_agent(&world.state, world.node());
    let expected = json!([{"name": "/dev/sdb"}, {"serial": "DATA"}]);
    assert_eq!(sent.spec.properties["skip_block_devices"], expected);
}

#[test]
fn alternative_is_bound_when_its_disk_appears() {
    let mut world = protected_by_name("<or> /dev/sdb <or> /dev/sdc", &both());
    let [root, kept] = both();
    observe(&mut world, surveyed([root, kept.clone(), data("sdc", 8, "LATE")], &[]));
    let rules = disk::queries::rules(&world.state, world.node()).unwrap();
    let reordered = survey([data("sda", 8, "LATE"), kept, system("sdc", 8, "ROOT")]);
    assert_has(&outcome(cleaning(&reordered, &rules)), &["PROTECTED_DISK_MISSING", "LATE"]);
}
