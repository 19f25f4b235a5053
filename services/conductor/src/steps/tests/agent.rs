//! What the machine runs during a plan: an agent, or an installer.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::CommandBody;
use bessemer_domain::boot::kexec::KexecPhase;
use bessemer_domain::deployment::InstallerStatus;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::process::task::TaskEnd;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as Report;
use bessemer_proto::v1::task_update::Update;
use bessemer_proto::v1::{self, AgentHello, Progress, TaskSucceeded};
use bessemer_session::{RunningTask, Sessions, Wanted, step_of};
use futures::StreamExt;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use uuid::Uuid;

use super::scenarios::{KEXEC_FAULT, NODE};
use super::world::World;

/// Everything that has written to the disks, in order.
pub(super) type Writes = Arc<Mutex<Vec<String>>>;

/// Longer than a takeover.
const WRITE_TIME: Duration = Duration::from_secs(13);

/// With this key in its `extra`, a node boots an agent from before version 0.4.0.
pub(super) const OUTDATED: &str = "outdated_agent";

pub(super) fn digest(token: &str) -> String {
    hex::encode(Sha256::digest(token))
}

fn inventory() -> v1::Inventory {
    let disk = v1::Disk { name: "/dev/sda".to_owned(), size_bytes: 1 << 40, ..Default::default() };
    v1::Inventory { disks: vec![disk], ..Default::default() }
}

fn has_kexec_fault(world: &World, fault: &str) -> bool {
    world.node().spec.extra.get(KEXEC_FAULT).is_some_and(|it| it == fault)
}

