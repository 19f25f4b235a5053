//! The machine, and what happens to it between orders. Nothing here uses a rule of the core.

use std::collections::BTreeSet;
use std::ops::Range;

use super::world::{Bmc, LARGE, Protection, SMALL, World};

/// A slot is a bay, or the place of a volume.
pub(super) const BAYS: Range<usize> = 0..3;
pub(super) const ROOT_VOLUME: usize = 3;
pub(super) const DATA_VOLUME: usize = 4;
const SLOTS: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Content {
    Blank,
    /// The system that was written last.
    System,
    /// The start of it.
    PartialSystem,
    /// A system that a cleaning, or a deployment to another disk, has left behind.
    OldSystem,
    Data,
}

#[derive(Debug, Clone, Copy, Hash)]
pub(super) struct Medium {
    /// The number of media that the slot has had before.
    pub(super) generation: u8,
    pub(super) gib: u8,
    pub(super) content: Content,
    /// Whether the kernel finds it. The BMC lists it either way.
    pub(super) is_visible: bool,
    /// Whether an agent has seen it since the last cleaning or inspection.
    pub(super) was_seen: bool,
    /// Whether the BMC has lost a hidden volume too, with its drives.
    pub(super) is_unplugged: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Phase {
    Free,
    /// `active`, or a rebuild has failed before it wrote.
    Deployed,
    DeployFailed,
    NeedsCleaning,
}

#[derive(Debug, Clone, Hash)]
pub(super) struct Machine {
    pub(super) slots: [Option<Medium>; SLOTS],
    generations: [u8; SLOTS],
    pub(super) phase: Phase,
    pub(super) changes_left: u8,
    /// Whether the hot spare has become a drive of the second volume.
    pub(super) uses_spare: bool,
    /// Whether a system was written or adopted since the last cleaning.
    pub(super) had_system: bool,
    /// Whether the first volume is the root volume, and if so whether it is newer than the system.
    pub(super) root_volume_is_new: Option<bool>,
    /// The most slots that an agent has found filled since the last cleaning or inspection.
    pub(super) most_filled: usize,
    /// Whether an agent has since missed a volume, whose return can mask an unlisted medium.
    pub(super) has_hidden_volume: bool,
    /// Whether the system is still the adopted one, whose disk nobody has recorded.
    pub(super) is_adopted: bool,
    /// Whether no agent has seen the disk that `serial` protects on an adopted machine.
    is_protected_disk_unseen: bool,
    /// The slots and generations of the media that an agent has seen, and that left with data.
    pub(super) left_with_data: BTreeSet<(usize, u8)>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Change {
    /// Adds or replaces a disk, or creates a volume at the BMC.
    Insert {
        slot: usize,
        gib: u8,
        content: Content,
    },
    Remove(usize),
    Hide(usize),
    /// Hides a volume and its drives, also from the BMC.
    Unplug(usize),
    Return(usize),
    SpareTakesOver,
    /// The system stores data on every blank disk.
    TenantWrites,
}

impl Machine {
    pub(super) fn new(world: &World, changes: u8) -> Self {
        let mut machine = Self {
            slots: [None; SLOTS],
            generations: [0; SLOTS],
            phase: if world.is_adopted { Phase::Deployed } else { Phase::Free },
            changes_left: changes,
            uses_spare: false,
            had_system: world.is_adopted,
            root_volume_is_new: None,
            most_filled: 0,
            has_hidden_volume: false,
            is_adopted: world.is_adopted,
            is_protected_disk_unseen: world.is_adopted && world.protection == Protection::Serial,
            left_with_data: BTreeSet::new(),
        };
        for (slot, gib) in world.sizes.into_iter().enumerate().filter(|it| it.1 > 0) {
            let is_system = world.is_adopted && slot == 0;
            machine.insert(slot, gib, if is_system { Content::System } else { Content::Blank });
        }
        machine
    }

    pub(super) fn media(&self) -> impl Iterator<Item = (usize, Medium)> {
        self.slots.into_iter().enumerate().filter_map(|(slot, it)| Some((slot, it?)))
    }

    pub(super) fn visible(&self) -> Vec<usize> {
        self.media().filter(|it| it.1.is_visible).map(|it| it.0).collect()
    }

    pub(super) fn has_lost_medium(&self) -> bool {
        (0..SLOTS).any(|it| self.generations[it] > u8::from(self.visible().contains(&it)))
    }

    /// Whether a medium is gone that no `serial` has protected.
    pub(super) fn has_lost_unprotected_medium(&self, world: &World) -> bool {
        let visible = self.visible();
        (0..SLOTS).any(|slot| {
            let lost = self.generations[slot] - u8::from(visible.contains(&slot));
            lost > u8::from(world.protection == Protection::Serial && slot == 1)
        })
    }

    fn shows_protected_disk(&self) -> bool {
        self.slots[1].is_some_and(|it| it.generation == 0 && it.is_visible)
    }

    /// Whether the protected disk is gone before an agent could look for the adopted system on it.
    pub(super) fn has_lost_unseen_protected_disk(&self) -> bool {
        self.is_adopted && self.is_protected_disk_unseen && !self.shows_protected_disk()
    }

    pub(super) fn at(&self, slot: usize) -> Medium {
        self.slots[slot].expect("the slot is filled")
    }

    /// The medium that was written last, if the machine still has it.
    pub(super) fn system(&self) -> Option<(usize, Medium)> {
        self.media().find(|it| matches!(it.1.content, Content::System | Content::PartialSystem))
    }

