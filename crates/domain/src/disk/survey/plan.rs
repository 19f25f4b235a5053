//! Gives every medium of a survey its fate.

use serde::{Deserialize, Serialize};
use serde_json::json;
use strum::{EnumString, IntoStaticStr, VariantArray};

use super::protection::{DeviceRules, for_devices};
use super::root::{self, RootRequest};
use super::{Home, Location, Selector, Survey, SurveyedDisk, list};
use crate::disk::DiskPolicy;
use crate::disk::erasure::{Medium, Outcome};
use crate::disk::selection::Hints;
use crate::inspection::Disk;
use crate::model::{Problem, Reason};

/// The effect of an order on a disk.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    Default,
    Serialize,
    Deserialize,
    EnumString,
    IntoStaticStr,
    VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Fate {
    /// The disk gets the system.
    Written,
    /// The disk is erased.
    Erased,
    /// A RAID step, a plug-in, a playbook or an installer may change it.
    #[strum(serialize = "at risk")]
    AtRisk,
    /// No step writes to it.
    #[default]
    Kept,
    /// `skip_block_devices` protects it.
    Protected,
}

impl Fate {
    /// Whether the disk may lose data.
    #[must_use]
    pub const fn is_destructive(self) -> bool {
        matches!(self, Self::Written | Self::Erased | Self::AtRisk)
    }
}

/// The node's settings that decide which disks may be changed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DiskRules {
    /// The protected disks.
    pub policy: DiskPolicy,
    /// The protected volumes that must exist.
    pub required_volumes: Vec<String>,
    /// Hints for remote disks and disks of the BMC that are treated as local ones.
    pub included: Vec<Hints>,
    /// Whether a disk with a cluster file system may be destroyed.
    pub erase_shared_file_systems: bool,
    /// Whether a controller may lack a driver, so that only the BMC can see its media.
    pub ignores_controllers: bool,
}

/// The changes that an order or a task makes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Work {
    /// The choice of the disk for a system, if one is written.
    pub root: Option<RootRequest>,
    /// The fate of the other disks that may be changed.
    pub others: Fate,
    /// For the erasure with which a deployment starts: the media of the last cleaning. Another disk
    /// is kept if it has contents, which somebody has added on purpose.
    pub cleaned: Option<Vec<Medium>>,
    /// The disk of the system before. If another is written, it loses its partition table.
    pub left: Option<Disk>,
}

impl Work {
    /// Work with these effects.
    #[must_use]
    pub const fn new(root: Option<RootRequest>, others: Fate) -> Self {
        Self { root, others, cleaned: None, left: None }
    }

    /// The disks that the erasure of a deployment leaves out.
    #[must_use]
    pub fn spared<'a>(&self, survey: &'a Survey) -> Vec<&'a SurveyedDisk> {
        let Some(media) = &self.cleaned else { return Vec::new() };
        // A disk that was protected then has been in the earlier tenant's hands too.
        let seen = Vec::from_iter(
            media.iter().map(|it| Medium { outcome: Outcome::Erased, ..it.clone() }),
        );
        let mut disks = super::account::not_erased(survey, survey.disks.iter().collect(), &seen);
        disks.retain(|it| it.has_structure());
        disks
    }

    /// Whether it may change a disk.
    #[must_use]
    pub const fn is_destructive(&self) -> bool {
        self.root.is_some() || self.others.is_destructive()
    }
}

/// The fate of one medium.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Assignment {
    /// The medium's name in the survey.
    pub device: String,
    /// The fate.
    pub fate: Fate,
    /// The reason, unless the fate is simply that of the order.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// The result of [`plan`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DiskPlan {
    /// One for each disk of the survey, in its order.
    pub fates: Vec<Assignment>,
    /// The index of the root disk.
    pub root: Option<usize>,
    /// If set, the work must not start, and no disk may be changed.
    pub refusal: Option<Problem>,
}

const PROTECTED: &str = "properties.skip_block_devices protects it";
const LEFT: &str = "it has the old system, whose partition table and config drive are erased";
const NOT_CLEANED: &str = "it has contents, and was added after the last cleaning";
const NOT_LOCAL: &str =
    "it is a remote volume, or a virtual disk of the BMC (see properties.erase_block_devices)";

