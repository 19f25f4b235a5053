//! Deploy interface `ansible`: playbooks that run on the conductor and reach the ramdisk by SSH.
//!
//! Playbooks must be idempotent: a conductor that takes over runs them again.

pub(super) mod clean;
mod directory;
mod files;
mod output;
mod runner;
mod variables;

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::StepResult;
use bessemer_wire::inventory::disk_from_proto;
use tokio::time::{Instant, sleep, timeout};

use self::directory::Directory;
use self::runner::{Run, close_login};
use super::agent::standby;
use super::common::context::{Context, bmc, node_of, observe};
use super::common::job::{Failure, Job};
use super::common::{checkpoint, read_back};
use super::config_drive;

/// The limits for the shutdown playbook, and for the machine to power off after it.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(180);
const POWER_OFF_TIMEOUT: Duration = Duration::from_secs(30);

/// Checks the settings and files that a deployment needs.
pub(super) fn check(context: &Context, node: &Node) -> Result<(), Failure> {
    let directory = Directory::of(context, node)?;
    directory.deploy_playbook()?;
    directory.shutdown_playbook().map(drop)
}

/// Runs the deploy playbook, and checks that it had an effect.
pub(super) async fn deploy(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let node = node_of(context, job)?;
    let directory = Directory::of(context, &node)?;
    let run = Run {
        variables: variables::of_deployment(context, job, &node).await?,
        config_drive: config_drive::encoded(context, &node)?,
        ..Run::new(&directory, directory.deploy_playbook()?)
    };
    let counter = |(name, count): (&String, &u64)| format!("{name} {count}");
    let read = async {
        Ok(close_login(context, job)
            .await?
            .unwrap_or_default()
            .write_counters
            .iter()
            .map(counter)
            .collect())
    };
    let before = checkpoint::remember(context, job, "write_counters", Box::pin(read)).await?;
    let output = Box::pin(run.complete(context, job)).await?;
    let after = close_login(context, job).await?;
    let has_image = node.deployment.as_ref().is_some_and(|it| it.spec.image.is_some());
    let no_effect = |what: &str| {
        Failure::new(
            Reason::PlaybookHadNoEffect,
            format!("{run} {what}, so the image is not deployed"),
        )
    };
    let Some(mut after) = after else {
        if has_image && output.changed == 0 {
            return Err(no_effect("changed nothing on the node"));
        }
        read_back::not_verified(context, job, "this agent does not report writes to disks").await?;
        return Ok(StepResult::Done);
    };
    after.write_counters.retain(|name, count| !before.contains(&counter((name, count))));
    let mut written: Vec<_> = after.write_counters.into_keys().collect();
    written.sort();
    if let Some(disk) = written.iter().find(|name| after.disks.iter().all(|it| it.name != **name)) {
        let message = format!("{run} wrote {disk}, which is protected or remote; check its data");
        return Err(Failure::new(Reason::PlaybookFailed, message));
    }
    if has_image && written.is_empty() {
        return Err(no_effect("wrote no disk"));
    }
    if has_image && !after.root_device.is_empty() && !written.contains(&after.root_device) {
        return Err(no_effect(&format!(
            "wrote {}, not the root disk {}",
            written.join(", "),
            after.root_device
        )));
    }
    // Without hints the playbook has chosen the disk. The config drive and a rebuild must follow.
    if let Some(disk) =
        after.disks.into_iter().find(|it| has_image && written == [it.name.as_str()])
    {
        observe(context, job, Observation::RootDisk(disk_from_proto(disk))).await?;
    }
    let disks = if written.is_empty() { "none".to_owned() } else { written.join(", ") };
    read_back::note(context, job, format!("{output}; disks written: {disks}")).await?;
    Ok(StepResult::Done)
}

/// Runs the shutdown playbook, if there is one. The caller powers the machine off in any case.
pub(super) async fn shut_down(context: &Context, job: &Job) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    if !standby::runs_playbook(&node) || node.spec.disable_power_off {
        return Ok(());
    }
    let directory = Directory::of(context, &node)?;
    let Some(playbook) = directory.shutdown_playbook()? else { return Ok(()) };
    // A second run would boot a machine that the first one has shut down.
    if checkpoint::find(context, job, "shutdown").is_some() {
        return Ok(());
    }
    checkpoint::mark(context, job, "shutdown").await?;
    let run = Run::new(&directory, playbook);
    let mut cause = match timeout(SHUTDOWN_TIMEOUT, Box::pin(run.attempt(context, job))).await {
        Ok(Ok(_)) => format!("{run} left the machine on"),
        Ok(Err(error)) => error.into_message(),
        Err(_) => format!("{run} timed out"),
    };
    let bmc = bmc(context, job)?;
    let deadline = Instant::now() + POWER_OFF_TIMEOUT;
    while job.retry(|| bmc.is_on()).await? {
        if Instant::now() >= deadline {
            cause.insert_str(0, "powered off by the BMC: ");
            return read_back::note(context, job, cause).await;
        }
        sleep(Duration::from_secs(2)).await;
    }
    Ok(())
}
