//! Hardware type `fake`: simulated machines. Each is a directory with a power switch, a boot device
//! and a disk; its "BMC" is the file system, so every conductor on the host can drive it, and it
//! outlives them all.
//!
//! Powered on with the ramdisk as boot device, it runs a real agent against its disk.

mod agent;
mod console;
mod firmware;

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use agent::{AgentBoot, AgentRunner, InProcessAgents, RunAgent};
use futures::FutureExt;
use futures::future::BoxFuture;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde_json::{Map, Value};

use crate::{
    Bmc, BootDevice, BootMode, FenceCheck, Firmware, FirmwareChange, HardwareError, Indicator,
    SerialConsole, SystemInfo,
};

/// The default for `driver_info.disk_bytes`.
const DISK_BYTES_DEFAULT: u64 = 10 * 1024 * 1024 * 1024;

/// The driver's configuration.
#[derive(Debug, Clone)]
pub struct Fake {
    /// The parent directory of machines without `driver_info.directory`, which are named by node
    /// id.
    pub machines_dir: PathBuf,
    /// Starts and stops agents.
    pub runner: AgentRunner,
    /// The members' URLs, for the node lookup.
    pub api_urls: Vec<String>,
    /// The CA certificate that an agent trusts, if it uses TLS.
    pub ca_file: Option<PathBuf>,
    /// Overrides the agent's plug-in directory.
    pub steps_dir: Option<PathBuf>,
}

/// A simulated machine.
#[derive(Debug, Clone)]
pub struct Machine {
    directory: PathBuf,
    disk_bytes: u64,
    mac_addresses: Vec<String>,
    /// The caller's name in `orders.log`.
    caller: String,
    fake: Fake,
}

impl Fake {
    /// The machine of a node. `driver_info` may hold `directory` and `disk_bytes`.
    ///
    /// # Errors
    /// [`HardwareError::DriverInfo`] if the path or the size is invalid.
    pub fn machine(
        &self,
        node_id: &str,
        driver_info: &Map<String, Value>,
        mac_addresses: Vec<String>,
    ) -> Result<Machine, HardwareError> {
        let directory = match driver_info.get("directory") {
            None => self.machines_dir.join(node_id),
            Some(Value::String(path)) if Path::new(path).is_absolute() => PathBuf::from(path),
            Some(other) => {
                return Err(HardwareError::DriverInfo {
                    key: "directory",
                    value: other.to_string(),
                    reason: "is not an absolute path",
                });
            }
        };
        let disk_bytes = match driver_info.get("disk_bytes") {
            None => DISK_BYTES_DEFAULT,
            Some(value) => bytes(value).ok_or_else(|| HardwareError::DriverInfo {
                key: "disk_bytes",
                value: value.to_string(),
                reason: "is not a number of bytes greater than 0 and a multiple of 512",
            })?,
        };
        Ok(Machine {
            directory,
            disk_bytes,
            mac_addresses,
            caller: "nobody".to_owned(),
            fake: self.clone(),
        })
    }
}

/// Poll interval for the machine's lock.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The file that makes a machine's system ignore a request to shut down.
const IGNORES_BUTTON: &str = "ignores_button";

/// Accepts a number or a numeric string, which command lines produce.
fn bytes(value: &Value) -> Option<u64> {
    let bytes = value.as_u64().or_else(|| value.as_str().and_then(|text| text.parse().ok()))?;
    (bytes > 0 && bytes.is_multiple_of(512)).then_some(bytes)
}

impl Machine {
    /// Attributes requests to a conductor and its claim's epoch. `orders.log` records both for each
    /// request, which shows whether a stale claim had any effect.
    #[must_use]
    pub fn on_behalf_of(self, conductor: &str, epoch: u64) -> Self {
        Self { caller: format!("epoch {epoch} conductor {conductor}"), ..self }
    }

    /// Creates the machine on first use: powered off, with an empty disk.
    fn is_switched_on(&self) -> Result<bool, HardwareError> {
        self.assemble()?;
        Ok(self.read("power")?.trim() == "on")
    }

