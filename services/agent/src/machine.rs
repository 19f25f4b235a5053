//! The agent's machine, as described by the configuration and the kernel.

use std::collections::HashMap;
use std::fs::OpenOptions;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use bessemer_domain::boot::BootMode;
use bessemer_domain::disk::survey::{
    Fate, Home, Location, Shortfall, Survey, SurveyedDisk, Work, plan,
};
use bessemer_proto::v1::{Disk, DiskPolicy, Inventory, NetworkInterface};
use bessemer_runtime::proxy::{InvalidProxy, Proxy};
use bessemer_runtime::tls::Transport;
use bessemer_wire::inventory::disk_from_proto;
use bessemer_wire::survey::{previewed_from_proto, root_request_from_proto, rules_from_proto};

use crate::boot_loader::Variables;
use crate::config::Config;
use crate::inventory::drivers::{Unbound, unbound};
use crate::inventory::{self, Neighbours};
use crate::plugin::Plugins;
use crate::raid;
use crate::survey::{self, Planned};
use crate::task::TaskError;

/// Where the kernel has the firmware's variables.
const EFI_VARIABLES: &str = "/sys/firmware/efi/efivars";

/// The file in the state directory to which the ramdisk copies the token of its virtual media.
const BOOT_TOKEN_FILE: &str = "boot-token";

/// A disk and its device path.
#[derive(Debug, Clone)]
pub(crate) struct FoundDisk {
    pub(crate) path: PathBuf,
    pub(crate) disk: Disk,
}

#[derive(Debug, Clone)]
pub(crate) struct Machine {
    given_mac_addresses: Vec<String>,
    given_system_uuid: Option<String>,
    given_disks: Vec<PathBuf>,
    state_dir: PathBuf,
    rescue_program: PathBuf,
    podman: PathBuf,
    plugins: Arc<Plugins>,
    disk_policy: DiskPolicy,
    transport: Transport,
    neighbours: Neighbours,
    proxy: Result<Proxy, InvalidProxy>,
    /// The time of the agent's start, and the number of disks then.
    at_start: (Instant, u32),
}

impl Machine {
    pub(crate) fn new(config: &Config) -> Self {
        let machine = Self {
            given_mac_addresses: config.mac_addresses.clone(),
            given_system_uuid: config.system_uuid.clone(),
            given_disks: config.disks.clone(),
            state_dir: config.state_dir.clone(),
            rescue_program: config.rescue_program.clone(),
            podman: config.podman.clone(),
            plugins: Arc::default(),
            disk_policy: DiskPolicy::default(),
            transport: Transport::plain(),
            neighbours: Neighbours::listen(std::time::Duration::ZERO),
            proxy: Ok(Proxy::default()),
            at_start: (Instant::now(), 0),
        };
        Self { at_start: (Instant::now(), machine.physical_disk_count()), ..machine }
    }

    /// The time since which the machine has had `count` disks, as far as that is known.
    pub(crate) fn has_had_disks_since(&self, count: u32) -> Instant {
        if count == self.at_start.1 { self.at_start.0 } else { Instant::now() }
    }

    pub(crate) fn with_proxy(self, proxy: Result<Proxy, InvalidProxy>) -> Self {
        Self { proxy, ..self }
    }

    /// The proxy for downloads from outside the cluster. An invalid setting fails the task that
    /// needs it, because that error is shown on the node, and one at the agent's start is not.
    pub(crate) fn proxy(&self) -> Result<&Proxy, TaskError> {
        self.proxy.as_ref().map_err(|error| TaskError::Proxy(error.clone()))
    }

    pub(crate) fn with_neighbours(self, neighbours: Neighbours) -> Self {
        Self { neighbours, ..self }
    }

    pub(crate) fn with_transport(self, transport: Transport) -> Self {
        Self { transport, ..self }
    }

    pub(crate) fn with_plugins(self, plugins: Plugins) -> Self {
        Self { plugins: Arc::new(plugins), ..self }
    }

    /// A copy that applies a task's disk policy.
    pub(crate) fn with_disk_policy(&self, disk_policy: DiskPolicy) -> Self {
        Self { disk_policy, ..self.clone() }
    }

    /// Whether its disks were given, so that its firmware and its other disks are those of a host.
    pub(crate) fn is_simulated(&self) -> bool {
        !self.given_disks.is_empty()
    }

    /// The directory for state that lasts until power-off.
    pub(crate) fn state_dir(&self) -> &Path {
        &self.state_dir
    }

