//! Choosing virtual drives, and preparing a boot from them or from something else.

use tokio::time::Instant;

use super::boot::{self, Source};
use super::drive::{Drive, Insertion, MEDIUM_TIMEOUT, Medium};
use super::resource::Resource;
use super::{Machine, ami, dell};
use crate::poll::until;
use crate::profile::Profile;
use crate::{BootDevice, BootMode, FenceCheck, HardwareError};

/// The same files at two base URLs.
#[derive(Debug, Clone)]
pub(super) struct Mirror {
    pub(super) http: String,
    pub(super) https: String,
}

/// The base URLs of one server on two networks.
#[derive(Debug, Clone)]
pub(super) struct MediaServer {
    pub(super) for_machines: String,
    pub(super) for_bmcs: String,
}

/// The URL below `new`, if it is below `old`.
fn rebased(url: &str, old: &str, new: &str) -> Option<String> {
    let path = url.strip_prefix(old).filter(|path| path.starts_with('/'))?;
    Some(format!("{new}{path}"))
}

const HTTPS_ADVICE: &str = "; this BMC fetches virtual media only by HTTPS: add [http.https] to the conductor's \
                            configuration, or use an https:// URL";

/// The source of the next boot.
#[derive(Debug, Clone, Copy)]
pub(super) enum Next<'a> {
    Iso { url: &'a str, config_drive: Option<&'a str>, lasting: bool },
    Device(BootDevice),
    InstalledSystem,
}

impl Machine {
    /// The virtual drives, as they are now.
    pub(super) async fn drives(&self, system: &Resource) -> Result<Vec<Drive>, HardwareError> {
        let paths = self.service.memory.lock().layout.of(system).drives.clone();
        if self.service.scope.is_some() && !paths.is_empty() {
            let found = self.service.each(&paths).await?;
            let found: Vec<_> = found.into_iter().map(Drive).collect();
            if found.len() == paths.len() && found.iter().any(|it| it.takes(Medium::Cd)) {
                return Ok(found);
            }
        }
        let drives = self.find_drives(system).await?;
        let paths = drives.iter().map(|drive| drive.0.path.clone()).collect();
        let mut memory = self.service.memory.lock();
        memory.layout.of(system).drives = paths;
        let name = format!("the drives of {} {}", system.path, system.label("/UUID"));
        if !drives.is_empty() {
            memory.history.note_served(&name, true);
        } else if memory.history.note_missing(&name, Instant::now()) {
            let text = "no virtual drive; the BMC had one before, and may be restarting";
            return Err(system.request.failed(text, true));
        }
        Ok(drives)
    }

    /// The system's drives, or else its managers', where they were before Redfish 2021.
    async fn find_drives(&self, system: &Resource) -> Result<Vec<Drive>, HardwareError> {
        let own = self.drives_of(system).await?;
        if !own.is_empty() {
            return Ok(own);
        }
        for path in self.service.manager_paths(system).await? {
            let Some(manager) = self.service.recent(&path).await? else { continue };
            let drives = self.drives_of(&manager).await?;
            if !drives.is_empty() {
                return Ok(drives);
            }
        }
        Ok(Vec::new())
    }

    /// In the order of their ids. Empty unless one of them takes CDs.
    async fn drives_of(&self, owner: &Resource) -> Result<Vec<Drive>, HardwareError> {
        let mut drives: Vec<_> =
            self.service.members(owner, "/VirtualMedia").await?.into_iter().map(Drive).collect();
        let has_cd = drives.iter().any(|drive| drive.takes(Medium::Cd));
        drives.retain(|drive| has_cd && (drive.takes(Medium::Cd) || drive.takes(Medium::UsbStick)));
        drives.sort_by_cached_key(Drive::position);
        Ok(drives)
    }

    /// Like [`Self::drives`], but having none is an error.
    async fn required_drives(
        &self,
        system: &Resource,
        entitled: FenceCheck<'_>,
    ) -> Result<Vec<Drive>, HardwareError> {
        let drives = self.drives(system).await?;
        if !drives.is_empty() {
            return Ok(drives);
        }
        let manager = self.service.manager(system).await?;
        if let Some(switch) = manager.as_ref().and_then(ami::remote_media_switch) {
            ami::enable_remote_media(&self.service, &switch, entitled).await?;
            let look = || async {
                Ok(Some(self.drives(system).await?).filter(|drives| !drives.is_empty()))
            };
            if let Some(drives) = until(MEDIUM_TIMEOUT, look).await? {
                return Ok(drives);
            }
        }
        Err(self.why_no_drive(system).await)
    }

