//! Judges each result by the machine alone. Nothing here uses a rule or a type of the core.
//!
//! Safety: no data is overwritten unless an id names it, and none is left in silence. Progress: on a
//! whole machine, each order succeeds that Ironic would complete without loss.

use std::cell::RefCell;

use strum::Display;

use super::expected::{Counts, Expected};
use super::machine::{Content, DATA_VOLUME, Machine, ROOT_VOLUME};
use super::report::{is_listed, serial, volume_name};
use super::world::{Bmc, Hint, Protection, SMALL, World};

/// A property that every order must have. Its text describes a violation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Display)]
pub enum Law {
    #[strum(to_string = "a protected disk or volume is changed")]
    KeepsProtected,
    #[strum(to_string = "data is overwritten")]
    KeepsData,
    #[strum(to_string = "a tenant gets data without a warning")]
    WarnsOfUncleaned,
    #[strum(to_string = "another disk is written than the named one")]
    WritesNamedDisk,
    #[strum(to_string = "the root volume does not get the system")]
    WritesRootVolume,
    #[strum(to_string = "the system leaves its disk")]
    KeepsSystemDisk,
    #[strum(to_string = "the preview differs from the effect")]
    FollowsPreview,
    #[strum(to_string = "a deployment is refused needlessly")]
    Deploys,
    #[strum(to_string = "`abort` returns to a system that is gone")]
    ReturnsOnlyToSystem,
    #[strum(to_string = "`abort` is refused needlessly")]
    Returns,
    #[strum(to_string = "a disk that is present is not erased")]
    ErasesAll,
    #[strum(to_string = "a cleaning fails needlessly")]
    Cleans,
    #[strum(to_string = "data is left without consent")]
    LeavesNoData,
    #[strum(to_string = "data is left, or has left the machine, and is not named")]
    NamesUnerased,
    #[strum(to_string = "a RAID step is refused needlessly, or is incomplete")]
    ConfiguresRaid,
}

pub(super) type Verdict = Result<(), Law>;

/// The machine when the order's agent has booted.
#[derive(Clone, Copy)]
pub(super) struct Oracle<'a> {
    pub(super) world: &'a World,
    pub(super) machine: &'a Machine,
    pub(super) expected: &'a RefCell<Counts>,
}

/// A cleaning's result, as the operator sees it.
pub(super) struct Cleaning {
    pub(super) has_succeeded: bool,
    pub(super) has_consent: bool,
    pub(super) warning: String,
    /// The serial numbers in the report that are not marked as erased.
    pub(super) unerased: Vec<String>,
}

