//! Runs orders with the core's functions, in the sequence in which a conductor calls them.

use std::cell::RefCell;
use std::hash::{Hash, Hasher};

use bessemer_domain::disk::erasure::{Erasure, Medium, Outcome};
use bessemer_domain::disk::selection::Hints;
use bessemer_domain::disk::survey::protection::on_controllers;
use bessemer_domain::disk::survey::{
    DiskRules, Fate, Home, KnownDisks, Place, PreviewedDisks, Purpose, Relocation, RootRequest,
    RootVolume, Shortfall, Work, Writer, account, plan, uncleaned,
};
use bessemer_domain::inspection::Disk;

use super::State;
use super::expected::Counts;
use super::machine::{Content, DATA_VOLUME, Machine, Phase, ROOT_VOLUME};
use super::oracle::{Cleaning, Law, Oracle, Verdict};
use super::report::{self, SPARE, kernel_orders, serial, volume_name};
use super::world::{Bmc, Hint, LARGE, Protection, SMALL, World};

/// A rule that a search can leave out, by withholding its input from the core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    RememberCount,
    SubtractVolumes,
    RequireListedMedia,
    NameDisksThatLeft,
    WarnOfUncleanedDisks,
    RememberSystemDisk,
    TakeBlankReplacement,
    MoveOnlyIfComplete,
    RememberRootVolume,
    CreateRootVolumeAlone,
    ProtectVolumes,
    WriteDespiteUnmatchedProtection,
    CheckDiskBeforeAbort,
}

/// The node's record of its disks.
#[derive(Debug, Clone)]
pub(super) struct Record {
    known: KnownDisks,
    home: Option<Home>,
    volume: Option<RootVolume>,
    /// Whether a rule can read the kernel names of earlier boots.
    uses_names: bool,
}

impl Record {
    pub(super) fn new(world: &World) -> Self {
        let adopted = || Home::new(Place::Unknown(Writer::Adoption), hints(world, None));
        Self {
            known: KnownDisks::default(),
            home: world.is_adopted.then(adopted),
            volume: None,
            uses_names: world.hint == Hint::KernelName,
        }
    }
}

/// Covers what later orders can read, so that records which differ only in the rest are one state.
impl Hash for Record {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let key = |it: &Disk| {
            let name = self.uses_names && it.name == "/dev/sda";
            (it.by_path.clone(), it.serial.clone(), it.size_bytes, name)
        };
        let KnownDisks { survey, missing, erased, .. } = &self.known;
        let blank = survey.disks.iter().filter(|it| erased.is_some() && it.is_blank());
        let blank = blank.map(|it| it.disk.clone()).collect();
        for disks in [&survey.plain_disks(), missing, &blank].into_iter().chain(erased) {
            let mut keys: Vec<_> = disks.iter().map(key).collect();
            keys.sort();
            Hash::hash(&keys, hasher);
        }
        for it in &survey.listed {
            (&it.disk.name, &it.disk.serial, &it.disk.wwn, it.disk.size_bytes).hash(hasher);
        }
        (survey.missing_count, Vec::from_iter(survey.removed_drives.iter().map(key))).hash(hasher);
        self.home.as_ref().map(|it| (it.disk().map(key), &it.hints)).hash(hasher);
        let volume = self.volume.as_ref();
        volume
            .map(|it| (&it.volume.disk.wwn, it.device.as_ref().map(key), it.is_unused))
            .hash(hasher);
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Order {
    /// Also a rebuild, and a retry.
    Deploy,
    /// With the serial number of this slot as the hint. It counts as a change.
    DeployTo(usize),
    Undeploy,
    Clean,
    /// With `expected_disks`.
    CleanWithConsent,
    Inspect,
    /// Deletes the volumes, and creates them with a root volume. It counts as a change.
    ConfigureRaid,
}

impl Order {
    pub(super) fn possible(world: &World, machine: &Machine) -> Vec<Self> {
        let mut orders = match machine.phase {
            Phase::Deployed | Phase::DeployFailed => vec![Self::Deploy, Self::Undeploy],
            Phase::Free if world.cleans => vec![Self::Deploy, Self::Inspect, Self::Clean],
            Phase::Free => vec![Self::Deploy, Self::Inspect],
            Phase::NeedsCleaning => vec![Self::Clean, Self::CleanWithConsent, Self::Inspect],
        };
        if machine.changes_left == 0 {
            return orders;
        }
        if machine.phase == Phase::Deployed && world.hint == Hint::None && world.has_ids {
            orders.extend(machine.visible().into_iter().map(Self::DeployTo));
        }
        let has_raid =
            world.has_controller() && world.bmc != Bmc::NoList && !world.has_loose_cables;
        if has_raid && machine.phase != Phase::Deployed {
            orders.push(Self::ConfigureRaid);
        }
        orders
    }
}

fn hint(name: &str, value: &str) -> Hints {
    [(name.to_owned(), value.to_owned())].into()
}

fn hints(world: &World, serial: Option<&str>) -> Hints {
    match (world.hint, serial) {
        (Hint::Serial, _) | (_, Some(_)) => hint("serial", serial.unwrap_or("GONE")),
        (Hint::None, _) => Hints::new(),
        (Hint::Small, _) => hint("size", &SMALL.to_string()),
        (Hint::AnySize, _) => hint("size", ">= 4"),
        (Hint::KernelName, _) => hint("name", "/dev/sda"),
    }
}

/// The states in which an order can end, each with a description.
type Ends = Vec<(&'static str, State)>;

pub(super) struct Conductor<'a> {
    pub(super) world: &'a World,
    pub(super) without: Option<Rule>,
    pub(super) expected: RefCell<Counts>,
}

impl Conductor<'_> {
    fn oracle<'a>(&'a self, machine: &'a Machine) -> Oracle<'a> {
        Oracle { world: self.world, machine, expected: &self.expected }
    }