    /// The BMC's own refusal, such as for a missing licence, if there is one.
    pub(super) async fn why_no_drive(&self, system: &Resource) -> HardwareError {
        let manager = self.service.manager(system).await.ok().flatten();
        for owner in std::iter::once(system).chain(&manager) {
            if let Ok(Some(path)) = owner.link("/VirtualMedia")
                && let Err(error) = self.service.find(path).await
            {
                return error;
            }
        }
        system.request.failed("neither the system nor its managers have a virtual drive for CDs; use boot interface ipxe", false)
    }

    /// The URLs at which the BMC may fetch an image, in the order in which they are tried.
    fn urls(&self, profile: &Profile, url: &str) -> Vec<String> {
        let server = self.media_server.as_ref();
        let for_bmcs = server.and_then(|it| rebased(url, &it.for_machines, &it.for_bmcs));
        let url = for_bmcs.as_deref().unwrap_or(url);
        let mirrored = self.mirror.as_ref().and_then(|it| rebased(url, &it.http, &it.https));
        match mirrored {
            Some(https) if self.needs_https_media => vec![https],
            Some(https) if profile.needs_https_media => vec![https, url.to_owned()],
            Some(https) => vec![url.to_owned(), https],
            None => vec![url.to_owned()],
        }
    }

    /// Inserts the image into one of the drives, and empties the others. Returns that drive.
    async fn insert<'a>(
        &self,
        mut drives: Vec<&'a Drive>,
        profile: &Profile,
        url: &str,
        entitled: FenceCheck<'_>,
    ) -> Result<Option<&'a Drive>, HardwareError> {
        let urls = self.urls(profile, url);
        let mut holder = None;
        for drive in &drives {
            if holder.is_none() && drive.holds(&urls)? {
                holder = Some(*drive);
            } else {
                drive.eject(&self.service, entitled).await?;
            }
        }
        if holder.is_some() {
            return Ok(holder);
        }
        drives.sort_by_key(|drive| {
            (!drive.0.id().starts_with(profile.drive_prefix), drive.lacks_insert_action())
        });
        let mut refusal = None;
        for drive in drives {
            for url in &urls {
                match drive.insert(&self.service, url, entitled).await? {
                    Insertion::Done => return Ok(Some(drive)),
                    Insertion::Refused(error) => drop(refusal.get_or_insert(error)),
                }
            }
        }
        if let Some(HardwareError::Bmc { answer, .. }) = &mut refusal
            && profile.needs_https_media
            && urls[0].starts_with("http://")
        {
            answer.push_str(HTTPS_ADVICE);
        }
        refusal.map_or(Ok(None), Err)
    }

    async fn eject<'a>(
        &self,
        drives: impl IntoIterator<Item = &'a Drive>,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        let drives: Vec<_> = drives.into_iter().collect();
        for drive in drives {
            drive.eject(&self.service, entitled).await?;
        }
        Ok(())
    }

    pub(super) async fn holds_medium(&self) -> Result<Option<bool>, HardwareError> {
        if self.boots_by_http {
            return Ok(None);
        }
        let drives = self.drives(&self.system().await?).await?;
        Ok(Some(drives.iter().any(|drive| drive.is_inserted().unwrap_or(true))))
    }

    /// Changes the medium in the CD drive, and nothing else.
    pub(super) async fn change_cd(
        &self,
        image: Option<&str>,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        let system = self.system().await?;
        let Some(image) = image else {
            return self.eject(taking(&self.drives(&system).await?, Medium::Cd), entitled).await;
        };
        let drives = self.required_drives(&system, entitled).await?;
        self.insert(taking(&drives, Medium::Cd), self.profile(&system).await?, image, entitled)
            .await
            .map(drop)
    }

    /// Sets what the machine boots next. Afterwards the virtual drives hold nothing but the ISO and
    /// its config drive.
    pub(super) async fn prepare_boot(
        &self,
        next: Next<'_>,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        let (service, system) = (&self.service, self.system().await?);
        let profile = self.profile(&system).await?;
        // The media first: some BMCs refuse to boot from an empty drive.
        match next {
            Next::Iso { config_drive: Some(_), .. } if self.boots_by_http => {
                let operation = "attach a config drive with boot_interface `redfish-https`";
                return Err(HardwareError::NotSupported { driver: "redfish", operation });
            }
            Next::Iso { url, lasting, .. } if self.boots_by_http => {
                return boot::set_http_boot(
                    service,
                    &system,
                    profile,
                    url,
                    Source::cd(lasting),
                    entitled,
                )
                .await;
            }
            Next::Iso { url, config_drive, .. } => {
                self.attach(&system, profile, url, config_drive, entitled).await?
            }
            Next::Device(_) | Next::InstalledSystem => {
                self.detach(&system, profile, &self.drives(&system).await?, entitled).await?
            }
        }
        // A medium may have changed the system's ETag, and the boot sources that it allows.
        let is_outdated =
            system.etag.is_some() || boot::choose(&system, profile, Source::cd(false)).is_err();
        let system = if is_outdated { self.system().await? } else { system };
        let mut source = match next {
            Next::Iso { lasting, .. } if profile.boots_cd_by_dell_import => {
                return dell::boot_virtual_cd(service, &system, lasting, entitled).await;
            }
            Next::InstalledSystem
                if profile.keeps_uefi_boot_order
                    && boot::mode(service, &system).await? != Some(BootMode::Bios) =>
            {
                return boot::clear_override(service, &system, entitled).await;
            }
            Next::Iso { lasting, .. } => self.cd(lasting),
            Next::InstalledSystem => BootDevice::Disk.into(),
            Next::Device(device) => device.into(),
        };
        source.lasting &=
            !matches!(next, Next::InstalledSystem) || self.forced_persistence != Some(false);
        boot::set_override(service, &system, profile, source, entitled).await
    }

    fn cd(&self, lasting: bool) -> Source {
        let mut source = Source::cd(lasting);
        source.follows_profile = self.profile.is_some();
        source
    }

    /// See [`crate::Bmc::renew_boot_iso`].
    pub(super) async fn renew_iso(
        &self,
        url: &str,
        config_drive: Option<&str>,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        let system = self.system().await?;
        let drives = self.drives(&system).await?;
        if !taking(&drives, Medium::Cd).iter().any(|drive| drive.is_inserted().unwrap_or_default())
        {
            return self
                .prepare_boot(Next::Iso { url, config_drive, lasting: true }, entitled)
                .await;
        }
        let profile = self.profile(&system).await?;
        if profile.boots_cd_by_dell_import
            || system.label("/Boot/BootSourceOverrideEnabled") == "Continuous"
        {
            return Ok(());
        }
        boot::set_override(&self.service, &system, profile, self.cd(true), entitled).await
    }

    async fn attach(
        &self,
        system: &Resource,
        profile: &Profile,
        iso: &str,
        config_drive: Option<&str>,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        let drives = self.required_drives(system, entitled).await?;
        // A drive that takes both kinds may already hold the config drive.
        let stick_urls = config_drive.map(|url| self.urls(profile, url)).unwrap_or_default();
        let mut cds = taking(&drives, Medium::Cd);
        if profile.boots_cd_by_dell_import {
            // Dell's boot device means the first drive, and no other.
            cds.truncate(1);
        } else {
            cds.retain(|drive| !drive.holds(&stick_urls).unwrap_or_default());
        }
        let cd = self.insert(cds, profile, iso, entitled).await?.map(|drive| drive.0.path.clone());
        let cd = cd.ok_or_else(|| {
            system.request.failed("the only virtual drive for CDs holds the config drive", false)
        })?;
        // The other drives for CDs were emptied, so only those that were in use are read again.
        let is_settled = |drive: &Drive| drive.0.path == cd || !drive.is_inserted().unwrap_or(true);
        if config_drive.is_none() && drives.iter().all(is_settled) {
            return Ok(());
        }
        let mut others = self.drives(system).await?;
        others.retain(|drive| drive.0.path != cd);
        let Some(image) = config_drive else { return self.eject(&others, entitled).await };
        let mut sticks = taking(&others, Medium::UsbStick);
        if sticks.is_empty() {
            // A config drive is an ISO file system, so it works in a second CD drive too.
            sticks = taking(&others, Medium::Cd);
        }
        let missing = || {
            system.request.failed(
                "the BMC has no second virtual drive (USB stick) for the config drive",
                false,
            )
        };
        self.insert(sticks, profile, image, entitled).await?.map(drop).ok_or_else(missing)
    }

    /// See [`crate::Bmc::eject_media`].
    pub(super) async fn eject_after_boot(
        &self,
        mark: Option<&str>,
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        let system = self.system().await?;
        let is_ours = |drive: &Drive| {
            let image = drive.0.label("/Image");
            mark.is_none_or(|mark| image.contains(mark) || self.deploy_iso.as_ref() == Some(&image))
        };
        let mut drives = self.drives(&system).await?;
        drives.retain(is_ours);
        self.detach(&system, self.profile(&system).await?, &drives, entitled).await
    }

    pub(super) async fn detach(
        &self,
        system: &Resource,
        profile: &Profile,
        drives: &[Drive],
        entitled: FenceCheck<'_>,
    ) -> Result<(), HardwareError> {
        // Before the ejection, because the medium is the only sign that the setting may be in
        // place.
        if profile.boots_cd_by_dell_import
            && drives.iter().any(|drive| drive.is_inserted().unwrap_or_default())
        {
            dell::boot_normally(&self.service, system, entitled).await?;
        }
        self.eject(drives, entitled).await
    }
}

fn taking(drives: &[Drive], medium: Medium) -> Vec<&Drive> {
    drives.iter().filter(|drive| drive.takes(medium)).collect()
}
