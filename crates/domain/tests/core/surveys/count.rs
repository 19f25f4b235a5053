//! The count, for the BMCs and buses that the exhaustive search leaves out.

use super::*;

fn lacking(surveys: impl IntoIterator<Item = Survey>) -> usize {
    let known = seen_in_turn(surveys);
    Shortfall::of(&known.survey, &known.missing, &DiskRules::default()).total()
}

fn direct(serial: &str, gib: u64) -> ListedMedium {
    with(drive(serial, gib), |it| it.kind = MediumKind::DirectDrive)
}

#[test]
fn stick_does_not_count_and_does_not_stand_in_for_a_disk() {
    let stick = survey([data("sda", 8, "ROOT"), on(Bus::Usb, data("sdb", 8, "STICK"))]);
    let disk = survey([data("sda", 8, "ROOT"), data("sdb", 8, "DATA")]);
    assert_eq!(lacking([stick.clone(), survey([data("sda", 8, "ROOT")])]), 0);
    assert_eq!(lacking([disk, stick]), 1);
}

#[test]
fn drives_that_join_a_volume_are_not_missing() {
    let drives = [drive("LEFT", 8), drive("RIGHT", 8)];
    let before = listing(&drives, [data("sda", 8, "LEFT"), data("sdb", 8, "RIGHT")]);
    let listed = [&drives[..], &[volume("os", 8, &["LEFT", "RIGHT"])]].concat();
    assert_eq!(lacking([before, listing(&listed, [blank("sda", 8, "MIRROR")])]), 0);
}

#[test]
fn bmc_that_omits_a_volume_or_its_list_for_a_while_loses_no_disk() {
    let listed = [drive("LEFT", 8), volume("os", 8, &["LEFT"])];
    let boot = |count: usize| listing(&listed[..count], [data("sda", 8, "MIRROR")]);
    assert_eq!(lacking([boot(2), boot(1), boot(2), boot(0), boot(2)]), 0);
}

#[test]
fn listed_drive_is_required_unless_an_unlisted_device_may_be_it() {
    let listed = [direct("ROOT", 8), direct("DATA", 16)];
    let with_others = |others: &[&str]| {
        let others = others.iter().map(|it| data("sdb", 16, it));
        listing(&listed, others.chain([data("sda", 8, "ROOT")]))
    };
    assert_eq!(lacking([with_others(&[])]), 1);
    assert_eq!(lacking([with_others(&["ADAT"])]), 0);
    assert_eq!(lacking([with_others(&["DATA"]), with_others(&["NVME"])]), 1);
}

#[test]
fn listed_drive_is_not_required_if_a_controller_is_ignored() {
    let survey = listing(&[direct("ROOT", 8), direct("DATA", 16)], [data("sda", 8, "ROOT")]);
    let rules = with(DiskRules::default(), |it| it.ignores_controllers = true);
    assert_eq!(Shortfall::of(&survey, &[], &rules).total(), 0);
}

#[test]
fn disk_is_awaited_once_unless_the_bmc_shows_that_it_was_replaced() {
    let awaited = |surveys: [Survey; 2]| {
        let once = seen_in_turn([surveys[0].clone()]).awaited(&surveys[1]);
        assert_eq!(seen_in_turn(surveys.clone()).awaited(&surveys[1]), []);
        once.len()
    };
    let serials = ["FIRST", "SECOND"];
    assert_eq!(awaited(serials.map(|it| survey([data("sda", 8, it)]))), 1);
    assert_eq!(awaited(serials.map(|it| listing(&[direct(it, 8)], [data("sda", 8, it)]))), 0);
}