    fn choose_boot_device(&self, device: BootDevice) -> Result<(), HardwareError> {
        self.assemble()?;
        self.record("orders.log", &format!("{}: boot device {device:?}", self.caller))?;
        self.write("config_drive", "")?;
        self.write("cd", "")?;
        self.write(
            "boot_device",
            match device {
                BootDevice::Ramdisk => "ramdisk",
                BootDevice::Network { .. } => {
                    let operation = "boot over the network";
                    return Err(HardwareError::NotSupported { driver: "fake", operation });
                }
                BootDevice::Disk => "disk",
                BootDevice::Setup => "setup",
            },
        )
    }

    /// Records the ISO to boot, without fetching it.
    fn choose_boot_iso(&self, iso: &str, config_drive: Option<&str>) -> Result<(), HardwareError> {
        self.assemble()?;
        self.record("orders.log", &format!("{}: boot ISO {iso}", self.caller))?;
        self.write("config_drive", config_drive.unwrap_or_default())?;
        self.write("boot_device", &format!("iso {iso}"))
    }

    /// Handles a request that only updates one of the machine's files.
    fn keep(&self, name: &str, value: &str) -> Result<(), HardwareError> {
        self.assemble()?;
        self.record("orders.log", &format!("{}: {name} {value}", self.caller))?;
        self.write(name, value)
    }

    async fn switch_on(&self) -> Result<(), HardwareError> {
        let _order = self.lock_bmc().await?;
        if self.is_switched_on()? {
            return Ok(());
        }
        self.record("orders.log", &format!("{}: power on", self.caller))?;
        // A power cycle ends all processes and clears the memory.
        self.fake.runner.stop(&self.agent_boot()).await?;
        let boot = self.agent_boot();
        let memory = &boot.state_dir;
        if memory.exists() {
            fs::remove_dir_all(memory).map_err(io("clear", memory))?;
        }
        fs::create_dir_all(memory).map_err(io("make", memory))?;
        self.start_firmware()?;
        let device = self.read("boot_device")?;
        match (device.trim(), device.trim().strip_prefix("iso ")) {
            ("setup", _) => {
                self.boot_from(|| Ok("in the menus of its firmware".to_owned()))?;
                self.write("boot_device", "disk")?;
            }
            ("ramdisk", _) => {
                self.write("power", "booting")?;
                self.fake.runner.start(&self.directory, boot)?;
            }
            (_, Some(iso)) => self.boot_from(|| Ok(format!("booted from {iso}")))?,
            (_, None) => self.boot_from(|| {
                let boots = self.has_boot_record()?;
                Ok(if boots { "booted from disk" } else { "no bootable device" }.to_owned())
            })?,
        }
        self.write("power", "on")
    }