    fn lacks(&self, rule: Rule) -> bool {
        self.without == Some(rule)
    }

    fn rules(&self) -> DiskRules {
        let mut rules = DiskRules::default();
        match self.world.protection {
            Protection::None => {}
            Protection::Serial => rules.policy.skip.push(hint("serial", &serial(1, 0))),
            Protection::Size => rules.policy.skip.push(hint("size", &LARGE.to_string())),
            Protection::VolumeName => rules.policy.skip_volumes.push(volume_name(DATA_VOLUME)),
            Protection::Spare => rules.policy.skip.push(hint("serial", SPARE)),
        }
        rules
    }

    pub(super) fn run(&self, order: Order, state: &State) -> Result<Ends, Law> {
        let mut ends = Vec::new();
        let mut state = state.clone();
        if let Order::Undeploy = order {
            state.machine.phase =
                if self.world.cleans { Phase::NeedsCleaning } else { Phase::Free };
            return Ok(vec![("done", state)]);
        }
        state.machine.changes_left -=
            u8::from(matches!(order, Order::DeployTo(_) | Order::ConfigureRaid));
        let mut preview = None;
        for slots in kernel_orders(&state.machine.visible()) {
            let boot = |purpose| self.boot(&state, &slots, purpose);
            match order {
                Order::Deploy | Order::DeployTo(_) => {
                    self.deploy(boot(Purpose::Other), &slots, order, &mut preview, &mut ends)?;
                }
                Order::Clean | Order::CleanWithConsent => {
                    let has_consent = matches!(order, Order::CleanWithConsent);
                    self.clean(boot(Purpose::Erasure), &slots, has_consent, &mut ends)?;
                }
                Order::ConfigureRaid => self.configure(boot(Purpose::Other), &mut ends)?,
                Order::Inspect | Order::Undeploy => {
                    let mut state = boot(Purpose::Inspection);
                    state.machine.accept(self.world);
                    ends.push(("done", state));
                }
            }
        }
        // Only a cleaning is judged by them.
        ends.iter_mut().for_each(|it| it.1.machine.left_with_data.retain(|_| self.world.cleans));
        Ok(ends)
    }

    fn boot(&self, state: &State, slots: &[usize], purpose: Purpose) -> State {
        let State { mut machine, mut record } = state.clone();
        machine.boot_agent(self.world);
        let mut survey = report::survey(self.world, &machine, slots);
        record.volume.iter().for_each(|it| it.label(&mut survey));
        if self.lacks(Rule::SubtractVolumes) {
            record.known.survey.listed.clear();
        }
        record.known = record.known.after(survey, purpose);
        let survey = &mut record.known.survey;
        record.volume = record.volume.map(|it| it.updated(survey).unwrap_or(it));
        match self.without {
            Some(Rule::RememberCount) => survey.missing_count = 0,
            Some(Rule::ProtectVolumes) => {
                survey.listed.iter_mut().for_each(|it| it.volume_name.clear())
            }
            Some(Rule::RememberSystemDisk) if machine.phase == Phase::Free => record.home = None,
            Some(Rule::RememberRootVolume) => record.volume = None,
            _ => {}
        }
        State { machine, record }
    }