/// Looks the node up and holds sessions, until the machine loses power or the agent jumps.
pub(super) async fn run(world: &World, medium: &str, writes: Writes) {
    let boot_token = medium.trim_end_matches(".iso").rsplit_once('_').map(|(_, it)| digest(it));
    if boot_token != world.node().machine.boot_token_digest {
        world.log().faults.push("the agent's boot token was replaced".to_owned());
    }
    let hello = AgentHello {
        node_id: NODE.to_string(),
        token: Uuid::new_v4().to_string(),
        inventory: Some(inventory()),
        steps: vec![v1::OfferedStep { name: "burn_in".to_owned(), ..Default::default() }],
        loads_kernels: !world.node().spec.extra.contains_key(OUTDATED),
        ..AgentHello::default()
    };
    let token_digest = digest(&hello.token);
    let mut sessions =
        Sessions::new(Agent { writes, refuses_kernel: has_kexec_fault(world, "refused") }, 0);
    // Only once, as ironic-python-agent does it.
    world
        .apply(CommandBody::BindAgent {
            node: NODE,
            token_digest: token_digest.clone(),
            held_digest: None,
        })
        .unwrap();
    while !world.state.borrow().awaits_jump(&world.node(), &token_digest) {
        if world.node().agent.is_some_and(|it| it.token_digest == token_digest) {
            let open = async |messages: ReceiverStream<_>| {
                Ok(world.sessions().open(Some([192, 0, 2, 1].into()), messages.map(Ok)).await?)
            };
            let Err(_ended) = sessions.serve_with(open, hello.clone(), &mut false).await;
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// The first boot of a system that the agent has jumped to.
pub(super) async fn call_after_kexec(world: &World) {
    if has_kexec_fault(world, "silent") {
        return;
    }
    loop {
        sleep(WRITE_TIME).await;
        let node = world.node();
        let observation =
            Box::new(Observation::Kexec(node.deployment.as_ref().unwrap().id, KexecPhase::Started));
        if world
            .apply(CommandBody::Observe { node: NODE, epoch: node.epoch(), observation })
            .is_ok()
        {
            return;
        }
    }
}

pub(super) async fn install(world: &World, writes: &Writes) {
    let token = Uuid::new_v4().to_string();
    for status in [InstallerStatus::Fetched, InstallerStatus::Start, InstallerStatus::End] {
        let report = CommandBody::ReportInstaller {
            node: NODE,
            token_digest: digest(&token),
            status,
            message: String::new(),
        };
        world.apply(report).unwrap();
        sleep(WRITE_TIME).await;
    }
    writes.lock().push("installer".to_owned());
}

struct Agent {
    writes: Writes,
    refuses_kernel: bool,
}

struct Running {
    wanted: Wanted,
    ends_at: Instant,
    write_count: u64,
    refuses_kernel: bool,
}

impl bessemer_session::Agent for Agent {
    type Running = Running;

    fn begin(&mut self, wanted: Wanted) -> Running {
        let mut ends_at = Instant::now();
        let closes_login =
            matches!(&wanted.task, Some(Task::PlaybookAccess(it)) if it.public_key.is_empty());
        if !closes_login
            && !matches!(
                wanted.task,
                Some(
                    Task::Sync(_)
                        | Task::WaitForDisks(_)
                        | Task::SurveyDisks(_)
                        | Task::FindRootDevice(_)
                        | Task::LoadKernel(_)
                )
            )
        {
            self.writes.lock().push(step_of(wanted.task.as_ref()));
            ends_at += WRITE_TIME;
        }
        let write_count = self.writes.lock().len() as u64;
        Running { wanted, ends_at, write_count, refuses_kernel: self.refuses_kernel }
    }

    fn keep_epoch(&mut self, _: u64) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        Ok(())
    }

    fn resident_bytes(&self) -> u64 {
        0
    }
}

impl RunningTask for Running {
    fn task_id(&self) -> &str {
        &self.wanted.task_id
    }

    fn progress(&mut self) -> Progress {
        let left = self.ends_at - Instant::now();
        Progress { done_bytes: (WRITE_TIME - left).as_secs(), ..Progress::default() }
    }

    fn tell(&self, _: Option<&Task>) -> bool {
        true
    }

    fn stop(&self) {}

    async fn ended(&mut self) -> TaskEnd<Update> {
        sleep_until(self.ends_at).await;
        let report = match self.wanted.task.as_ref().unwrap() {
            Task::WriteImage(_) => Report::WriteImage(Default::default()),
            Task::EraseDevices(_) | Task::EraseDevicesMetadata(_) => {
                let disk = inventory().disks.remove(0);
                let medium = bessemer_proto::message!(v1::MediumErasure {
                    device: disk.name,
                    size_bytes: disk.size_bytes,
                    outcome: "erased".to_owned()
                });
                Report::Erase(v1::EraseReport { media: vec![medium], ..Default::default() })
            }
            Task::CreateRaid(_) | Task::DeleteRaid(_) => Report::Raid(Default::default()),
            Task::WriteConfigDrive(_) => Report::ConfigDrive(Default::default()),
            Task::FindRootDevice(_) => {
                let mut found = v1::FindRootDeviceReport::default();
                found.size_bytes = 1 << 40;
                found.disk = inventory().disks.pop();
                Report::RootDevice(found)
            }
            Task::Sync(_) => Report::Sync(Default::default()),
            Task::PlaybookAccess(_) => {
                Report::PlaybookAccess(bessemer_proto::message!(v1::PlaybookAccessReport {
                    disks: inventory().disks,
                    write_counters: [("/dev/sda".to_owned(), self.write_count)].into()
                }))
            }
            Task::LoadKernel(_) if self.refuses_kernel => {
                let message = "the kernel has no signature".to_owned();
                return TaskEnd::Final(Update::Failed(v1::TaskFailed {
                    message,
                    ..Default::default()
                }));
            }
            Task::LoadKernel(_) => Report::LoadKernel(Default::default()),
            Task::Rescue(_) => Report::Rescue(Default::default()),
            Task::BootcInstall(_) => Report::BootcInstall(Default::default()),
            Task::Plugin(_) => Report::Plugin(v1::PluginReport { result: "{}".to_owned() }),
            Task::WaitForDisks(_) | Task::SurveyDisks(_) => Report::Disks(v1::DisksReport {
                used_disks: Vec::new(),
                survey: vec![bessemer_proto::message!(v1::SurveyedDisk {
                    disk: inventory().disks.pop(),
                    details: Some(bessemer_proto::message!(v1::DiskDetails {
                        access: "writable".to_owned(),
                        location: "local".to_owned()
                    }))
                })],
                count: 1,
                inventory: Some(inventory()),
            }),
        };
        TaskEnd::Final(Update::Succeeded(TaskSucceeded { result: Some(report) }))
    }
}