    /// Serializes requests, as a BMC does: a caller that stalls in the middle of one must not
    /// resume after later requests. Hold the returned lock until the request is done.
    async fn lock_bmc(&self) -> Result<fs::File, HardwareError> {
        fs::create_dir_all(&self.directory).map_err(io("make", &self.directory))?;
        let path = self.directory.join("bmc.lock");
        let file = fs::File::create(&path).map_err(io("make", &path))?;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(fs::TryLockError::WouldBlock) => tokio::time::sleep(LOCK_POLL_INTERVAL).await,
                Err(fs::TryLockError::Error(error)) => return Err(io("lock", &path)(error)),
            }
        }
    }

    /// Boots a system other than the agent, once per power-on. If a caller dies midway, its
    /// successor still sees the machine as off and retries.
    fn boot_from(
        &self,
        boot: impl FnOnce() -> Result<String, HardwareError>,
    ) -> Result<(), HardwareError> {
        let path = self.directory.join("console.log");
        let said_bytes = fs::metadata(&path).map_or(0, |console| console.len());
        let power = self.read("power")?;
        let began_at = power.trim().strip_prefix("booting at ").and_then(|at| at.parse().ok());
        if began_at.is_some_and(|began_at: u64| said_bytes > began_at) {
            return Ok(());
        }
        self.write("power", &format!("booting at {said_bytes}"))?;
        self.record("console.log", &boot()?)
    }

    async fn switch_off(&self) -> Result<(), HardwareError> {
        let _order = self.lock_bmc().await?;
        self.assemble()?;
        if self.read("power")?.trim() == "off" {
            return Ok(());
        }
        self.record("orders.log", &format!("{}: power off", self.caller))?;
        self.fake.runner.stop(&self.agent_boot()).await?;
        self.write("power", "off")
    }

    /// Shuts down immediately, unless the system ignores that. Returns whether the machine is off.
    async fn press_button(&self) -> Result<bool, HardwareError> {
        if !self.is_switched_on()? || !self.directory.join(IGNORES_BUTTON).exists() {
            return self.switch_off().await.map(|()| true);
        }
        self.record("orders.log", &format!("{}: soft off", self.caller)).map(|()| false)
    }

    fn interrupt(&self) -> Result<(), HardwareError> {
        if !self.is_switched_on()? {
            return Err(HardwareError::NotSupported {
                driver: "fake",
                operation: "interrupt a machine that is off",
            });
        }
        self.record("orders.log", &format!("{}: NMI", self.caller))?;
        self.record("console.log", "NMI")
    }

    /// The path of the disk image.
    #[must_use]
    pub fn disk(&self) -> PathBuf {
        self.directory.join("disk.img")
    }

    fn agent_boot(&self) -> AgentBoot {
        AgentBoot {
            api_urls: self.fake.api_urls.clone(),
            ca_file: self.fake.ca_file.clone(),
            mac_addresses: self.mac_addresses.clone(),
            disk: self.disk(),
            state_dir: self.directory.join("memory"),
            steps_dir: self.fake.steps_dir.clone(),
        }
    }

    fn assemble(&self) -> Result<(), HardwareError> {
        let disk = self.disk();
        if !disk.exists() {
            fs::create_dir_all(&self.directory).map_err(io("make", &self.directory))?;
            let file = fs::File::create(&disk).map_err(io("make", &disk))?;
            file.set_len(self.disk_bytes).map_err(io("size", &disk))?;
        }
        for (name, value) in [("power", "off"), ("boot_device", "disk")] {
            if !self.directory.join(name).exists() {
                self.write(name, value)?;
            }
        }
        Ok(())
    }

    /// Whether a BIOS would boot the disk: the signature at the end of its first sector.
    fn has_boot_record(&self) -> Result<bool, HardwareError> {
        use std::os::unix::fs::FileExt;
        let disk = self.disk();
        let mut signature = [0; 2];
        fs::File::open(&disk)
            .and_then(|file| file.read_exact_at(&mut signature, 510))
            .map_err(io("read", &disk))?;
        Ok(signature == [0x55, 0xaa])
    }

    /// Appends a line to one of the machine's logs.
    fn record(&self, name: &str, line: &str) -> Result<(), HardwareError> {
        let path = self.directory.join(name);
        fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(&path)
            // One write, so that a killed process leaves no partial line.
            .and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()))
            .map_err(io("write", &path))
    }

    fn read(&self, name: &str) -> Result<String, HardwareError> {
        let path = self.directory.join(name);
        fs::read_to_string(&path).map_err(io("read", &path))
    }

    /// Replaces the file atomically, so that another conductor never reads a partial value.
    fn write(&self, name: &str, value: &str) -> Result<(), HardwareError> {
        let path = self.directory.join(name);
        if fs::read(&path).is_ok_and(|held| held == value.as_bytes()) {
            return Ok(());
        }
        let next = self.directory.join(format!(".{name}.next"));
        // A rename over the old file would make ext4 write the new one to disk at once.
        let replace = |()| match renameat_with(CWD, &next, CWD, &path, RenameFlags::EXCHANGE) {
            Ok(()) => fs::remove_file(&next),
            Err(_) => fs::rename(&next, &path),
        };
        fs::write(&next, value).and_then(replace).map_err(io("write", &path))
    }
}