    fn request(&self, state: &State, named: Option<usize>) -> RootRequest {
        let State { machine, record } = state;
        let mut request = RootRequest::default();
        let serial = named.map(|it| serial(it, machine.at(it).generation));
        request.hints = hints(self.world, serial.as_deref());
        // A root volume leaves its WWN in the node's properties.
        if let Some(volume) = record.volume.as_ref().filter(|_| request.hints.is_empty()) {
            request.hints = volume.hints();
        }
        request.home.clone_from(&record.home);
        request.volume.clone_from(&record.volume);
        if !self.lacks(Rule::MoveOnlyIfComplete) {
            request.missing.clone_from(&record.known.missing);
        }
        if self.lacks(Rule::TakeBlankReplacement) && named.is_none() {
            request.relocation = Relocation::Never;
        }
        request
    }

    /// The slots that the last cleaning has not erased, if no system has had the machine since.
    fn uncleaned(&self, known: &KnownDisks, slots: &[usize]) -> Option<Vec<usize>> {
        let erased =
            known.erased.as_ref()?.iter().map(|it| Medium::of(it).with(Outcome::Erased, ""));
        let cleaning = plan(&known.survey, &self.rules(), &Work::new(None, Fate::Erased));
        let mut disks = uncleaned(&known.survey, &cleaning, &erased.collect::<Vec<_>>());
        disks.retain(|_| !self.lacks(Rule::WarnOfUncleanedDisks));
        let all = known.survey.disks.iter().zip(slots);
        Some(all.filter(|it| disks.contains(&it.0)).map(|it| *it.1).collect())
    }

    /// `preview` is the result for the first kernel order.
    fn deploy(
        &self,
        mut state: State,
        slots: &[usize],
        order: Order,
        preview: &mut Option<(PreviewedDisks, usize)>,
        ends: &mut Ends,
    ) -> Verdict {
        let is_by_serial = self.world.hint == Hint::Serial && state.machine.slots[0].is_some();
        let named =
            if let Order::DeployTo(slot) = order { Some(slot) } else { is_by_serial.then_some(0) };
        let oracle = self.oracle(&state.machine);
        let known = &state.record.known;
        if state.machine.phase == Phase::Deployed {
            let home =
                state.record.home.as_ref().filter(|_| !self.lacks(Rule::CheckDiskBeforeAbort));
            oracle.may_return(!home.is_some_and(|it| it.is_gone(&known.survey, &known.missing)))?;
        }
        let request = self.request(&state, named);
        let hints = request.hints.clone();
        let has_wwn = |slot: &usize| {
            hints.get("wwn_with_extension") == Some(&report::disk(&state.machine, *slot).wwn)
        };
        let named = named.or_else(|| slots.iter().copied().find(has_wwn));
        let others = if self.lacks(Rule::WriteDespiteUnmatchedProtection) {
            Fate::AtRisk
        } else {
            Fate::Kept
        };
        let planned = plan(&known.survey, &self.rules(), &Work::new(Some(request), others));
        ends.push(("stopped before the write", state.clone()));
        let Some(index) = planned.root.filter(|_| planned.refusal.is_none()) else {
            return oracle.not_written(slots, named);
        };
        let slot = slots[index];
        oracle.written(slot, named, self.uncleaned(known, slots).as_deref())?;
        let (shown, expected) =
            preview.get_or_insert_with(|| (PreviewedDisks::new(&known.survey, &planned), slot));
        let is_confirmed = shown.check(&known.survey, &planned).is_ok();
        oracle.require(is_confirmed == (slot == *expected), Law::FollowsPreview, None)?;
        oracle.require(is_confirmed, Law::FollowsPreview, Some(slot))?;

        let disk = known.survey.disks[index].disk.clone();
        state.record.home = Some(Home::new(Place::on(disk), hints));
        state.record.known.erased = None;
        state.machine.had_system = true;
        state.machine.set(slot, Content::PartialSystem);
        state.machine.phase = Phase::DeployFailed;
        ends.push(("interrupted in the write", state.clone()));
        state.record.volume.iter_mut().for_each(|it| it.is_unused = false);
        state.machine.root_volume_is_new.iter_mut().for_each(|it| *it = false);
        state.machine.set(slot, Content::System);
        state.machine.phase = Phase::Deployed;
        ends.push(("done", state));
        Ok(())
    }

