//! Sets the BMC's time servers and its IPMI service, and records the result for the node's drift.

use bessemer_domain::Reason;
use bessemer_domain::firmware::BmcSettings;
use bessemer_domain::plan::StepResult;
use bessemer_domain::plan::progress::Checkpoint;
use bessemer_hardware as hardware;

use crate::bmc::firmware_sync;
use crate::bmc::gate::Bmc;
use crate::steps::common::context::{Context, node_of};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::{checkpoint, read_back};

pub(super) async fn apply(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    BmcSettings { ntp_servers, ipmi_enabled }: BmcSettings,
) -> Result<StepResult, Failure> {
    let wanted = hardware::BmcSettings { ntp_servers, ipmi_enabled };
    let node = node_of(context, job)?;
    let mut firmware = job.retry(|| bmc.firmware()).await?;
    let missing = wanted.missing_from(&firmware.bmc_settings);
    if missing != hardware::BmcSettings::default() {
        checkpoint::mark(context, job, Checkpoint::CHANGES_BMC).await?;
        job.retry(|| bmc.change_bmc_settings(&missing)).await?;
        firmware = job.retry(|| bmc.firmware()).await?;
    }
    if missing.ipmi_enabled == Some(false) {
        let note = "IPMI is off now, and with it the serial console by IPMI";
        read_back::note(context, job, note.to_owned()).await?;
    }
    match firmware_sync::record(&context.cluster, bmc, &node, firmware, true).await {
        Ok(_) => Ok(StepResult::Done),
        Err(error) => {
            let message = format!("the settings are changed, but were not recorded: {error}");
            Err(Failure::new(Reason::Hardware, message))
        }
    }
}
