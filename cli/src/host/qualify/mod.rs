//! `bessemer qualify`: tests one server with temporary services and ordinary orders.

mod advice;
mod archive;
mod boot;
mod deploy;
mod disk_summary;
mod disks;
mod erase;
mod hazards;
mod image;
mod image_port;
mod interrupts;
mod log_entries;
mod network_boot;
mod options;
mod pseudonyms;
mod read;
mod report;
mod restore;
mod run;
mod services;

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use bessemer_hardware::redfish::{Redfish, transcript};
use bessemer_runtime::telemetry;
use tokio::time::timeout;

use self::archive::Archive;
use self::interrupts::Interrupts;

pub(crate) use self::options::Qualify;
use self::report::Level;
use self::run::Run;
use crate::failure::{Failure, failed};
use crate::output::{Format, print};

const LOGOUT_TIMEOUT: Duration = Duration::from_secs(15);

impl Qualify {
    pub(crate) async fn run(self, format: Format) -> Result<(), Failure> {
        let inputs = self.inputs()?;
        let interrupts = Interrupts::listen().map_err(failed("cannot handle signals"))?;
        let archive = Archive::reserve(self.archive.as_deref())?;
        let directory = tempfile::Builder::new()
            .prefix("bessemer-qualify-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()
            .map_err(failed("cannot create a temporary directory (see TMPDIR)"))?;
        let file = Some(directory.path().join("services.log"));
        let logs = telemetry::Config { file, ..telemetry::Config::default() };
        let _telemetry =
            telemetry::init("bessemer-qualify", &logs).map_err(failed("cannot log"))?;
        // The environment may name a collector.
        telemetry::follow_site(Some("off"));
        transcript::start();

        let run = Run::new(&self, inputs, interrupts);
        let redfish = Redfish::default();
        let outcome = Box::pin(levels(&run, &redfish, directory.path())).await;
        timeout(LOGOUT_TIMEOUT, redfish.log_out(Duration::ZERO)).await.ok();
        outcome?;

        let (mut report, evidence) = run.finish();
        let written = archive.write(&report, evidence, directory.path());
        report.archive = written.as_ref().ok().cloned();
        let printed = if format.is_data() { format.data(&report) } else { print(&report.page()) };
        written.and_then(|_| report.verdict()).and(printed)
    }
}

/// Runs the checks. Fails only if it refuses to start, and has then changed nothing.
async fn levels(run: &Run<'_>, redfish: &Redfish, directory: &Path) -> Result<(), Failure> {
    let Some(server) = Box::pin(read::probe(run, redfish)).await? else { return Ok(()) };
    let mut survey = None;
    if let Some(services) = Box::pin(read::start(run, &server, directory)).await {
        let is_enrolled = Box::pin(read::inspect(run, &server, &services)).await;
        let saved = if is_enrolled && run.options.level() >= Level::Boot {
            Box::pin(restore::save(run, &server)).await
        } else {
            None
        };
        if let Some(saved) = &saved {
            survey = Box::pin(boot::run(run, &server, &services, saved.is_on)).await;
        }
        if let Some(node) = &survey {
            if let Some(disk) = Box::pin(disks::select(run, &services, node)).await {
                Box::pin(deploy::run(run, &services, node, &disk)).await;
                Box::pin(erase::run(run, &services, &disk)).await;
            }
            Box::pin(boot::power_off(run, &services)).await;
        }
        Box::pin(restore::finish(run, &server, services, saved.as_ref())).await;
    }
    advice::add(run, &server, survey.as_ref());
    Ok(())
}
