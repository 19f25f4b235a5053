//! Reads the firmware of this conductor's nodes, on a timer and on request, and records it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bessemer_domain::firmware::{BmcSettings, Firmware, FirmwareComponent};
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::{HardwareType, Node, ProvisionState};
use bessemer_domain::process::firmware_sync::{confirms, is_due};
use bessemer_domain::site::settings::FIRMWARE_INTERVAL;
use bessemer_domain::{CommandBody, RequestError};
use bessemer_hardware as hardware;
use bessemer_hardware::{Component, HardwareError, Role};
use bessemer_runtime::chain;
use bessemer_wire::redact;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::gate::{Bmc, Gate};
use super::identity::BmcError;
use super::rejected_logins::RejectedLogins;
use crate::cluster::Cluster;
use crate::cluster::epoch::Epoch;

/// The most readings at a time.
const CONCURRENCY: usize = 100;

/// Some BMCs take a second for each of a hundred components.
const READ_TIMEOUT: Duration = Duration::from_secs(300);

/// The period at which the timer looks for nodes that are due.
const TICK: Duration = Duration::from_secs(5);

/// A reading that was not recorded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("{}", chain(&**.0))]
    Bmc(Arc<HardwareError>),
    #[error("{}", chain(.0))]
    Machine(#[from] BmcError),
    #[error("the BMC does not identify its machine now; some do only while it is on")]
    Unidentified,
    #[error("the BMC reports no versions and no settings")]
    Empty,
    #[error("the BMC has not answered in time")]
    Silent,
    #[error(transparent)]
    Rejected(#[from] RequestError),
}

/// Resolves to whether the firmware has changed.
type Reading = Shared<BoxFuture<'static, Result<bool, Arc<ReadError>>>>;

pub(crate) struct FirmwareSync {
    gate: Gate,
    rejected_logins: Arc<RejectedLogins>,
    slots: Semaphore,
    running: Mutex<HashMap<NodeId, Reading>>,
}

impl FirmwareSync {
    pub(crate) fn new(gate: Gate, rejected_logins: Arc<RejectedLogins>) -> Arc<Self> {
        let slots = Semaphore::new(CONCURRENCY);
        Arc::new(Self { gate, rejected_logins, slots, running: Mutex::default() })
    }

    /// Starts the readings that are due, if the site has an interval.
    pub(crate) async fn run(self: Arc<Self>) {
        let cluster = &self.gate.cluster;
        let now = || UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let mut end = now();
        loop {
            sleep(TICK).await;
            let seconds = end..now();
            end = seconds.end;
            let state = cluster.replica.state();
            let minutes = state.site().setting(FIRMWARE_INTERVAL).filter(|_| cluster.has_lease());
            let Some(interval) = minutes.map(Duration::from_mins) else { continue };
            let own = state.nodes().filter(|it| state.owner(it) == Some(&cluster.own.id));
            // The BMC is left to a running step.
            let idle = own.filter(|it| is_verified(it) && it.current_step().is_none());
            for node in idle.filter(|it| is_due(it.id, interval, &seconds)) {
                drop(self.read(node, confirms(node.id, interval, seconds.end)));
            }
        }
    }

    /// Starts a reading, or joins the one in progress. It continues if its callers go away.
    /// See [`record`] for `confirms`.
    pub(crate) fn read(self: &Arc<Self>, node: &Node, confirms: bool) -> Reading {
        let mut running = self.running.lock();
        let start = || {
            let sync = Arc::clone(self);
            let node = node.clone();
            let reading = async move {
                let slot = sync.slots.acquire().await;
                let result = timeout(READ_TIMEOUT, sync.record(&node, confirms)).await;
                drop(slot);
                sync.running.lock().remove(&node.id);
                result.unwrap_or(Err(ReadError::Silent)).map_err(|error| {
                    tracing::warn!(node.id = %node.id, %error, "cannot read the firmware");
                    Arc::new(error)
                })
            };
            let reading = reading.boxed().shared();
            tokio::spawn(reading.clone());
            reading
        };
        running.entry(node.id).or_insert_with(start).clone()
    }

    async fn record(&self, node: &Node, confirms: bool) -> Result<bool, ReadError> {
        let bmc = self.gate.connect(node.id, Epoch(node.epoch())).await.map_err(BmcError::from)?;
        let read = self.rejected_logins.guard(node, bmc.firmware()).await;
        record(&self.gate.cluster, &bmc, node, read.map_err(ReadError::Bmc)?, confirms).await
    }
}

/// Records a reading, and returns whether the firmware has changed. `node` precedes the reading.
/// With `confirms`, an unchanged one is reported too, so that its age is known.
pub(crate) async fn record(
    cluster: &Cluster,
    bmc: &Bmc<'_>,
    node: &Node,
    firmware: hardware::Firmware,
    confirms: bool,
) -> Result<bool, ReadError> {
    let mut firmware = from_hardware(firmware);
    if firmware == Firmware::default() {
        return Err(ReadError::Empty);
    }
    let is_new = cluster.replica.look(|state| state.is_new_firmware(node.id, &firmware));
    if !is_new && !confirms {
        return Ok(false);
    }
    if is_new && !bmc.is_identified().await? {
        return Err(ReadError::Unidentified);
    }
    if is_new && !firmware.bios.is_empty() {
        firmware.bios_registry = bmc.bios_registry().await.unwrap_or_default();
    }
    let command = CommandBody::SyncFirmware {
        node: node.id,
        conductor: cluster.own.id.clone(),
        incarnation: cluster.own.incarnation,
        recorded: node.firmware,
        firmware: is_new.then(|| Box::new(firmware)),
    };
    cluster.propose(command).await?;
    Ok(is_new)
}

/// Whether the node has a BMC, or simulates one, whose login `manage` has verified.
fn is_verified(node: &Node) -> bool {
    (node.spec.is_fake() || node.spec.hardware_type().is_some_and(HardwareType::has_bmc))
        && ![ProvisionState::Enroll, ProvisionState::Verifying].contains(&node.provision.state)
}

/// A BMC's report as it is recorded: without passwords, and as yet without the BIOS registry.
pub(crate) fn from_hardware(mut firmware: hardware::Firmware) -> Firmware {
    redact::bios(&mut firmware.bios);
    let hardware::BmcSettings { ntp_servers, ipmi_enabled } = firmware.bmc_settings;
    let mut components = Vec::<FirmwareComponent>::new();
    for Component { name, version, role, slot, former_name, .. } in firmware.components {
        let twin = components.iter().position(|it| it.name == name && it.version == version);
        let index = twin.unwrap_or_else(|| {
            let is_bmc = role == Role::Bmc;
            components.push(FirmwareComponent { name, version, is_bmc, ..Default::default() });
            components.len() - 1
        });
        components[index].slots.extend(slot);
        components[index].former_names.extend(former_name);
    }
    Firmware {
        bios: firmware.bios,
        secure_boot: firmware.secure_boot,
        bios_registry: JsonMap::new(),
        components,
        bmc_settings: BmcSettings { ntp_servers, ipmi_enabled },
    }
}
