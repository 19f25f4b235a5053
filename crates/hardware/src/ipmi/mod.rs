//! Hardware type `ipmi`: machines driven over IPMI 2.0 (RMCP+) by the program `ipmitool`, as Ironic
//! does it. The deploy ramdisk comes from the network: IPMI has no virtual media.

mod boot;
mod bridging;
mod console;
pub(crate) mod health;
pub(crate) mod tool;

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::{Map, Value};
use tool::Tool;

use crate::bmc::Outcome;
use crate::driver_info::{number, required, text, wrong};
use crate::health::printable;
use crate::poll::{POWER_LIMIT, paced};
use crate::profile::Profile;
use crate::{
    Bmc, BootDevice, BootMode, FenceCheck, Firmware, FirmwareChange, HardwareError, HealthReport,
    Indicator, SerialConsole, Summary, SystemInfo,
};

/// Port of RMCP+.
const PORT_DEFAULT: u64 = 623;

/// HMAC-SHA256 and AES-CBC-128, which every BMC of the last ten years has. Without a suite
/// `ipmitool` asks for the BMC's list first, and waits long where there is none.
const CIPHER_SUITE_DEFAULT: u64 = 17;

/// Highest number of a cipher suite (IPMI 2.0, table 22-20).
const CIPHER_SUITE_MAX: u64 = 17;

/// Pauses between reads of the power state. Each read opens a session, and old BMCs fail if those
/// come quickly.
const POLL_PAUSES: RangeInclusive<Duration> = Duration::from_secs(2)..=Duration::from_secs(5);

/// The values of `ipmitool -L`.
const PRIV_LEVELS: [&str; 4] = ["ADMINISTRATOR", "OPERATOR", "USER", "CALLBACK"];

/// The hardware type.
#[derive(Debug, Clone)]
pub struct Ipmi {
    /// The name or path of `ipmitool`.
    pub program: PathBuf,
}

impl Default for Ipmi {
    /// Finds `ipmitool` in `PATH`.
    fn default() -> Self {
        Self { program: PathBuf::from("ipmitool") }
    }
}

/// A machine behind a BMC that speaks IPMI.
#[derive(Debug)]
pub struct Machine {
    forced_persistence: Option<bool>,
    tool: Tool,
    /// See [`Machine::with_boot_mode`].
    boot_mode: Option<BootMode>,
    /// `bmc_profile`.
    profile: Option<&'static Profile>,
}

impl Ipmi {
    /// The machine that a node's `driver_info` names, by Ironic's keys: `ipmi_address`,
    /// `ipmi_port`, `ipmi_username`, `ipmi_password`, `ipmi_cipher_suite`, `ipmi_priv_level`, and
    /// `ipmi_bridging` with its addresses and channels.
    ///
    /// # Errors
    /// [`HardwareError::DriverInfo`] and [`HardwareError::DriverInfoMissing`].
    pub fn machine(&self, driver_info: &Map<String, Value>) -> Result<Machine, HardwareError> {
        let level = text(driver_info, "ipmi_priv_level")?.unwrap_or(PRIV_LEVELS[0]);
        if !PRIV_LEVELS.contains(&level) {
            let reason = "is not one of ADMINISTRATOR, OPERATOR, USER and CALLBACK";
            return Err(wrong("ipmi_priv_level", &level.into(), reason));
        }
        let cipher_suite = number(driver_info, "ipmi_cipher_suite", CIPHER_SUITE_MAX)?;
        let is_legacy =
            match driver_info.get("ipmi_protocol_version").filter(|version| !version.is_null()) {
                Some(version) if *version == "1.5" || *version == 1.5 => true,
                Some(version) if *version != "2.0" && version.as_f64() != Some(2.0) => {
                    return Err(wrong("ipmi_protocol_version", version, "is neither 1.5 nor 2.0"));
                }
                Some(_) | None => false,
            };
        Ok(Machine {
            forced_persistence: crate::driver_info::forced_persistence(driver_info),
            tool: Tool {
                program: self.program.clone(),
                address: required(driver_info, "ipmi_address")?.to_owned(),
                port: number(driver_info, "ipmi_port", u16::MAX.into())?.unwrap_or(PORT_DEFAULT),
                username: text(driver_info, "ipmi_username")?.unwrap_or_default().to_owned(),
                password: text(driver_info, "ipmi_password")?.unwrap_or_default().to_owned(),
                is_legacy,
                kg_key: text(driver_info, "ipmi_hex_kg_key")?
                    .map(kg_key)
                    .transpose()?
                    .filter(|key| !key.is_empty()),
                cipher_suite: cipher_suite.unwrap_or(CIPHER_SUITE_DEFAULT),
                has_fallback: cipher_suite.is_none(),
                uses_fallback: std::sync::Arc::default(),
                priv_level: level.to_owned(),
                bridging: bridging::options(driver_info)?,
                scope: crate::Scope::default(),
            },
            boot_mode: None,
            profile: Profile::configured(driver_info)?,
        })
    }
}

