//! Boots the agent, and waits for it to connect.

use std::net::IpAddr;
use std::time::Duration;

use bessemer_domain::bmc::{BootOnce, PowerState};
use bessemer_domain::boot::BootInterface;
use bessemer_domain::identity::MachineFact;
use bessemer_domain::node::Node;
use bessemer_domain::order::queries::readiness::boots_own_iso;
use bessemer_domain::{CommandBody, Reason};
use bessemer_hardware::{BootDevice, BootStatus};
use reqwest::Url;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use crate::agent::sessions::Session;
use crate::bmc::boot_source::{base_url, once};
use crate::bmc::stop::Stop;
use crate::boots::{Evidence, Route, is_self_test};
use crate::http::boot_part::Part;
use crate::http::network_boot::iso_path;
use crate::steps::boot::boot_settings::{self, Booting};
use crate::steps::boot::boot_wait;
use crate::steps::common::context::{Context, bmc, node_of, read};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::{checkpoint, machine};

/// How long a machine may keep running after its BMC has accepted a reset.
const RESET_DELAY: Duration = Duration::from_secs(10);

/// The interval between two readings of a machine that has restarted by itself.
const SELF_TEST_INTERVAL: Duration = Duration::from_secs(20);

/// More requests than it takes to start a machine.
const START_REQUESTS: u32 = 30;

/// Timeout for an agent that a predecessor may have booted to reconnect. Agents repeat their lookup
/// within seconds.
pub(crate) const RETURN_LIMIT: Duration = Duration::from_secs(15);

/// The node's session. Boots a new agent if none connects within `patience`.
pub(crate) async fn connected(
    context: &Context,
    job: &Job,
    patience: Duration,
) -> Result<Session, Failure> {
    match timeout(patience, context.agents.connected(job.node)).await {
        Ok(session) => Ok(session),
        Err(_) => match Box::pin(after_own_restart(context, job)).await? {
            Some(session) => Ok(session),
            None => booted(context, job).await,
        },
    }
}

/// Lets a machine that has restarted by itself finish its self-test, in which firmware may apply an
/// update. Returns the session if the machine then boots an agent.
async fn after_own_restart(context: &Context, job: &Job) -> Result<Option<Session>, Failure> {
    let bmc = bmc(context, job)?;
    let is_testing =
        |status: BootStatus| status.is_on && status.stage.as_deref().is_some_and(is_self_test);
    if !bmc.boot_status().await.is_ok_and(is_testing) {
        return Ok(None);
    }
    let will_boot_agent = node_of(context, job)?.spec.boots_agent_persistently();
    context.boots.begin(job.node, Evidence::default());
    let arrival = async {
        loop {
            let session =
                timeout(SELF_TEST_INTERVAL, context.agents.connected(job.node)).await.ok();
            if session.is_some()
                || !(will_boot_agent
                    || bmc.boot_status().await.map_or_else(|it| it.is_retryable(), is_testing))
            {
                return session;
            }
        }
    };
    Ok(boot_wait::watch(context, job, arrival).await?.ok().flatten())
}

/// The session of a new agent. A boot that stalls is repeated.
pub(crate) async fn booted(context: &Context, job: &Job) -> Result<Session, Failure> {
    // Unknown for a boot that a predecessor has started.
    let started_at = Mutex::new(None);
    let start = || async {
        let is_inherited = boot(context, job).await?;
        *started_at.lock().await = (!is_inherited).then(Instant::now);
        let has_called_back = is_inherited && node_of(context, job)?.agent.is_some();
        if has_called_back
            && timeout(RETURN_LIMIT, context.agents.connected(job.node)).await.is_err()
        {
            job.note_retry("the agent has not returned; power-cycling the machine".to_owned());
            boot(context, job).await?;
        }
        Ok(())
    };
    let arrival = || context.agents.connected(job.node);
    let awaited = "no agent called back";
    let session = Box::pin(boot_wait::with_retries(context, job, awaited, start, arrival)).await?;
    if let Some(started_at) = started_at.into_inner()
        && !machine::is_simulated(&*node_of(context, job)?)
    {
        let seconds = u32::try_from(started_at.elapsed().as_secs() + 1).unwrap_or(u32::MAX);
        machine::record(context, job, vec![MachineFact::BootTime(seconds)]).await?;
    }
    Ok(session)
}

/// The session of the agent that the machine is booting; `None` if that boot stalls.
pub(crate) async fn booting(context: &Context, job: &Job) -> Result<Option<Session>, Failure> {
    let arrived =
        Box::pin(boot_wait::watch(context, job, context.agents.connected(job.node))).await?;
    if let Err(evidence) = &arrived {
        job.note_retry(format!("no agent called back in time; {}", evidence.explanation()));
    }
    Ok(arrived.ok())
}

/// Boots the agent or the installer. Returns true if a predecessor had done so already.
pub(crate) async fn boot(context: &Context, job: &Job) -> Result<bool, Failure> {
    let is_inherited = checkpoint::inherits_restart(context, job).await?;
    if !is_inherited {
        // The deadline includes the boots by now, and a BMC that fails must not use that time up.
        let limit = job.step.limit().max(bmc(context, job)?.request_timeout() * START_REQUESTS);
        let limit = limit + read(context, job, Stop::for_operation)?.patience.unwrap_or_default();
        timeout(limit, Box::pin(power_cycle(context, job))).await.map_err(|_| {
            let message = format!(
                "gave up on {} after {} s while waiting for the BMC to start the machine; last: {}",
                job.step,
                limit.as_secs(),
                job.last_error().unwrap_or_default()
            );
            Failure::new(Reason::TimedOut, message)
        })??;
    }
    machine::record_power(context, job, PowerState::On).await?;
    let done = vec!["agent_reset".to_owned()];
    if node_of(context, job)?.spec.disable_power_off
        && checkpoint::find(context, job, checkpoint::RESTART).as_ref() != Some(&done)
    {
        tokio::time::sleep(RESET_DELAY).await;
        forget_agent(context, job).await?;
        checkpoint::record(context, job, checkpoint::RESTART, done).await?;
    }
    Ok(is_inherited)
}

