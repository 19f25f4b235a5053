//! Selects disks of an inventory by hints.
//!
//! `is_same` and `find_in` compare inventories, for a preview that was made without a survey.
//! Everything else recognizes disks by [`identity`](crate::disk::survey::identity).

use std::collections::BTreeMap;
use std::fmt;

use crate::deployment::{DeployInterface, Deployment};
use crate::disk::DiskHints;
use crate::inspection::Disk;
use crate::node::Node;
use crate::plan::{PlanKind, Step, StepStatus};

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
    /// Whether both are the same disk, by WWN or else by serial number. `None` if neither is
    /// comparable.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> Option<bool> {
        let mut ids = [(&self.wwn, &other.wwn), (&self.serial, &other.serial)].into_iter();
        let (own, other) = ids.find(|(own, other)| !own.is_empty() && own.len() == other.len())?;
        Some(own.eq_ignore_ascii_case(other))
    }

    /// Finds this disk in a later inventory. A disk without a WWN or serial number is matched by
    /// size and model. Ties are broken by path, or else by name.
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

    /// A hint that selects the disk by WWN, or else by serial number.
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
}

/// Whether a value has an operator such as `<or>`, with which it may select several disks.
pub(crate) fn has_operator(hints: &Hints) -> bool {
    hints.values().any(|value| value.contains('<'))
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

    /// Whether a RAID step must keep the system's volume: in a service, or once the deployment is
    /// written.
    pub(crate) fn keeps_system_volume(&self) -> bool {
        let is_written = |it: &Deployment| it.write.is_some() || it.install.is_some();
        let is_custom = self.deployment.as_ref().map(|it| it.spec.deploy_interface)
            == Some(DeployInterface::CustomAgent);
        // These report no write.
        let may_install = |step: &Step| {
            let is_in_place = is_custom && step.priority() <= Step::WriteImage.priority();
            *step == Step::RunPlaybook || (is_in_place && matches!(step, Step::Plugin(_)))
        };
        self.current_step().is_some_and(|(plan, ..)| {
            let mut done =
                plan.steps.iter().filter(|it| matches!(it.status, StepStatus::Done { .. }));
            plan.kind == PlanKind::Service
                || self.deployment.as_deref().is_some_and(is_written)
                || (plan.kind == PlanKind::Deploy && done.any(|it| may_install(&it.step)))
        })
    }
}

/// Without hints, smaller disks are skipped if there are several disks. The value is Ironic's.
pub(crate) const ROOT_BYTES_MIN: u64 = 4 << 30;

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
