//! Recognizes a disk again after the kernel has renamed it.

use std::collections::BTreeMap;
use std::fmt;

use super::Facts;
use crate::event::Event;
use crate::node::{
    Disk, DiskHints, DiskPolicy, FirmwareStep, Node, PlanKind, ProvisionState, StepResult,
};
use crate::{Invalid, State};

/// Root device hints, as users write them.
pub type Hints = BTreeMap<String, String>;

impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({} bytes", self.name, self.size_bytes)?;
        for (name, value) in [("model", &self.model), ("serial", &self.serial), ("wwn", &self.wwn)]
        {
            if !value.is_empty() {
                write!(f, ", {name} {value}")?;
            }
        }
        f.write_str(")")
    }
}

impl Disk {
    /// Whether both are one disk, by WWN or else by serial number. `None` if they cannot tell.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> Option<bool> {
        let mut ids = [(&self.wwn, &other.wwn), (&self.serial, &other.serial)].into_iter();
        let (own, other) = ids.find(|(own, other)| !own.is_empty() && own.len() == other.len())?;
        Some(own.eq_ignore_ascii_case(other))
    }

    /// This disk in a later inventory. One without a WWN and a serial number goes by its size and
    /// model, and among equals by its position.
    #[must_use]
    pub fn find_in<'a>(&self, disks: &'a [Self]) -> Option<&'a Self> {
        let is_alike = |it: &Self| {
            self.id_hint().is_none() && it.size_bytes == self.size_bytes && it.model == self.model
        };
        let found: Vec<_> =
            disks.iter().filter(|it| self.is_same(it).unwrap_or_else(|| is_alike(it))).collect();
        if let [only] = found[..] {
            return Some(only);
        }
        let is_in_place = |it: &&Self| {
            if self.by_path.is_empty() { it.name == self.name } else { it.by_path == self.by_path }
        };
        found.into_iter().find(is_in_place)
    }

    /// The hint by its WWN, or else by its serial number.
    #[must_use]
    pub fn id_hint(&self) -> Option<(String, String)> {
        let has_extension = self.wwn.starts_with("0x") && self.wwn.len() > 18;
        let ids = [
            (if has_extension { "wwn_with_extension" } else { "wwn" }, &self.wwn),
            ("serial", &self.serial),
        ];
        let (name, value) = ids.into_iter().find(|(_, value)| !value.is_empty())?;
        Some((name.to_owned(), value.clone()))
    }

    /// The most stable hints that select only this one of `disks`.
    fn hints_among(&self, disks: &[Self]) -> Hints {
        let others = [
            ("by_path", self.by_path.clone()),
            ("size", (self.size_bytes >> 30).to_string()),
            ("name", self.name.clone()),
        ];
        let others = others.into_iter().filter(|(_, value)| !["", "0"].contains(&value.as_str()));
        let mut hints = Hints::new();
        for hint in
            self.id_hint().into_iter().chain(others.map(|(name, value)| (name.to_owned(), value)))
        {
            hints.extend([hint]);
            if selected(&hints, disks).iter().all(|it| *it == self) {
                break;
            }
        }
        hints
    }
}

/// The disks that valid hints select.
#[must_use]
pub fn selected<'a>(hints: &Hints, disks: &'a [Disk]) -> Vec<&'a Disk> {
    let hints = DiskHints::parse("", hints).ok();
    disks.iter().filter(|disk| hints.as_ref().is_some_and(|hints| hints.selects(disk))).collect()
}

impl Node {
    /// The disks that an agent reported last.
    #[must_use]
    pub fn disks(&self) -> &[Disk] {
        self.inventory.as_ref().map_or(&[], |inventory| inventory.seen_disks())
    }
}

impl State {
    /// The disk of the node's deployment, once that is chosen.
    #[must_use]
    pub fn root_disk(&self, node: &Node) -> Option<Disk> {
        let facts = self.facts(node.id);
        facts.root_disk.clone().or_else(|| facts.used_root_disk(node))
    }

    /// The node with hints that select only its root disk, for whatever writes to the machine.
    #[must_use]
    pub fn with_root_disk(&self, node: &Node) -> Node {
        let mut bound = node.clone();
        if let (Some(disk), Some(deployment)) = (self.root_disk(node), &mut bound.deployment) {
            let disk = disk.find_in(node.disks()).unwrap_or(&disk);
            deployment.spec.root_device = disk.hints_among(node.disks());
        }
        bound
    }

    /// The node's disk policy. An entry that names a position also has the id of the disk that was
    /// first seen there, so it matches nothing, and stops the step, once the disks are reordered.
    ///
    /// # Errors
    /// Those of [`DiskPolicy::of`].
    pub fn disk_policy(&self, node: &Node) -> Result<DiskPolicy, Invalid> {
        let mut policy = DiskPolicy::of(&node.spec)?;
        for hints in &mut policy.skip {
            let known =
                self.facts(node.id).protected_disks.iter().find(|(entry, _)| entry == hints);
            hints.extend(known.and_then(|(_, disk)| disk.id_hint()));
        }
        Ok(policy)
    }
}