/// The classification of each disk under the rules, in the survey's order.
pub(super) struct DiskFlags {
    pub(super) is_protected: Vec<bool>,
    pub(super) is_remote: Vec<bool>,
}

/// Decides what `work` does to each disk.
#[must_use]
pub fn plan(survey: &Survey, given: &DiskRules, work: &Work) -> DiskPlan {
    let DeviceRules { rules, doubt } = &for_devices(survey, given);
    let mut refusals = Vec::from_iter(doubt.clone());
    let flags = disk_flags(survey, rules, &mut refusals);
    let erases = work.others == Fate::Erased;
    let root =
        work.root.as_ref().map(|request| root::choose(survey, &flags, given, request, erases));
    let root = root.and_then(|chosen| chosen.map_err(|it| refusals.push(it)).ok());
    // Whichever disks the protection means, such a write does not touch their data.
    if work.others == Fate::Kept && root.is_some_and(|it| it.is_harmless) {
        refusals.retain(|it| {
            ![Reason::ProtectedDiskMissing, Reason::ProtectedDiskAtRisk].contains(&it.reason)
        });
    }
    let root = root.map(|it| it.index);
    let is_own_root = work.root.as_ref().is_some_and(|it| it.is_own);
    let spared = work.spared(survey);
    let left = work.left.as_ref().zip(work.root.as_ref()).filter(|_| root.is_some() && !erases);
    let left = left.and_then(|(disk, root)| Home::find_left(disk, survey, &root.missing));
    let mut fates = Vec::new();
    for (index, surveyed) in survey.disks.iter().enumerate() {
        let shared = cluster_file_system(surveyed).filter(|_| !rules.erase_shared_file_systems);
        let (fate, reason) = match surveyed.access.obstacle() {
            _ if flags.is_protected[index] => (Fate::Protected, PROTECTED),
            _ if root == Some(index) => (Fate::Written, ""),
            _ if flags.is_remote[index] => (Fate::Kept, NOT_LOCAL),
            Some(obstacle) if !surveyed.is_usable() => (Fate::Kept, obstacle),
            _ if spared.contains(&surveyed) => (Fate::Kept, NOT_CLEANED),
            _ if shared.is_some() && work.others == Fate::AtRisk => {
                (Fate::Kept, "it has a cluster file system")
            }
            None if left == Some(index) && shared.is_none() => (Fate::AtRisk, LEFT),
            obstacle => (work.others, obstacle.unwrap_or_default()),
        };
        let destroys = fate == Fate::Erased || (fate == Fate::Written && !is_own_root);
        if let Some(name) = shared.filter(|_| destroys && !survey.is_member(&surveyed.disk)) {
            let message = format!(
                "disk {} has the cluster file system {name}, which other machines may be using",
                surveyed.disk
            );
            refusals.push(Problem::new(Reason::SharedFileSystem, message));
        }
        fates.push(Assignment { device: surveyed.disk.name.clone(), fate, reason: reason.into() });
    }
    follow_arrays(survey, &mut fates);
    DiskPlan { fates, root, refusal: refusals.into_iter().next() }
}

fn cluster_file_system(surveyed: &SurveyedDisk) -> Option<&str> {
    Some(surveyed.contents.as_ref()?.cluster_file_system.as_str()).filter(|it| !it.is_empty())
}

/// A disk on which arrays run has the most destructive of their fates.
fn follow_arrays(survey: &Survey, fates: &mut [Assignment]) {
    for (index, surveyed) in survey.disks.iter().enumerate() {
        let arrays: Vec<_> = survey.arrays_on(&surveyed.disk).map(|it| &it.disk.name).collect();
        let of_arrays = |fate: &Fate| {
            fates.iter().find(|it| it.fate == *fate && arrays.contains(&&it.device)).cloned()
        };
        if let Some(array) = Fate::VARIANTS.iter().find_map(of_arrays) {
            let own = &mut fates[index];
            own.fate = array.fate;
            own.reason = match array.reason.as_str() {
                "" => format!("it is a member of {}", array.device),
                reason => reason.to_owned(),
            };
        }
    }
}

