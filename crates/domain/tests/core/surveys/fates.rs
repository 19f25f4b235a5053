//! Every medium gets a fate.

use bessemer_domain::disk::survey::{Access, Alias, Location};

use super::*;

fn at(location: Location, surveyed: SurveyedDisk) -> SurveyedDisk {
    with(surveyed, |it| it.location = location)
}

#[test]
fn cleaning_erases_every_local_medium() {
    let survey = survey([
        member("sda", "A", "of a tenant"),
        on(Bus::Usb, system("sdb", 14, "STICK")),
        on(Bus::Mmc, data("mmcblk0", 8, "")),
        on(Bus::Pmem, data("pmem0", 16, "")),
        with(data("sdc", 100, "LOCKED"), |it| it.access = Access::Locked),
    ]);
    assert_eq!(outcome(cleaning(&survey, &DiskRules::default())), ["erased"; 5].join(", "));
}

#[test]
fn medium_that_is_left_alone_has_a_reason() {
    let survey = survey([
        at(Location::Remote, data("sda", 100, "SAN")),
        at(Location::Bmc, data("sdb", 1, "")),
        with(data("sdc", 8, "CARD"), |it| it.access = Access::ReadOnly),
        data("sdd", 100, "KEEP"),
    ]);
    let plan = cleaning(&survey, &protecting("serial", "KEEP"));
    let reasons = ["remote volume", "of the BMC", "write-protected", "skip_block_devices"];
    for (own, reason) in plan.fates.iter().zip(reasons) {
        assert_has(&own.reason, &[reason]);
    }
    assert_eq!(outcome(plan), "kept, kept, kept, protected");
}

#[test]
fn hint_includes_one_remote_disk() {
    let survey = survey(["A", "B"].map(|it| at(Location::Remote, data(it, 100, it))));
    let rules = with(DiskRules::default(), |it| it.included = vec![hints(&[("serial", "B")])]);
    assert_eq!(outcome(cleaning(&survey, &rules)), "kept, erased");
}

#[test]
fn every_matching_disk_is_protected() {
    let survey = survey([data("a", 10, "A"), data("b", 900, "B"), data("c", 900, "C")]);
    let plan = cleaning(&survey, &protecting("size", "> 500"));
    assert_eq!(outcome(plan), "erased, protected, protected");
}

#[test]
fn disk_is_protected_by_any_of_its_paths() {
    let alias = with(Alias::default(), |it| it.hctl = "2:0:0:1".to_owned());
    let survey = survey([with(data("sda", 100, "A"), |it| it.aliases = vec![alias])]);
    assert_eq!(outcome(cleaning(&survey, &protecting("hctl", "2:0:0:1"))), "protected");
}

#[test]
fn only_an_entry_that_names_one_disk_must_match() {
    let survey = survey([data("a", 10, "A")]);
    let plan = cleaning(&survey, &protecting("serial", "B"));
    assert_has(&outcome(plan), &["PROTECTED_DISK_MISSING", "serial A"]);
    assert_eq!(outcome(cleaning(&survey, &protecting("size", "> 500"))), "erased");
}

#[test]
fn hint_that_cannot_be_evaluated_stops_the_work() {
    for (name, value) in [("by_path", "/dev/disk/by-path/x"), ("name", "/dev/disk/by-id/absent")] {
        let plan = cleaning(&survey([data("a", 10, "A")]), &protecting(name, value));
        assert_has(&outcome(plan), &["INVALID_TASK", "without udev"]);
    }
}

#[test]
fn members_of_a_named_array_are_protected() {
    let survey =
        survey([member("a", "A", "data"), member("b", "B", "data"), member("c", "C", "root")]);
    let rules = with(DiskRules::default(), |it| it.policy.skip_volumes = vec!["data".to_owned()]);
    assert_eq!(outcome(cleaning(&survey, &rules)), "protected, protected, erased");
}

#[test]
fn protected_member_protects_its_array_whether_it_runs_or_not() {
    let members = [member("a", "A", "data"), member("b", "B", "data"), data("c", 100, "C")];
    let rules = protecting("serial", "A");
    assert_eq!(outcome(cleaning(&survey(members.clone()), &rules)), "protected, protected, erased");
    let running = survey(members.into_iter().chain([array("md0", &["a", "b"])]));
    assert_eq!(outcome(cleaning(&running, &rules)), "protected, protected, erased, protected");
}

#[test]
fn members_share_the_fate_of_their_array() {
    let survey = survey([member("a", "A", "0"), member("b", "B", "0"), array("md0", &["a", "b"])]);
    let plan = deploying(&survey, &DiskRules::default(), hinted(&[]));
    assert_eq!((plan.root, outcome(plan).as_str()), (Some(2), "written, written, written"));
}

#[test]
fn unreadable_disk_may_be_part_of_a_protected_volume() {
    let unreadable = holding(disk("b", 100, "B"), |it| it.is_unreadable = true);
    let survey = survey([member("a", "A", "data"), unreadable]);
    let rules = with(DiskRules::default(), |it| it.policy.skip_volumes = vec!["data".to_owned()]);
    assert_has(&outcome(cleaning(&survey, &rules)), &["DISK_IO", "serial B"]);
}

#[test]
fn cluster_file_system_needs_the_override() {
    let shared = holding(disk("a", 100, "A"), |it| it.cluster_file_system = "VMFS".to_owned());
    let survey = survey([shared]);
    let rules = DiskRules::default();
    assert_has(&outcome(cleaning(&survey, &rules)), &["SHARED_FILE_SYSTEM", "VMFS"]);
    assert_has(&outcome(deploying(&survey, &rules, hinted(&[]))), &["SHARED_FILE_SYSTEM"]);
    let allowed = with(rules, |it| it.erase_shared_file_systems = true);
    assert_eq!(outcome(cleaning(&survey, &allowed)), "erased");
}
