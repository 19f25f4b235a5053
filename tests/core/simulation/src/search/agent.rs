//! The effects of an agent's tasks, of playbooks and of installers on a machine's disks.

use bessemer_domain::deployment::ResolvedImage;
use bessemer_domain::disk::erasure::Outcome;
use bessemer_domain::disk::selection::Hints;
use bessemer_domain::node::Node;
use bessemer_domain::{CommandBody, Reason};
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as Report;
use bessemer_proto::v1::task_update::Update;
use bessemer_proto::{message, v1};
use bessemer_wire::inventory::disk_to_proto;
use bessemer_wire::survey::{previewed_from_proto, rules_from_proto};

use super::fleet::{Content, DISKS, Running, disk_serial, machine_of};
use super::run::Run;
use crate::Sabotage;
use crate::equipment::agent::{self, succeeded};

impl Run {
    /// The greeting of the agent on the node's machine, if one runs there and is the node's.
    pub(super) fn look_up(&mut self, node: &Node) -> Option<v1::AgentMessage> {
        let index = machine_of(node).filter(|it| self.machines[*it].running == Running::Agent)?;
        if self.machines[index].agent_token.is_none() {
            let token = self.uuid().to_string();
            let token_digest = agent::digest(&token);
            self.report(CommandBody::BindAgent { node: node.id, token_digest, held_digest: None })
                .then_some(())?;
            self.machines[index].agent_token = Some(token);
        }
        let machine = &self.machines[index];
        let token = machine.agent_token.as_ref()?;
        let bound = self.state.node(node.id)?.agent.as_ref()?;
        (bound.token_digest == agent::digest(token))
            .then(|| agent::hello(node.id, token, &machine.inventory()))
    }

    pub(super) fn perform_task(&mut self, node: &Node, task: &Task) -> Update {
        let index = machine_of(node).expect("the agent runs on the node's machine");
        self.try_task(node, index, task)
            .unwrap_or_else(|reason| agent::failed(reason.as_str(), "refused"))
    }

    fn try_task(&mut self, node: &Node, index: usize, task: &Task) -> Result<Update, Reason> {
        match task {
            Task::FindRootDevice(find) => {
                let disk = self.choose(index, find.root_device.clone(), &find.disk_policy)?;
                return Ok(succeeded(agent::found(&self.machines[index].describe(disk))));
            }
            Task::WriteImage(write) if !write.check_only => {
                let disk = self.choose(index, write.root_device.clone(), &write.disk_policy)?;
                self.write(node, index, disk, write.stage);
            }
            Task::BootcInstall(install) if !install.check_only => {
                let disk = self.choose(index, install.root_device.clone(), &install.disk_policy)?;
                self.write(node, index, disk, false);
            }
            Task::EraseDevices(v1::EraseDevicesTask { disk_policy, .. })
            | Task::EraseDevicesMetadata(v1::EraseDevicesMetadataTask { disk_policy, .. }) => {
                return self.erase(node, index, disk_policy).map(succeeded);
            }
            Task::PlaybookAccess(_) => {
                let machine = &self.machines[index];
                let counter = |disk| (machine.describe(disk).name, machine.writes[disk]);
                return Ok(succeeded(Report::PlaybookAccess(message!(v1::PlaybookAccessReport {
                    disks: machine.inventory().disks.iter().map(disk_to_proto).collect(),
                    write_counters: (0..DISKS).map(counter).collect(),
                }))));
            }
            Task::Rescue(_) => self.machines[index].is_rescuing = true,
            _ => {}
        }
        let machine = &self.machines[index];
        Ok(agent::plain_result(task, (machine.inventory(), machine.survey())))
    }

    /// The disks that the task's policy lets the agent change, in the kernel's order.
    fn unprotected(
        &self,
        index: usize,
        policy: &Option<v1::DiskPolicy>,
    ) -> Result<Vec<usize>, Reason> {
        let machine = &self.machines[index];
        let mut disks = machine.kernel_order();
        let obeyed = policy.iter().filter(|_| !self.is_sabotaged(Sabotage::AgentIgnoresProtection));
        for hints in obeyed.flat_map(|policy| rules_from_proto(policy).policy.skip) {
            if !(0..DISKS).any(|disk| machine.matches(disk, &hints)) {
                return Err(Reason::ProtectedDiskMissing);
            }
            disks.retain(|disk| !machine.matches(*disk, &hints));
        }
        Ok(disks)
    }