fn disk_flags(survey: &Survey, rules: &DiskRules, refusals: &mut Vec<Problem>) -> DiskFlags {
    let mut parse =
        |field, hints| Selector::new(field, hints, survey).map_err(|it| refusals.push(it)).ok();
    let skip: Vec<_> = rules.policy.skip.iter().map(|it| parse("skip_block_devices", it)).collect();
    let included: Vec<_> =
        rules.included.iter().filter_map(|it| parse("erase_block_devices", it)).collect();
    let holds = |surveyed: &SurveyedDisk, name: &String| {
        surveyed.arrays().iter().any(|array| array.name == *name)
    };

    let unmatched_disks = rules.policy.skip.iter().zip(&skip).filter(|(_, selector)| {
        selector.as_ref().is_some_and(|selector| {
            selector.0.name_one_disk() && !survey.disks.iter().any(|it| selector.selects(it))
        })
    });
    let unmatched_volumes =
        rules.required_volumes.iter().filter(|name| !survey.disks.iter().any(|it| holds(it, name)));
    let unmatched = unmatched_disks.map(|(entry, _)| json!(entry).to_string());
    refusals.extend(unmatched.chain(unmatched_volumes.map(|it| format!("volume `{it}`"))).map(
        |entry| {
            let message = format!(
                "properties.skip_block_devices protects {entry}, which matches no disk of: {}",
                list(&survey.disks)
            );
            Problem::new(Reason::ProtectedDiskMissing, message)
        },
    ));

    refusals.extend(super::near_miss::check(&rules.policy, survey));

    let is_unreadable = |it: &&SurveyedDisk| {
        it.location == Location::Local
            && it.contents.as_ref().is_some_and(|contents| contents.is_unreadable)
            && !skip.iter().flatten().any(|selector| selector.selects(it))
    };
    if let Some(name) = rules.policy.skip_volumes.first()
        && let Some(SurveyedDisk { disk, .. }) = survey.disks.iter().find(is_unreadable)
    {
        let message =
            format!("disk {disk} cannot be read, and may be part of the protected volume `{name}`");
        refusals.push(Problem::new(Reason::DiskIo, message));
    }

    let is_named = |surveyed: &SurveyedDisk| {
        skip.iter().flatten().any(|it| it.selects(surveyed))
            || rules.policy.skip_volumes.iter().any(|name| holds(surveyed, name))
    };
    let is_remote = |surveyed: &SurveyedDisk| {
        surveyed.location != Location::Local
            && !rules.policy.erase_remote_devices
            && !included.iter().any(|it| it.selects(surveyed))
    };
    DiskFlags {
        is_protected: with_their_arrays(survey, is_named),
        is_remote: with_their_arrays(survey, is_remote),
    }
}

/// For each disk, whether it passes the test, or is part of an array with a disk that does.
fn with_their_arrays(survey: &Survey, test: impl Fn(&SurveyedDisk) -> bool) -> Vec<bool> {
    let passed: Vec<_> = survey.disks.iter().filter(|it| test(it)).collect();
    let are_related = |one: &SurveyedDisk, other: &SurveyedDisk| {
        // A foreign array does not run, and is known only by its superblocks.
        let shares_array = one.arrays().iter().any(|array| {
            !array.uuid.is_empty() && other.arrays().iter().any(|it| it.uuid == array.uuid)
        });
        one.disk.name == other.disk.name
            || one.members.contains(&other.disk.name)
            || (shares_array && !survey.is_member(&one.disk))
    };
    survey.disks.iter().map(|one| passed.iter().any(|other| are_related(one, other))).collect()
}

impl DiskPlan {
    /// The plan, unless the work must not start.
    ///
    /// # Errors
    /// The plan's refusal.
    pub fn approved(self) -> Result<Self, Problem> {
        self.refusal.clone().map_or(Ok(self), Err)
    }

    /// Whether the rules exclude a medium, as opposed to its own condition.
    #[must_use]
    pub fn excludes(&self, index: usize) -> bool {
        self.fates.get(index).is_some_and(|it| [PROTECTED, NOT_LOCAL].contains(&it.reason.as_str()))
    }
}
