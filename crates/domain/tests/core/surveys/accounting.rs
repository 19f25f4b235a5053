//! An erase report and a preview are compared with the machine.

use bessemer_domain::model::erasure::{Medium, Outcome};
use bessemer_domain::model::survey::{PreviewedDisks, account_for, uncleaned};

use super::*;

fn erased(disk: &Disk) -> Medium {
    Medium::of(disk).with(Outcome::Erased, "")
}

#[test]
fn known_disk_that_the_report_lacks_has_failed_unless_the_operator_accepted_it() {
    let known = [disk("sda", 8, "A"), disk("sdb", 8, "B"), disk("sdc", 8, "C")];
    let added = account_for(&known, &known[2..], &[erased(&disk("sdb", 8, "A"))]);
    let added: Vec<_> = added.iter().map(|it| (it.serial.as_str(), it.outcome)).collect();
    assert_eq!(added, [("B", Outcome::Failed), ("C", Outcome::Skipped)]);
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
