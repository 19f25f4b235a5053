//! `skip_block_devices` on both sides of a RAID controller.

use bessemer_domain::disk::survey::protection::{for_devices, on_controllers};

use super::*;

/// The volumes `os` and `data` on one drive each, and an unused drive.
fn controller(data_gib: u64) -> Vec<ListedMedium> {
    let volumes = [volume("os", 8, &["DRIVE0"]), volume("data", data_gib, &["DRIVE1"])];
    volumes.into_iter().chain(["DRIVE0", "DRIVE1", "FREE"].map(|it| drive(it, 99))).collect()
}

fn seen(data_gib: u64) -> Survey {
    listing(&controller(data_gib), [data("sda", 8, "LUN0"), data("sdb", data_gib, "LUN1")])
}

fn by_name(names: &[&str]) -> DiskRules {
    with(DiskRules::default(), |it| {
        it.policy.skip_volumes = names.iter().map(|it| (*it).into()).collect()
    })
}

/// The media that a change of volumes keeps, or the refusal.
fn kept(survey: &Survey, rules: &DiskRules) -> String {
    match on_controllers(survey, &rules.policy, &[]) {
        Ok(kept) => kept.iter().map(|it| it.disk.name.as_str()).collect::<Vec<_>>().join(" "),
        Err(problem) => problem.message,
    }
}

#[test]
fn each_name_of_a_volume_protects_it_on_both_sides() {
    for rules in [by_name(&["data"]), protecting("serial", "DRIVE1"), protecting("serial", "LUN1")]
    {
        assert_eq!(kept(&seen(20), &rules), "data");
        assert_eq!(outcome(cleaning(&seen(20), &rules)), "erased, protected");
    }
}

#[test]
fn single_drive_is_kept_out_of_new_volumes() {
    assert_eq!(kept(&seen(20), &protecting("serial", "FREE")), "FREE");
}

#[test]
fn volume_that_may_be_on_a_protected_drive_is_not_deleted() {
    let survey = with(seen(20), |it| it.listed[1].drives.clear());
    assert_has(&kept(&survey, &protecting("serial", "DRIVE1")), &["whether volume `data`"]);
}

#[test]
fn entry_that_matches_nothing_stops_a_change_of_volumes() {
    for rules in [protecting("serial", "typo"), by_name(&["typo"])] {
        assert_has(&kept(&seen(20), &rules), &["matches nothing"]);
    }
}

#[test]
fn equal_volumes_can_only_be_protected_together() {
    assert_eq!(outcome(cleaning(&seen(8), &by_name(&["os", "data"]))), "protected, protected");
    for survey in [seen(8), with(seen(8), |it| it.disks.truncate(1))] {
        assert_has(&outcome(cleaning(&survey, &by_name(&["data"]))), &["cannot tell", "`data`"]);
    }
}

#[test]
fn volume_in_a_software_array_with_a_protected_one_is_kept() {
    let mut survey = seen(20);
    survey.disks.iter_mut().for_each(|it| it.contents = member("", "", "array").contents);
    assert_eq!(kept(&survey, &by_name(&["data"])), "os data");
}

#[test]
fn entry_for_a_hidden_drive_is_optional_unless_a_device_may_be_that_drive() {
    for (serial, gib, expected) in
        [("OTHER", 30, "<in> FREE"), ("OTHER", 48, "FREE"), ("", 96, "FREE")]
    {
        let survey = listing(&[drive("FREE", 48)], [data("sda", gib, serial)]);
        let rules = for_devices(&survey, &protecting("serial", "FREE")).rules;
        assert_eq!(rules.policy.skip[0]["serial"], expected);
    }
}

#[test]
fn free_drive_is_not_taken_for_a_protected_volume_of_its_size() {
    for serial in ["FREE", ""] {
        let mut survey = with(seen(99), |it| serial.clone_into(&mut it.listed[4].disk.serial));
        for rules in [by_name(&["data"]), protecting("serial", "LUN1")] {
            assert_eq!(kept(&survey, &rules), "data");
        }
        // A deleted volume's device is still in the survey.
        survey.disks.push(data("sdc", 99, "LUN2"));
        assert_eq!(kept(&survey, &by_name(&["data"])), "data");
        // Now the drive may be the protected device, passed through under another id.
        assert_eq!(kept(&survey, &protecting("serial", "LUN2")), "data FREE");
    }
}

#[test]
fn model_that_only_drives_have_stops_the_erasure_of_their_volume() {
    let survey = with(seen(20), |it| it.listed[3].disk.model = "ST8000".to_owned());
    let rules = protecting("model", "ST8000");
    assert_eq!(kept(&survey, &rules), "data");
    assert_has(&outcome(cleaning(&survey, &rules)), &["PROTECTED_DISK_AT_RISK", "volume `data`"]);
    assert_eq!(outcome(cleaning(&survey, &protecting("model", "OTHER"))), "erased, erased");
}
