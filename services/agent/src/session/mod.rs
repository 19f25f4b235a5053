//! The agent's main loop: look up the node, serve its conductor until the connection ends, and
//! repeat. The current task keeps running between sessions.

mod links;
pub(crate) mod log;
mod lookup;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bessemer_proto::v1::{AgentHello, AgentLogLine, LookupRequest, LookupResponse, RelayStatus};
use bessemer_runtime::{Backoff, chain};
use bessemer_session::{Agent, Sessions, Wanted};
use bessemer_wire::step::offered_to_proto;

use crate::identity::Identity;
use crate::image::RelayLink;
use crate::machine::Machine;
use crate::memory;
use crate::task::{RunningTask, begin};

const AGENT_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The initial and maximum backoff between a lost or refused session and the next lookup.
const PAUSE_FIRST: Duration = Duration::from_millis(50);
const PAUSE_LONGEST: Duration = Duration::from_secs(2);

/// The agent on the machine itself.
struct OnMachine {
    machine: Arc<Machine>,
    identity: Identity,
    /// That of the last task.
    relay: Option<RelayLink>,
    log: log::Log,
}

impl Agent for OnMachine {
    type Running = RunningTask;

    fn begin(&mut self, wanted: Wanted) -> RunningTask {
        let task = begin(Arc::clone(&self.machine), wanted);
        self.relay = Some(task.relay.clone());
        task
    }

    fn keep_epoch(&mut self, epoch: u64) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(self.identity.raise_epoch(epoch)?)
    }

    fn resident_bytes(&self) -> u64 {
        memory::resident_bytes()
    }

    fn take_log(&mut self) -> Vec<AgentLogLine> {
        self.log.take()
    }

    fn relay_status(&self) -> Option<RelayStatus> {
        self.relay.as_ref()?.status.borrow().clone()
    }
}

/// Serves whichever conductor drives the machine, until the cluster gives this agent up.
pub(crate) async fn serve(machine: Arc<Machine>, identity: Identity, api_urls: &[String]) {
    let epoch = identity.epoch();
    let log = log::Log::new(machine.is_simulated());
    let agent = OnMachine { machine: Arc::clone(&machine), identity, relay: None, log };
    let mut sessions = Sessions::new(agent, epoch);
    let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_LONGEST);
    let mut links = links::Links::new(machine.is_simulated());
    loop {
        let request = || LookupRequest {
            mac_addresses: machine.mac_addresses(),
            system_uuid: machine.system_uuid(),
            serial_numbers: machine.serial_numbers(),
            boot_token: machine.boot_token(),
            token: sessions.agent().identity.token().to_owned(),
            agent_version: AGENT_VERSION.to_owned(),
        };
        let found = lookup::lookup(api_urls, machine.transport(), &mut links, request).await;
        if found.as_ref().is_some_and(|it| it.start_kernel) {
            let error = crate::kexec::jump(&machine);
            tracing::error!(%error, "cannot start the loaded kernel");
        }
        let Some(found) = found.filter(|it| !it.start_kernel) else {
            tracing::warn!("the site has given up on this agent; exiting");
            // Tells the ramdisk not to restart the agent, which would be refused again.
            std::fs::write(machine.state_dir().join("revoked"), "").ok();
            return;
        };
        let (address, hello) = (found.conductor_address.clone(), hello(&machine, found));
        let node_id = hello.node_id.clone();
        let mut was_welcome = false;
        let transport = machine.transport();
        let Err(end) = Box::pin(sessions.serve(transport, &address, hello, &mut was_welcome)).await;
        let reason = chain(&end);
        tracing::info!(node.id = node_id, conductor.address = address, reason, "session ended");
        if was_welcome {
            backoff.reset();
        }
        backoff.wait().await;
    }
}

fn hello(machine: &Machine, found: LookupResponse) -> AgentHello {
    let without_driver =
        |kind| machine.without_driver(kind).iter().map(ToString::to_string).collect();
    AgentHello {
        node_id: found.node_id,
        token: found.token,
        agent_version: AGENT_VERSION.to_owned(),
        inventory: Some(machine.inventory()),
        steps: machine.plugins().steps().map(offered_to_proto).collect(),
        plugin_faults: machine.plugins().faults().to_vec(),
        honours_disk_policy: true,
        installs_cached_containers: true,
        can_wait_for_disks: true,
        can_stage: true,
        can_relay: true,
        examines_disks: true,
        surveys_disks: true,
        labels_arrays: true,
        loads_kernels: true,
        supports_playbooks: true,
        has_ssh_login: crate::playbook::has_login(machine),
        reports_media: true,
        storage_without_driver: without_driver("storage"),
        network_without_driver: without_driver("network"),
        can_find_root_device: true,
        boot_mode: machine.boot_mode().to_owned(),
    }
}
