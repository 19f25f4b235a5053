//! Reads the drives and volumes that the BMC lists.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::disk::survey::ListedMedium;
use bessemer_domain::node::{HardwareType, Node};
use bessemer_hardware::StorageListing;

use super::context::{Context, bmc, node_of};
use super::job::{AttemptError, Failure, Job};
use crate::bmc::storage::media_of;

/// The timeout for the BMC's list, where the work can do without it.
pub(crate) const LISTING_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn has_listing(node: &Node) -> bool {
    node.spec.hardware_type().is_some_and(HardwareType::is_redfish)
}

/// The BMC's list, by one attempt: some BMCs always answer with a server error.
pub(crate) async fn try_listing(
    context: &Context,
    job: &Job,
) -> Result<Vec<ListedMedium>, Failure> {
    if !has_listing(&*node_of(context, job)?) {
        return Ok(Vec::new());
    }
    let cause = match tokio::time::timeout(LISTING_TIMEOUT, bmc(context, job)?.storage()).await {
        Ok(Ok(listing)) => return Ok(media_of(&listing)),
        Ok(Err(error)) => AttemptError::from(error).into_message(),
        Err(_) => "the BMC did not list them in time".to_owned(),
    };
    Err(Failure::new(Reason::Hardware, cause))
}

/// The BMC's list, for work that depends on it. If the BMC withholds a part, it has only the RAID
/// controllers that can be read.
pub(crate) async fn listing(context: &Context, job: &Job) -> Result<Vec<ListedMedium>, Failure> {
    let bmc = bmc(context, job)?;
    if let Ok(listing) = job.retry(|| bmc.storage()).await {
        return Ok(media_of(&listing));
    }
    let listing = StorageListing {
        volumes: job.retry(|| bmc.volumes()).await?,
        drives: job.retry(|| bmc.drives()).await?,
        ..StorageListing::default()
    };
    Ok(media_of(&listing))
}