    /// The slots that an agent finds filled. Where a BMC lists them, volumes may come and go.
    pub(super) fn filled(&self, world: &World) -> usize {
        let is_filled = |slot: &usize| match BAYS.contains(slot) || world.bmc == Bmc::NoList {
            true => self.slots[*slot].is_some_and(|it| it.is_visible),
            false => !self.is_unplugged(*slot),
        };
        (0..SLOTS).filter(is_filled).count()
    }

    pub(super) fn is_unplugged(&self, slot: usize) -> bool {
        self.slots[slot].is_some_and(|it| it.is_unplugged)
    }

    pub(super) fn is_protected(&self, world: &World, slot: usize) -> bool {
        self.slots[slot].is_some_and(|medium| match world.protection {
            Protection::None => false,
            Protection::Serial => (slot, medium.generation) == (1, 0),
            Protection::Size => medium.gib == LARGE,
            Protection::VolumeName => slot == DATA_VOLUME,
            Protection::Spare => slot == DATA_VOLUME && self.uses_spare,
        })
    }

    pub(super) fn changes(&self, world: &World) -> Vec<Change> {
        let hidden = self.media().filter(|it| !it.1.is_visible);
        let mut changes: Vec<_> = hidden.map(|it| Change::Return(it.0)).collect();
        if self.phase == Phase::Deployed && self.system().is_some_and(|it| it.1.is_visible) {
            changes.push(Change::TenantWrites);
        }
        if self.changes_left == 0 {
            return changes;
        }
        changes.extend(self.media().filter(|it| !it.1.is_unplugged).map(|it| Change::Remove(it.0)));
        changes.extend(self.visible().into_iter().map(Change::Hide));
        let volumes = self.visible().into_iter().filter(|it| !BAYS.contains(it));
        changes.extend(volumes.filter(|_| world.has_loose_cables).map(Change::Unplug));
        let insert = |slot, gib, content| Change::Insert { slot, gib, content };
        // The bays that have always been empty are alike.
        let unused = BAYS.into_iter().find(|it| self.generations[*it] == 0);
        for slot in BAYS.filter(|it| self.generations[*it] > 0).chain(unused) {
            changes.extend([SMALL, LARGE].map(|gib| insert(slot, gib, Content::Blank)));
            changes.push(insert(slot, SMALL, Content::Data));
        }
        for slot in [ROOT_VOLUME, DATA_VOLUME].into_iter().filter(|it| world.sizes[*it] > 0) {
            changes.push(insert(slot, world.sizes[slot], Content::Blank));
        }
        if self.slots[DATA_VOLUME].is_some() && !self.uses_spare {
            changes.push(Change::SpareTakesOver);
        }
        changes
    }

    pub(super) fn after(&self, change: Change) -> Self {
        let mut next = self.clone();
        next.changes_left -= u8::from(!matches!(change, Change::Return(_) | Change::TenantWrites));
        match change {
            Change::Insert { slot, gib, content } => next.insert(slot, gib, content),
            Change::Remove(slot) => next.remove(slot),
            Change::Hide(slot) | Change::Unplug(slot) | Change::Return(slot) => {
                let is_visible = matches!(change, Change::Return(_));
                let is_unplugged = matches!(change, Change::Unplug(_));
                next.slots[slot] = Some(Medium { is_visible, is_unplugged, ..self.at(slot) });
            }
            Change::SpareTakesOver => next.uses_spare = true,
            Change::TenantWrites => {
                let media = next.slots.iter_mut().flatten();
                let blank = media.filter(|it| it.is_visible && it.content == Content::Blank);
                blank.for_each(|it| it.content = Content::Data);
            }
        }
        next
    }

    pub(super) fn insert(&mut self, slot: usize, gib: u8, content: Content) {
        self.remove(slot);
        let generation = self.generations[slot];
        self.generations[slot] += 1;
        self.slots[slot] = Some(Medium {
            generation,
            gib,
            content,
            is_visible: true,
            was_seen: false,
            is_unplugged: false,
        });
    }

    pub(super) fn remove(&mut self, slot: usize) {
        let left = self.slots[slot].take().filter(|it| it.was_seen && it.content != Content::Blank);
        self.left_with_data.extend(left.map(|it| (slot, it.generation)));
        self.uses_spare &= slot != DATA_VOLUME;
    }

    pub(super) fn boot_agent(&mut self, world: &World) {
        self.slots.iter_mut().flatten().for_each(|it| it.was_seen |= it.is_visible);
        self.is_protected_disk_unseen &= !self.shows_protected_disk();
        self.most_filled = self.most_filled.max(self.filled(world));
        self.has_hidden_volume |= self.hides_volume(world);
    }

    /// A cleaning has succeeded, or an operator has accepted the machine by an inspection.
    pub(super) fn accept(&mut self, world: &World) {
        self.slots.iter_mut().flatten().for_each(|it| it.was_seen = it.is_visible);
        self.most_filled = self.filled(world);
        self.has_hidden_volume = self.hides_volume(world);
    }

    fn hides_volume(&self, world: &World) -> bool {
        let mut volumes = self.media().filter(|it| !BAYS.contains(&it.0));
        (world.bmc == Bmc::WithoutBays || world.has_loose_cables)
            && volumes.any(|(_, it)| !it.is_visible && !it.is_unplugged)
    }

    pub(super) fn end_tenancy(&mut self) {
        if let Some((hidden, _)) = self.system() {
            self.set(hidden, Content::OldSystem);
        }
        self.left_with_data.clear();
        self.had_system = false;
        self.phase = Phase::Free;
    }

    pub(super) fn set(&mut self, slot: usize, content: Content) {
        self.is_adopted &= content != Content::PartialSystem;
        if let Some((old, _)) = self.system().filter(|_| content == Content::PartialSystem) {
            self.set(old, Content::OldSystem);
        }
        self.slots[slot].iter_mut().for_each(|it| it.content = content);
    }
}
