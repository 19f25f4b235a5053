//! An erase report and a preview are compared with the machine.

use bessemer_domain::disk::erasure::{Erasure, Level, Medium, Outcome};
use bessemer_domain::disk::survey::{PreviewedDisks, account, uncleaned};

use super::*;

fn erased(disk: &Disk) -> Medium {
    Medium::of(disk).with(Outcome::Erased, "")
}

/// The entries that a report gains when the agent has erased these disks.
fn added(known: &KnownDisks, done: &[Disk], minimum: Option<Level>) -> Vec<String> {
    let mut erasure = Erasure { minimum_level: minimum, ..Erasure::default() };
    erasure.media.extend(done.iter().map(erased));
    let rules = DiskRules::default();
    let shortfall = Shortfall::of(&known.survey, &known.missing, &rules);
    let account = account(known, &shortfall, &rules.policy, &erasure);
    let media = account.present.iter().chain(&account.absent);
    media
        .map(|it| format!("{} {}", it.device.replace("/dev/", ""), it.outcome.into_str()))
        .collect()
}

/// The entries for the BMC's media, with a minimum level.
fn of_bmc(listed: &[ListedMedium], seen: &[(&str, u64)]) -> Vec<String> {
    let survey = listing(listed, seen.iter().map(|(serial, gib)| blank("sda", *gib, serial)));
    added(&seen_in_turn([survey.clone()]), &survey.present(), Some(Level::Clear))
}

#[test]
fn report_names_each_disk_that_has_left() {
    let before = survey([data("sda", 8, "A"), data("sdb", 8, "B")]);
    let replaced = survey([data("sda", 8, "A"), blank("sdc", 8, "C")]);
    let pulled = survey([data("sda", 8, "A")]);
    let done = replaced.present();
    assert_eq!(added(&seen_in_turn([before.clone(), replaced]), &done, None), ["sdb skipped"]);
    assert_eq!(added(&seen_in_turn([before.clone(), pulled]), &done[..1], None), ["sdb failed"]);
    // It has disappeared during the erasure.
    assert_eq!(added(&seen_in_turn([before]), &done[..1], None), ["sdb failed"]);
}

#[test]
fn replaced_drive_of_a_volume_and_failed_drive_are_named() {
    let boot = |serial: &str| {
        let member = with(drive("BAY1", 8), |it| serial.clone_into(&mut it.disk.serial));
        let failed = with(drive("DEAD", 4), |it| it.kind = MediumKind::FailedDrive);
        listing(&[volume("os", 8, &["BAY1"]), member, failed], [data("sda", 8, "MIRROR")])
    };
    let known = seen_in_turn(["FIRST", "SECOND", "SECOND"].map(boot));
    let done = known.survey.present();
    assert_eq!(added(&known, &done, None), ["BAY1 unknown", "DEAD skipped", "BAY1 skipped"]);
    let policy = DiskRules::default().policy;
    let account = account(&known, &Shortfall::default(), &policy, &Erasure::default());
    assert_has(&account.warning.unwrap(), &["serial FIRST", "serial DEAD"]);
}

#[test]
fn drive_is_hidden_unless_a_device_has_its_serial_number_in_some_form() {
    let listed = [drive("Z1Z0ABCD", 48)];
    for disk in [("", 48), ("Z1Z0ABCD", 40), ("Model_Z1Z0ABCD", 48), ("Z1Z0ABCD0000C4123XYZ", 48)] {
        assert_eq!(of_bmc(&listed, &[disk]), [""; 0], "{disk:?}");
    }
    assert_eq!(of_bmc(&listed, &[("OTHER", 48)]), ["Z1Z0ABCD failed"]);
}

#[test]
fn drive_under_two_controllers_is_added_once() {
    let again = with(drive("FREE", 48), |it| it.controller.push('B'));
    assert_eq!(of_bmc(&[drive("FREE", 48), again], &[]), ["FREE failed"]);
}

#[test]
fn volume_is_hidden_unless_the_agent_sees_it_or_all_of_its_drives() {
    let on = |drives| [volume("os", 30, drives), drive("DISK-A", 32), drive("DISK-B", 32)];
    let mirror = on(&["DISK-A", "DISK-B"]);
    let drives = [("DISK-A", 32), ("DISK-B", 32)];
    assert_eq!(of_bmc(&mirror, &[("", 30)]), ["DISK-A unknown", "DISK-B unknown"]);
    assert_eq!(of_bmc(&mirror, &drives), [""; 0]);
    assert_eq!(of_bmc(&mirror, &drives[..1]), ["os failed", "DISK-B unknown"]);
    assert_eq!(of_bmc(&on(&[]), &[("", 30)]), ["DISK-A unknown", "DISK-B unknown"]);
}

