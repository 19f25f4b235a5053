//! Detects which operations a BMC offers, with read-only requests.

use bessemer_runtime::tls::Fingerprint;
use reqwest::Method;
use reqwest::tls::TlsInfo;

use super::action::Action;
use super::boot::{self, Source};
use super::drive::Medium;
use super::resource::Resource;
use super::service::unanswered;
use super::{Machine, ami, dell, firmware, health, inventory, power, transcript, update};
use crate::profile::Profile;
use crate::{BootDevice, HardwareError, Interface, NetworkProtocol, Summary};

/// A BMC's identity and capabilities.
#[derive(Debug, Clone)]
pub struct Probe {
    /// The path of the system.
    pub system: String,
    /// The kind of machine.
    pub summary: Summary,
    /// The BMC's model and firmware version.
    pub bmc: String,
    /// The name of the vendor profile that applies.
    pub profile: &'static str,
    /// Each operation, with a remark if it is offered, or the reason why it is not.
    pub operations: Vec<(&'static str, Finding)>,
}

/// See [`Probe::operations`].
pub type Finding = Result<String, String>;

fn finding(result: Result<String, HardwareError>) -> Finding {
    result.map_err(|error| match error {
        HardwareError::Bmc { answer, .. } => answer,
        other => other.to_string(),
    })
}

impl Machine {
    /// The BMC's scheme, host and port.
    #[must_use]
    pub const fn origin(&self) -> &reqwest::Url {
        &self.service.origin
    }

    /// The fingerprint of the BMC's certificate; `None` for plain HTTP, or unless
    /// `redfish_verify_ca` is false. No login is sent.
    ///
    /// # Errors
    /// [`HardwareError::Bmc`] when there is no connection.
    pub async fn fingerprint(&self) -> Result<Option<Fingerprint>, HardwareError> {
        let service = &self.service;
        let request = service.request(&Method::GET, &service.root_path);
        let recorded = transcript::Pending::begin(&Method::GET, &service.root_path, None, "");
        let response =
            service.http.get(format!("{}{}", service.address(), service.root_path)).send().await;
        let response = response.map_err(|error| unanswered(&request, error));
        recorded.into_iter().for_each(|it| it.finish_unread(response.as_ref()));
        Ok(response?
            .extensions()
            .get::<TlsInfo>()
            .and_then(TlsInfo::peer_certificate)
            .map(Fingerprint::of))
    }

    /// The identity and the network interfaces. Unlike an inventory, they can be read when the
    /// storage resources cannot.
    ///
    /// # Errors
    /// [`HardwareError::Bmc`] when the system or its interfaces cannot be read.
    pub async fn identity_and_interfaces(
        &self,
    ) -> Result<(crate::SystemInfo, Vec<Interface>), HardwareError> {
        let system = self.system().await?;
        Ok((super::system::identity(&system), inventory::interfaces(&self.service, &system).await?))
    }

    /// Reads what the BMC offers. Nothing is changed, so an operation may still fail when it is
    /// tried.
    ///
    /// # Errors
    /// [`HardwareError::Bmc`] when the system cannot be read.
    pub async fn probe(&self) -> Result<Probe, HardwareError> {
        let (service, system) = (&self.service, self.system().await?);
        let (profile, manager) = (self.profile(&system).await?, service.manager(&system).await?);
        let boots = |device: BootDevice| finding(boot::probe(&system, profile, device.into()));
        let network = |protocol| boots(BootDevice::Network { protocol, lasting: false });
        let iso = finding(self.probe_iso(&system, manager.as_ref(), profile).await);
        let secure_boot = firmware::secure_boot(service, &system)
            .await
            .and_then(|state| system.required("/SecureBoot", state, false));
        let operations = vec![
            ("power", finding(self.probe_power(&system).await)),
            ("PXE", network(NetworkProtocol::Pxe)),
            ("HTTP boot", network(NetworkProtocol::UefiHttp)),
            ("ISO", iso.clone()),
            (
                "config drive",
                if iso.is_ok() { finding(self.probe_config_drive(&system).await) } else { iso },
            ),
            ("disk", boots(BootDevice::Disk)),
            (
                "Secure Boot",
                finding(
                    secure_boot
                        .map(|enabled| if enabled { "enabled" } else { "disabled" }.to_owned()),
                ),
            ),
            ("inspection", finding(self.probe_inventory(&system).await)),
            ("sensors", finding(self.probe_sensors(&system).await)),
            ("BIOS settings", finding(self.probe_bios(&system).await)),
            ("firmware update", finding(self.probe_update().await)),
            ("RAID", finding(self.probe_raid(&system).await)),
            (
                "console",
                finding(
                    self.console_protocols(&system).await.and_then(|ways| ways.describe(&system)),
                ),
            ),
        ];
        let bmc =
            manager.map(|it| format!("{} {}", it.label("/Model"), it.label("/FirmwareVersion")));
        Ok(Probe {
            summary: inventory::summary(service, &system).await?,
            system: system.path,
            bmc: bmc.unwrap_or_default().trim().to_owned(),
            profile: profile.name,
            operations,
        })
    }