/// The key is passed in the environment, which cannot hold a zero byte. Those at the end are only
/// padding.
fn kg_key(digits: &str) -> Result<Vec<u8>, HardwareError> {
    let refuse = |reason| wrong("ipmi_hex_kg_key", &digits.into(), reason);
    let mut key = hex::decode(digits.trim_start_matches("0x"))
        .map_err(|_| refuse("is not an even number of hexadecimal digits"))?;
    while key.pop_if(|byte| *byte == 0).is_some() {}
    if key.len() > 20 || key.contains(&0) {
        return Err(refuse(
            "has more than 20 bytes, or a zero byte before its end; set another key in the BMC",
        ));
    }
    Ok(key)
}

/// The value of a `name : value` line.
pub(crate) fn field<'a>(output: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = output.lines().filter_map(|line| line.split_once(':'));
    fields.find(|(key, _)| key.trim() == name).map(|(_, value)| value.trim())
}

impl Machine {
    /// Sends `chassis power WORD`, and waits until the power state equals `on`.
    async fn switch(
        &self,
        word: &str,
        on: bool,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        if self.power().await? == on {
            return Ok(());
        }
        let order = ["chassis", "power", word];
        entitled().await;
        self.tool.run(&order).await?;
        let reached = paced(POWER_LIMIT, POLL_PAUSES, || async {
            Ok((self.power().await? == on).then_some(()))
        })
        .await?;
        reached.ok_or_else(|| {
            let limit = POWER_LIMIT.as_secs();
            let answer = format!("accepted, but {limit} s later the power state is unchanged");
            self.tool.failed(&order, answer, true)
        })
    }

    /// Chassis Control, "pulse diagnostic interrupt" (IPMI 2.0, 28.3).
    async fn pulse(&self, entitled: FenceCheck<'_>) -> Result<(), HardwareError> {
        let order = ["chassis", "power", "diag"];
        if !self.power().await? {
            let answer = "the machine is off; an NMI requires it to be on".to_owned();
            return Err(self.tool.failed(&order, answer, false));
        }
        entitled().await;
        self.tool.run(&order).await.map(drop)
    }

    /// Chassis Identify (IPMI 2.0, 28.5), with an indefinite or a zero interval.
    async fn identify(
        &self,
        indicator: Indicator,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        let interval = if indicator == Indicator::Off { "0" } else { "force" };
        entitled().await;
        self.tool.run(&["chassis", "identify", interval]).await.map(drop)
    }

    async fn power(&self) -> Result<bool, HardwareError> {
        let question = ["chassis", "power", "status"];
        let said = self.tool.run(&question).await?;
        match said.trim() {
            "Chassis Power is on" => Ok(true),
            "Chassis Power is off" => Ok(false),
            other => Err(self.tool.failed(&question, format!("`{other}`"), true)),
        }
    }

    /// IPMI reports only the BMC's own firmware version (IPMI 2.0, 20.1).
    async fn read_firmware(&self) -> Result<Firmware, HardwareError> {
        let said = self.tool.run(&["mc", "info"]).await?;
        let version = field(&said, "Firmware Revision");
        let components = version.map(|version| crate::Component::new("BMC", version));
        Ok(Firmware { components: components.into_iter().collect(), ..Firmware::default() })
    }

    /// The vendor profile that the node names, or else the one of the BMC's manufacturer.
    async fn profile(&self) -> Result<&'static Profile, HardwareError> {
        if let Some(profile) = self.profile {
            return Ok(profile);
        }
        let output = match self.tool.run(&["mc", "info"]).await {
            Err(error) if !error.is_retryable() => String::new(),
            output => output?,
        };
        Ok(Profile::of_ipmi(
            field(&output, "Manufacturer ID")
                .and_then(|number| number.parse().ok())
                .unwrap_or_default(),
        ))
    }

    async fn read_summary(&self) -> Summary {
        let fru = self.tool.run(&["fru", "print", "0"]).await.unwrap_or_default();
        let either = |one, other| {
            printable(field(&fru, one).or_else(|| field(&fru, other)).unwrap_or_default())
        };
        Summary {
            vendor: either("Product Manufacturer", "Board Mfg"),
            product: either("Product Name", "Board Product"),
            ..Summary::default()
        }
    }

    /// Get System GUID (IPMI 2.0, 22.14) and the FRU's serial numbers. BMCs need not have either.
    async fn read_system_info(&self) -> Result<SystemInfo, HardwareError> {
        let boot_mode = self.reported_mode().await?;
        let guid = self.tool.run(&["raw", "0x06", "0x37"]).await.unwrap_or_default();
        let uuid: String = guid.split_whitespace().collect();
        let fru = self.tool.run(&["fru", "print", "0"]).await.unwrap_or_default();
        let fields = fru.lines().filter_map(|line| line.split_once(':'));
        // Not the chassis's, which its machines share.
        let serials =
            fields.filter(|(name, _)| ["Board Serial", "Product Serial"].contains(&name.trim()));
        Ok(SystemInfo {
            uuid: if uuid.len() == 32 { uuid } else { String::new() },
            serials: serials.map(|(_, serial)| serial.trim().to_owned()).collect(),
            boot_mode,
            secure_boot: None,
            is_os_running: None,
        })
    }
}

