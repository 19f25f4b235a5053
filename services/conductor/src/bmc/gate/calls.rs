//! The BMC's calls. Each one that changes the machine first takes its permit from the gate.

use std::time::Duration;

use bessemer_domain::boot::{BootMode, SeenBoot};
use bessemer_domain::model::JsonMap;
use bessemer_domain::network::queries::check_start;
use bessemer_hardware as hardware;
use bessemer_hardware::redfish::Finding;
use bessemer_hardware::{
    BootDevice, Firmware, FirmwareChange, FirmwareFile, HardwareError, HealthReport, Indicator,
    PendingSettings, SerialConsole, StagedTask, Subscriptions, Summary, SystemInfo, Traces, Update,
    UpdateRules, Upkeep, Volume, WantedVolume, Written,
};
use futures::future::BoxFuture;

use super::{Bmc, Medium, boot_mode_to_hardware};
use crate::bmc::false_off;
use crate::bmc::identity::{BmcError, Unidentified};
use crate::bmc::storage::Protected;

impl Bmc<'_> {
    /// Boots the machine after [`Self::power_off`] or [`Self::shut_down`]: by a reset, if those
    /// left it running.
    pub(crate) async fn start(&self, gracefully: bool) -> Result<(), BmcError> {
        if !self.stays_on() || !self.is_running().await? {
            return self.power_on().await;
        }
        let permit = self.power_permit().await?;
        Ok(self.machine.reset(gracefully, &|| permit.entitled()).await?)
    }

    pub(crate) async fn bios_registry(&self) -> Result<JsonMap, HardwareError> {
        self.machine.bios_registry().await
    }

    /// Whether the machine is on. Read-only.
    pub(crate) async fn is_on(&self) -> Result<bool, HardwareError> {
        self.machine.is_on().await
    }

    /// See [`false_off::is_running`].
    pub(crate) async fn is_running(&self) -> Result<bool, HardwareError> {
        false_off::is_running(&*self.machine, self.node().as_deref()).await
    }

    pub(crate) async fn set_boot_device(&self, device: BootDevice) -> Result<(), BmcError> {
        if self.leaves_boot_order() {
            return Ok(());
        }
        let is_first = self.is_system_untouched() && !self.runs_from_medium();
        let permit = self.interrupting_permit().await?;
        let result = self.machine.set_boot_device(device, &|| permit.entitled()).await;
        self.note_refusal(is_first, result).await
    }

    /// The machine's identity and boot settings. Changes nothing.
    pub(crate) async fn system_info(&self) -> Result<SystemInfo, HardwareError> {
        self.machine.system_info().await
    }

    pub(crate) async fn boot_modes(&self) -> Result<hardware::BootModes, HardwareError> {
        self.machine.boot_modes().await
    }

    pub(in crate::bmc) fn has_system(&self) -> bool {
        self.cluster.replica.look(|state| {
            state
                .node(self.node)
                .is_some_and(|it| it.deployment.is_some() || state.system(it).is_some())
        })
    }

    pub(in crate::bmc) fn seen_boot(&self) -> Option<SeenBoot> {
        self.cluster.replica.look(|state| state.seen_boot(self.node))
    }

    pub(crate) async fn chosen_system(&self) -> Result<Option<String>, HardwareError> {
        self.machine.chosen_system().await
    }

    pub(crate) async fn set_boot_mode(&self, mode: BootMode) -> Result<(), BmcError> {
        let permit = self.interrupting_permit().await?;
        Ok(self.machine.set_boot_mode(boot_mode_to_hardware(mode), &|| permit.entitled()).await?)
    }

    pub(crate) async fn set_boot_iso(
        &self,
        iso: &str,
        config_drive: Option<&str>,
        lasting: bool,
    ) -> Result<(), BmcError> {
        let is_first = self.is_system_untouched() && !self.runs_from_medium();
        let permit = self.interrupting_permit().await?;
        let result =
            self.machine.set_boot_iso(iso, config_drive, lasting, &|| permit.entitled()).await;
        self.note_refusal(is_first, result).await
    }

    pub(crate) async fn set_virtual_media(&self, image: Option<&str>) -> Result<(), BmcError> {
        let permit = self.boot_permit().await?;
        Ok(self.machine.set_virtual_media(image, &|| permit.entitled()).await?)
    }

    pub(crate) async fn set_indicator(&self, indicator: Indicator) -> Result<(), BmcError> {
        let permit = self.permit().await?;
        Ok(self.machine.set_indicator(indicator, &|| permit.entitled()).await?)
    }

    /// Refuses to stop a restored machine for a restart that would then be refused.
    pub(in crate::bmc) fn check_restart(&self) -> Result<(), BmcError> {
        let refusal = self.cluster.replica.look(|state| {
            let node = state.node(self.node).filter(|it| state.attachment(it.id).is_stale)?;
            check_start(state, node).err()
        });
        refusal.map_or(Ok(()), |message| Err(BmcError::WrongNetwork(message)))
    }

    /// Every start of a machine passes here, so none runs a tenant's system on a wrong network.
    pub(crate) async fn power_on(&self) -> Result<(), BmcError> {
        let refusal =
            self.cluster.replica.look(|state| check_start(state, state.node(self.node)?).err());
        if let Some(message) = refusal {
            return if self.is_on().await? { Ok(()) } else { Err(BmcError::WrongNetwork(message)) };
        }
        let permit = self.permit_for(Unidentified::Accepted).await?;
        self.machine.power_on(&|| permit.entitled()).await?;
        // Some BMCs learn the machine's identity when the host starts.
        if permit.is_confirmed() { Ok(()) } else { self.is_identified().await.map(drop) }
    }

    pub(crate) async fn power_off(&self) -> Result<(), BmcError> {
        if self.stays_on() {
            return Ok(());
        }
        let is_first = self.is_system_untouched();
        let permit = self.power_permit().await?;
        self.note_refusal(is_first, self.machine.power_off(&|| permit.entitled()).await).await
    }

    /// See [`hardware::Bmc::force_off`].
    pub(in crate::bmc) async fn force_off(&self) -> Result<(), BmcError> {
        if self.stays_on() {
            return Ok(());
        }
        let is_first = self.is_system_untouched();
        let permit = self.power_permit().await?;
        // Without an identity, a machine that only seems off may be another one.
        if !permit.is_confirmed() {
            self.is_running().await?;
            return Box::pin(self.power_off()).await;
        }
        self.note_refusal(is_first, self.machine.force_off(&|| permit.entitled()).await).await
    }

    pub(in crate::bmc) async fn eject_media(&self, medium: Medium) -> Result<(), BmcError> {
        let permit = self.permit_for(Unidentified::AcceptedIfOff).await?;
        // The URLs that conductors serve for a node contain its id.
        let mark = (medium == Medium::Unknown).then(|| self.node.to_string());
        Ok(self.machine.eject_media(mark.as_deref(), &|| permit.entitled()).await?)
    }

    /// The timeout of one request, from which the enclosing timeouts are derived.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.machine.request_timeout()
    }

    pub(crate) async fn shut_down(&self) -> Result<(), BmcError> {
        if self.stays_on() {
            return Ok(());
        }
        self.is_running().await?;
        let permit = self.power_permit().await?;
        Ok(self.machine.shut_down(&|| permit.entitled()).await?)
    }

    /// See [`hardware::Bmc::request_shutdown`].
    pub(in crate::bmc) async fn request_shutdown(&self) -> Result<(), BmcError> {
        let is_first = self.is_system_untouched();
        let permit = self.power_permit().await?;
        self.note_refusal(is_first, self.machine.request_shutdown(&|| permit.entitled()).await)
            .await
    }

    pub(crate) async fn inject_nmi(&self) -> Result<(), BmcError> {
        let permit = self.permit().await?;
        Ok(self.machine.inject_nmi(&|| permit.entitled()).await?)
    }

    pub(crate) async fn firmware(&self) -> Result<Firmware, HardwareError> {
        self.machine.firmware().await
    }

    pub(crate) async fn change_firmware(&self, change: FirmwareChange<'_>) -> Result<(), BmcError> {
        let permit = match change {
            FirmwareChange::SecureBoot(_) => self.interrupting_permit().await?,
            _ => self.permit().await?,
        };
        Ok(self.machine.change_firmware(change, &|| permit.entitled()).await?)
    }

    /// See [`hardware::Bmc::boot_installed_system`].
    pub(crate) async fn boot_installed_system(&self) -> Result<(), BmcError> {
        if self.leaves_boot_order() {
            return Ok(());
        }
        let permit = self.boot_permit().await?;
        Ok(self.machine.boot_installed_system(&|| permit.entitled()).await?)
    }

    pub(crate) async fn renew_boot_iso(
        &self,
        iso: &str,
        config_drive: Option<&str>,
    ) -> Result<(), BmcError> {
        let permit = self.interrupting_permit().await?;
        Ok(self.machine.renew_boot_iso(iso, config_drive, &|| permit.entitled()).await?)
    }

    pub(crate) async fn boot_status(&self) -> Result<hardware::BootStatus, HardwareError> {
        self.machine.boot_status().await
    }

    pub(crate) async fn has_medium(&self) -> Result<Option<bool>, HardwareError> {
        self.machine.has_medium().await
    }

    pub(in crate::bmc) async fn operations(
        &self,
    ) -> Result<Vec<(&'static str, Finding)>, HardwareError> {
        self.machine.operations().await
    }

    pub(crate) async fn summary(&self) -> Result<Summary, HardwareError> {
        self.machine.summary().await
    }

    pub(crate) async fn inventory(
        &self,
    ) -> Result<(hardware::Inventory, Vec<String>), HardwareError> {
        self.machine.partial_inventory().await
    }

    pub(crate) async fn health(&self) -> Result<HealthReport, HardwareError> {
        self.machine.health().await
    }

    pub(crate) async fn brief_health(&self) -> Result<HealthReport, HardwareError> {
        self.machine.brief_health().await
    }

    pub(crate) async fn modules(&self) -> Result<Vec<hardware::Module>, HardwareError> {
        self.machine.modules().await
    }

    pub(crate) async fn update_firmware(
        &self,
        component: &str,
        url: &str,
    ) -> Result<Update, BmcError> {
        let permit = self.permit().await?;
        Ok(self.machine.update_firmware(component, url, &|| permit.entitled()).await?)
    }

    pub(crate) async fn upload_firmware(
        &self,
        component: &str,
        form: usize,
        file: FirmwareFile,
    ) -> Result<Update, BmcError> {
        let permit = self.permit().await?;
        Ok(self.machine.upload_firmware(component, form, file, &|| permit.entitled()).await?)
    }

    pub(crate) async fn update_rules(&self) -> Result<UpdateRules, HardwareError> {
        self.machine.update_rules().await
    }

    pub(crate) async fn update_traces(&self) -> Result<Traces, HardwareError> {
        self.machine.update_traces().await
    }

    pub(crate) async fn find_update(
        &self,
        before: &Traces,
    ) -> Result<Option<Update>, HardwareError> {
        self.machine.find_update(before).await
    }

    pub(crate) async fn follow_update(
        &self,
        task: Option<&str>,
        before: &Traces,
    ) -> Result<Written, HardwareError> {
        self.machine.follow_update(task, before).await
    }

    pub(crate) async fn can_cycle_power(&self) -> Result<bool, HardwareError> {
        self.machine.can_cycle_power().await
    }

    pub(crate) async fn pending_settings(&self) -> Result<PendingSettings, HardwareError> {
        self.machine.pending_settings().await
    }

    pub(crate) async fn running_update(&self) -> Result<Option<String>, HardwareError> {
        self.machine.running_update().await
    }

    pub(crate) async fn is_bios_reset_pending(&self) -> Result<bool, HardwareError> {
        self.machine.is_bios_reset_pending().await
    }

    pub(crate) async fn boots_from(
        &self,
        device: BootDevice,
    ) -> Result<Option<bool>, HardwareError> {
        if self.leaves_boot_order() {
            return Ok(Some(true));
        }
        self.machine.boots_from(device).await
    }

    pub(crate) async fn wait_for(&self, task: &StagedTask) -> Result<bool, HardwareError> {
        self.machine.wait_for(task).await
    }

    pub(crate) async fn volumes(&self) -> Result<Vec<Volume>, HardwareError> {
        self.machine.volumes().await
    }

    pub(crate) async fn match_volumes(
        &self,
        wanted: &[WantedVolume],
    ) -> Result<Vec<Option<Volume>>, HardwareError> {
        self.machine.match_volumes(wanted).await
    }

    pub(crate) async fn plan_volumes(
        &self,
        wanted: &[WantedVolume],
        kept: &Protected,
    ) -> Result<Vec<Volume>, HardwareError> {
        self.machine.plan_volumes(wanted, kept.drives()).await
    }

    pub(crate) async fn check_replacement(
        &self,
        wanted: &[WantedVolume],
        kept: &Protected,
    ) -> Result<(), HardwareError> {
        self.machine.check_replacement(wanted, kept.volumes(), kept.drives()).await
    }

    pub(crate) async fn fixed_controllers(&self) -> Result<Vec<String>, HardwareError> {
        self.machine.fixed_controllers().await
    }

    pub(crate) async fn storage(&self) -> Result<hardware::StorageListing, HardwareError> {
        self.machine.storage().await
    }

    pub(crate) async fn drives(&self) -> Result<Vec<(String, hardware::Disk)>, HardwareError> {
        self.machine.drives().await
    }

    pub(crate) async fn create_volumes(
        &self,
        wanted: &[WantedVolume],
        kept: &Protected,
    ) -> Result<Vec<StagedTask>, BmcError> {
        let permit = self.permit().await?;
        Ok(self.machine.create_volumes_except(wanted, kept.drives(), &|| permit.entitled()).await?)
    }

    pub(crate) async fn delete_volumes(
        &self,
        kept: &Protected,
    ) -> Result<Vec<StagedTask>, BmcError> {
        let permit = self.permit().await?;
        Ok(self.machine.delete_volumes(kept.volumes(), &|| permit.entitled()).await?)
    }

    pub(crate) async fn maintain(&self, upkeep: Upkeep) -> Result<(), BmcError> {
        let permit = match upkeep {
            Upkeep::CyclePower => self.power_permit().await?,
            Upkeep::ClearJobs | Upkeep::Restart => self.permit().await?,
        };
        Ok(self.machine.maintain(upkeep, &|| permit.entitled()).await?)
    }

    /// Confirms the machine, and finds the login's account. A BMC that demands a new password shows
    /// no identity.
    pub(crate) async fn account(&self) -> Result<hardware::Account, BmcError> {
        match self.permit().await {
            Err(BmcError::Hardware(error)) if error.demands_new_password() => {}
            Err(error) => return Err(error),
            Ok(_) => {}
        }
        Ok(self.machine.account().await?)
    }

    /// Must follow [`Self::account`] at once, which stands for the permit.
    pub(crate) async fn change_password(
        &self,
        account: &hardware::Account,
        password: &str,
    ) -> Result<(), HardwareError> {
        let entitled =
            || -> BoxFuture<'_, ()> { Box::pin(self.cluster.entitled(self.node, self.epoch)) };
        self.machine.change_password(account, password, &entitled).await
    }

    pub(crate) async fn change_bmc_settings(
        &self,
        wanted: &hardware::BmcSettings,
    ) -> Result<(), BmcError> {
        let permit = self.permit().await?;
        Ok(self.machine.change_bmc_settings(wanted, &|| permit.entitled()).await?)
    }

    pub(crate) async fn subscriptions(
        &self,
        operation: Subscriptions<'_>,
    ) -> Result<serde_json::Value, BmcError> {
        if !matches!(operation, Subscriptions::List | Subscriptions::Get(_)) {
            self.cluster.check_controlled(self.node).map_err(BmcError::ObserveOnly)?;
        }
        self.confirm().await?;
        Ok(self.machine.subscriptions(operation).await?)
    }

    /// Opens the machine's serial console, which needs no claim.
    pub(crate) async fn serial_console(
        &self,
        take_over: bool,
        is_site_operator: bool,
    ) -> Result<SerialConsole, BmcError> {
        self.cluster.check_controlled(self.node).map_err(BmcError::ObserveOnly)?;
        self.confirm().await?;
        if is_site_operator {
            Ok(self.machine.operator_console(take_over).await?)
        } else {
            Ok(self.machine.serial_console(take_over).await?)
        }
    }
}