#[test]
fn hot_spare_is_reported_and_is_not_taken_for_a_mirror_of_its_size() {
    let spare = with(drive("SPARE", 8), |it| it.kind = MediumKind::Spare);
    let listed = [spare, drive("FREE", 8), drive("USED", 8), volume("os", 8, &["USED"])];
    assert_eq!(of_bmc(&listed, &[("", 8)]), ["SPARE skipped", "FREE failed", "USED unknown"]);
}

#[test]
fn disk_that_appears_after_a_cleaning_is_found() {
    let survey = survey([system("sda", 8, "LATE"), blank("sdb", 8, "A"), data("sdc", 8, "KEEP")]);
    let plan = cleaning(&survey, &protecting("serial", "KEEP"));
    assert_eq!(uncleaned(&survey, &plan, &[erased(&disk("sda", 8, "A"))]), [&survey.disks[0]]);
    let skipped = Medium::of(&disk("sdb", 8, "LATE")).with(Outcome::Skipped, "it is missing");
    let media = [erased(&disk("sda", 8, "A")), skipped];
    assert_eq!(uncleaned(&survey, &plan, &media), [&survey.disks[0]]);
}

#[test]
fn erased_twin_of_a_protected_disk_is_not_reported() {
    let survey = survey([data("sda", 8, ""), blank("sdb", 8, "")]);
    let plan = cleaning(&survey, &protecting("name", "/dev/sda"));
    assert!(uncleaned(&survey, &plan, &[erased(&disk("sdb", 8, ""))]).is_empty());
}

fn check(shown: &PreviewedDisks, now: &Survey, rules: &DiskRules) -> String {
    let result = shown.check(now, &deploying(now, rules, hinted(&[])));
    result.err().map(|it| format!("{}: {}", it.reason.as_str(), it.message)).unwrap_or_default()
}

#[test]
fn only_the_disk_that_was_shown_as_written_is_written() {
    let rules = DiskRules::default();
    let before = survey([blank("sda", 8, "A"), data("sdb", 16, "B")]);
    let shown = PreviewedDisks::new(&before, &deploying(&before, &rules, hinted(&[])));
    assert_eq!(check(&shown, &survey([data("sda", 16, "B"), blank("sdb", 8, "A")]), &rules), "");

    let refusal = check(&shown, &before, &protecting("serial", "A"));
    assert_has(&refusal, &["DISKS_CHANGED", "serial B", "written, not kept"]);
    let added = with(before.clone(), |it| it.disks.push(data("sdc", 6, "NEW")));
    assert_has(&check(&shown, &added, &rules), &["serial NEW", "not listed"]);
    let removed = with(before, |it| it.disks.truncate(1));
    assert_has(&check(&shown, &removed, &rules), &["serial B", "missing"]);
}

#[test]
fn disk_that_the_preview_showed_as_protected_is_not_erased_under_another_model_name() {
    let of_model = |model: &str| with(data("sda", 100, "A"), |it| it.disk.model = model.to_owned());
    let rules = protecting("model", "Vendor Archive");
    let of_bmc = with(survey([of_model("Vendor Archive")]), |it| it.source = Source::Bmc);
    let shown = PreviewedDisks::new(&of_bmc, &cleaning(&of_bmc, &rules));
    let now = survey([of_model("ARCHIVE")]);
    let refusal = shown.check(&now, &cleaning(&now, &rules)).unwrap_err();
    assert_has(&refusal.message, &["erased, not protected"]);
}

#[test]
fn python_agent_can_be_held_only_to_a_written_disk_with_an_id() {
    let rules = DiskRules::default();
    let check = |survey, plan| PreviewedDisks::new(survey, &plan).check_for_python_agent();
    let with_id = survey([blank("sda", 8, "A")]);
    let without_id = survey([blank("sda", 8, "")]);
    check(&with_id, deploying(&with_id, &rules, hinted(&[]))).unwrap();
    let refusal = check(&without_id, deploying(&without_id, &rules, hinted(&[]))).unwrap_err();
    assert_has(&refusal.message, &["no id of its own"]);
    assert_has(&check(&with_id, cleaning(&with_id, &rules)).unwrap_err().message, &["--expect"]);
}

#[test]
fn cleaning_without_a_disk_names_the_drives_that_lack_a_volume() {
    let rules = with(DiskRules::default(), |it| it.policy.expected_disks = Some(1));
    for (listed, advice) in [(vec![drive("FREE", 8)], "in no volume"), (vec![], "their driver")] {
        let known = seen_in_turn([listing(&listed, [])]);
        let shortfall = Shortfall::of(&known.survey, &[], &rules);
        let account = account(&known, &shortfall, &rules.policy, &Erasure::default());
        assert_has(&account.failure.unwrap().message, &[advice]);
    }
}