    /// Writes a secret to a file that only root can read.
    pub(crate) fn keep_secret(&self, name: &str, content: &str) -> Result<PathBuf, TaskError> {
        let path = self.state_dir.join(name);
        let keep = || -> io::Result<()> {
            // An earlier attempt may have left the file with other permissions.
            match std::fs::remove_file(&path) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            let mut file =
                OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
            file.write_all(content.as_bytes())
        };
        keep().map_err(|error| TaskError::Internal {
            message: format!("cannot write {}: {error}", path.display()),
        })?;
        Ok(path)
    }

    /// The program that enables the rescue login.
    pub(crate) fn rescue_program(&self) -> &Path {
        &self.rescue_program
    }

    pub(crate) fn podman(&self) -> &Path {
        &self.podman
    }

    pub(crate) fn plugins(&self) -> &Plugins {
        &self.plugins
    }

    pub(crate) const fn transport(&self) -> &Transport {
        &self.transport
    }

    /// MAC addresses of all interfaces.
    pub(crate) fn mac_addresses(&self) -> Vec<String> {
        if !self.given_mac_addresses.is_empty() {
            return self.given_mac_addresses.clone();
        }
        let interfaces = inventory::network_interfaces();
        interfaces.into_iter().map(|interface| interface.mac_address).collect()
    }

    /// The firmware's UUID; empty when there is none.
    pub(crate) fn system_uuid(&self) -> String {
        let own = || if self.is_simulated() { String::new() } else { inventory::system_uuid() };
        self.given_system_uuid.clone().unwrap_or_else(own)
    }

    /// The firmware's serial numbers.
    pub(crate) fn serial_numbers(&self) -> Vec<String> {
        if self.is_simulated() { Vec::new() } else { inventory::serial_numbers() }
    }

    /// The token that the ramdisk has copied from the virtual media; empty when there is none.
    pub(crate) fn boot_token(&self) -> String {
        let token = std::fs::read_to_string(self.state_dir.join(BOOT_TOKEN_FILE));
        token.unwrap_or_default().trim().to_owned()
    }