    fn clean(
        &self,
        mut state: State,
        slots: &[usize],
        has_consent: bool,
        ends: &mut Ends,
    ) -> Verdict {
        state.machine.phase = Phase::NeedsCleaning;
        ends.push(("stopped before the erasure", state.clone()));
        let before = state.machine.clone();
        let oracle = self.oracle(&before);
        let mut known = state.record.known.clone();
        let mut rules = self.rules();
        rules.policy.expected_disks = u32::try_from(slots.len()).ok().filter(|_| has_consent);
        let Ok(planned) = plan(&known.survey, &rules, &Work::new(None, Fate::Erased)).approved()
        else {
            return oracle.erased(None);
        };
        let mut erasure = Erasure::default();
        let mut erased = Vec::new();
        for ((surveyed, own), slot) in known.survey.disks.iter().zip(planned.fates).zip(slots) {
            let outcome = if own.fate == Fate::Erased { Outcome::Erased } else { Outcome::Skipped };
            erasure.media.push(Medium::of(&surveyed.disk).with(outcome, ""));
            if own.fate == Fate::Erased {
                erased.push(*slot);
                state.machine.set(*slot, Content::Blank);
                ends.push(("interrupted or failed after an erasure", state.clone()));
            }
        }
        oracle.erased(Some(&erased))?;

        let mut shortfall = Shortfall::of(&known.survey, &known.missing, &rules);
        shortfall.unseen.retain(|_| !self.lacks(Rule::RequireListedMedia));
        known.missing.retain(|_| !self.lacks(Rule::NameDisksThatLeft));
        let account = account(&known, &shortfall, &rules.policy, &erasure);
        let cleaning = Cleaning {
            has_succeeded: account.failure.is_none(),
            has_consent,
            warning: account.warning.unwrap_or_default(),
            unerased: account
                .absent
                .into_iter()
                .chain(account.present)
                .map(|it| it.serial)
                .collect(),
        };
        oracle.cleaned(&cleaning)?;
        if cleaning.has_succeeded {
            known.survey.accept();
            known.missing.clear();
            known.erased = Some(erasure.erased_disks());
            state.record = Record { known, home: None, ..state.record };
            state.machine.accept(self.world);
            state.machine.end_tenancy();
            ends.push(("done", state));
        }
        Ok(())
    }

    fn configure(&self, mut state: State, ends: &mut Ends) -> Verdict {
        let world = self.world;
        let oracle = self.oracle(&state.machine);
        let earlier = state.record.known.survey.clone();
        let Ok(kept) = on_controllers(&earlier, &self.rules().policy, &[volume_name(DATA_VOLUME)])
        else {
            return oracle.deleted(None);
        };
        let mut deleted = vec![DATA_VOLUME, ROOT_VOLUME];
        deleted.retain(|slot| kept.iter().all(|it| it.volume_name != volume_name(*slot)));
        oracle.deleted(Some(&deleted))?;
        if !deleted.contains(&ROOT_VOLUME) {
            return Ok(());
        }
        for slot in &deleted {
            state.machine.remove(*slot);
            ends.push(("interrupted after a deletion", state.clone()));
        }
        state.record.volume = None;
        state.machine.root_volume_is_new = None;
        state.machine.insert(ROOT_VOLUME, world.sizes[ROOT_VOLUME], Content::Blank);
        ends.push(("interrupted before the root volume is recorded", state.clone()));

        let mut volume = RootVolume::new(report::listed(world, &state.machine, ROOT_VOLUME));
        let other =
            Disk { size_bytes: u64::from(world.sizes[DATA_VOLUME]) << 30, ..Disk::default() };
        if volume.has_twin(&[other], &earlier) && !self.lacks(Rule::CreateRootVolumeAlone) {
            let now = report::survey(world, &state.machine, &state.machine.visible());
            volume = volume.identified(Some(&earlier), &now).ok_or(Law::ConfiguresRaid)?;
        }
        state.record.volume = Some(volume);
        state.machine.root_volume_is_new = Some(true);
        ends.push(("interrupted after the root volume", state.clone()));
        if state.machine.slots[DATA_VOLUME].is_none() && world.sizes[DATA_VOLUME] > 0 {
            state.machine.insert(DATA_VOLUME, world.sizes[DATA_VOLUME], Content::Blank);
        }
        ends.push(("done", state));
        Ok(())
    }
}
