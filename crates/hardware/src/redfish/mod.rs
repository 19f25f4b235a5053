//! Hardware type `redfish`: machines whose BMC serves Redfish (DMTF DSP0266, schemas DSP8010). The
//! deploy ramdisk is an ISO in a virtual CD drive that the BMC fetches over HTTP.

mod access;
mod action;
mod ami;
mod answer;
mod boot;
mod broken;
mod clients;
mod collection;
mod console;
mod dell;
mod drive;
mod encoding;
mod firmware;
mod flash;
mod health;
mod history;
mod huawei;
mod indicator;
mod inventory;
mod json;
mod layout;
mod manager;
mod media;
mod memory;
mod power;
mod probe;
mod readings;
mod record;
mod recovery;
mod registry;
mod resource;
mod restore;
mod reuse;
mod service;
mod session;
mod storage;
mod system;
mod task;
pub mod transcript;
mod trust;
mod update;
mod volumes;

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::{Map, Value};

use self::broken::Broken;
use crate::bmc::Outcome;
use crate::driver_info::{forced_persistence, text};
use crate::ipmi::Ipmi;
use crate::profile::Profile;
use crate::{
    Bmc, BootDevice, BootMode, Disk, FenceCheck, Firmware, FirmwareChange, FirmwareFile,
    HardwareError, HealthReport, Indicator, Inventory, SerialConsole, StagedTask, Subscriptions,
    Summary, SystemInfo, Update, Upkeep, Volume, WantedVolume, ssh,
};
use access::Access;
pub use answer::LOGIN_KEYS;
use clients::Clients;
pub use clients::Timeouts;
use media::{MediaServer, Mirror, Next};
use memory::Memories;
pub use probe::{Finding, Probe};
pub(crate) use readings::Readings;
pub use restore::SavedState;
use service::Service;
use session::Sessions;

/// The hardware type, with the connections and sessions that its machines share.
#[derive(Clone, Default)]
pub struct Redfish {
    /// The default for nodes without a `deploy_iso`.
    deploy_iso: Option<String>,
    /// The driver for serial consoles.
    ipmi: Ipmi,
    mirror: Option<Mirror>,
    media_server: Option<MediaServer>,
    timeouts: Timeouts,
    clients: Clients,
    sessions: Sessions,
    memories: Memories,
}

impl std::fmt::Debug for Redfish {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Redfish").finish_non_exhaustive()
    }
}

/// A machine behind a BMC that serves Redfish.
pub struct Machine {
    service: Service,
    /// `redfish_system_id`.
    system_path: Option<String>,
    /// See [`Self::with_chosen_system`].
    chosen_system: Option<String>,
    /// The URL's query may contain a credential.
    deploy_iso: Option<String>,
    ipmi: Ipmi,
    /// The `driver_info` for IPMI to the same BMC.
    ipmi_info: Map<String, Value>,
    /// Whether the node has its own `ipmi_*` keys.
    has_ipmi_keys: bool,
    ssh: ssh::Keys,
    boots_by_http: bool,
    /// `bmc_profile`.
    profile: Option<&'static Profile>,
    mirror: Option<Mirror>,
    media_server: Option<MediaServer>,
    /// `vmedia_transport_protocol`.
    needs_https_media: bool,
    forced_persistence: Option<bool>,
}

impl std::fmt::Debug for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Machine").field("service", &self.service).finish_non_exhaustive()
    }
}

impl Redfish {
    /// The hardware type. `deploy_iso` is the URL of the ISO with the deploy ramdisk, as BMCs reach
    /// it, for machines whose `driver_info` has no `deploy_iso`.
    #[must_use]
    pub fn new(deploy_iso: Option<String>) -> Self {
        Self { deploy_iso, ..Self::default() }
    }

    /// Sets the `ipmitool` for serial consoles.
    #[must_use]
    pub fn with_ipmi(self, ipmi: Ipmi) -> Self {
        Self { ipmi, ..self }
    }

    /// Sets the timeouts for nodes that set none.
    #[must_use]
    pub fn with_timeouts(self, timeouts: Timeouts) -> Self {
        Self { timeouts, ..self }
    }