    /// The mode in which the machine booted the agent; empty for a simulated machine.
    pub(crate) fn boot_mode(&self) -> &'static str {
        match (self.is_simulated(), Path::new(EFI_VARIABLES).parent().is_some_and(Path::exists)) {
            (true, _) => "",
            (false, true) => BootMode::Uefi.into_str(),
            (false, false) => BootMode::Bios.into_str(),
        }
    }

    /// Every medium with its contents, in the kernel's order or in the order they were given.
    pub(crate) fn survey(&self) -> Survey {
        survey::take(&self.given_disks)
    }

    fn plan_unchecked(&self, survey: Survey, work: &Work) -> Planned {
        Planned { plan: plan(&survey, &rules_from_proto(&self.disk_policy), work), survey }
    }

    /// The fates of the disks in a task that does this to all that it may touch.
    pub(crate) fn plan(&self, others: Fate) -> Result<Planned, TaskError> {
        self.plan_unchecked(self.survey(), &Work::new(None, others)).approved()
    }

    /// The fates of the disks in an erasure, even if the plan refuses it.
    pub(crate) fn plan_erasure(&self) -> Planned {
        self.plan_unchecked(self.survey(), &Work::new(None, Fate::Erased))
    }

    /// Fails unless the disks are those of the order's preview, if it has one.
    pub(crate) fn check_previewed(&self, planned: &Planned) -> Result<(), TaskError> {
        let Some(previewed) = previewed_from_proto(&self.disk_policy) else { return Ok(()) };
        Ok(previewed.check(&planned.survey, &planned.plan)?)
    }

    /// Whether the task's policy excludes a drive that has no block device.
    pub(crate) fn excludes(&self, drive: &FoundDisk) -> bool {
        let mut survey = Survey::default();
        survey.disks.push(SurveyedDisk::unexamined(disk_from_proto(drive.disk.clone())));
        self.plan_unchecked(survey, &Work::default()).plan.excludes(0)
    }

    /// The disks that the task may test, make arrays of, or hand to a program.
    pub(crate) fn disks(&self) -> Result<Vec<FoundDisk>, TaskError> {
        Ok(self.plan(Fate::AtRisk)?.disks(Fate::AtRisk))
    }

    /// The index of the disk whose system the task replaces.
    pub(crate) fn replaced_disk(&self, survey: &Survey) -> Option<usize> {
        let request = root_request_from_proto(&self.disk_policy, survey);
        request.home?.find(survey, &request.missing, &Shortfall::default())
    }

    /// The disk with the system before and its fate, unless that is the `written` one.
    pub(crate) fn left_disk(
        &self,
        written: &str,
    ) -> Option<(bessemer_domain::inspection::Disk, Fate)> {
        let left = disk_from_proto(self.disk_policy.history.as_ref()?.left.clone()?);
        let survey = &self.survey();
        let missing = root_request_from_proto(&self.disk_policy, survey).missing;
        let index = Home::find_left(&left, survey, &missing)?;
        let disk = &survey.disks[index].disk;
        if disk.name == written || survey.is_member(disk) {
            return None;
        }
        let planned = self.plan_unchecked(survey.clone(), &Work::new(None, Fate::AtRisk));
        let shown = previewed_from_proto(&self.disk_policy).map(|it| it.disks).unwrap_or_default();
        let is_promised = shown.iter().any(|it| {
            it.fate == Fate::Kept && Home::find_left(&it.disk, survey, &missing) == Some(index)
        });
        Some((disk.clone(), if is_promised { Fate::Kept } else { planned.plan.fates[index].fate }))
    }

    /// The disk that matches the hints, among those that the task may write to.
    pub(crate) fn root_device(
        &self,
        hints: &HashMap<String, String>,
    ) -> Result<FoundDisk, TaskError> {
        self.choose_root(hints, None, true)
    }

    /// The root disk, unless the task's policy or the order's preview forbids writing it.
    pub(crate) fn choose_root(
        &self,
        hints: &HashMap<String, String>,
        kept: Option<Disk>,
        is_own: bool,
    ) -> Result<FoundDisk, TaskError> {
        let mut survey = self.survey();
        let mut request = root_request_from_proto(&self.disk_policy, &survey);
        // The history does not say whether these were replaced.
        survey.missing_count = request.missing.len();
        request.hints = hints.clone().into_iter().collect();
        request.is_own = is_own;
        if let Some(disk) = kept {
            request.stay_on(disk_from_proto(disk));
        }
        let work = Work::new(Some(request), Fate::Kept);
        let planned = self.plan_unchecked(survey, &work).approved()?;
        self.check_previewed(&planned)?;
        let Planned { survey, plan } = planned;
        let index = plan.root.expect("an approved plan has the root disk that it was asked for");
        let root = survey::found(&survey.disks[index]);
        if self.boot_mode() == BootMode::Bios.into_str()
            && !raid::shared::disks_of(&root.path).is_empty()
        {
            let reason = "shares its disks with other arrays, so only UEFI can boot it; deploy in UEFI mode, or give the array disks of its own";
            return Err(TaskError::invalid("root device", &root.disk.name, reason));
        }
        Ok(root)
    }

    /// The `storage` or `network` devices without a driver.
    pub(crate) fn without_driver(&self, kind: &str) -> Vec<Unbound> {
        if self.is_simulated() {
            Vec::new()
        } else {
            unbound(Path::new("/sys/bus/pci/devices"), kind)
        }
    }

    pub(crate) const fn neighbours(&self) -> &Neighbours {
        &self.neighbours
    }

    /// All disks, whatever the task's policy. They must not be written to.
    pub(crate) fn all_disks(&self) -> Vec<FoundDisk> {
        if self.given_disks.is_empty() {
            return inventory::disks();
        }
        self.given_disks.iter().map(|path| inventory::disk_at(path)).collect()
    }

    /// The disks of the inventory: all but the BMC's, which come and go.
    fn own_disks(&self) -> impl Iterator<Item = FoundDisk> {
        self.all_disks().into_iter().filter(|found| inventory::location(found) != Location::Bmc)
    }

    /// The media and arrays, without a look at their contents.
    pub(crate) fn media(&self) -> Vec<SurveyedDisk> {
        survey::list(&self.given_disks)
    }

    /// The number of disks in the inventory, with those of an array counted one by one.
    pub(crate) fn physical_disk_count(&self) -> u32 {
        let present = self.own_disks().filter(|found| found.disk.size_bytes > 0);
        let count: usize = present.map(|found| inventory::members(&found).len().max(1)).sum();
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    /// The firmware's variables; none when there are none, or they are those of the host of a simulated machine.
    pub(crate) fn efi_variables(&self) -> Option<Variables> {
        self.given_disks.is_empty().then(|| Variables::open(Path::new(EFI_VARIABLES))).flatten()
    }

    pub(crate) fn inventory(&self) -> Inventory {
        let disks = self.own_disks().map(|found| found.disk).collect();
        // A simulated machine has the interfaces that it was given, not its host's.
        let interfaces = if self.given_mac_addresses.is_empty() {
            inventory::network_interfaces()
        } else {
            self.given_mac_addresses.iter().zip(0..).map(simulated).collect()
        };
        let platform =
            if self.is_simulated() { inventory::shared_platform() } else { inventory::platform() };
        inventory::of(platform, disks, interfaces, &self.neighbours)
    }
}

fn simulated((mac_address, number): (&String, u32)) -> NetworkInterface {
    let (mac_address, name) = (mac_address.clone(), format!("net{number}"));
    NetworkInterface { name, mac_address, has_carrier: true, addresses: Vec::new() }
}
