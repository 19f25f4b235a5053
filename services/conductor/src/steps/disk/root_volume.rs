//! Creates controller volumes so that the one with `is_root_volume` can be told from the others.
//!
//! Usually its WWN or its size does that. Otherwise it is created alone, and is the device that the
//! agent then finds in addition. That can cost a boot.

use bessemer_domain::disk::survey::identity::has_similar_size;
use bessemer_domain::disk::survey::{RootVolume, Survey};
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::{Reason, State, disk};
use bessemer_hardware::{Volume, WantedVolume};

use super::view::{self, Wanted};
use super::volume_requests::create_volumes;
use crate::bmc::storage::{Protected, disk_of, medium_of};
use crate::steps::agent::boot_agent;
use crate::steps::common::checkpoint;
use crate::steps::common::context::{Context, bmc, observe, read};
use crate::steps::common::job::{Failure, Job};

/// Creates the `wanted` volumes, and records the one at `index`. Returns the node's new root device
/// hints, and whether the agent has to be booted to see the volumes.
pub(crate) async fn create_all(
    context: &Context,
    job: &Job,
    mut wanted: Vec<WantedVolume>,
    index: usize,
    keep: &Protected,
    existed: impl Fn(&Volume) -> bool,
) -> Result<(Option<JsonMap>, bool), Failure> {
    let is_first = Box::pin(fix_places(context, job, &mut wanted, index, keep)).await?;
    let (name, batch, position) = match is_first {
        true => ("create_root", &wanted[index..=index], 0),
        false => ("create", &wanted[..], index),
    };
    let (mut created, mut needs_restart) = create_volumes(context, job, name, batch, keep).await?;
    let root = created.swap_remove(position);
    let is_new = !existed(&root);
    let remember = async {
        let has_booted = record(context, job, &root, is_new, is_first, needs_restart).await?;
        needs_restart &= !has_booted;
        Ok(())
    };
    checkpoint::once(context, job, "root_recorded", Box::pin(remember)).await?;
    if is_first {
        (_, needs_restart) = create_volumes(context, job, "create", &wanted, keep).await?;
    }
    // A rebuild must not follow a hint to old data.
    let is_rebuild = !is_new && read(context, job, State::replaces_system)?;
    let hints =
        (!is_rebuild).then(|| if root.disk.wwn.is_empty() { JsonMap::new() } else { hints(&root) });
    Ok((hints, needs_restart))
}

/// If the root volume and another new one will have the same size, gives each request its drives,
/// so that they can be created apart. Returns whether it has.
async fn fix_places(
    context: &Context,
    job: &Job,
    wanted: &mut [WantedVolume],
    index: usize,
    keep: &Protected,
) -> Result<bool, Failure> {
    // A volume without a size takes all that is left on shared drives, and must come last.
    if wanted.len() < 2 || (wanted[index].shares_drives && wanted[index].size_bytes.is_none()) {
        return Ok(false);
    }
    let bmc = bmc(context, job)?;
    let plan = async {
        let planned = job.retry(|| bmc.plan_volumes(wanted, keep)).await?;
        let Some(root) = planned.get(index).map(|it| disk_of(&it.disk)) else {
            return Ok(Vec::new());
        };
        let mut others = planned.iter().enumerate().filter(|it| it.0 != index).map(|it| &it.1.disk);
        let has_twin = others.any(|it| it.id.is_empty() && has_similar_size(&disk_of(it), &root));
        let place = |it: &Volume| serde_json::json!([it.controller, it.drives]).to_string();
        Ok(planned.iter().filter(|_| has_twin).map(place).collect())
    };
    let places = checkpoint::remember(context, job, "places", plan).await?;
    for (volume, place) in wanted.iter_mut().zip(&places) {
        (volume.controller, volume.drives) = serde_json::from_str(place).unwrap_or_default();
    }
    Ok(!places.is_empty())
}

/// Returns whether it has booted the agent.
async fn record(
    context: &Context,
    job: &Job,
    root: &Volume,
    is_new: bool,
    expects_twin: bool,
    needs_restart: bool,
) -> Result<bool, Failure> {
    let mut volume = RootVolume::new(medium_of(root));
    let earlier = read(context, job, |state, node| {
        let recorded =
            state.root_volume(node.id).filter(|it| !is_new && it.volume == volume.volume);
        volume.device = recorded.and_then(|it| it.device.clone());
        // A volume that only happens to fit a rebuild's request may hold data.
        volume.is_unused = is_new || !state.replaces_system(node);
        disk::queries::known(state, node).survey
    })?;
    let mut others = Vec::from_iter(expects_twin.then(|| disk_of(&root.disk)));
    if root.disk.wwn.is_empty() {
        let bmc = bmc(context, job)?;
        let all = job.retry(|| bmc.volumes()).await?;
        let is_other =
            |it: &&Volume| (&it.controller, &it.disk.id) != (&root.controller, &root.disk.id);
        others.extend(all.iter().filter(is_other).map(|it| disk_of(&it.disk)));
    }
    let has_twin = volume.device.is_none() && volume.has_twin(&others, &earlier);
    let boots = has_twin && is_new && needs_restart;
    if has_twin {
        volume =
            Box::pin(identify(context, job, &volume, is_new.then_some(&earlier), boots)).await?;
    }
    observe(context, job, Observation::RootVolume(Some(Box::new(volume)))).await?;
    Ok(boots)
}

async fn identify(
    context: &Context,
    job: &Job,
    volume: &RootVolume,
    earlier: Option<&Survey>,
    boots: bool,
) -> Result<RootVolume, Failure> {
    let mut session =
        boot_agent::connected(context, job, context.settings.limits.silence()).await?;
    if session.kind.is_own() {
        if boots {
            session = boot_agent::booted(context, job).await?;
        }
        let job = job.with_suffix("-root");
        let (now, _) = view::take(context, &job, &session, Some(&Wanted::default())).await?;
        if let Some(identified) = volume.identified(earlier, &now.survey) {
            return Ok(identified);
        }
    }
    let message = format!(
        "the root volume exists, but the BMC gives it no WWN, another disk also has {} GiB, and the \
         agent cannot tell them apart. Delete the volumes first, or give it a different size_gb; or \
         remove is_root_volume, inspect the node, and set properties.root_device",
        volume.volume.disk.size_bytes >> 30
    );
    Err(Failure::new(Reason::AmbiguousRootDevice, message))
}

/// A later volume of the same name is not the root volume, unless its request says so.
pub(crate) async fn forget_if_deleted(context: &Context, job: &Job) -> Result<(), Failure> {
    let Some(root) = read(context, job, |state, node| state.root_volume(node.id).cloned())? else {
        return Ok(());
    };
    let bmc = bmc(context, job)?;
    let left: Vec<_> = job.retry(|| bmc.volumes()).await?.iter().map(medium_of).collect();
    match root.position(&left) {
        Some(_) => Ok(()),
        None => observe(context, job, Observation::RootVolume(None)).await,
    }
}

/// Version 0.3.0 has left such hints on nodes, and has them in its checkpoints.
pub(crate) fn hints(Volume { disk, .. }: &Volume) -> JsonMap {
    let hint = if disk.wwn.is_empty() {
        ("size", (disk.size_bytes >> 30).into())
    } else {
        (
            if disk.wwn.starts_with("0x") { "wwn_with_extension" } else { "wwn" },
            disk.wwn.as_str().into(),
        )
    };
    JsonMap::from_iter([(hint.0.to_owned(), hint.1)])
}