    /// A driver for the first request of a probe, which gives up within seconds if the BMC completes
    /// no handshake. A slow BMC keeps its time to respond, and a configured timeout still applies.
    #[must_use]
    pub fn for_first_contact(&self) -> Self {
        let mut timeouts = self.timeouts;
        if timeouts.connect == Timeouts::default().connect {
            timeouts.connect = Duration::from_secs(8);
        }
        Self::default().with_timeouts(timeouts)
    }

    /// Declares that every image below the URL `http` is also served below `https`, for BMCs that
    /// require it.
    #[must_use]
    pub fn with_https_mirror(self, http: String, https: String) -> Self {
        Self { mirror: Some(Mirror { http, https }), ..self }
    }

    /// Declares that BMCs reach the images below the URL `for_machines` only below `for_bmcs`. An
    /// HTTPS mirror then is that of `for_bmcs`.
    #[must_use]
    pub fn with_media_server(self, for_machines: String, for_bmcs: String) -> Self {
        Self { media_server: Some(MediaServer { for_machines, for_bmcs }), ..self }
    }

    /// Ends the sessions that were not used for `idle`. BMCs have room for only a few.
    pub async fn log_out(&self, idle: Duration) {
        self.memories.prune();
        self.sessions.log_out(idle).await;
    }

    /// The machine that a node's `driver_info` names, by Ironic's keys: `redfish_address`,
    /// `redfish_system_id`, `redfish_username`, `redfish_password`, `redfish_verify_ca`,
    /// `redfish_auth_type`, `deploy_iso`. For its serial console it may have keys of hardware type
    /// `ipmi`, too.
    ///
    /// # Errors
    /// [`HardwareError::DriverInfo`] and [`HardwareError::DriverInfoMissing`];
    /// [`HardwareError::Io`] when the file of `redfish_verify_ca` cannot be read.
    pub fn machine(&self, driver_info: &Map<String, Value>) -> Result<Machine, HardwareError> {
        let access = Access::read(driver_info)?;
        let own_iso = [text(driver_info, "deploy_iso")?, text(driver_info, "redfish_deploy_iso")?];
        let own_iso = own_iso.into_iter().flatten().find(|iso| !iso.is_empty()).map(str::to_owned);
        let deploy_iso = own_iso.or_else(|| self.deploy_iso.clone());
        let timeouts = self.timeouts.of_node(driver_info)?;
        let http = (self.clients.get(&access.trust, timeouts)?, timeouts.request);
        let memory = self.memories.of(&access);
        let service =
            Service::new(&access, http, self.sessions.clone(), memory, deploy_iso.as_deref());
        let ipmi_info = console::ipmi_info(&access, driver_info);
        let ipmi = self.ipmi.clone();
        let protocol = text(driver_info, "vmedia_transport_protocol")?;
        let needs_https_media =
            protocol.is_some_and(|protocol| protocol.eq_ignore_ascii_case("https"));
        Ok(Machine {
            service,
            system_path: access.system_path,
            chosen_system: None,
            deploy_iso,
            ipmi,
            ipmi_info,
            has_ipmi_keys: driver_info
                .keys()
                .any(|key| key.starts_with("ipmi_") && key != "ipmi_verify_ca"),
            ssh: ssh::Keys::read(driver_info)?,
            boots_by_http: false,
            forced_persistence: forced_persistence(driver_info),
            profile: Profile::configured(driver_info)?,
            mirror: self.mirror.clone(),
            media_server: self.media_server.clone(),
            needs_https_media,
        })
    }
}

impl Machine {
    /// Sets whether the firmware loads ISOs by UEFI HTTP boot instead of from a virtual CD.
    #[must_use]
    pub fn with_http_boot(self, boots_by_http: bool) -> Self {
        Self { boots_by_http, ..self }
    }

    /// Sets an earlier result of [`Bmc::chosen_system`]. It applies for as long as the BMC has that
    /// system, whatever others it lists.
    #[must_use]
    pub fn with_chosen_system(self, chosen_system: Option<String>) -> Self {
        Self { chosen_system, ..self }
    }

    async fn switch(
        &self,
        way: power::Transition,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        power::switch(&self.service, self.system().await?, way, entitled).await
    }