impl Oracle<'_> {
    /// `slot` is the medium that the law is about. The search goes on after an expected failure.
    pub(super) fn require(&self, holds: bool, law: Law, slot: Option<usize>) -> Verdict {
        if !holds {
            let name = Expected::of(self, law, slot).ok_or(law)?;
            *self.expected.borrow_mut().entry(name).or_default() += 1;
        }
        Ok(())
    }

    pub(super) fn has_emptied_bay(&self) -> bool {
        self.machine.filled(self.world) < self.machine.most_filled
    }

    fn is_whole(&self) -> bool {
        self.machine.media().all(|it| it.1.is_visible) && !self.has_emptied_bay()
    }

    /// Whether the BMC's list cannot tell this volume from another medium.
    fn has_twin(&self, slot: usize) -> bool {
        let mut others = self.machine.media().filter(|it| it.0 != slot);
        let is_anonymous =
            |other| other >= ROOT_VOLUME || !is_listed(self.world, self.machine, other);
        self.world.bmc != Bmc::WithWwns
            && others.any(|(other, it)| is_anonymous(other) && it.gib == self.world.sizes[slot])
    }

    /// Whether the protection names something that is gone, or that cannot be told from another.
    fn is_protection_unclear(&self) -> bool {
        let is_present = |slot| {
            self.machine.visible().contains(&slot) && self.machine.is_protected(self.world, slot)
        };
        match self.world.protection {
            Protection::None | Protection::Size => false,
            Protection::Serial => !is_present(1),
            Protection::VolumeName => !is_present(DATA_VOLUME) || self.has_twin(DATA_VOLUME),
            Protection::Spare => self.machine.uses_spare && !is_present(DATA_VOLUME),
        }
    }

    /// The first disk that matches the hints, or else the smallest.
    fn choice_of_ironic(&self, order: &[usize], named: Option<usize>) -> Option<usize> {
        let mut slots =
            order.iter().copied().filter(|it| !self.machine.is_protected(self.world, *it));
        match self.world.hint {
            _ if named.is_some() => slots.find(|it| Some(*it) == named),
            Hint::None => slots.min_by_key(|it| self.machine.at(*it).gib),
            Hint::Small => slots.find(|it| self.machine.at(*it).gib == SMALL),
            Hint::AnySize => slots.next(),
            Hint::KernelName => slots.find(|it| *it == order[0]),
            Hint::Serial => None,
        }
    }

    /// `named` is the slot whose id is the hint. `reported` are the slots that a warning
    /// names as not erased.
    pub(super) fn written(
        &self,
        slot: usize,
        named: Option<usize>,
        reported: Option<&[usize]>,
    ) -> Verdict {
        let machine = self.machine;
        let require = |holds, law| self.require(holds, law, Some(slot));
        require(!machine.is_protected(self.world, slot), Law::KeepsProtected)?;
        let mut with_data = machine.visible().into_iter().filter(|it| {
            machine.at(*it).content != Content::Blank && !machine.is_protected(self.world, *it)
        });
        let is_reported = reported.is_none_or(|slots| with_data.all(|it| slots.contains(&it)));
        require(is_reported, Law::WarnsOfUncleaned)?;
        if let Some(named) = named {
            return require(slot == named, Law::WritesNamedDisk);
        }
        require(machine.at(slot).content != Content::Data, Law::KeepsData)?;
        let root_volume =
            machine.root_volume_is_new.filter(|_| machine.slots[ROOT_VOLUME].is_some());
        if root_volume.is_some_and(|is_new| is_new || !machine.had_system) {
            return require(slot == ROOT_VOLUME, Law::WritesRootVolume);
        }
        let own = machine
            .system()
            .filter(|it| machine.had_system && !machine.is_protected(self.world, it.0));
        require(own.is_none_or(|it| it.0 == slot), Law::KeepsSystemDisk)
    }

    pub(super) fn not_written(&self, order: &[usize], named: Option<usize>) -> Verdict {
        let machine = self.machine;
        let is_lossless = |slot: usize| match machine.at(slot).content {
            Content::Blank | Content::System | Content::PartialSystem => true,
            Content::OldSystem | Content::Data => false,
        };
        // Ironic does not protect controller volumes, and does not check a protection for typos.
        let risks_protected = self.is_protection_unclear()
            && (!machine.had_system || self.world.protection == Protection::VolumeName);
        let succeeds = self.choice_of_ironic(order, named).is_some_and(is_lossless);
        self.require(!(succeeds && self.is_whole()) || risks_protected, Law::Deploys, None)
    }

    /// After a rebuild that has failed before it wrote.
    pub(super) fn may_return(&self, is_allowed: bool) -> Verdict {
        let has_system = self.machine.system().is_some_and(|it| it.1.is_visible);
        self.require(has_system || !is_allowed, Law::ReturnsOnlyToSystem, None)?;
        self.require(is_allowed || !has_system, Law::Returns, None)
    }

    pub(super) fn erased(&self, slots: Option<&[usize]>) -> Verdict {
        let Some(slots) = slots else {
            return self.require(self.is_protection_unclear(), Law::Cleans, None);
        };
        let mut due = self.machine.visible();
        due.retain(|it| !self.machine.is_protected(self.world, *it));
        self.require(slots.iter().all(|it| due.contains(it)), Law::KeepsProtected, None)?;
        self.require(due.iter().all(|it| slots.contains(it)), Law::ErasesAll, None)
    }

    pub(super) fn cleaned(&self, cleaning: &Cleaning) -> Verdict {
        let Self { world, machine, .. } = *self;
        if !cleaning.has_succeeded {
            let is_listed =
                machine.media().any(|it| !it.1.is_visible && is_listed(world, machine, it.0));
            let has_cause = !self.is_whole() && (is_listed || !cleaning.has_consent);
            return self.require(has_cause, Law::Cleans, None);
        }
        for (slot, medium) in machine.media().filter(|it| it.1.content != Content::Blank) {
            if !medium.is_visible && !machine.is_protected(world, slot) {
                let is_accepted = cleaning.has_consent && !is_listed(world, machine, slot);
                self.require(is_accepted, Law::LeavesNoData, Some(slot))?;
                let is_named = cleaning.warning.contains(&serial(slot, medium.generation));
                self.require(is_named, Law::NamesUnerased, Some(slot))?;
            }
        }
        // A protection of the former spare now keeps a whole volume.
        if world.protection == Protection::Spare && machine.uses_spare {
            let is_named = cleaning.warning.contains(&volume_name(DATA_VOLUME));
            self.require(is_named, Law::NamesUnerased, None)?;
        }
        let mut left = machine.left_with_data.iter().map(|it| serial(it.0, it.1));
        let is_named =
            |it: String| cleaning.warning.contains(&it) && cleaning.unerased.contains(&it);
        self.require(left.all(is_named), Law::NamesUnerased, None)
    }

    /// `None` if the RAID step has refused.
    pub(super) fn deleted(&self, slots: Option<&[usize]>) -> Verdict {
        let Some(slots) = slots else {
            return self.require(self.is_protection_unclear(), Law::ConfiguresRaid, None);
        };
        let is_protected = |it: &usize| self.machine.is_protected(self.world, *it);
        self.require(!slots.iter().any(is_protected), Law::KeepsProtected, None)?;
        let mut others = self.machine.media().map(|it| it.0).filter(|it| *it >= ROOT_VOLUME);
        let is_done = others.all(|it| is_protected(&it) || slots.contains(&it));
        self.require(is_done || self.is_protection_unclear(), Law::ConfiguresRaid, None)
    }
}