    fn choose(
        &self,
        index: usize,
        hints: impl IntoIterator<Item = (String, String)>,
        policy: &Option<v1::DiskPolicy>,
    ) -> Result<usize, Reason> {
        let hints = Hints::from_iter(hints);
        let mut disks = self.unprotected(index, policy)?.into_iter();
        let disk = disks.find(|disk| self.machines[index].matches(*disk, &hints));
        let disk = disk.ok_or(Reason::NoRootDevice)?;
        check_previewed(index, &[disk], policy).map(|()| disk)
    }

    fn write(&mut self, node: &Node, index: usize, mut disk: usize, is_staging: bool) {
        let Some(deployment) = &node.deployment else { return };
        if self.is_sabotaged(Sabotage::AgentIgnoresRootDisk) && node.spec.properties.is_empty() {
            disk = self.choose(index, deployment.spec.root_device.clone(), &None).unwrap_or(disk);
        }
        let content = if is_staging { Content::Staged } else { Content::System(deployment.id) };
        if !(self.is_sabotaged(Sabotage::WriteIsLost) && self.chance(30)) {
            self.change_disk(node, index, disk, content);
        }
    }

    /// A playbook or an installer writes the first disk that the deployment's hints allow.
    pub(super) fn install(&mut self, node: &Node) {
        let (Some(index), Some(deployment)) =
            (machine_of(node), self.state.with_root_disk(node).deployment)
        else {
            return;
        };
        if let Ok(disk) = self.choose(index, deployment.spec.root_device, &None) {
            self.write(node, index, disk, false);
        }
    }

    fn erase(
        &mut self,
        node: &Node,
        index: usize,
        policy: &Option<v1::DiskPolicy>,
    ) -> Result<Report, Reason> {
        let disks = self.unprotected(index, policy)?;
        check_previewed(index, &disks, policy)?;
        for &disk in &disks {
            if !(self.is_sabotaged(Sabotage::CleaningSkipsDisk) && disk == 0) {
                self.change_disk(node, index, disk, Content::Empty);
            }
        }
        let machine = &self.machines[index];
        let outcome = |disk| if disks.contains(&disk) { Outcome::Erased } else { Outcome::Skipped };
        Ok(agent::erased((0..DISKS).map(|disk| (machine.describe(disk), outcome(disk)))))
    }

    pub(super) fn change_disk(&mut self, node: &Node, index: usize, disk: usize, content: Content) {
        self.note(|| format!("machine {index}: disk {disk} becomes {content:?}"));
        self.oracle.disk_changes(node, &self.machines[index], disk, content);
        self.machines[index].disks[disk] = content;
        self.machines[index].writes[disk] += 1;
    }

    /// The content changes rarely, as a moved tag does, and its digest may come later.
    pub(super) fn prepared_image(&mut self) -> ResolvedImage {
        let content = u8::from(self.chance(10));
        ResolvedImage {
            id: format!("{content:064}"),
            source_format: "qcow2".to_owned(),
            raw_size_bytes: if self.chance(2) { 500 << 30 } else { 2 << 30 },
            raw_hash_algo: "sha256".to_owned(),
            raw_hash_value: if self.chance(25) { String::new() } else { format!("{content:064}") },
            pack_size_bytes: 1 << 30,
        }
    }
}

/// The agent refuses a task that changes a disk which the preview has shown as kept.
fn check_previewed(
    index: usize,
    disks: &[usize],
    policy: &Option<v1::DiskPolicy>,
) -> Result<(), Reason> {
    let shown = policy.iter().filter_map(previewed_from_proto).flat_map(|it| it.disks);
    let mut kept = shown.filter(|it| !it.fate.is_destructive()).map(|it| it.disk.serial);
    if kept.any(|serial| disks.iter().any(|disk| serial == disk_serial(index, *disk))) {
        return Err(Reason::DisksChanged);
    }
    Ok(())
}
