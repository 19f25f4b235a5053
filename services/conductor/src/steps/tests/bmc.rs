//! The machine's BMC, as one conductor reaches it.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::model::ids::Incarnation;
use bessemer_hardware::{
    Bmc, BootDevice, BootMode, BootPhase, BootStatus, FenceCheck, Firmware, FirmwareChange,
    HardwareError, Indicator, Inventory, SerialConsole, StagedTask, Summary, SystemInfo, Traces,
    Update, Upkeep, Volume, WantedVolume, Written,
};
use futures::future::BoxFuture;

use super::machine::{Change, Machine, State};
use super::world::World;

type Reply<'a, T = ()> = BoxFuture<'a, Result<T, HardwareError>>;

#[derive(Clone)]
pub(super) struct Link {
    pub(super) world: Arc<World>,
    pub(super) machine: Machine,
    pub(super) conductor: Incarnation,
}

impl std::fmt::Debug for Link {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Link")
    }
}

impl Link {
    fn read<T: Send + 'static>(&self, name: &'static str, read: fn(&State) -> T) -> Reply<'_, T> {
        Box::pin(self.world.call(name, async move { Ok(read(&self.machine.lock().state)) }))
    }

    fn write<'a, T: Send + 'a>(
        &'a self,
        name: &'static str,
        entitled: FenceCheck<'a>,
        write: impl FnOnce(&Machine) -> T + Send + 'a,
    ) -> Reply<'a, T> {
        Box::pin(self.world.call(name, async move {
            entitled().await;
            self.world.check_sender(self.conductor, name);
            Ok(write(&self.machine))
        }))
    }

    fn set_boot<'a>(
        &'a self,
        source: String,
        lasting: bool,
        entitled: FenceCheck<'a>,
    ) -> Reply<'a> {
        self.write("set boot source", entitled, move |machine| {
            let state = &mut machine.lock().state;
            state.boot_once = (!lasting).then(|| source.clone());
            if lasting {
                state.boot_always = source;
            }
        })
    }
}

fn task_for(machine: &Machine, change: Change) -> Option<StagedTask> {
    machine.change(change).then(|| StagedTask::at("/task".to_owned()))
}

