//! Carries out what [`UpdateRules::activation`] asks for a group of written images.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::bmc::PowerState;
use bessemer_hardware::{Activation, Progress, Role, UpdateRules, Upkeep, Written};

use super::flash::await_version;
use super::settings::{self, Settings};
use super::target::Target;
use crate::bmc::boot_source::renew_boot_source;
use crate::bmc::gate::Bmc;
use crate::steps::boot::{boot_wait, hardware};
use crate::steps::common::checkpoint::{self, RESTART};
use crate::steps::common::context::{Context, node_of};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::machine;
use crate::steps::restart;

/// The time that a BMC gets to list its own new version, before and after it is restarted for that.
const OWN_VERSION_TIMEOUTS: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(60)];

/// Images that are written, and then activated as one.
pub(super) struct Group<'a> {
    pub(super) context: &'a Context,
    pub(super) job: &'a Job,
    pub(super) bmc: &'a Bmc<'a>,
    pub(super) rules: UpdateRules,
    /// Its position in the step, for the names of checkpoints.
    pub(super) number: usize,
}

impl Group<'_> {
    fn has_reached(&self, name: &str) -> bool {
        checkpoint::find(self.context, self.job, &format!("{name}_{}", self.number)).is_some()
    }

    async fn once(
        &self,
        name: &str,
        part: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let name = format!("{name}_{}", self.number);
        checkpoint::once(self.context, self.job, &name, Box::pin(part)).await
    }

    /// Activates the images. `settings` share a restart of the server. Returns whether there was one.
    pub(super) async fn activate(
        &self,
        images: &mut [(Target<'_>, Written)],
        settings: &Settings,
    ) -> Result<bool, Failure> {
        let Self { context, job, bmc, .. } = *self;
        // A reset leaves no trace in the power state, so a predecessor may have sent one.
        let may_have_reset = bmc.stays_on()
            && self.has_reached("staged")
            && !self.has_reached("started")
            && !checkpoint::is_latest(context, job, RESTART);
        if may_have_reset {
            wait_until_safe(context, job, bmc).await?;
        }
        let mut needs = self.needs(images, false).await?;
        if needs.contains(&Activation::BmcRestart) {
            self.once("bmc_restarted", self.restart_bmc(images)).await?;
            needs = self.needs(images, true).await?;
        }
        let cycles = needs.contains(&Activation::PowerCycle);
        if !cycles && !needs.contains(&Activation::ServerRestart) && !self.has_reached("stopped") {
            return Ok(false);
        }
        if cycles && !self.has_reached("staged") {
            self.check_power_cycle(images, &needs).await?;
        }
        self.once("staged", settings::stage(job, bmc, settings)).await?;
        if cycles {
            self.stop().await?;
            self.once("cycled", job.retry(|| bmc.maintain(Upkeep::CyclePower))).await?;
        }
        self.start().await?;
        let staged: Vec<_> = images.iter().filter_map(|it| it.1.staged.clone()).collect();
        let successes = restart::wait(context, job, &staged).await?;
        let waiting = images.iter_mut().filter(|it| it.1.staged.is_some());
        waiting.zip(successes).for_each(|(image, is_success)| image.1.is_confirmed |= is_success);
        restart::wait_until_idle(job, bmc).await?;
        Ok(true)
    }

    /// A predecessor may have sent the request. The new version then shows that it has arrived.
    async fn restart_bmc(&self, images: &[(Target<'_>, Written)]) -> Result<(), Failure> {
        let Self { context, job, bmc, number, .. } = *self;
        if self.has_reached("restarts_bmc")
            && let [(target, _)] = images
            && await_version(job, bmc, target, OWN_VERSION_TIMEOUTS[0]).await?
        {
            return Ok(());
        }
        checkpoint::mark(context, job, &format!("restarts_bmc_{number}")).await?;
        job.retry(|| bmc.maintain(Upkeep::Restart)).await
    }

    /// The next action for each image. It is recorded, because the versions change with it.
    async fn needs(
        &self,
        images: &[(Target<'_>, Written)],
        is_bmc_restarted: bool,
    ) -> Result<Vec<Activation>, Failure> {
        let Self { context, job, bmc, rules, number } = *self;
        let decide = async {
            let mut names = Vec::new();
            for (target, written) in images {
                let timeout = match target.role {
                    Role::Bmc if written.staged.is_none() && !target.before.is_empty() => {
                        OWN_VERSION_TIMEOUTS[usize::from(is_bmc_restarted)]
                    }
                    _ => Duration::ZERO,
                };
                let is_listed = await_version(job, bmc, target, timeout).await?;
                let image = Progress { role: target.role, written, is_listed, is_bmc_restarted };
                names.push(rules.activation(image).into_str().to_owned());
            }
            Ok(names)
        };
        let name = format!("{}_{number}", if is_bmc_restarted { "needs_next" } else { "needs" });
        let names = checkpoint::remember(context, job, &name, decide).await?;
        let named = |name: &String| name.parse::<Activation>().ok();
        Ok(names.iter().filter_map(named).collect())
    }

    /// Fails before the system is stopped, if that would not activate the images.
    async fn check_power_cycle(
        &self,
        images: &[(Target<'_>, Written)],
        needs: &[Activation],
    ) -> Result<(), Failure> {
        let obstacle = if self.bmc.stays_on() {
            "the node has disable_power_off"
        } else if !self.job.retry(|| self.bmc.can_cycle_power()).await? {
            "the BMC offers none"
        } else {
            return Ok(());
        };
        let waiting = images.iter().zip(needs).filter(|it| *it.1 == Activation::PowerCycle);
        let names: Vec<_> = waiting.map(|it| it.0.0.image.component.as_str()).collect();
        let message = format!(
            "the image for {} is written and needs an AC power cycle, but {obstacle}; shut the \
             system down, disconnect the machine's power, and run `bessemer firmware refresh` \
             after its next boot",
            names.join(", ")
        );
        Err(Failure::new(Reason::NotApplied, message))
    }

    /// Powers the machine off until [`Self::start`].
    pub(super) async fn stop(&self) -> Result<(), Failure> {
        let Self { context, job, bmc, number, .. } = *self;
        self.once("stopped", async {
            if job.retry(|| bmc.is_on()).await? {
                checkpoint::mark(context, job, &format!("was_on_{number}")).await?;
            }
            hardware::stop_machine(context, job).await?;
            if bmc.stays_on() {
                Ok(())
            } else {
                machine::record_power(context, job, PowerState::Off).await
            }
        })
        .await
    }

    /// Starts the machine after [`Self::stop`], and otherwise restarts it.
    async fn start(&self) -> Result<(), Failure> {
        let Self { context, job, bmc, .. } = *self;
        self.once("started", async {
            if !self.has_reached("stopped") || node_of(context, job)?.expects_agent() {
                return restart::start(context, job).await;
            }
            // It may have started by itself when its power returned.
            boot_wait::allow_boot(context, job, job.step.limit()).await?;
            job.retry(|| renew_boot_source(context.settings.http_url.as_deref(), bmc)).await?;
            job.retry(|| checkpoint::start(context, job, bmc)).await?;
            machine::record_power(context, job, PowerState::On).await
        })
        .await
    }

    /// Starts a deployed system again that was stopped for an update which has then failed.
    pub(super) async fn undo_stop(&self) -> Result<(), Failure> {
        let node = node_of(self.context, self.job)?;
        if !self.has_reached("was_on") || node.deployment.is_none() || node.expects_agent() {
            return Ok(());
        }
        restart::wait_until_idle(self.job, self.bmc).await?;
        self.start().await
    }
}

/// Returns when firmware that the previous conductor restarted the machine for is done. Only an
/// agent can show that.
pub(super) async fn wait_until_safe(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
) -> Result<(), Failure> {
    if !job.retry(async || bmc.is_on().await).await? {
        return Ok(());
    }
    if !node_of(context, job)?.expects_agent() {
        let message = "the update was interrupted, and the machine may be writing its firmware: check it, then update again";
        return Err(Failure::new(Reason::FirmwareUpdateInterrupted, message));
    }
    context.agents.connected(job.node).await;
    Ok(())
}
