//! The violations that are known and accepted. The laws know nothing of them: a run counts each by
//! its name, and fails if one no longer occurs. "Limits" in `docs/reference/disks.md` has them all.

use std::collections::BTreeMap;

use strum::{Display, VariantArray};

use super::machine::{Content, ROOT_VOLUME};
use super::oracle::{Law, Oracle};
use super::report::is_listed;
use super::world::{Hint, LARGE};

/// The number of times that each expected failure has occurred.
pub type Counts = BTreeMap<Expected, usize>;

/// An expected failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Display, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum Expected {
    /// A machine without a system has a used disk, which the hints or the default rule choose. A
    /// cleaning would erase that disk too, and a refusal would stop each repair with a used spare.
    UsedDiskInFreeMachine,
    /// A disk without an id looks like the one that was in its bay, and no report can name it.
    DiskWithoutId,
    /// Nothing shows that a disk is hidden: the BMC does not list it, and either no agent has seen
    /// it, or another disk makes up the number.
    HiddenDiskWithoutTrace,
    /// A rebuild follows a kernel name, which now means a blank disk. An adopted system's disk is
    /// on no record, and the name may have meant the disk that has left.
    AdoptedSystemByName,
    /// A smaller disk has left an adopted machine, and may have had the system. The rebuild goes to
    /// a blank disk, or is refused.
    AdoptedSystemAfterLoss,
    /// A kernel name means another disk than in the preview, so the deployment stops.
    PreviewOfKernelName,
}

impl Expected {
    /// The expected failure that explains a violation, if any.
    pub(super) fn of(oracle: &Oracle<'_>, law: Law, slot: Option<usize>) -> Option<Self> {
        let Oracle { world, machine, .. } = *oracle;
        let is_blank = slot.is_some_and(|it| machine.at(it).content == Content::Blank);
        let is_untraced = |slot: usize| !machine.at(slot).is_visible && !oracle.is_evident(slot);
        match law {
            Law::KeepsData if !machine.had_system => Some(Self::UsedDiskInFreeMachine),
            Law::KeepsData | Law::WarnsOfUncleaned | Law::NamesUnerased if !world.has_ids => {
                Some(Self::DiskWithoutId)
            }
            Law::ReturnsOnlyToSystem if oracle.has_anonymous_used_disk() => {
                Some(Self::DiskWithoutId)
            }
            Law::LeavesNoData if slot.is_some_and(is_untraced) => {
                Some(Self::HiddenDiskWithoutTrace)
            }
            Law::NamesUnerased if slot.is_some_and(|it| !machine.at(it).was_seen) => {
                Some(Self::HiddenDiskWithoutTrace)
            }
            Law::WritesRootVolume if is_untraced(ROOT_VOLUME) => Some(Self::HiddenDiskWithoutTrace),
            Law::KeepsSystemDisk if machine.system().is_some_and(|it| is_untraced(it.0)) => {
                Some(Self::HiddenDiskWithoutTrace)
            }
            Law::KeepsSystemDisk
                if is_blank
                    && machine.is_adopted
                    && world.hint == Hint::KernelName
                    && machine.has_lost_medium() =>
            {
                Some(Self::AdoptedSystemByName)
            }
            Law::KeepsSystemDisk if is_blank && oracle.may_have_lost_adopted_disk() => {
                Some(Self::AdoptedSystemAfterLoss)
            }
            Law::Deploys
                if oracle.may_have_lost_adopted_disk()
                    || oracle.may_have_replaced_protected_disk() =>
            {
                Some(Self::AdoptedSystemAfterLoss)
            }
            Law::FollowsPreview if slot.is_some() && world.hint == Hint::KernelName => {
                Some(Self::PreviewOfKernelName)
            }
            _ => None,
        }
    }
}

impl Oracle<'_> {
    /// Whether anything shows that this medium is hidden. Without a list, an added disk masks it.
    fn is_evident(&self, slot: usize) -> bool {
        let has_unlisted =
            self.machine.visible().iter().any(|it| !is_listed(self.world, self.machine, *it));
        (is_listed(self.world, self.machine, slot) && !has_unlisted)
            || (self.machine.at(slot).was_seen
                && self.has_emptied_bay()
                && !self.machine.has_hidden_volume)
    }

    /// Without ids, no report can tell another used disk from that of the system.
    fn has_anonymous_used_disk(&self) -> bool {
        let mut visible = self.machine.visible().into_iter().map(|it| self.machine.at(it));
        !self.world.has_ids && visible.any(|it| it.content != Content::Blank)
    }

    /// Whether Ironic's rule may have put an adopted system on a smaller disk that has left.
    fn may_have_lost_adopted_disk(&self) -> bool {
        let Self { world, machine, .. } = *self;
        machine.is_adopted
            && machine.system().is_some_and(|it| it.1.gib == LARGE)
            && machine.has_lost_unprotected_medium(world)
    }

    /// Only a blank disk can have taken the place of one that no agent has seen.
    fn may_have_replaced_protected_disk(&self) -> bool {
        self.machine.has_lost_unseen_protected_disk()
            && self.machine.media().any(|it| it.1.is_visible && it.1.content == Content::Blank)
    }
}