impl Bmc for Machine {
    fn is_on(&self) -> BoxFuture<'_, Result<bool, HardwareError>> {
        self.power().boxed()
    }

    fn set_boot_device<'a>(
        &'a self,
        device: BootDevice,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.boot_from(device, false, entitled).boxed()
    }

    fn boot_installed_system<'a>(&'a self, entitled: FenceCheck<'a>) -> Outcome<'a, ()> {
        self.boot_from(BootDevice::Disk, true, entitled).boxed()
    }

    fn summary(&self) -> Outcome<'_, Summary> {
        self.read_summary().map(Ok).boxed()
    }

    fn health(&self) -> Outcome<'_, HealthReport> {
        async {
            // Negotiates the cipher suite, and detects a wrong password.
            self.power().await?;
            health::read(&self.tool).await
        }
        .boxed()
    }

    fn set_boot_iso<'a>(
        &'a self,
        _iso: &'a str,
        _config_drive: Option<&'a str>,
        _lasting: bool,
        _entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        let operation = "boot from an ISO: IPMI has no virtual media";
        std::future::ready(Err(HardwareError::NotSupported { driver: "ipmi", operation })).boxed()
    }

    fn set_virtual_media<'a>(
        &'a self,
        image: Option<&'a str>,
        _entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        let operation = "attach an image: IPMI has no virtual media";
        let refused = HardwareError::NotSupported { driver: "ipmi", operation };
        std::future::ready(if image.is_some() { Err(refused) } else { Ok(()) }).boxed()
    }

    fn set_indicator<'a>(
        &'a self,
        indicator: Indicator,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.identify(indicator, entitled).boxed()
    }

    fn power_on<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.switch("on", true, entitled).boxed()
    }

    fn power_off<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.switch("off", false, entitled).boxed()
    }

    fn enter(&mut self, scope: crate::Scope) {
        self.tool.scope = scope;
    }

    fn force_off<'a>(&'a self, entitled: FenceCheck<'a>) -> Outcome<'a, ()> {
        async move {
            if self.power().await? {
                return self.switch("off", false, entitled).await;
            }
            entitled().await;
            match self.tool.run(&["chassis", "power", "off"]).await {
                Ok(_) => tokio::time::sleep(crate::poll::FORCE_OFF_DELAY).await,
                // A BMC whose machine is really off may refuse, but it must still respond.
                Err(_) => drop(self.power().await?),
            }
            Ok(())
        }
        .boxed()
    }

    fn shut_down<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.switch("soft", false, entitled).boxed()
    }

    fn request_shutdown<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            if self.power().await? {
                entitled().await;
                self.tool.run(&["chassis", "power", "soft"]).await?;
            }
            Ok(())
        }
        .boxed()
    }

    fn reset<'a>(
        &'a self,
        gracefully: bool,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            if gracefully {
                return Err(HardwareError::NotSupported {
                    driver: "ipmi",
                    operation: "reboot gracefully without powering off",
                });
            }
            entitled().await;
            self.tool.run(&["chassis", "power", "reset"]).await.map(drop)
        }
        .boxed()
    }

    fn inject_nmi<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.pulse(entitled).boxed()
    }

    fn system_info(&self) -> BoxFuture<'_, Result<SystemInfo, HardwareError>> {
        self.read_system_info().boxed()
    }

    fn set_boot_mode<'a>(
        &'a self,
        mode: BootMode,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.change_mode(mode, entitled).boxed()
    }

    fn firmware(&self) -> BoxFuture<'_, Result<Firmware, HardwareError>> {
        self.read_firmware().boxed()
    }

    fn change_firmware<'a>(
        &'a self,
        _change: FirmwareChange<'a>,
        _entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        let operation = "change firmware or its settings: IPMI has no command for it";
        std::future::ready(Err(HardwareError::NotSupported { driver: "ipmi", operation })).boxed()
    }

    fn serial_console(
        &self,
        take_over: bool,
    ) -> BoxFuture<'_, Result<SerialConsole, HardwareError>> {
        async move {
            if self.tool.has_fallback {
                // Finds the cipher suite.
                self.power().await?;
            }
            if take_over {
                self.tool.free_console().await?;
            }
            self.tool.open_console().await
        }
        .boxed()
    }
}
