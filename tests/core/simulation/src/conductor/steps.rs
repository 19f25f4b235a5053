//! Runs the steps of plans as the real conductor does: each step reads the current state, acts if
//! necessary, and reports the result.

use std::rc::Rc;
use std::time::Duration;

use bessemer_domain::bmc::PowerState;
use bessemer_domain::deployment::{Deployment, WriteReport};
use bessemer_domain::inspection::Inventory;
use bessemer_domain::model::ids::{NodeId, PlanId};
use bessemer_domain::plan::queries::{Begun, begun};
use bessemer_domain::plan::{Step, StepReport, StepResult};
use bessemer_domain::process::task::{Start, task_id};
use bessemer_domain::{CommandBody, RequestError};
use futures::future::Either;

use super::Conductor;
use super::sessions::Session;
use crate::agent::{Report, Task};
use crate::disk::Image;
use crate::executor::race;
use crate::image_cache::PrepareError;
use crate::machine::{BootDevice, Order};

pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(200);
pub(super) const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// The timeout for an agent to reconnect, if a previous conductor may have booted it.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// The agent timeouts are shorter than the defaults, because simulated machines boot quickly.
const BOOT_LIMIT: Duration = Duration::from_secs(60);
const SILENCE_LIMIT: Duration = Duration::from_secs(20);

/// A step to run under a claim.
#[derive(Debug, Clone)]
pub(super) struct Job {
    pub(super) node: NodeId,
    pub(super) epoch: u64,
    pub(super) plan: PlanId,
    pub(super) index: usize,
    pub(super) step: Step,
}

struct Failure {
    reason: String,
    message: String,
}

impl Failure {
    fn new(reason: &str, message: &str) -> Self {
        Self { reason: reason.to_owned(), message: message.to_owned() }
    }
}

impl Conductor {
    pub(super) async fn run_step(self: &Rc<Self>, job: &Job) {
        if let Err(rejection) = self.report(job, StepReport::Started).await {
            self.note(&format!("{} not begun: {rejection}", job.step));
            self.world.exec.sleep(RETRY_PAUSE).await;
            return;
        }
        let here = self.replica.get().node(job.node).and_then(|node| begun(node, self.now()));
        let Some(Begun { resume, left }) = here else { return };
        let last = match self.world.exec.timeout(left, self.perform_step(job, resume)).await {
            Some(Ok(result)) => StepReport::Completed(Box::new(result)),
            Some(Err(Failure { reason, message })) => StepReport::Failed { reason, message },
            None => {
                let message = format!("gave up on {}", job.step);
                StepReport::Failed { reason: "TIMED_OUT".to_owned(), message }
            }
        };
        if let Err(rejection) = self.report(job, last).await {
            self.note(&format!("result of {} rejected: {rejection}", job.step));
            self.world.exec.sleep(RETRY_PAUSE).await;
        }
    }