    async fn boot_from(
        &self,
        device: BootDevice,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        let next = match (device, &self.deploy_iso) {
            (BootDevice::Disk | BootDevice::Network { .. } | BootDevice::Setup, _) => {
                Next::Device(device)
            }
            (BootDevice::Ramdisk, Some(url)) => Next::Iso {
                url,
                config_drive: None,
                lasting: self.forced_persistence == Some(true),
            },
            (BootDevice::Ramdisk, None) => {
                return Err(HardwareError::DriverInfoMissing {
                    key: "deploy_iso",
                    hint: ", and the conductor's configuration has neither ramdisk_dir in [http] nor deploy_iso in [redfish]",
                });
            }
        };
        self.prepare_boot(next, entitled).await
    }

    async fn change(
        &self,
        change: FirmwareChange<'_>,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        let (service, system) = (&self.service, self.system().await?);
        match change {
            FirmwareChange::Bios(settings) => {
                firmware::set_bios(
                    service,
                    &system,
                    self.profile(&system).await?,
                    settings,
                    entitled,
                )
                .await
            }
            FirmwareChange::ResetBios => firmware::reset_bios(service, &system, entitled).await,
            FirmwareChange::SecureBoot(enabled) => {
                firmware::set_secure_boot(service, &system, enabled, entitled).await
            }
            FirmwareChange::Update { component, url } => {
                match update::fetch(self, component, url, entitled).await? {
                    Update::Done | Update::Staged(_) => Ok(()),
                    Update::NeedsUpload => Err(system.request.failed(
                        "the BMC cannot fetch this URL; the image must be uploaded",
                        false,
                    )),
                }
            }
        }
    }
}