    async fn probe_power(&self, system: &Resource) -> Result<String, HardwareError> {
        for way in [power::SWITCH_ON, power::SWITCH_OFF] {
            power::choose(&self.service, system, way.resets).await?;
        }
        Ok(power::state(system)?.to_ascii_lowercase())
    }

    async fn probe_iso(
        &self,
        system: &Resource,
        manager: Option<&Resource>,
        profile: &Profile,
    ) -> Result<String, HardwareError> {
        let mut remarks = Vec::new();
        if self.drives(system).await?.is_empty() {
            if manager.and_then(ami::remote_media_switch).is_none() {
                return Err(self.why_no_drive(system).await);
            }
            remarks.push("remote media will be enabled at first use");
        }
        if let Some(manager) = manager.filter(|_| profile.boots_cd_by_dell_import) {
            Action::required(manager, dell::IMPORT)?;
            remarks.push("by Dell's configuration import");
        } else if !boot::choose(system, profile, Source::cd(true))?.1.contains(&"Continuous") {
            remarks.push("one boot at a time, so reboot through Bessemer");
        }
        remarks.extend(
            profile
                .needs_https_media
                .then_some("by HTTPS only: add [http.https] to the conductor's configuration"),
        );
        Ok(remarks.join("; "))
    }

    async fn probe_config_drive(&self, system: &Resource) -> Result<String, HardwareError> {
        match self.drives(system).await?.as_slice() {
            [] => Ok("if the BMC has two drives once remote media is enabled".to_owned()),
            [_] => Err(system.request.failed("the BMC has only one virtual drive", false)),
            drives if drives.iter().any(|drive| drive.takes(Medium::UsbStick)) => Ok(String::new()),
            _ => Ok("as a second CD".to_owned()),
        }
    }

    async fn probe_inventory(&self, system: &Resource) -> Result<String, HardwareError> {
        let found = inventory::read(&self.service, system, self.profile(system).await?).await?;
        let (interfaces, disks, gib) =
            (found.interfaces.len(), found.disks.len(), found.memory_bytes >> 30);
        Ok(format!(
            "MAC addresses: {interfaces}, disks: {disks}, logical processors: {}, memory: {gib} GiB",
            found.cpu_count
        ))
    }

    async fn probe_sensors(&self, system: &Resource) -> Result<String, HardwareError> {
        let count =
            health::with_details(&self.service, system, Default::default()).await?.sensors.len();
        if count == 0 {
            Err(system.request.failed("the BMC reports no sensor", false))
        } else {
            Ok(format!("{count} sensors"))
        }
    }

    async fn probe_bios(&self, system: &Resource) -> Result<String, HardwareError> {
        let bios = self.service.required(system, "/Bios").await?;
        let count = bios.body["Attributes"]
            .as_object()
            // Cray describes each setting by an object, in a format of its own.
            .map(|settings| settings.values().filter(|it| !it.is_object()).count())
            .filter(|count| *count > 0);
        Ok(format!("{} settings", bios.required("/Attributes", count, false)?))
    }

    async fn probe_update(&self) -> Result<String, HardwareError> {
        let methods = update::Methods::read(&self.service).await?;
        let fetches = |protocol: &&str| {
            methods.fetch.as_ref().is_some_and(|action| action.allows("TransferProtocol", protocol))
        };
        let mut ways: Vec<_> = ["HTTP", "HTTPS"].into_iter().filter(fetches).collect();
        ways.extend(methods.upload.as_ref().map(|_| "upload"));
        if ways.is_empty() {
            let request = self.service.request(&Method::GET, &self.service.root_path);
            return Err(
                request.failed("the BMC takes firmware neither by HTTP nor by upload", false)
            );
        }
        Ok(format!("by {}", ways.join(", ")))
    }

    async fn probe_raid(&self, system: &Resource) -> Result<String, HardwareError> {
        let (mut controllers, _) = self.raid().await?.controllers().await?;
        controllers.retain(|controller| !controller.is_fixed && !controller.is_read_only);
        if controllers.is_empty() {
            return Err(system.request.failed(
                "no controller takes new volumes, or it has a fixed mirror; use software RAID",
                false,
            ));
        }
        let described =
            controllers.iter().map(|it| format!("`{}` with {} drives", it.id, it.drives.len()));
        Ok(described.collect::<Vec<_>>().join(", "))
    }
}
