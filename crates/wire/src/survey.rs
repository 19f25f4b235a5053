//! Surveys of a machine's disks, and the rules that travel with an agent's task.

use bessemer_domain::disk::DiskPolicy;
use bessemer_domain::disk::survey::identity::missing;
use bessemer_domain::disk::survey::{
    Access, Alias, ArrayId, Bus, Contents, DiskRules, Fate, Home, Location, Place, PreviewedDisks,
    Relocation, RootRequest, ShownDisk, Source, Survey, SurveyedDisk, Writer,
};
use bessemer_domain::inspection::Disk;
use bessemer_proto::{message, v1};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::inventory::{disk_from_proto, disk_to_proto};
use crate::machine::disk_policy_to_proto;
use crate::quantity;

/// The stored name of a variant.
fn name(value: impl Serialize) -> String {
    let name = serde_json::to_value(value).unwrap_or_default();
    name.as_str().unwrap_or_default().to_owned()
}

fn named<T: DeserializeOwned>(name: &str) -> Option<T> {
    serde_json::from_value(name.into()).ok()
}

/// Converts between two types that have these fields in common, and may have others.
macro_rules! convert {
    ($from:ident => $($kind:ident)::+ { $($same:ident),* $(; $($field:ident: $value:expr),*)? }) => {
        message!($($kind)::+ { $($same: $from.$same,)* $($($field: $value,)*)? })
    };
}

/// A disk as a message.
#[must_use]
pub fn to_proto(surveyed: SurveyedDisk) -> v1::SurveyedDisk {
    let alias = |it: Alias| convert!(it => v1::DiskAlias { name, by_path, hctl });
    let array = |it: ArrayId| convert!(it => v1::ArrayId { uuid, name });
    let contents = |it: Contents| {
        convert!(it => v1::DiskContents {
            partition_table, signatures, cluster_file_system, is_blank, is_unreadable,
            boots_by_bios, boots_by_uefi;
            arrays: it.arrays.into_iter().map(array).collect()
        })
    };
    let details = convert!(surveyed => v1::DiskDetails {
        removable, members;
        bus: name(surveyed.bus),
        location: name(surveyed.location),
        access: name(surveyed.access),
        aliases: surveyed.aliases.into_iter().map(alias).collect(),
        contents: surveyed.contents.map(contents)
    });
    message!(v1::SurveyedDisk { disk: Some(disk_to_proto(&surveyed.disk)), details: Some(details) })
}

/// The disk in a message. A later version's location or access keeps it from being written.
#[must_use]
pub fn from_proto(message: v1::SurveyedDisk) -> SurveyedDisk {
    let details = message.details.unwrap_or_default();
    let alias = |it: v1::DiskAlias| convert!(it => Alias { name, by_path, hctl });
    let array = |it: v1::ArrayId| convert!(it => ArrayId { uuid, name });
    let contents = |it: v1::DiskContents| {
        convert!(it => Contents {
            partition_table, signatures, cluster_file_system, is_blank, is_unreadable,
            boots_by_bios, boots_by_uefi;
            arrays: it.arrays.into_iter().map(array).collect()
        })
    };
    convert!(details => SurveyedDisk {
        removable, members;
        disk: disk_from_proto(message.disk.unwrap_or_default()),
        bus: named(&details.bus).unwrap_or_default(),
        location: named(&details.location).unwrap_or(Location::Remote),
        access: named(&details.access).unwrap_or(Access::ReadOnly),
        aliases: details.aliases.into_iter().map(alias).collect(),
        contents: details.contents.map(contents)
    })
}

/// The survey that an agent has reported.
#[must_use]
pub fn survey_from_proto(disks: Vec<v1::SurveyedDisk>) -> Survey {
    message!(Survey { source: Source::Agent, disks: disks.into_iter().map(from_proto).collect() })
}

