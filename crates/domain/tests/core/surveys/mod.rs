//! The rules that decide what happens to each disk.

mod accounting;
mod count;
mod fates;
mod identity;
mod orders;
mod protection;

mod root_disk;

use bessemer_domain::disk::selection::Hints;
use bessemer_domain::disk::survey::{
    ArrayId, Bus, Contents, DiskPlan, DiskRules, Fate, KnownDisks, ListedMedium, MediumKind,
    Purpose, RootRequest, Shortfall, Source, Survey, SurveyedDisk, Work, plan,
};
use bessemer_domain::inspection::Disk;

pub(crate) use self::orders::scenario;

fn disk(name: &str, gib: u64, serial: &str) -> Disk {
    Disk {
        name: format!("/dev/{name}"),
        size_bytes: gib << 30,
        serial: serial.to_owned(),
        ..Disk::default()
    }
}

fn holding(disk: Disk, change: impl FnOnce(&mut Contents)) -> SurveyedDisk {
    let mut surveyed = SurveyedDisk::unexamined(disk);
    change(surveyed.contents.insert(Contents::default()));
    surveyed
}

fn blank(name: &str, gib: u64, serial: &str) -> SurveyedDisk {
    holding(disk(name, gib, serial), |it| it.is_blank = true)
}

fn data(name: &str, gib: u64, serial: &str) -> SurveyedDisk {
    holding(disk(name, gib, serial), |it| it.signatures = vec!["xfs".to_owned()])
}

fn system(name: &str, gib: u64, serial: &str) -> SurveyedDisk {
    holding(disk(name, gib, serial), |it| it.boots_by_uefi = true)
}

/// A disk with the superblock of an array, which need not run.
fn member(name: &str, serial: &str, array: &str) -> SurveyedDisk {
    let mut id = ArrayId { uuid: format!("uuid of {array}"), ..ArrayId::default() };
    array.clone_into(&mut id.name);
    holding(disk(name, 100, serial), |it| it.arrays = vec![id])
}

fn array(name: &str, members: &[&str]) -> SurveyedDisk {
    let members = members.iter().map(|it| format!("/dev/{it}")).collect();
    with(blank(name, 99, ""), |it| it.members = members)
}

fn with<T>(mut value: T, change: impl FnOnce(&mut T)) -> T {
    change(&mut value);
    value
}

fn on(bus: Bus, surveyed: SurveyedDisk) -> SurveyedDisk {
    with(surveyed, |it| it.bus = bus)
}

fn survey(disks: impl IntoIterator<Item = SurveyedDisk>) -> Survey {
    with(Survey::default(), |it| {
        it.source = Source::Agent;
        it.disks = disks.into_iter().collect();
    })
}

fn listing(listed: &[ListedMedium], disks: impl IntoIterator<Item = SurveyedDisk>) -> Survey {
    with(survey(disks), |it| it.listed = listed.to_vec())
}

/// A drive of a RAID controller, whose id is its serial number.
fn drive(serial: &str, gib: u64) -> ListedMedium {
    let disk = Disk { name: serial.to_owned(), ..disk("", gib, serial) };
    ListedMedium::new("C", disk, MediumKind::Drive)
}

/// A volume without a WWN.
fn volume(name: &str, gib: u64, drives: &[&str]) -> ListedMedium {
    with(drive(name, gib), |it| {
        it.kind = MediumKind::Volume;
        it.volume_name = std::mem::take(&mut it.disk.serial);
        it.drives = drives.iter().map(|id| (*id).to_owned()).collect();
    })
}

fn seen_in_turn(surveys: impl IntoIterator<Item = Survey>) -> KnownDisks {
    surveys.into_iter().fold(KnownDisks::default(), |known, it| known.after(it, Purpose::Other))
}

fn hints(pairs: &[(&str, &str)]) -> Hints {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn hinted(pairs: &[(&str, &str)]) -> RootRequest {
    with(RootRequest::default(), |it| it.hints = hints(pairs))
}

fn protecting(name: &str, value: &str) -> DiskRules {
    with(DiskRules::default(), |it| it.policy.skip = vec![hints(&[(name, value)])])
}

fn cleaning(survey: &Survey, rules: &DiskRules) -> DiskPlan {
    plan(survey, rules, &Work::new(None, Fate::Erased))
}

fn deploying(survey: &Survey, rules: &DiskRules, request: RootRequest) -> DiskPlan {
    plan(survey, rules, &Work::new(Some(request), Fate::Kept))
}

/// The fates of a plan, or its refusal with the reason.
fn outcome(plan: DiskPlan) -> String {
    match plan.approved() {
        Ok(plan) => plan.fates.iter().map(|it| it.fate.into_str()).collect::<Vec<_>>().join(", "),
        Err(problem) => format!("{}: {}", problem.reason.as_str(), problem.message),
    }
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "expected {parts:?} in: {text}");
}