impl Facts {
    /// The disk that holds the node's system. Older agents only report its name, which is valid
    /// for the inventory of the same boot.
    pub(crate) fn used_root_disk(&self, node: &Node) -> Option<Disk> {
        if self.root_disk.is_some() {
            return self.root_disk.clone().filter(|_| self.keeps_root_disk);
        }
        node.plan.as_ref().filter(|plan| plan.kind == PlanKind::Deploy)?;
        let deployment = node.deployment.as_ref()?;
        let written = deployment.write.as_ref().map(|it| &it.device);
        let name = written.or_else(|| deployment.install.as_ref().map(|it| &it.device))?;
        node.disks().iter().find(|disk| disk.name == *name).cloned()
    }

    /// `node` is as it was before the event.
    pub(super) fn fold_root_disk(&mut self, node: &Node, event: &Event) {
        let result =
            if let Event::StepCompleted { result, .. } = event { Some(&**result) } else { None };
        let is_obsolete = matches!(
            event,
            Event::DeploymentRequested { .. }
                | Event::DeploymentCleared {}
                | Event::StagingEnded { .. }
        ) || result.is_some_and(|result| replaces_volumes(node, result));
        if is_obsolete {
            self.root_disk = None;
            self.keeps_root_disk = false;
            self.warnings.remove(&super::Topic::ConfigDrive);
        } else if let Event::RootDiskChosen { disk, is_kept } = event {
            self.root_disk = Some((**disk).clone());
            self.keeps_root_disk = *is_kept;
        } else if matches!(event, Event::PlanStarted { .. }) && self.root_disk.is_none() {
            self.root_disk = self.used_root_disk(node);
            self.keeps_root_disk = self.root_disk.is_some();
        } else if matches!(result, Some(StepResult::Written(_) | StepResult::Installed(_)))
            || matches!(event, Event::ProvisionStateChanged { to: ProvisionState::Active, .. })
        {
            self.keeps_root_disk = self.root_disk.is_some();
        }
    }

    pub(super) fn learn_protected_disks(&mut self, node: &Node) {
        let Ok(policy) = DiskPolicy::of(&node.spec) else { return };
        self.protected_disks.retain(|(entry, _)| policy.skip.contains(entry));
        for entry in policy.skip {
            let is_position =
                ["name", "hctl", "by_path"].iter().any(|key| entry.contains_key(*key))
                    && entry.values().all(|value| !value.contains('<'))
                    && DiskHints::parse("", &entry).is_ok_and(|hints| hints.name_one_disk());
            let is_new = self.protected_disks.iter().all(|(known, _)| *known != entry);
            if is_position
                && is_new
                && let [disk] = selected(&entry, node.disks())[..]
            {
                self.protected_disks.push((entry, disk.clone()));
            }
        }
    }
}

/// Without hints, smaller disks are passed over where there are several. Ironic's figure.
const ROOT_BYTES_MIN: u64 = 4 << 30;

/// The disks that qualify equally as the root disk, of those that the hints, if any, select.
///
/// With hints that is one disk, whatever names the kernel gave. Without, it is the only disk, the
/// first array, or the smallest ones of at least 4 GiB.
#[must_use]
pub fn root_candidates(disks: &[Disk], has_hints: bool) -> Vec<&Disk> {
    if has_hints || disks.len() == 1 {
        // Arrays come first, and disks without an id, such as many on USB, last.
        let first = disks.iter().min_by_key(|Disk { name, wwn, serial, .. }| {
            (!name.starts_with("/dev/md"), wwn.is_empty(), wwn, serial.is_empty(), serial, name)
        });
        return first.into_iter().collect();
    }
    if let Some(array) = disks.iter().find(|disk| disk.name == "/dev/md0") {
        return vec![array];
    }
    let smallest =
        disks.iter().map(|disk| disk.size_bytes).filter(|size| *size >= ROOT_BYTES_MIN).min();
    disks.iter().filter(|disk| Some(disk.size_bytes) == smallest).collect()
}

/// Whether the running step has deleted volumes, or has made a root volume.
fn replaces_volumes(node: &Node, result: &StepResult) -> bool {
    let StepResult::Volumes(volumes) = result else { return false };
    let step =
        node.current_step().and_then(|(.., it)| FirmwareStep::read(it.step.asked()?).ok()?);
    let deletes = node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Deploy)
        && matches!(step, Some(FirmwareStep::ApplyRaid(raid)) if raid.delete_existing);
    volumes.has_changed && (deletes || volumes.root_device.is_some())
}
