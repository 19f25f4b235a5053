//! Connects an agent that writes an image with the relay's tracker: passes the agent's status on,
//! and tells the agent its parent. No fault of the relay fails a step.

use std::convert::Infallible;
use std::time::Duration;

use bessemer_domain::network::Link;
use bessemer_domain::site::settings;
use bessemer_proto::message;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::write_image_task::Source;
use bessemer_proto::v1::{RelayOrder, RelayStatus, UpdateRelayMemberRequest};
use bessemer_wire::quantity;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::agent::sessions::Session;
use crate::steps::common::context::Context;
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::read_back;

const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// The time that an agent keeps its parent while no tracker watches the chain.
const TRACKER_OUTAGE_MAX: Duration = Duration::from_secs(5);

/// The tracker forgets a member by itself, only later.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(500);

/// Bounds on the part of a note that comes from the agent.
const NOTED_PEERS_MAX: usize = 3;
const NOTED_CHARACTERS_MAX: usize = 160;

pub(crate) fn is_enabled(context: &Context) -> bool {
    context.cluster.replica.look(|state| state.site().setting(settings::IMAGE_RELAY) == Some(true))
}

/// The relay of one write.
pub(crate) struct Relay<'a> {
    context: &'a Context,
    job: &'a Job,
    task: &'a watch::Sender<Task>,
    /// Whether the relay was enabled at the start of the step.
    is_used: bool,
    session: Option<Session>,
    /// The last error of the tracker, and the time since which it has been failing.
    outage: Option<(String, Instant)>,
}

impl<'a> Relay<'a> {
    pub(crate) fn new(context: &'a Context, job: &'a Job, task: &'a watch::Sender<Task>) -> Self {
        let is_used = matches!(&*task.borrow(), Task::WriteImage(task) if task.relay.is_some());
        Self { context, job, task, is_used, session: None, outage: None }
    }

    /// Keeps the task's relay order current.
    pub(crate) async fn coordinate(&mut self) -> Infallible {
        while self.is_used && is_enabled(self.context) {
            let session = self.context.agents.connected(self.job.node).await;
            let mut updates = session.updates.clone();
            updates.mark_unchanged();
            let address =
                session.address.filter(|_| session.kind.is_own()).map(|it| it.to_string());
            self.session = Some(session);
            if let Some(address) = &address {
                self.change_order(|order| order.listen_address.clone_from(address));
            }
            if let Some((address, status)) = address.zip(self.status()) {
                self.report(address, status).await;
            } else if let Ok(Ok(())) = timeout(REPORT_INTERVAL, updates.changed()).await {
                // The agent waits for the reply to its first status.
                continue;
            }
            sleep(REPORT_INTERVAL).await;
        }
        self.task.send_if_modified(|task| {
            let Task::WriteImage(task) = task else { return false };
            task.relay.take().is_some()
        });
        std::future::pending().await
    }

    /// Leaves the chain, and records where the image came from.
    pub(crate) async fn finish(self) -> Result<(), Failure> {
        if !self.is_used {
            return Ok(());
        }
        timeout(LEAVE_TIMEOUT, self.context.images.update_relay(&self.request())).await.ok();
        let mut status = self.status();
        if status.as_ref().is_some_and(|it| it.received_bytes == 0) {
            return Ok(());
        }
        // Parents close their connections when the relay is turned off.
        if let Some(status) = status.as_mut().filter(|_| !is_enabled(self.context)) {
            status.dropped.clear();
        }
        let outage = self.outage.as_ref().map(|(error, _)| error.as_str());
        read_back::note(self.context, self.job, note(status.as_ref(), outage)).await
    }

    fn status(&self) -> Option<RelayStatus> {
        let update = self.session.as_ref()?.updates.borrow();
        update.as_ref().filter(|it| it.task_id == self.job.task_id())?.relay.clone()
    }

    async fn report(&mut self, address: String, status: RelayStatus) {
        let mut request = self.request();
        request.address = address;
        request.status = Some(status);
        let parent = match self.context.images.update_relay(&request).await {
            Ok(parent) => {
                self.outage = None;
                parent
            }
            Err(error) => {
                let (_, since) =
                    self.outage.get_or_insert_with(|| (error.to_string(), Instant::now()));
                if since.elapsed() < TRACKER_OUTAGE_MAX {
                    return;
                }
                None
            }
        };
        self.change_order(|order| {
            order.is_assigned = true;
            order.parent = parent;
        });
    }

    /// A request without a status. The node's project is read each time, because it can change.
    fn request(&self) -> UpdateRelayMemberRequest {
        let node = self.job.node;
        let mut request = message!(UpdateRelayMemberRequest { node_id: node.to_string() });
        if let Task::WriteImage(task) = &*self.task.borrow()
            && let Some(Source::Pack(pack)) = &task.source
        {
            request.image_id = hex::encode(&pack.manifest_digest);
        }
        self.context.cluster.replica.look(|state| {
            request.project.extend(state.node(node).map(|node| node.spec.tenant()));
            let boot_ports = state.ports().of(node).filter(|port| port.spec.pxe_enabled);
            let links = boot_ports.filter_map(|port| Link::of(&port.spec));
            request.switch = links.map(|link| link.switch()).min().unwrap_or_default();
        });
        request
    }

    fn change_order(&self, change: impl FnOnce(&mut RelayOrder)) {
        self.task.send_if_modified(|task| {
            let Task::WriteImage(task) = task else { return false };
            let before = task.relay.clone();
            change(task.relay.get_or_insert_default());
            task.relay != before
        });
    }
}

fn note(status: Option<&RelayStatus>, outage: Option<&str>) -> String {
    let Some(status) = status else {
        return "not relayed: the agent does not support the relay".to_owned();
    };
    if status.port == 0 {
        return "not relayed: the agent cannot listen on the address that its conductor sees"
            .to_owned();
    }
    let mut parts = vec![format!(
        "{} of {} came from other machines",
        quantity::bytes(status.relayed_bytes),
        quantity::bytes(status.received_bytes)
    )];
    for peer in status.dropped.iter().take(NOTED_PEERS_MAX) {
        let part = format!("dropped {}: {}", peer.address, peer.reason);
        parts.push(part.chars().filter(|it| !it.is_control()).take(NOTED_CHARACTERS_MAX).collect());
    }
    parts.extend(outage.map(|error| format!("no image cache assigned a parent: {error}")));
    parts.join("; ")
}
