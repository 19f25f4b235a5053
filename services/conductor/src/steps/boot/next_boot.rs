//! Reads back the settings with which a deployed system starts.
//!
//! Some BMCs show a setting only until the start, and others only after it. A setting that the
//! BMC does not show before the start is therefore awaited afterwards.

use bessemer_domain::boot::BootRequest;
use bessemer_hardware::BootDevice;

use super::boot_settings;
use crate::bmc::gate::boot_mode_from_hardware;
use crate::steps::common::context::{Context, bmc, deploy_plan, node_of, read};
use crate::steps::common::job::{AttemptError, Failure, Job};
use crate::steps::common::{checkpoint, machine, read_back};

/// The checkpoint with the names of the settings that were not shown.
const AWAITED: &str = "awaited_settings";

/// Returns the settings to pass to [`after_start`].
pub(crate) async fn before_start(
    context: &Context,
    job: &Job,
    device: BootDevice,
) -> Result<Vec<String>, Failure> {
    if read(context, job, |_, node| machine::is_simulated(node))? {
        return Ok(Vec::new());
    }
    let found = job.retry(|| Box::pin(differences(context, job, device))).await?;
    let names: Vec<_> = found.into_iter().map(|it| it.0.to_owned()).collect();
    if !names.is_empty() {
        checkpoint::record(context, job, AWAITED, names.clone()).await?;
    }
    Ok(names)
}

/// The result of a predecessor's [`before_start`].
pub(crate) fn inherited(context: &Context, job: &Job) -> Vec<String> {
    checkpoint::find(context, job, AWAITED).unwrap_or_default()
}

pub(crate) async fn after_start(
    context: &Context,
    job: &Job,
    device: BootDevice,
    awaited: &[String],
) -> Result<(), Failure> {
    if awaited.is_empty() {
        return Ok(());
    }
    let applied = read_back::until_applied(context, job, || async {
        let mut found = Box::pin(differences(context, job, device)).await?.into_iter();
        Ok(found.find(|it| awaited.iter().any(|name| name == it.0)).map(|it| it.1))
    })
    .await;
    // After a failure, this replaces the requested values on the node by the real ones.
    machine::observe(context, job).await?;
    applied
}

/// The name and a description of each setting that is not as requested.
async fn differences(
    context: &Context,
    job: &Job,
    device: BootDevice,
) -> Result<Vec<(&'static str, String)>, AttemptError> {
    let node = node_of(context, job)?;
    let request = BootRequest::of(&node.spec).unwrap_or_default();
    let bmc = bmc(context, job)?;
    let mut found = Vec::new();
    let mode =
        node.machine.boot_mode.filter(|_| deploy_plan(&node).is_some() && !request.skips_check);
    let mode = request.mode.filter(|_| mode.is_some()).or(mode);
    if mode.is_some() || request.secure_boot.is_some() {
        let info = bmc.system_info().await?;
        if let Some((wanted, shown)) = mode.zip(info.boot_mode.map(boot_mode_from_hardware))
            && wanted != shown
        {
            found.push(("boot_mode", format!("the boot mode is {shown}, not {wanted}")));
        }
        // A machine without the setting boots without Secure Boot.
        let shown = Some(info.secure_boot.unwrap_or(false));
        let difference =
            request.secure_boot.and_then(|it| boot_settings::secure_boot_difference(it, shown));
        found.extend(difference.map(|text| ("secure_boot", text)));
    }
    match bmc.boots_from(device).await? {
        Some(true) => {}
        Some(false) => found.push(("boot_device", "it shows another boot device".to_owned())),
        None => read_back::not_verified(context, job, "the boot device cannot be read").await?,
    }
    Ok(found)
}
