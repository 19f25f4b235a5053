//! Implements [`Bmc`] with the modules for each Redfish resource.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::{Map, Value};

use super::broken::Broken;
use super::machine::Machine;
use super::media::Next;
use super::probe::Finding;
use super::{
    account, boot, dell, firmware, flash, health, indicator, inventory, manager, power,
    power_cycle, protocols, registry, system, task, update,
};
use crate::bmc::Outcome;
use crate::{
    Account, Bmc, BmcSettings, BootDevice, BootMode, Disk, FenceCheck, Firmware, FirmwareChange,
    FirmwareFile, HardwareError, Health, HealthReport, Indicator, Inventory, LoginAnswer, Module,
    PendingSettings, SerialConsole, StagedTask, Subscriptions, Summary, SystemInfo, Traces, Update,
    UpdateRules, Upkeep, Volume, WantedVolume, Written,
};

impl Machine {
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
        async {
            let system = self.system().await?;
            let report =
                health::of_systems(&self.service, &system, &self.baseboards(&system).await?)
                    .await?;
            health::with_details(&self.service, &system, report).await
        }
        .boxed()
    }

    fn brief_health(&self) -> Outcome<'_, HealthReport> {
        async {
            let system = self.system().await?;
            let report =
                health::of_systems(&self.service, &system, &self.baseboards(&system).await?)
                    .await?;
            if report.health <= Some(Health::Ok) {
                return Ok(report);
            }
            // The health counts even if the BMC fails to explain it.
            Ok(health::with_details(&self.service, &system, report.clone()).await.unwrap_or(report))
        }
        .boxed()
    }

    fn modules(&self) -> Outcome<'_, Vec<Module>> {
        async {
            let system = self.system().await?;
            inventory::modules(&self.service, &system, &self.baseboards(&system).await?).await
        }
        .boxed()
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
        form: usize,
        file: FirmwareFile,
        entitled: FenceCheck<'a>,
    ) -> Outcome<'a, Update> {
        update::upload(self, component, form, file, entitled).boxed()
    }

    fn update_rules(&self) -> Outcome<'_, UpdateRules> {
        update::rules(self).boxed()
    }

    fn update_traces(&self) -> Outcome<'_, Traces> {
        flash::traces(&self.service).boxed()
    }

    fn find_update<'a>(&'a self, before: &'a Traces) -> Outcome<'a, Option<Update>> {
        flash::find(&self.service, before).boxed()
    }

    fn follow_update<'a>(
        &'a self,
        task: Option<&'a str>,
        before: &'a Traces,
    ) -> Outcome<'a, Written> {
        flash::follow(&self.service, task, before).boxed()
    }

    fn can_cycle_power(&self) -> Outcome<'_, bool> {
        async { Ok(power_cycle::request(&self.service, &self.system().await?).await?.is_some()) }
            .boxed()
    }

    fn pending_settings(&self) -> Outcome<'_, PendingSettings> {
        async { firmware::pending(&self.service, &self.system().await?).await }.boxed()
    }

    fn request_shutdown<'a>(&'a self, entitled: FenceCheck<'a>) -> Outcome<'a, ()> {
        async move { power::request_shutdown(&self.service, &self.system().await?, entitled).await }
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

    fn wait_for<'a>(&'a self, StagedTask(path): &'a StagedTask) -> Outcome<'a, bool> {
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
                Upkeep::CyclePower => power_cycle::run(&self.service, &system, entitled).await,
            }
        }
        .boxed()
    }

    fn reach(&self) -> Outcome<'_, ()> {
        self.service.reach().boxed()
    }

    fn try_login(&self) -> Outcome<'_, LoginAnswer> {
        self.service.try_login().boxed()
    }

    fn account(&self) -> Outcome<'_, Account> {
        account::find(&self.service).boxed()
    }

    fn change_password<'a>(
        &'a self,
        account: &'a Account,
        password: &'a str,
        entitled: FenceCheck<'a>,
    ) -> Outcome<'a, ()> {
        account::change_password(&self.service, account, password, entitled).boxed()
    }

    fn change_bmc_settings<'a>(
        &'a self,
        wanted: &'a BmcSettings,
        entitled: FenceCheck<'a>,
    ) -> Outcome<'a, ()> {
        async move { protocols::change(&self.service, &self.system().await?, wanted, entitled).await }.boxed()
    }

    fn subscriptions<'a>(&'a self, operation: Subscriptions<'a>) -> Outcome<'a, Value> {
        manager::subscriptions(&self.service, operation).boxed()
    }
}
