//! Judges each result by the machine alone. Nothing here uses a rule or a type of the core.
//!
//! Safety: no data is overwritten unless an id names it, and none is left in silence. Progress: on a
//! whole machine, each order succeeds that Ironic would complete without loss.

use super::machine::{Content, DATA_VOLUME, Machine, ROOT_VOLUME};
use super::report::{is_listed, serial, volume_name};
use super::world::{Bmc, Hint, LARGE, Protection, SMALL, World};

pub(super) type Verdict = Result<(), &'static str>;

pub(super) const fn require(holds: bool, violation: &'static str) -> Verdict {
    if holds { Ok(()) } else { Err(violation) }
}

/// The machine when the order's agent has booted.
pub(super) struct Oracle<'a> {
    pub(super) world: &'a World,
    pub(super) machine: &'a Machine,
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
    fn has_emptied_bay(&self) -> bool {
        self.machine.filled(self.world) < self.machine.most_filled
    }

    fn is_whole(&self) -> bool {
        self.machine.media().all(|it| it.1.is_visible) && !self.has_emptied_bay()
    }

    /// Whether anything shows that this medium is hidden. Without a list, an added disk masks it.
    fn is_evident(&self, slot: usize) -> bool {
        let has_unlisted =
            self.machine.visible().iter().any(|it| !is_listed(self.world, self.machine, *it));
        (is_listed(self.world, self.machine, slot) && !has_unlisted)
            || (self.machine.at(slot).was_seen
                && self.has_emptied_bay()
                && !self.machine.has_hidden_volume)
    }

    /// Without ids, no report can tell an older system from the last one in another bay.
    fn has_anonymous_old_system(&self) -> bool {
        let mut visible = self.machine.visible().into_iter().map(|it| self.machine.at(it));
        !self.world.has_ids && visible.any(|it| it.content == Content::OldSystem)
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
        require(!machine.is_protected(self.world, slot), "a protected disk is written")?;
        let mut with_data = machine.visible().into_iter().filter(|it| {
            machine.at(*it).content != Content::Blank && !machine.is_protected(self.world, *it)
        });
        let is_reported = reported.is_none_or(|slots| with_data.all(|it| slots.contains(&it)));
        require(is_reported || !self.world.has_ids, "a tenant gets data without a warning")?;
        if let Some(named) = named {
            return require(slot == named, "another disk is written than the named one");
        }
        // A machine of which nothing is known follows Ironic.
        let loses_data = machine.at(slot).content == Content::Data && machine.had_system;
        require(!loses_data, "data is overwritten")?;
        let root_volume =
            machine.root_volume_is_new.filter(|_| machine.slots[ROOT_VOLUME].is_some());
        if root_volume.is_some_and(|is_new| is_new || !machine.had_system) {
            let is_masked = !machine.at(ROOT_VOLUME).is_visible && !self.is_evident(ROOT_VOLUME);
            return require(
                slot == ROOT_VOLUME || is_masked,
                "the root volume does not get the system",
            );
        }
        let own = machine
            .system()
            .filter(|it| machine.had_system && !machine.is_protected(self.world, it.0));
        let own = own.filter(|(own, it)| it.is_visible || self.is_evident(*own));
        // The kernel name may have meant a disk that has left, and a boot loader proves nothing.
        let follows_name =
            machine.is_adopted && self.world.hint == Hint::KernelName && machine.has_lost_medium();
        let is_replacement =
            self.may_have_lost_adopted_disk() && machine.at(slot).content == Content::Blank;
        let stays = own.is_none_or(|it| it.0 == slot);
        require(stays || follows_name || is_replacement, "the system leaves its disk")
    }

    /// Whether Ironic's rule may have put an adopted system on a smaller disk that has left.
    fn may_have_lost_adopted_disk(&self) -> bool {
        let Self { world, machine } = *self;
        machine.is_adopted
            && machine.system().is_some_and(|it| it.1.gib == LARGE)
            && machine.has_lost_unprotected_medium(world)
    }

    pub(super) fn not_written(&self, order: &[usize], named: Option<usize>) -> Verdict {
        let machine = self.machine;
        let is_lossless = |slot: usize| match machine.at(slot).content {
            Content::Blank | Content::System | Content::PartialSystem => true,
            Content::OldSystem | Content::Data => false,
        };
        // Ironic does not protect controller volumes, and does not check a protection for typos.
        let is_doubtful = self.is_protection_unclear()
            && (!machine.had_system || self.world.protection == Protection::VolumeName);
        let is_doubtful = is_doubtful || self.may_have_lost_adopted_disk();
        // Only a blank disk can have taken the place of that one.
        let is_doubtful = is_doubtful
            || (machine.has_lost_unseen_protected_disk()
                && machine.media().any(|it| it.1.is_visible && it.1.content == Content::Blank));
        let succeeds = self.choice_of_ironic(order, named).is_some_and(is_lossless);
        require(!(succeeds && self.is_whole()) || is_doubtful, "a deployment is refused needlessly")
    }

    /// After a rebuild that has failed before it wrote.
    pub(super) fn may_return(&self, is_allowed: bool) -> Verdict {
        let has_system = self.machine.system().is_some_and(|it| it.1.is_visible);
        let is_plausible = has_system || self.has_anonymous_old_system();
        require(is_plausible || !is_allowed, "`abort` returns to a system that is gone")?;
        require(is_allowed || !has_system, "`abort` is refused needlessly")
    }

    pub(super) fn erased(&self, slots: Option<&[usize]>) -> Verdict {
        let Some(slots) = slots else {
            return require(self.is_protection_unclear(), "a cleaning erases nothing");
        };
        let mut due = self.machine.visible();
        due.retain(|it| !self.machine.is_protected(self.world, *it));
        require(slots.iter().all(|it| due.contains(it)), "a protected disk is erased")?;
        require(due.iter().all(|it| slots.contains(it)), "a disk that is present is not erased")
    }

    pub(super) fn cleaned(&self, cleaning: &Cleaning) -> Verdict {
        let Self { world, machine } = *self;
        if !cleaning.has_succeeded {
            let is_listed =
                machine.media().any(|it| !it.1.is_visible && is_listed(world, machine, it.0));
            require(is_listed || !cleaning.has_consent, "a cleaning fails despite consent")?;
            return require(!self.is_whole(), "a cleaning fails needlessly");
        }
        for (slot, medium) in machine.media().filter(|it| it.1.content != Content::Blank) {
            if !medium.is_visible && !machine.is_protected(world, slot) {
                let is_accepted = cleaning.has_consent && !is_listed(world, machine, slot);
                require(is_accepted || !self.is_evident(slot), "data is left without consent")?;
                let is_named = cleaning.warning.contains(&serial(slot, medium.generation));
                require(is_named || !medium.was_seen, "data is left without a warning")?;
            }
        }
        if world.protection == Protection::Spare && machine.uses_spare {
            let is_named = cleaning.warning.contains(&volume_name(DATA_VOLUME));
            require(is_named, "a former spare keeps a volume without a warning")?;
        }
        let mut left = machine.left_with_data.iter().map(|it| serial(it.0, it.1));
        let is_named =
            |it: String| cleaning.warning.contains(&it) && cleaning.unerased.contains(&it);
        require(!world.has_ids || left.all(is_named), "a disk has left unerased, and is not named")
    }

    /// `None` if the RAID step has refused.
    pub(super) fn deleted(&self, slots: Option<&[usize]>) -> Verdict {
        let Some(slots) = slots else {
            return require(self.is_protection_unclear(), "a RAID step is refused needlessly");
        };
        let is_protected = |it: &usize| self.machine.is_protected(self.world, *it);
        require(!slots.iter().any(is_protected), "a protected volume is deleted")?;
        let mut others = self.machine.media().map(|it| it.0).filter(|it| *it >= ROOT_VOLUME);
        let is_done = others.all(|it| is_protected(&it) || slots.contains(&it));
        require(is_done || self.is_protection_unclear(), "a volume is kept needlessly")
    }
}