async fn power_cycle(context: &Context, job: &Job) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    let mut device = match node.spec.boot_interface() {
        BootInterface::Fake | BootInterface::RedfishVirtualMedia => BootDevice::Ramdisk,
        BootInterface::Ipxe | BootInterface::Http => once(&node, BootOnce::Network),
    };
    let is_persistent = node.spec.boots_agent_persistently();
    if let BootDevice::Network { lasting, .. } = &mut device {
        *lasting = is_persistent;
    }
    let own_iso = own_iso(context, job, &node).await?;
    record_token_rule(context, job, &node).await?;
    let stays_on = bmc(context, job)?.stays_on();
    // Only once the old agent has stopped: it would look up its node again, and bind the new one's
    // token.
    if !stays_on {
        crate::steps::boot::hardware::stop_machine(context, job).await?;
        forget_agent(context, job).await?;
    }
    boot_settings::apply(context, job, Booting::Agent).await?;
    Box::pin(crate::steps::network::renew_boot_options(context, job)).await?;
    // Created after the boot settings, because an IPMI client sends the recorded boot mode with
    // every boot device.
    let bmc = bmc(context, job)?;
    // A machine that stays on still runs its old system, until its agent connects.
    if !stays_on {
        context.consoles.record(job.node);
    }
    let route = route(context, &node, own_iso.as_deref())?;
    context.boots.begin(job.node, Evidence::new(route, bmc_address(&node)));
    // Retry the whole sequence, because a BMC that has restarted in between has lost its medium.
    job.retry(async || {
        match &own_iso {
            Some(iso) => bmc.set_boot_iso(iso, None, is_persistent).await?,
            None => bmc.set_boot_device(device).await?,
        }
        context.boots.with(job.node, |boot| boot.evidence.note_power_on());
        checkpoint::start(context, job, &bmc).await
    })
    .await
}

fn route(context: &Context, node: &Node, own_iso: Option<&str>) -> Result<Route, Failure> {
    let own_server = context.settings.bmc_url.as_deref().filter(|_| own_iso.is_some());
    let server = own_server.and_then(|url| Url::parse(base_url(node, url)).ok());
    Ok(match (node.spec.boot_interface(), server) {
        (BootInterface::RedfishVirtualMedia, Some(url)) => {
            Route::OwnIso(url.origin().ascii_serialization())
        }
        (BootInterface::RedfishVirtualMedia, None) => Route::OtherIso,
        (BootInterface::Ipxe, _) if !node.spec.has_external_boot_server()? => Route::Script,
        (BootInterface::Ipxe | BootInterface::Http | BootInterface::Fake, _) => Route::Other,
    })
}

/// `None` if the node names its BMC by a host name.
fn bmc_address(node: &Node) -> Option<IpAddr> {
    node.spec.hardware_type().filter(|it| it.is_redfish())?;
    node.spec.bmc_host()?.parse().ok()
}

async fn forget_agent(context: &Context, job: &Job) -> Result<(), Failure> {
    let reset = CommandBody::ResetAgent { node: job.node, epoch: job.epoch.0 };
    context
        .cluster
        .propose(reset)
        .await
        .map_err(|rejection| Failure::new(Reason::ClaimLost, rejection.to_string()))?;
    context.agents.end(job.node);
    Ok(())
}

/// Records whether the ISO of this boot has a token, which the agent's lookup then needs.
async fn record_token_rule(context: &Context, job: &Job, node: &Node) -> Result<(), Failure> {
    let is_own = boots_own_iso(node, context.settings.ramdisks)
        && !Part::of_agent(node).iter().any(|it| it.0 == Part::Iso);
    let is_required = match context.settings.ramdisk.clone().filter(|_| is_own) {
        Some(ramdisk) => {
            let node = node.clone();
            tokio::task::spawn_blocking(move || ramdisk.carries_token(&node)).await.unwrap_or(true)
        }
        None => false,
    };
    machine::record(context, job, vec![MachineFact::BootTokenRequired(is_required)]).await
}

/// The URL of the node's own deploy ISO, with its static network and a new boot token; `None` if it
/// boots another.
async fn own_iso(context: &Context, job: &Job, node: &Node) -> Result<Option<String>, Failure> {
    if let Some(url) = &context.settings.http_url
        && Part::of_agent(node).iter().any(|it| it.0 == Part::Iso)
    {
        let secrets = context.cluster.replica.url_secrets(node.id);
        return Ok(Some(Part::Iso.agent_url(base_url(node, url), node.id, &secrets)));
    }
    if !boots_own_iso(node, context.settings.ramdisks) {
        return Ok(None);
    }
    let url = context.settings.http_url.as_ref().filter(|_| context.settings.ramdisks.network);
    let url = url.ok_or_else(|| {
        let id = &context.cluster.own.id;
        let message = format!(
            "the node has network_data, which needs its own deploy ISO; conductor {id} cannot \
             serve one, because its configuration has no http.ramdisk_dir"
        );
        Failure::new(Reason::NotServed, message)
    })?;
    let secret = Uuid::new_v4();
    let digest = crate::http::network_boot::iso_digest(secret);
    machine::record(context, job, vec![MachineFact::BootToken(digest)]).await?;
    Ok(Some(format!("{}{}", base_url(node, url), iso_path(node.id, Some(secret)))))
}