impl Bmc for Machine {
    fn is_on(&self) -> BoxFuture<'_, Result<bool, HardwareError>> {
        async { self.is_switched_on() }.boxed()
    }

    fn set_boot_device<'a>(
        &'a self,
        device: BootDevice,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            entitled().await;
            self.choose_boot_device(device)
        }
        .boxed()
    }

    fn set_boot_iso<'a>(
        &'a self,
        iso: &'a str,
        config_drive: Option<&'a str>,
        _lasting: bool,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            entitled().await;
            self.choose_boot_iso(iso, config_drive)
        }
        .boxed()
    }

    fn set_virtual_media<'a>(
        &'a self,
        image: Option<&'a str>,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            entitled().await;
            self.keep("cd", image.unwrap_or_default())
        }
        .boxed()
    }

    fn set_indicator<'a>(
        &'a self,
        indicator: Indicator,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            entitled().await;
            self.keep("indicator", &format!("{indicator:?}"))
        }
        .boxed()
    }

    fn power_on<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            entitled().await;
            self.switch_on().await
        }
        .boxed()
    }

    fn power_off<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            entitled().await;
            self.switch_off().await
        }
        .boxed()
    }

    fn shut_down<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            entitled().await;
            if self.press_button().await? {
                return Ok(());
            }
            let source = std::io::Error::other("the running system ignores the power button");
            let path = self.directory.join(IGNORES_BUTTON);
            Err(HardwareError::Io { action: "shut down by", path, source })
        }
        .boxed()
    }

    fn reset<'a>(
        &'a self,
        _gracefully: bool,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            self.power_off(entitled).await?;
            self.power_on(entitled).await
        }
        .boxed()
    }

    fn inject_nmi<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            entitled().await;
            self.interrupt()
        }
        .boxed()
    }

    fn system_info(&self) -> BoxFuture<'_, Result<SystemInfo, HardwareError>> {
        async { self.read_system_info() }.boxed()
    }

    fn set_boot_mode<'a>(
        &'a self,
        mode: BootMode,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            entitled().await;
            self.keep(firmware::BOOT_MODE_FILE, &format!("{mode:?}"))
        }
        .boxed()
    }

    fn firmware(&self) -> BoxFuture<'_, Result<Firmware, HardwareError>> {
        async { self.read_firmware() }.boxed()
    }

    fn change_firmware<'a>(
        &'a self,
        change: FirmwareChange<'a>,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            entitled().await;
            self.keep_change(change)
        }
        .boxed()
    }

    fn update_firmware<'a>(
        &'a self,
        component: &'a str,
        url: &'a str,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<crate::Update, HardwareError>> {
        async move {
            entitled().await;
            self.keep_update(component, url).map(|()| crate::Update::Started(None))
        }
        .boxed()
    }

    fn request_shutdown<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            entitled().await;
            self.press_button().await.map(drop)
        }
        .boxed()
    }

    fn serial_console(
        &self,
        _take_over: bool,
    ) -> BoxFuture<'_, Result<SerialConsole, HardwareError>> {
        async { self.open_console() }.boxed()
    }
}

fn io(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> HardwareError {
    let path = path.to_owned();
    move |source| HardwareError::Io { action, path, source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::unclaimed;

    fn machine(directory: &Path) -> Machine {
        let fake = Fake {
            machines_dir: directory.to_owned(),
            runner: AgentRunner::Program("/bin/sleep".into()),
            api_urls: vec!["60".to_owned()],
            ca_file: None,
            steps_dir: None,
        };
        let info = Map::from_iter([("disk_bytes".to_owned(), Value::from(1024 * 1024))]);
        fake.machine("m1", &info, Vec::new()).unwrap()
    }

    #[tokio::test]
    async fn stores_power_and_boot_device_idempotently() {
        let home = tempfile::tempdir().unwrap();
        let machine = machine(home.path());
        assert!(!machine.is_on().await.unwrap());
        machine.set_boot_device(BootDevice::Disk, &unclaimed).await.unwrap();
        for _ in 0..2 {
            machine.power_on(&unclaimed).await.unwrap();
            assert!(machine.is_on().await.unwrap());
        }
        let console = fs::read_to_string(home.path().join("m1/console.log")).unwrap();
        assert_eq!(console, "no bootable device\n");
        for _ in 0..2 {
            machine.power_off(&unclaimed).await.unwrap();
            assert!(!machine.is_on().await.unwrap());
        }
        assert_eq!(fs::metadata(machine.disk()).unwrap().len(), 1024 * 1024);
    }

    #[test]
    fn invalid_driver_info_names_key_and_value() {
        let home = tempfile::tempdir().unwrap();
        let fake = machine(home.path()).fake;
        for (key, value) in [("disk_bytes", "ten"), ("disk_bytes", "513"), ("directory", "here")] {
            let info = Map::from_iter([(key.to_owned(), Value::from(value))]);
            let error = fake.machine("m1", &info, Vec::new()).unwrap_err().to_string();
            assert!(
                error.starts_with(&format!("driver_info.{key} `\"{value}\"` is not")),
                "{error}"
            );
        }
    }
}
