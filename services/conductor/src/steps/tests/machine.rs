//! A machine that takes minutes to boot, and applies some changes only while it does.

use std::sync::Arc;
use std::time::Duration;

use bessemer_hardware::{Component, Disk, Firmware, Upkeep, Volume};
use parking_lot::{Mutex, MutexGuard};
use tokio_util::task::AbortOnDropHandle;

use super::agent::{self, Writes};
use super::scenarios::{SERVICE_VLAN, TENANT_VLAN};
use super::world::World;

/// Longer than a conductor waits for an agent that was connected before.
pub(super) const BOOT_TIME: Duration = Duration::from_secs(183);

pub(super) const SHUTDOWN_TIME: Duration = Duration::from_secs(47);

/// The machine state that an interruption must not affect.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) is_on: bool,
    /// The system that has finished booting.
    pub(super) running: Option<String>,
    pub(super) boot_once: Option<String>,
    pub(super) boot_always: String,
    pub(super) is_uefi: bool,
    pub(super) firmware: Firmware,
    /// The settings with which it last booted.
    booted_firmware: Firmware,
    pub(super) volumes: Vec<Volume>,
    volumes_created: u32,
    pub(super) pending: Vec<Change>,
    pub(super) upkeep: Option<Upkeep>,
    pub(super) writes: Writes,
    /// The components for which the BMC has accepted an image, in order.
    pub(super) flashed: Vec<String>,
    /// How often a deployed system has lost its power without a shutdown.
    pub(super) power_cuts: u32,
    /// The VLAN of the machine's switch port, once set.
    pub(super) vlan: Option<u16>,
}

#[derive(Debug, Clone)]
pub(super) enum Change {
    Bios(serde_json::Value),
    SecureBoot(bool),
    Component(String),
    CreateVolume,
    DeleteVolumes,
}

impl State {
    pub(super) fn apply(&mut self, change: Change) {
        match change {
            Change::Bios(value) => drop(self.firmware.bios.insert("Turbo".to_owned(), value)),
            Change::SecureBoot(enabled) => self.firmware.secure_boot = Some(enabled),
            Change::Component(name) => {
                for component in self.firmware.components.iter_mut().filter(|it| it.name == name) {
                    component.version = (component.version.parse::<u32>().unwrap() + 1).to_string();
                }
            }
            Change::CreateVolume if self.volumes.is_empty() => {
                self.volumes_created += 1;
                let disk = Disk { wwn: format!("0x{}", self.volumes_created), ..Disk::default() };
                self.volumes.push(Volume { disk, ..Volume::default() });
            }
            Change::CreateVolume => {}
            Change::DeleteVolumes => self.volumes.clear(),
        }
    }
}

#[derive(Default)]
pub(super) struct Hardware {
    pub(super) state: State,
    pub(super) boots: u32,
    system: Option<AbortOnDropHandle<()>>,
    /// Replaces [`BOOT_TIME`].
    pub(super) boot_time: Option<Duration>,
    /// The BMC's boot progress at a time since power on.
    pub(super) stage: Option<fn(Duration) -> String>,
    /// The times at which it was powered on.
    pub(super) starts: Vec<tokio::time::Instant>,
    /// The BMC confirms this many requests to power a running system off, and ignores them.
    pub(super) false_power_offs: u32,
    /// Whether the deployed system ignores the power button.
    pub(super) ignores_button: bool,
    shutdown: Option<AbortOnDropHandle<()>>,
}

#[derive(Clone)]
pub(super) struct Machine {
    world: Arc<World>,
    hardware: Arc<Mutex<Hardware>>,
    stages_changes: bool,
}

impl Machine {
    pub(super) fn new(world: &Arc<World>, stages_changes: bool) -> Self {
        let machine = Self { world: Arc::clone(world), hardware: Arc::default(), stages_changes };
        for change in [Change::Bios("on".into()), Change::SecureBoot(false), Change::CreateVolume] {
            machine.lock().state.apply(change);
        }
        machine.lock().state.firmware.components =
            ["bios", "bmc"].map(|it| Component::new(it, "1")).into();
        machine
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Hardware> {
        self.hardware.lock()
    }

    /// Returns whether the change waits for the next boot.
    pub(super) fn change(&self, change: Change) -> bool {
        let state = &mut self.lock().state;
        if self.stages_changes {
            state.pending.push(change)
        } else {
            state.apply(change)
        }
        self.stages_changes
    }

    pub(super) fn power_off(&self) {
        let mut hardware = self.lock();
        if hardware.state.running.is_some() && hardware.false_power_offs > 0 {
            hardware.false_power_offs -= 1;
            return;
        }
        let state = &mut hardware.state;
        if state.is_on && state.running.is_none() && !state.pending.is_empty() {
            self.world.log().faults.push("power cut while firmware applied changes".to_owned());
        }
        state.is_on = false;
        state.power_cuts += u32::from(state.running.take().is_some_and(|it| it == "Disk"));
        hardware.system = None;
        hardware.shutdown = None;
    }

    /// Only a system on the disk obeys the power button.
    pub(super) fn press_button(&self) {
        let mut hardware = self.lock();
        if hardware.state.running.as_deref() != Some("Disk") || hardware.ignores_button {
            return;
        }
        let machine = self.clone();
        hardware.shutdown.get_or_insert_with(|| {
            AbortOnDropHandle::new(tokio::spawn(async move {
                tokio::time::sleep(SHUTDOWN_TIME).await;
                machine.halt();
            }))
        });
    }

    /// Ends a shutdown.
    pub(super) fn halt(&self) {
        {
            let state = &mut self.lock().state;
            state.is_on &= state.running.take_if(|it| it == "Disk").is_none();
        }
        self.power_off();
    }

    pub(super) fn power_on(&self) {
        let mut hardware = self.lock();
        if std::mem::replace(&mut hardware.state.is_on, true) {
            return;
        }
        hardware.boots += 1;
        hardware.starts.push(tokio::time::Instant::now());
        let state = &mut hardware.state;
        // With a network interface, the agent is set to boot until further notice.
        let is_agent = state.boot_always.contains("deploy-isos");
        let once = state.boot_once.take().or_else(|| is_agent.then(|| state.boot_always.clone()));
        let expected = if once.is_some() { SERVICE_VLAN } else { TENANT_VLAN };
        if let Some(vlan) = state.vlan.filter(|vlan| *vlan != expected) {
            self.world.log().faults.push(format!("started on VLAN {vlan}"));
        }
        hardware.system = Some(AbortOnDropHandle::new(tokio::spawn(self.clone().boot(once))));
    }

    /// Whatever is booted only once is the agent or an installer.
    async fn boot(self, once: Option<String>) {
        let boot_time = self.lock().boot_time.unwrap_or(BOOT_TIME);
        tokio::time::sleep(boot_time).await;
        let writes = {
            let state = &mut self.lock().state;
            std::mem::take(&mut state.pending).into_iter().for_each(|change| state.apply(change));
            state.booted_firmware = state.firmware.clone();
            state.running =
                Some(if once.is_some() { "agent" } else { &state.boot_always }.to_owned());
            Arc::clone(&state.writes)
        };
        let Some(medium) = once else { return };
        if self.world.node().expects_installer() {
            agent::install(&self.world, &writes).await;
            self.power_off();
        } else {
            agent::run(&self.world, &medium, writes).await;
            self.lock().state.running = Some("kexec".to_owned());
            agent::call_after_kexec(&self.world).await;
        }
    }
}