impl Bmc for Link {
    fn is_on(&self) -> Reply<'_, bool> {
        self.read("is_on", |state| state.is_on)
    }

    fn system_info(&self) -> Reply<'_, SystemInfo> {
        self.read("system_info", |state| SystemInfo {
            boot_mode: Some(if state.is_uefi { BootMode::Uefi } else { BootMode::Bios }),
            secure_boot: state.firmware.secure_boot,
            is_os_running: Some(state.running.is_some()),
            ..SystemInfo::default()
        })
    }

    fn boot_status(&self) -> Reply<'_, BootStatus> {
        let hardware = self.machine.lock();
        let status = BootStatus {
            is_on: hardware.state.is_on,
            stage: hardware
                .stage
                .zip(hardware.starts.last())
                .map(|(stage, at)| stage(at.elapsed())),
            phase: hardware.state.is_on.then(|| match hardware.state.running {
                Some(_) => BootPhase::System,
                None => BootPhase::Firmware,
            }),
        };
        Box::pin(std::future::ready(Ok(status)))
    }

    fn summary(&self) -> Reply<'_, Summary> {
        self.read("summary", |_| Summary::default())
    }

    fn inventory(&self) -> Reply<'_, Inventory> {
        self.read("inventory", |_| Inventory { cpu_count: 1, ..Inventory::default() })
    }

    fn firmware(&self) -> Reply<'_, Firmware> {
        self.read("firmware", |state| state.firmware.clone())
    }

    fn volumes(&self) -> Reply<'_, Vec<Volume>> {
        self.read("volumes", |state| state.volumes.clone())
    }

    fn drives(&self) -> Reply<'_, Vec<(String, bessemer_hardware::Disk)>> {
        self.read("drives", |_| Vec::new())
    }

    fn match_volumes<'a>(&'a self, _: &'a [WantedVolume]) -> Reply<'a, Vec<Option<Volume>>> {
        self.read("match_volumes", |state| vec![state.volumes.first().cloned()])
    }

    fn wait_for<'a>(&'a self, _: &'a StagedTask) -> Reply<'a, bool> {
        Box::pin(self.world.call("wait_for", async {
            while !self.machine.lock().state.pending.is_empty() {
                tokio::time::sleep(Duration::from_secs(10)).await;
            }
            Ok(true)
        }))
    }

    fn power_on<'a>(&'a self, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.write("power_on", entitled, Machine::power_on)
    }

    fn power_off<'a>(&'a self, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.write("power_off", entitled, Machine::power_off)
    }

    fn reset<'a>(&'a self, is_graceful: bool, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.write("reset", entitled, move |machine| {
            if is_graceful {
                machine.halt()
            } else {
                machine.power_off()
            }
            machine.power_on();
        })
    }

    fn set_boot_device<'a>(&'a self, device: BootDevice, entitled: FenceCheck<'a>) -> Reply<'a> {
        let lasting =
            matches!(device, BootDevice::Disk | BootDevice::Network { lasting: true, .. });
        self.set_boot(format!("{device:?}"), lasting, entitled)
    }

    fn set_boot_iso<'a>(
        &'a self,
        iso: &'a str,
        _: Option<&'a str>,
        lasting: bool,
        entitled: FenceCheck<'a>,
    ) -> Reply<'a> {
        self.set_boot(iso.to_owned(), lasting, entitled)
    }

    fn set_boot_mode<'a>(&'a self, mode: BootMode, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.write("set_boot_mode", entitled, move |machine| {
            machine.lock().state.is_uefi = mode == BootMode::Uefi;
        })
    }

    fn change_firmware<'a>(
        &'a self,
        change: FirmwareChange<'a>,
        entitled: FenceCheck<'a>,
    ) -> Reply<'a> {
        let change = match change {
            FirmwareChange::Bios(settings) => Change::Bios(settings["Turbo"].clone()),
            FirmwareChange::ResetBios => Change::Bios("default".into()),
            FirmwareChange::SecureBoot(enabled) => Change::SecureBoot(enabled),
        };
        self.write("change_firmware", entitled, |machine| drop(task_for(machine, change)))
    }

    fn update_firmware<'a>(
        &'a self,
        component: &'a str,
        _: &'a str,
        entitled: FenceCheck<'a>,
    ) -> Reply<'a, Update> {
        let change = Change::Component(component.to_owned());
        self.write("update_firmware", entitled, move |machine| {
            machine.lock().state.flashed.push(component.to_owned());
            if component == "bmc" {
                machine.lock().state.apply(change);
            } else {
                machine.change(change);
            }
            Update::Started(Some("/task".to_owned()))
        })
    }

    fn update_traces(&self) -> Reply<'_, Traces> {
        self.read("update_traces", |state| Traces {
            tasks: state.flashed.clone(),
            ..Traces::default()
        })
    }

    fn find_update<'a>(&'a self, before: &'a Traces) -> Reply<'a, Option<Update>> {
        Box::pin(async {
            let is_new = self.update_traces().await? != *before;
            Ok(is_new.then(|| Update::Started(Some("/task".to_owned()))))
        })
    }

    fn follow_update<'a>(&'a self, _: Option<&'a str>, _: &'a Traces) -> Reply<'a, Written> {
        self.read("follow_update", |state| {
            let is_staged = state.pending.iter().any(|it| matches!(it, Change::Component(_)));
            let staged = is_staged.then(|| StagedTask::at("/task".to_owned()));
            Written { staged, is_confirmed: !is_staged, ..Written::default() }
        })
    }

    fn create_volumes<'a>(
        &'a self,
        _: &'a [WantedVolume],
        entitled: FenceCheck<'a>,
    ) -> Reply<'a, Vec<StagedTask>> {
        self.write("create_volumes", entitled, |machine| {
            let exists = !machine.lock().state.volumes.is_empty();
            if exists {
                Vec::new()
            } else {
                Vec::from_iter(task_for(machine, Change::CreateVolume))
            }
        })
    }

    fn delete_volumes<'a>(
        &'a self,
        _: &'a [String],
        entitled: FenceCheck<'a>,
    ) -> Reply<'a, Vec<StagedTask>> {
        self.write("delete_volumes", entitled, |machine| {
            let exists = !machine.lock().state.volumes.is_empty();
            if exists {
                Vec::from_iter(task_for(machine, Change::DeleteVolumes))
            } else {
                Vec::new()
            }
        })
    }

    fn maintain<'a>(&'a self, upkeep: Upkeep, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.write("maintain", entitled, move |machine| machine.lock().state.upkeep = Some(upkeep))
    }

    fn set_virtual_media<'a>(&'a self, _: Option<&'a str>, _: FenceCheck<'a>) -> Reply<'a> {
        panic!("no step attaches media without booting them")
    }

    fn set_indicator<'a>(&'a self, _: Indicator, _: FenceCheck<'a>) -> Reply<'a> {
        panic!("no step sets the indicator")
    }

    fn request_shutdown<'a>(&'a self, entitled: FenceCheck<'a>) -> Reply<'a> {
        self.write("request_shutdown", entitled, Machine::press_button)
    }

    fn shut_down<'a>(&'a self, _: FenceCheck<'a>) -> Reply<'a> {
        panic!("no step waits for a shutdown without a limit")
    }

    fn inject_nmi<'a>(&'a self, _: FenceCheck<'a>) -> Reply<'a> {
        panic!("no step sends an NMI")
    }

    fn serial_console(&self, _: bool) -> Reply<'_, SerialConsole> {
        panic!("no step opens a console")
    }
}
