//! Creates and deletes RAID volumes.
//!
//! A controller takes one request that waits for a restart. The caller restarts the machine, and
//! repeats the operation for the rest.

use std::time::Duration;

use serde_json::{Value, json};

use super::answer::Answer;
use super::collection::Withheld;
use super::resource::Resource;
use super::service::Service;
use super::storage::{self, Storage};
use super::{Machine, dell, task};
use crate::profile::Profile;
use crate::raid::{self, Controller, Placement};
use crate::{Disk, FenceCheck, HardwareError, StagedTask, StorageListing, Volume, WantedVolume};

/// A task that has not started after this time waits for a restart of the machine.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// iDRAC's response while the controller has a job for the next start.
const JOB_PENDING: [&str; 1] = ["STOR023"];

/// The RAID controllers of a machine.
pub(super) struct Raid<'a> {
    service: &'a Service,
    system: Resource,
    profile: &'static Profile,
}

impl Machine {
    pub(super) async fn raid(&self) -> Result<Raid<'_>, HardwareError> {
        let system = self.system().await?;
        Ok(Raid { service: &self.service, profile: self.profile(&system).await?, system })
    }
}

impl Raid<'_> {
    pub(super) async fn read(&self) -> Result<Vec<Storage>, HardwareError> {
        let mut all =
            storage::read(self.service, &self.system, self.profile, Withheld::Skipped).await?;
        all.retain(Storage::has_raid);
        Ok(all)
    }

    /// See [`crate::Bmc::storage`].
    pub(super) async fn listing(&self) -> Result<StorageListing, HardwareError> {
        let all = storage::read(self.service, &self.system, self.profile, Withheld::Fails).await?;
        let mut listing = StorageListing::default();
        for Storage { controller, without_capacity, conditions, .. } in all {
            let Controller { id, drives, volumes, .. } = controller;
            let disks = drives.into_iter().map(|drive| drive.disk).chain(without_capacity);
            listing.drives.extend(disks.map(|disk| (id.clone(), disk)));
            listing.volumes.extend(volumes);
            listing.conditions.extend(conditions.into_iter().map(|it| (id.clone(), it.0, it.1)));
        }
        Ok(listing)
    }

    /// The controllers, of which there must be one, and their collections of volumes.
    pub(super) async fn controllers(
        &self,
    ) -> Result<(Vec<Controller>, Vec<Resource>), HardwareError> {
        let all = self.read().await?;
        if all.is_empty() {
            return Err(
                self.refusal("the BMC shows no RAID controller with drives; use software RAID")
            );
        }
        Ok(all.into_iter().filter_map(|it| Some((it.controller, it.collection?))).unzip())
    }

    fn refusal(&self, reason: &str) -> HardwareError {
        self.system.request.failed(reason, false)
    }

    /// See [`crate::Bmc::match_volumes`].
    pub(super) async fn matching(
        &self,
        wanted: &[WantedVolume],
    ) -> Result<Vec<Option<Volume>>, HardwareError> {
        let (controllers, _) = self.controllers().await?;
        let plan =
            raid::plan(&controllers, wanted).map_err(|reason| self.refusal(&reason.to_string()))?;
        Ok(plan.iter().map(|placement| placement.existing.cloned()).collect())
    }

    /// See [`crate::Bmc::plan_volumes`].
    pub(super) async fn plan(
        &self,
        wanted: &[WantedVolume],
        kept: &[(String, Disk)],
    ) -> Result<Vec<Volume>, HardwareError> {
        let (mut controllers, _) = self.controllers().await?;
        controllers.iter_mut().for_each(|it| it.exclude_drives(kept));
        let plan =
            raid::plan(&controllers, wanted).map_err(|reason| self.refusal(&reason.to_string()))?;
        Ok(plan.iter().map(|placement| placement.volume(&controllers)).collect())
    }

    /// See [`crate::Bmc::check_replacement`].
    pub(super) async fn check_replacement(
        &self,
        wanted: &[WantedVolume],
        keep: &[String],
        kept: &[(String, Disk)],
    ) -> Result<(), HardwareError> {
        let (mut controllers, _) = self.controllers().await?;
        for controller in &mut controllers {
            controller.exclude_drives(kept);
            controller.assume_deletion(keep);
        }
        raid::plan(&controllers, wanted)
            .map(drop)
            .map_err(|reason| self.refusal(&reason.to_string()))
    }

    pub(super) async fn create(
        &self,
        wanted: &[WantedVolume],
        kept: &[(String, Disk)],
        entitled: FenceCheck<'_>,
    ) -> Result<Vec<StagedTask>, HardwareError> {
        self.wait_until_ready(entitled).await?;
        let (mut controllers, collections) = self.controllers().await?;
        controllers.iter_mut().for_each(|it| it.exclude_drives(kept));
        let mut plan =
            raid::plan(&controllers, wanted).map_err(|reason| self.refusal(&reason.to_string()))?;
        plan.retain(|placement| placement.existing.is_none());
        // A volume without a size takes all that is left on its drives.
        plan.sort_by_key(|it| it.wanted.shares_drives && it.wanted.size_bytes.is_none());
        let existing = controllers.iter().flat_map(|it| &it.volumes).map(|it| &it.name);
        let taken: Vec<_> = existing.chain(wanted.iter().flat_map(|it| &it.name)).collect();
        let mut names =
            (0_u32..).map(|number| format!("volume{number}")).filter(|it| !taken.contains(&it));
        let mut staged = Vec::new();
        for (index, collection) in collections.iter().enumerate() {
            let own: Vec<_> = plan.iter().filter(|it| it.controller == index).collect();
            let mut pending = self.convert(&own, entitled).await?;
            for placement in own {
                if pending.is_none() {
                    let name = names.next().unwrap_or_default();
                    pending = self
                        .follow(self.post(collection, placement, &name, entitled).await?)
                        .await?;
                }
            }
            staged.extend(pending);
        }
        Ok(staged)
    }

    /// Converts the drives that Dell's controllers pass through.
    async fn convert(
        &self,
        placements: &[&Placement<'_>],
        entitled: FenceCheck<'_>,
    ) -> Result<Option<StagedTask>, HardwareError> {
        let drives = placements.iter().flat_map(|it| &it.drives).filter(|it| it.needs_conversion);
        let mut ids: Vec<_> = drives.map(|drive| drive.disk.id.as_str()).collect();
        ids.sort_unstable();
        ids.dedup();
        if ids.is_empty() {
            return Ok(None);
        }
        let answer = dell::convert_to_raid(self.service, &self.system, &ids, entitled).await?;
        Ok(self.follow(answer).await?.map(|task| StagedTask::preparation(&task.0)))
    }

    async fn post(
        &self,
        collection: &Resource,
        placement: &Placement<'_>,
        default_name: &str,
        entitled: FenceCheck<'_>,
    ) -> Result<Answer, HardwareError> {
        let times = collection
            .texts("/@Redfish.OperationApplyTimeSupport/SupportedValues")?
            .unwrap_or_default();
        let time = ["Immediate", "OnReset"].into_iter().find(|time| times.contains(time));
        let name = placement
            .wanted
            .name
            .as_deref()
            .or_else(|| self.profile.needs_volume_name.then_some(default_name));
        let [current, older] = requests(placement, name, time);
        let answer = self.service.post(&collection.path, &current, entitled).await?;
        let [named, _] = requests(placement, Some(default_name), time);
        let alternatives = [
            (named, name.is_none() && answer.mentions(&["Name"])),
            // The older form cannot tell double parity from single.
            (
                older,
                !placement.level.name.starts_with('6')
                    && answer.mentions(&["VolumeType", "RAIDType", "Drives", "Links"]),
            ),
        ];
        for (body, applies) in alternatives {
            if applies && answer.is_bad_request() {
                let second = self.service.post(&collection.path, &body, entitled).await?;
                if second.status.is_success() {
                    return Ok(second);
                }
            }
        }
        Ok(answer)
    }

    pub(super) async fn delete(
        &self,
        keep: &[String],
        entitled: FenceCheck<'_>,
    ) -> Result<Vec<StagedTask>, HardwareError> {
        self.wait_until_ready(entitled).await?;
        let mut staged = Vec::new();
        for Storage { controller, volume_paths, .. } in self.read().await? {
            let mut pending = None;
            // Some controllers delete only the last volume of a set of drives.
            for (volume, path) in controller.volumes.iter().zip(&volume_paths).rev() {
                if pending.is_none() && !controller.is_fixed && !keep.contains(&volume.name) {
                    pending = self.follow(self.service.delete(path, entitled).await?).await?;
                }
            }
            staged.extend(pending);
        }
        Ok(staged)
    }

    async fn follow(&self, answer: Answer) -> Result<Option<StagedTask>, HardwareError> {
        // The job of an interrupted attempt has to run first. Its task is unknown.
        if answer.is_bad_request() && answer.mentions(&JOB_PENDING) {
            return Ok(Some(StagedTask::preparation(&self.system.path)));
        }
        task::finish_or_stage(self.service, answer, START_TIMEOUT).await
    }

    async fn wait_until_ready(&self, entitled: FenceCheck<'_>) -> Result<(), HardwareError> {
        if self.profile.has_dell_jobs {
            dell::wait_for_real_time(self.service, &self.system, entitled).await?;
        }
        Ok(())
    }
}

/// The request for a volume in its current form, and in the form of BMCs from before 2019.
fn requests(
    Placement { wanted, level, drives, .. }: &Placement<'_>,
    name: Option<&str>,
    apply_time: Option<&str>,
) -> [Value; 2] {
    let drives: Vec<_> = drives.iter().map(|drive| json!({"@odata.id": drive.path})).collect();
    let forms = [
        json!({"RAIDType": level.raid_type, "Links": {"Drives": drives}}),
        json!({"VolumeType": level.volume_type, "Drives": drives}),
    ];
    forms.map(|mut body| {
        let optional = [
            ("CapacityBytes", wanted.size_bytes.map(Value::from)),
            ("Name", name.map(Value::from)),
            ("@Redfish.OperationApplyTime", apply_time.map(Value::from)),
        ];
        for (key, value) in optional {
            if let Some(value) = value {
                body[key] = value;
            }
        }
        body
    })
}