    async fn report(self: &Rc<Self>, job: &Job, report: StepReport) -> Result<(), RequestError> {
        let Job { node, epoch, plan, index, .. } = *job;
        self.propose(CommandBody::ReportStep { node, epoch, plan, index, report }).await
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each step")]
    async fn perform_step(self: &Rc<Self>, job: &Job, resume: bool) -> Result<StepResult, Failure> {
        match &job.step {
            Step::VerifyPower => Ok(StepResult::Power(self.order(job, Order::ReadPower).await)),
            Step::PrepareImage => {
                self.prepare(job).await.map(|it| StepResult::Image(it.resolved()))
            }
            Step::Deploy
            | Step::PrepareCleaning
            | Step::PrepareInspection
            | Step::PrepareRescue
            | Step::PrepareService => {
                if resume {
                    self.connected(job, RECONNECT_TIMEOUT).await?;
                } else {
                    self.booted(job).await?;
                }
                Ok(StepResult::Agent(Inventory::default()))
            }
            Step::WriteImage => {
                let image = self.prepare(job).await?;
                self.agent_task(job, resume, Task::Write(image)).await?;
                Ok(StepResult::Written(written(image)))
            }
            // The disk model has no config drive or rescue login.
            Step::WriteConfigdrive | Step::Rescue => {
                self.agent_task(job, resume, Task::Sync).await.map(|()| StepResult::Done)
            }
            Step::Plugin(_) => {
                self.agent_task(job, resume, Task::Plugin).await?;
                Ok(StepResult::Plugin(Default::default()))
            }
            Step::EraseDevicesMetadata => {
                self.agent_task(job, resume, Task::Erase).await?;
                Ok(StepResult::Erased(Vec::new()))
            }
            Step::EraseDevices => {
                self.agent_task(job, resume, Task::Erase).await?;
                Ok(StepResult::ErasedDevices(Vec::new()))
            }
            // The effects of these steps, such as playbooks, RAID and firmware, are not modelled.
            Step::RunPlaybook
            | Step::Firmware(_)
            | Step::DeleteRaid
            | Step::CreateRaid
            | Step::DeleteVolumes
            | Step::CreateVolumes
            | Step::InspectOutOfBand
            | Step::WaitForBoot(_)
            | Step::WaitForSystem
            | Step::PinContainer
            | Step::ExecuteBootcInstall
            | Step::PrepareKickstart
            | Step::RunInstaller
            | Step::TearDownInstaller => Ok(StepResult::Done),
            Step::PrepareInstanceBoot => {
                self.order(job, Order::Boot(BootDevice::Disk)).await;
                Ok(StepResult::Done)
            }
            Step::PowerOn(_) => self.power_on(job).await,
            Step::Reboot(_) => {
                self.power_off(job).await;
                self.power_on(job).await
            }
            Step::Hold(_) => std::future::pending().await,
            Step::Wait(step) => {
                match step.wait_seconds() {
                    Some(seconds) => self.world.exec.sleep(Duration::from_secs(seconds)).await,
                    None => drop(self.connected(job, SILENCE_LIMIT).await?),
                }
                Ok(StepResult::Done)
            }
            Step::TearDownAgent | Step::TearDownCleaning | Step::TearDownService => {
                self.sync(job, resume).await?;
                Ok(self.power_off(job).await)
            }
            Step::TearDown
            | Step::TearDownInspection
            | Step::TearDownRescue
            | Step::PowerOff(_)
            | Step::MoveNetwork(_) => Ok(self.power_off(job).await),
            Step::BootInstance | Step::BootRamdisk => {
                // An agent may have been booted since `prepare_instance_boot`.
                self.order(job, Order::Boot(BootDevice::Disk)).await;
                let state = self.order(job, Order::Power(PowerState::On)).await;
                Ok(StepResult::Power(state))
            }
        }
    }

    /// Powers the machine on, and waits for an agent if the plan expects one.
    async fn power_on(self: &Rc<Self>, job: &Job) -> Result<StepResult, Failure> {
        let expects_agent =
            self.replica.get().node(job.node).is_some_and(|node| node.expects_agent());
        if !expects_agent {
            return Ok(StepResult::Power(self.order(job, Order::Power(PowerState::On)).await));
        }
        if self.order(job, Order::ReadPower).await == PowerState::On {
            self.connected(job, SILENCE_LIMIT).await?;
        } else {
            // The machine is off, so its agent cannot reconnect.
            self.booted(job).await?;
        }
        Ok(StepResult::Power(PowerState::On))
    }

    /// Sends an order to the BMC, and retries with backoff until it succeeds.
    async fn order(self: &Rc<Self>, job: &Job, order: Order) -> PowerState {
        let mut pause = RETRY_PAUSE;
        loop {
            if order != Order::ReadPower {
                self.check_fence(job.node, job.epoch).await;
            }
            if let Ok(state) = self.world.bmc(self.machine(job.node), job.epoch, order).await {
                return state;
            }
            self.world.exec.sleep(pause).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
    }

    async fn power_off(self: &Rc<Self>, job: &Job) -> StepResult {
        let state = self.order(job, Order::Power(PowerState::Off)).await;
        // Only after the power-off: a running agent would open another session.
        self.sessions.end(job.node);
        StepResult::Power(state)
    }

    async fn prepare(&self, job: &Job) -> Result<Image, Failure> {
        let deployment = self.deployment(job)?;
        let image = deployment.spec.image.as_ref();
        let image =
            image.ok_or_else(|| Failure::new("IMAGE_MISSING", "the deployment has no image"))?;
        let mut pause = RETRY_PAUSE;
        loop {
            match self.world.prepare_image(image).await {
                Ok(image) => return Ok(image),
                Err(PrepareError::Refused) => {
                    return Err(Failure::new(
                        "IMAGE_CHECKSUM_MISMATCH",
                        "the image does not match its checksum",
                    ));
                }
                Err(PrepareError::Unreachable) => self.world.exec.sleep(pause).await,
            }
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
    }

    fn deployment(&self, job: &Job) -> Result<Deployment, Failure> {
        let state = self.replica.get();
        let deployment = state.node(job.node).and_then(|node| node.deployment.clone());
        deployment
            .map(|held| *held)
            .ok_or_else(|| Failure::new("DEPLOYMENT_MISSING", "the node has no deployment"))
    }

    /// Returns the node's session. Boots a new agent if none connects in time.
    async fn connected(
        self: &Rc<Self>,
        job: &Job,
        connect_timeout: Duration,
    ) -> Result<Rc<Session>, Failure> {
        match self.world.exec.timeout(connect_timeout, self.sessions.connected(job.node)).await {
            Some(session) => Ok(session),
            None => self.booted(job).await,
        }
    }

    /// Boots a new agent, retries until one connects, and returns its session.
    async fn booted(self: &Rc<Self>, job: &Job) -> Result<Rc<Session>, Failure> {
        loop {
            self.boot(job).await?;
            let session = self.sessions.connected(job.node);
            if let Some(session) = self.world.exec.timeout(BOOT_LIMIT, session).await {
                return Ok(session);
            }
        }
    }

    /// Power-cycles the machine into the ramdisk.
    async fn boot(self: &Rc<Self>, job: &Job) -> Result<(), Failure> {
        self.note("boots an agent");
        self.order(job, Order::Power(PowerState::Off)).await;
        // Only after the power-off: a running agent would repeat its lookup, and bind its token in
        // place of the new agent's.
        let reset = CommandBody::ResetAgent { node: job.node, epoch: job.epoch };
        self.propose(reset).await.map_err(|it| Failure::new("CLAIM_LOST", &it.to_string()))?;
        self.sessions.end(job.node);
        self.order(job, Order::Boot(BootDevice::Ramdisk)).await;
        self.order(job, Order::Power(PowerState::On)).await;
        Ok(())
    }

    /// Runs a task on the agent to completion, across lost sessions.
    async fn agent_task(
        self: &Rc<Self>,
        job: &Job,
        mut resume: bool,
        task: Task,
    ) -> Result<(), Failure> {
        let task_id = task_id(job.plan, job.index);
        loop {
            let session = self.connected(job, SILENCE_LIMIT).await?;
            self.check_fence(job.node, job.epoch).await;
            session.start(Start { task_id: task_id.clone(), epoch: job.epoch, resume, task });
            let end = session.update.until(|update| match update {
                Some((of, Report::Succeeded)) if *of == task_id => Some(Ok(())),
                Some((of, Report::Failed(reason))) if *of == task_id => {
                    Some(Err(Failure::new(reason, "the agent reported a failure")))
                }
                Some(_) | None => None,
            });
            let over = session.is_over.until(|over| over.then_some(()));
            if let Either::Left(end) = race(end, over).await {
                return end;
            }
            // The next session's agent may find the task partly done.
            resume = true;
        }
    }

    /// Flushes the disks before a power-off. A machine that is already off needs no flush.
    async fn sync(self: &Rc<Self>, job: &Job, resume: bool) -> Result<(), Failure> {
        if resume && self.order(job, Order::ReadPower).await == PowerState::Off {
            return Ok(());
        }
        self.agent_task(job, resume, Task::Sync).await
    }
}

fn written(image: Image) -> WriteReport {
    WriteReport {
        device: "/dev/sda".to_owned(),
        image_bytes: image.resolved().raw_size_bytes,
        wire_bytes: 0,
        refused_chunks: 0,
        resumed_bytes: 0,
        duration_milliseconds: 0,
        agent_peak_rss_bytes: 0,
        root_uuid: None,
    }
}
