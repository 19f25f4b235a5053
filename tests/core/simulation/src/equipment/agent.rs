//! The messages of an agent.

use std::time::Duration;

use bessemer_conductor::embedded::Embedded;
use bessemer_domain::disk::erasure::{Medium, Outcome};
use bessemer_domain::disk::survey::{Contents, Source, Survey, SurveyedDisk};
use bessemer_domain::inspection::{Disk, Inventory};
use bessemer_domain::model::ids::NodeId;
use bessemer_proto::v1::agent_message::Message as ToConductor;
use bessemer_proto::v1::conductor_message::Message as ToAgent;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as Report;
use bessemer_proto::v1::task_update::Update;
use bessemer_proto::{message, v1};
use bessemer_wire::erasure::medium_to_proto;
use bessemer_wire::inventory::disk_to_proto;
use futures::StreamExt;
use sha2::{Digest, Sha256};

/// The plug-in steps that every agent offers.
const PLUGINS: [&str; 2] = ["burn_in", "flash_nic"];

/// The conductor gives a silent session up after six seconds.
const HEARTBEAT: Duration = Duration::from_secs(5);

pub(crate) fn digest(token: &str) -> String {
    hex::encode(Sha256::digest(token))
}

fn wrap(message: ToConductor) -> v1::AgentMessage {
    v1::AgentMessage { message: Some(message), ..Default::default() }
}

pub(crate) fn hello(node: NodeId, token: &str, inventory: &Inventory) -> v1::AgentMessage {
    let offer = |name: &str| v1::OfferedStep { name: name.to_owned(), ..Default::default() };
    wrap(ToConductor::Hello(v1::AgentHello {
        node_id: node.to_string(),
        token: token.to_owned(),
        inventory: Some(bessemer_wire::inventory::to_proto(inventory)),
        steps: PLUGINS.map(offer).into(),
        loads_kernels: true,
        ..Default::default()
    }))
}

pub(crate) fn heartbeat() -> v1::AgentMessage {
    wrap(ToConductor::Heartbeat(Default::default()))
}

pub(crate) fn update(task_id: String, update: Update) -> v1::AgentMessage {
    wrap(ToConductor::TaskUpdate(v1::TaskUpdate {
        task_id,
        update: Some(update),
        ..Default::default()
    }))
}

pub(crate) fn succeeded(report: Report) -> Update {
    Update::Succeeded(v1::TaskSucceeded { result: Some(report) })
}

pub(crate) fn failed(reason: &str, message: &str) -> Update {
    Update::Failed(v1::TaskFailed { reason: reason.to_owned(), message: message.to_owned() })
}

pub(crate) fn found(disk: &Disk) -> Report {
    Report::RootDevice(message!(v1::FindRootDeviceReport {
        device: disk.name.clone(),
        size_bytes: disk.size_bytes,
        disk: Some(disk_to_proto(disk)),
    }))
}

pub(crate) fn erased(disks: impl Iterator<Item = (Disk, Outcome)>) -> Report {
    let media = disks.map(|(disk, outcome)| medium_to_proto(Medium::of(&disk).with(outcome, "")));
    Report::Erase(v1::EraseReport { media: media.collect(), ..Default::default() })
}

/// A machine with one blank disk.
pub(crate) fn plain_machine(serial: &str) -> (Inventory, Survey) {
    let disk = Disk {
        name: "/dev/sda".to_owned(),
        serial: serial.to_owned(),
        size_bytes: 1 << 40,
        ..Disk::default()
    };
    let mut surveyed = SurveyedDisk::unexamined(disk.clone());
    surveyed.contents.insert(Contents::default()).is_blank = true;
    let survey = Survey { source: Source::Agent, disks: vec![surveyed], ..Survey::default() };
    (Inventory { disks: vec![disk], ..Inventory::default() }, survey)
}

/// The result of a task that has met no difficulty. It has erased all disks, or written the first.
pub(crate) fn plain_result(task: &Task, (inventory, survey): (Inventory, Survey)) -> Update {
    succeeded(match task {
        Task::WaitForDisks(_) | Task::SurveyDisks(_) => Report::Disks(v1::DisksReport {
            count: survey.disks.len() as u32,
            survey: survey.disks.into_iter().map(bessemer_wire::survey::to_proto).collect(),
            inventory: Some(bessemer_wire::inventory::to_proto(&inventory)),
            used_disks: Vec::new(),
        }),
        Task::FindRootDevice(_) => found(&inventory.disks[0]),
        Task::EraseDevices(_) | Task::EraseDevicesMetadata(_) => {
            erased(inventory.disks.into_iter().map(|disk| (disk, Outcome::Erased)))
        }
        Task::WriteImage(_) => Report::WriteImage(Default::default()),
        Task::BootcInstall(_) => Report::BootcInstall(Default::default()),
        Task::WriteConfigDrive(_) => Report::ConfigDrive(Default::default()),
        Task::CreateRaid(_) | Task::DeleteRaid(_) => Report::Raid(Default::default()),
        Task::Sync(_) => Report::Sync(Default::default()),
        Task::Rescue(_) => Report::Rescue(Default::default()),
        Task::Plugin(_) => Report::Plugin(v1::PluginReport { result: "{}".to_owned() }),
        Task::PlaybookAccess(_) => Report::PlaybookAccess(Default::default()),
        Task::LoadKernel(_) => return failed("KEXEC_FAILED", "the model loads no kernels"),
    })
}

/// Holds one session, in which each task ends at once with the result of `perform`.
pub(crate) async fn serve(
    conductor: &Embedded,
    hello: v1::AgentMessage,
    perform: impl AsyncFn(Task) -> Update,
) {
    let (outbox, messages) = futures::channel::mpsc::unbounded();
    let send = |message| outbox.unbounded_send(message).is_ok();
    send(hello);
    let Ok(mut inbox) = conductor.open_session(messages).await else { return };
    loop {
        match tokio::time::timeout(HEARTBEAT, inbox.next()).await {
            Ok(Some(Ok(received))) => {
                if let Some(ToAgent::StartTask(start)) = received.message {
                    let task = start.task.expect("the conductor sends a task");
                    send(update(start.task_id, perform(task).await));
                }
            }
            Ok(Some(Err(_)) | None) => return,
            Err(_) => _ = send(heartbeat()),
        }
    }
}
