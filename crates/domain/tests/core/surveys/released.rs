//! The items of 0.3.0 keep their meaning.

use bessemer_domain::model::erasure::{Medium, Outcome};
use bessemer_domain::model::survey::identity::{counterparts, have_same_id};
use bessemer_domain::model::survey::{Replaced, account_for};

use super::*;

fn root_of(disks: &[SurveyedDisk], change: impl FnOnce(&mut RootRequest)) -> Option<usize> {
    let request = with(hinted(&[]), change);
    deploying(&survey(disks.to_vec()), &DiskRules::default(), request).root
}

#[test]
fn kept_disk_wins_over_hints_and_has_no_substitute() {
    let disks = [blank("sda", 50, "NEW"), system("sdb", 100, "OWN")];
    let keep = |it: &mut RootRequest| {
        it.hints = hints(&[("serial", "NEW")]);
        it.kept = Some(disk("sda", 100, "OWN"));
    };
    assert_eq!(root_of(&disks, keep), Some(1));
    assert_eq!(root_of(&disks[..1], keep), None);
}

#[test]
fn rebuild_takes_the_replaced_system_and_no_data_disk() {
    let disks = [data("sda", 50, "DATA"), system("sdb", 100, "OWN")];
    let known = with(Replaced::default(), |it| it.disks = vec![disks[1].disk.clone()]);
    for replaced in [known, Replaced::default()] {
        assert_eq!(replaced.find(&[], &survey(disks.clone())), [1]);
        let rebuild = |it: &mut RootRequest| {
            it.earlier = disks.iter().map(|it| it.disk.clone()).collect();
            it.replaced = Some(replaced.clone());
        };
        assert_eq!(root_of(&disks, rebuild), Some(1));
        assert_eq!(root_of(&disks[..1], rebuild), None);
    }
}

#[test]
fn account_for_fails_only_the_disks_that_were_not_accepted() {
    let known = [disk("sda", 50, "ONE"), disk("sdb", 60, "TWO"), disk("sdc", 70, "SIX")];
    let entries = account_for(&known, &known[1..2], &[Medium::of(&known[0])]);
    let found: Vec<_> = entries.iter().map(|it| (it.serial.as_str(), it.outcome)).collect();
    assert_eq!(found, [("TWO", Outcome::Skipped), ("SIX", Outcome::Failed)]);
}

#[test]
fn counterparts_match_by_id_and_else_by_size() {
    let listed = [disk("sda", 50, "ONE"), disk("sdb", 50, "TWO"), disk("sdc", 70, "")];
    assert_eq!(counterparts(&listed[1], &listed), [1]);
    assert_eq!(counterparts(&disk("sdx", 50, ""), &listed), [0, 1]);
    let compared = listed.each_ref().map(|it| have_same_id(&listed[0], it));
    assert_eq!(compared, [Some(true), Some(false), None]);
}