impl Bmc for Machine {
    fn is_on(&self) -> BoxFuture<'_, Result<bool, HardwareError>> {
        async { Ok(power::state(&self.system().await?)? != power::OFF) }.boxed()
    }

    fn set_boot_device<'a>(
        &'a self,
        device: BootDevice,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.boot_from(device, entitled).boxed()
    }

    fn set_boot_iso<'a>(
        &'a self,
        iso: &'a str,
        config_drive: Option<&'a str>,
        lasting: bool,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.prepare_boot(Next::Iso { url: iso, config_drive, lasting }, entitled).boxed()
    }

    fn set_virtual_media<'a>(
        &'a self,
        image: Option<&'a str>,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.change_cd(image, entitled).boxed()
    }

    fn set_indicator<'a>(
        &'a self,
        indicator: Indicator,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move { indicator::set(&self.service, self.system().await?, indicator, entitled).await }.boxed()
    }

    fn power_on<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.switch(power::SWITCH_ON, entitled).boxed()
    }

    fn power_off<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.switch(power::SWITCH_OFF, entitled).boxed()
    }

    fn force_off<'a>(&'a self, entitled: FenceCheck<'a>) -> Outcome<'a, ()> {
        async move { power::force_off(&self.service, self.system().await?, entitled).await }.boxed()
    }

    fn eject_media<'a>(
        &'a self,
        mark: Option<&'a str>,
        entitled: FenceCheck<'a>,
    ) -> Outcome<'a, ()> {
        self.eject_after_boot(mark, entitled).boxed()
    }

    fn boot_status(&self) -> Outcome<'_, crate::BootStatus> {
        self.read_boot_status().boxed()
    }

    fn operations(&self) -> Outcome<'_, Vec<(&'static str, Finding)>> {
        self.probe().map(|probe| Ok(probe?.operations)).boxed()
    }

    fn has_medium(&self) -> Outcome<'_, Option<bool>> {
        self.holds_medium().boxed()
    }

    fn take_task_success(&self) -> bool {
        self.service.has_completed_task.swap(false, std::sync::atomic::Ordering::Relaxed)
    }

    fn enter(&mut self, scope: crate::Scope) {
        self.service.scope = Some(scope);
    }

    fn request_timeout(&self) -> Duration {
        self.service.request_timeout
    }

    fn shut_down<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.switch(power::SHUT_DOWN, entitled).boxed()
    }

    fn bios_registry(&self) -> BoxFuture<'_, Result<Map<String, Value>, HardwareError>> {
        async move { registry::read(&self.service, &self.system().await?).await }.boxed()
    }

    fn reset<'a>(
        &'a self,
        gracefully: bool,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move { power::reset(&self.service, &self.system().await?, gracefully, entitled).await }.boxed()
    }

    fn inject_nmi<'a>(
        &'a self,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move { power::inject_nmi(&self.service, self.system().await?, entitled).await }
            .boxed()
    }

    fn identity(&self) -> Outcome<'_, SystemInfo> {
        async {
            // The change that follows acts on the very reading that identified the machine.
            self.service.scope.iter().for_each(crate::Scope::forget);
            Ok(system::identity(&self.system().await?))
        }
        .boxed()
    }

    fn boot_modes(&self) -> Outcome<'_, crate::BootModes> {
        async { boot::modes(&self.service, &self.system().await?).await }.boxed()
    }

    fn chosen_system(&self) -> Outcome<'_, Option<String>> {
        async {
            match self.system_path {
                Some(_) => Ok(None),
                None => Ok(Some(self.system().await?.path)),
            }
        }
        .boxed()
    }

    fn system_info(&self) -> BoxFuture<'_, Result<SystemInfo, HardwareError>> {
        self.read_system_info().boxed()
    }

    fn set_boot_mode<'a>(
        &'a self,
        mode: BootMode,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        async move {
            let system = self.system().await?;
            boot::set_mode(&self.service, &system, self.profile(&system).await?, mode, entitled)
                .await
        }
        .boxed()
    }

    fn firmware(&self) -> BoxFuture<'_, Result<Firmware, HardwareError>> {
        async move { firmware::read(&self.service, &self.system().await?).await }.boxed()
    }

    fn change_firmware<'a>(
        &'a self,
        change: FirmwareChange<'a>,
        entitled: FenceCheck<'a>,
    ) -> BoxFuture<'a, Result<(), HardwareError>> {
        self.change(change, entitled).boxed()
    }

    fn serial_console(
        &self,
        take_over: bool,
    ) -> BoxFuture<'_, Result<SerialConsole, HardwareError>> {
        self.open_ipmi_console(take_over).boxed()
    }

    fn operator_console(&self, take_over: bool) -> Outcome<'_, SerialConsole> {
        self.open_any_console(take_over).boxed()
    }

    fn boot_installed_system<'a>(&'a self, entitled: FenceCheck<'a>) -> Outcome<'a, ()> {
        self.prepare_boot(Next::InstalledSystem, entitled).boxed()
    }

    fn renew_boot_iso<'a>(
        &'a self,
        iso: &'a str,
        config_drive: Option<&'a str>,
        entitled: FenceCheck<'a>,
    ) -> Outcome<'a, ()> {
        self.renew_iso(iso, config_drive, entitled).boxed()
    }

    fn summary(&self) -> Outcome<'_, Summary> {
        async { inventory::summary(&self.service, &self.system().await?).await }.boxed()
    }

    fn partial_inventory(&self) -> Outcome<'_, (Inventory, Vec<String>)> {
        async {
            let system = self.system().await?;
            let broken = Broken::default();
            let mut service = self.service.clone();
            service.broken = Some(broken.clone());
            let found = inventory::read(&service, &system, self.profile(&system).await?).await?;
            Ok((found, broken.errors()))
        }
        .boxed()
    }

    fn inventory(&self) -> Outcome<'_, Inventory> {
        async {
            let system = self.system().await?;
            inventory::read(&self.service, &system, self.profile(&system).await?).await
        }
        .boxed()
    }

    fn health(&self) -> Outcome<'_, HealthReport> {
        async { health::read(&self.service, &self.system().await?).await }.boxed()
    }

    fn update_firmware<'a>(
        &'a self,
        component: &'a str,
        url: &'a str,
        entitled: FenceCheck<'a>,
    ) -> Outcome<'a, Update> {
        update::fetch(self, component, url, entitled).boxed()
    }

    fn upload_firmware<'a>(
        &'a self,
        component: &'a str,
        file: FirmwareFile,
        entitled: FenceCheck<'a>,
    ) -> Outcome<'a, Option<StagedTask>> {
        update::upload(&self.service, component, file, entitled).boxed()
    }

    fn firmware_version<'a>(&'a self, component: &'a str) -> Outcome<'a, Option<String>> {
        async move {
            match update::version(&self.service, component).await? {
                None => Ok(self.firmware().await?.version(component).map(str::to_owned)),
                version => Ok(version),
            }
        }
        .boxed()
    }

    fn running_update(&self) -> Outcome<'_, Option<String>> {
        flash::running(&self.service).boxed()
    }

    fn is_bios_reset_pending(&self) -> Outcome<'_, bool> {
        async {
            let bios = self.service.required(&self.system().await?, "/Bios").await?;
            Ok(bios.flag("/ResetBiosToDefaultsPending")? == Some(true))
        }
        .boxed()
    }

    fn boots_from(&self, device: BootDevice) -> Outcome<'_, Option<bool>> {
        async move {
            let system = self.system().await?;
            // These BMCs keep the setting in a job or in an attribute of their own.
            if self.profile(&system).await?.boots_cd_by_dell_import {
                return Ok(None);
            }
            boot::is_set(&self.service, &system, device).await
        }
        .boxed()
    }

    fn wait_for<'a>(&'a self, StagedTask(path): &'a StagedTask) -> Outcome<'a, ()> {
        task::wait(&self.service, path, task::LONG_TIMEOUT).boxed()
    }

    fn volumes(&self) -> Outcome<'_, Vec<Volume>> {
        async {
            let all = self.raid().await?.read().await?;
            Ok(all.into_iter().flat_map(|it| it.controller.volumes).collect())
        }
        .boxed()
    }

    fn fixed_controllers(&self) -> Outcome<'_, Vec<String>> {
        async {
            let all = self.raid().await?.read().await?;
            Ok(all
                .into_iter()
                .filter(|it| it.controller.is_fixed)
                .map(|it| it.controller.id)
                .collect())
        }
        .boxed()
    }

    fn match_volumes<'a>(&'a self, wanted: &'a [WantedVolume]) -> Outcome<'a, Vec<Option<Volume>>> {
        async move { self.raid().await?.matching(wanted).await }.boxed()
    }

    fn plan_volumes<'a>(
        &'a self,
        wanted: &'a [WantedVolume],
        kept: &'a [(String, Disk)],
    ) -> Outcome<'a, Vec<Volume>> {
        async move { self.raid().await?.plan(wanted, kept).await }.boxed()
    }

    fn check_replacement<'a>(
        &'a self,
        wanted: &'a [WantedVolume],
        keep: &'a [String],
        kept: &'a [(String, Disk)],
    ) -> Outcome<'a, ()> {
        async move { self.raid().await?.check_replacement(wanted, keep, kept).await }.boxed()
    }

    fn create_volumes<'a>(
        &'a self,
        wanted: &'a [WantedVolume],
        entitled: FenceCheck<'a>,
    ) -> Outcome<'a, Vec<StagedTask>> {
        self.create_volumes_except(wanted, &[], entitled)
    }

    fn create_volumes_except<'a>(
        &'a self,
        wanted: &'a [WantedVolume],
        kept: &'a [(String, Disk)],
        entitled: FenceCheck<'a>,
    ) -> Outcome<'a, Vec<StagedTask>> {
        async move { self.raid().await?.create(wanted, kept, entitled).await }.boxed()
    }

    fn storage(&self) -> Outcome<'_, crate::StorageListing> {
        async { self.raid().await?.listing().await }.boxed()
    }

    fn drives(&self) -> Outcome<'_, Vec<(String, Disk)>> {
        async {
            let all = self.raid().await?.read().await?;
            let controllers = all.iter().map(|it| &it.controller);
            Ok(controllers
                .flat_map(|it| it.drives.iter().map(|drive| (it.id.clone(), drive.disk.clone())))
                .collect())
        }
        .boxed()
    }

    fn delete_volumes<'a>(
        &'a self,
        keep: &'a [String],
        entitled: FenceCheck<'a>,
    ) -> Outcome<'a, Vec<StagedTask>> {
        async move { self.raid().await?.delete(keep, entitled).await }.boxed()
    }

    fn maintain<'a>(&'a self, upkeep: Upkeep, entitled: FenceCheck<'a>) -> Outcome<'a, ()> {
        async move {
            let system = self.system().await?;
            match upkeep {
                Upkeep::ClearJobs => dell::clear_jobs(&self.service, &system, entitled).await,
                Upkeep::Restart => manager::restart(&self.service, &system, entitled).await,
            }
        }
        .boxed()
    }

    fn subscriptions<'a>(&'a self, operation: Subscriptions<'a>) -> Outcome<'a, Value> {
        manager::subscriptions(&self.service, operation).boxed()
    }
}

/// Parses the keys that say how the BMC is reached.
pub(crate) fn check(driver_info: &Map<String, Value>) -> Result<(), HardwareError> {
    ssh::Keys::read(driver_info)?;
    access::Access::read(driver_info).map(drop)
}