/// The rules as the policy of a task, with the disks of `earlier` boots and the place of the system
/// that it replaces.
#[must_use]
pub fn policy_to_proto(
    rules: DiskRules,
    earlier: &[Disk],
    replaced: Option<&Place>,
    left: Option<&Disk>,
    previewed: Option<&PreviewedDisks>,
) -> v1::DiskPolicy {
    let shown = |it: &ShownDisk| {
        message!(v1::DiskFate {
            disk: Some(disk_to_proto(&it.disk)),
            fate: it.fate.into_str().to_owned()
        })
    };
    let history = message!(v1::DiskHistory {
        earlier: earlier.iter().map(disk_to_proto).collect(),
        left: left.map(disk_to_proto),
        is_rebuild: replaced.is_some(),
        replaced: match replaced {
            Some(Place::Disk(disk)) => vec![disk_to_proto(disk)],
            Some(Place::Unknown(_)) | None => Vec::new(),
        },
        previewed: previewed.iter().flat_map(|it| &it.disks).map(shown).collect(),
        previewed_source: previewed.map(|it| name(it.source)).unwrap_or_default(),
    });
    let included = rules.included.into_iter();
    v1::DiskPolicy {
        required_volumes: rules.required_volumes,
        erase_shared_file_systems: rules.erase_shared_file_systems,
        included: included.map(|it| v1::DiskHints { hints: it.into_iter().collect() }).collect(),
        history: Some(history),
        ..disk_policy_to_proto(rules.policy)
    }
}

/// The rules in a task's policy.
#[must_use]
pub fn rules_from_proto(policy: &v1::DiskPolicy) -> DiskRules {
    let hints = |all: &[v1::DiskHints]| {
        all.iter().map(|it| it.hints.clone().into_iter().collect()).collect::<Vec<_>>()
    };
    message!(DiskRules {
        policy: DiskPolicy {
            skip: hints(&policy.skip),
            skip_volumes: policy.skip_volumes.clone(),
            erase_remote_devices: policy.erase_remote_devices,
            expected_disks: None,
        },
        required_volumes: policy.required_volumes.clone(),
        included: hints(&policy.included),
        erase_shared_file_systems: policy.erase_shared_file_systems,
    })
}

/// A request without hints, with what the task's policy knows of the disks of `survey`. The
/// conductor has chosen the disk already, and sends hints that name it.
#[must_use]
pub fn root_request_from_proto(policy: &v1::DiskPolicy, survey: &Survey) -> RootRequest {
    let mut history = policy.history.clone().unwrap_or_default();
    let earlier: Vec<_> = history.earlier.into_iter().map(disk_from_proto).collect();
    let mut request =
        RootRequest { missing: missing(&earlier, &survey.plain_disks()), ..RootRequest::default() };
    if history.is_rebuild {
        let place = match history.replaced.pop() {
            Some(disk) => Place::on(disk_from_proto(disk)),
            None => Place::Unknown(Writer::Adoption),
        };
        request.home = Some(Home::new(place, Default::default()));
        request.relocation = Relocation::Reset;
    }
    request
}

/// The fates to which a task is held. An unknown one allows nothing.
#[must_use]
pub fn previewed_from_proto(policy: &v1::DiskPolicy) -> Option<PreviewedDisks> {
    let history = policy.history.clone().filter(|it| !it.previewed.is_empty())?;
    let shown = |row: v1::DiskFate| {
        message!(ShownDisk {
            fate: row.fate.parse::<Fate>().unwrap_or_default(),
            disk: disk_from_proto(row.disk.unwrap_or_default()),
        })
    };
    Some(message!(PreviewedDisks {
        source: named(&history.previewed_source).unwrap_or(Source::Agent),
        disks: history.previewed.into_iter().map(shown).collect(),
    }))
}

/// One line for each disk of a node's last survey, and for each that is missing.
#[must_use]
pub fn lines(status: &v1::NodeStatus) -> Vec<String> {
    let line = |surveyed: SurveyedDisk, state: Option<String>| {
        let SurveyedDisk { disk, bus, removable, location, access, members, .. } = surveyed;
        let mut parts = vec![quantity::bytes(disk.size_bytes), disk.model];
        parts.extend((bus != Bus::Unknown).then(|| name(bus)));
        parts.extend(removable.then(|| "removable".to_owned()));
        parts.extend((location != Location::Local).then(|| name(location)));
        parts.extend((access != Access::Writable).then(|| name(access).replace('_', " ")));
        parts.extend((!members.is_empty()).then(|| format!("on {}", members.join(" "))));
        parts.push(if disk.serial.is_empty() { disk.wwn } else { disk.serial });
        parts.retain(|part| !part.is_empty());
        let state = state.map(|it| format!("; {it}")).unwrap_or_default();
        format!("{} ({}){state}", disk.name, parts.join(", "))
    };
    let present = status.survey.iter().cloned().map(from_proto).map(|surveyed| {
        let held = surveyed.contents.as_ref().map(|it| format!("held {it}"));
        line(surveyed, held)
    });
    let missing = status.missing_disks.iter().cloned().map(disk_from_proto);
    let missing = missing.map(|it| line(SurveyedDisk::unexamined(it), Some("MISSING".to_owned())));
    present.chain(missing).collect()
}
