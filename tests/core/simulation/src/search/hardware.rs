//! The effects of a conductor's requests on the BMCs and the switches.

use std::collections::BTreeSet;

use bessemer_conductor::embedded::PortChange;
use bessemer_domain::CommandBody;
use bessemer_domain::boot::BootMode;
use bessemer_domain::deployment::InstallerStatus::{End, Fetched, Start};
use bessemer_domain::network::Binding;
use bessemer_domain::node::Node;

use super::fleet::{Content, MACHINES, PORTS, Running, machine_of, switch_port};
use super::run::Run;
use crate::Sabotage;
use crate::equipment::bmc::{Request, Source, Status};

impl Run {
    /// Carries out a request to a BMC, which has come from a step or else from a power request.
    pub(super) fn obey(
        &mut self,
        node: &Node,
        index: usize,
        request: Request,
        by_step: bool,
    ) -> Status {
        if request != Request::Read {
            self.note(|| format!("machine {index}: {request:?}"));
        }
        let machine = &mut self.machines[index];
        match request {
            Request::Read | Request::Other => {}
            Request::BootOnce(source) => machine.boot_once = Some(source),
            Request::BootAlways(source) => {
                (machine.boot_once, machine.boot_always) = (None, source)
            }
            Request::PowerOn if machine.running == Running::Off => self.start(node, index),
            Request::PowerOn => {}
            Request::PowerOff => {
                self.oracle.machine_stops(node, machine, by_step);
                machine.running = Running::Off;
            }
            Request::SetBootMode(mode) => {
                let is_uefi = mode == bessemer_hardware::BootMode::Uefi;
                machine.boot_mode = if is_uefi { BootMode::Uefi } else { BootMode::Bios };
                if !by_step {
                    self.oracle.systems.boot_mode_requested(machine);
                }
            }
            Request::Flash => machine.flashes += 1,
            // The model's disks are not behind the controller.
            Request::CreateVolume | Request::DeleteVolumes => {
                machine.has_volume = request == Request::CreateVolume;
                self.oracle.volumes_changed(node.id);
            }
        }
        if by_step && request != Request::Read {
            self.oracle.systems.disturbed(node);
        }
        self.machines[index].status()
    }

    fn start(&mut self, node: &Node, index: usize) {
        let machine = &mut self.machines[index];
        let source = machine.boot_once.unwrap_or(machine.boot_always);
        machine.boot_once.take_if(|_| !machine.keeps_boot_device);
        match source {
            Source::Disk => machine.boot_system(),
            _ if node.expects_installer() => self.run_installer(node),
            Source::OtherMedium => machine.boot_system(),
            Source::Network if !node.expects_agent() && node.deployment.is_some() => {
                machine.boot_system()
            }
            Source::AgentMedium | Source::Network => {
                machine.boot_agent(&mut self.rng);
                if self.is_sabotaged(Sabotage::EveryAgentErases) {
                    self.change_disk(node, index, 0, Content::Empty);
                }
            }
        }
        self.oracle.judge_isolation(&self.state, &self.machines);
    }

    /// The installer leaves the machine off.
    fn run_installer(&mut self, node: &Node) {
        let token_digest = self.uuid().to_string();
        for status in [Fetched, Start, End] {
            if status == End {
                self.install(node);
            }
            let (token_digest, message) = (token_digest.clone(), String::new());
            if !self.report(CommandBody::ReportInstaller {
                node: node.id,
                token_digest,
                status,
                message,
            }) {
                return;
            }
        }
    }

    pub(super) fn change_port(&mut self, node: &Node, binding: &Binding, change: PortChange) {
        let own = machine_of(node).map(|index| &mut self.machines[index]);
        match (binding, own, change) {
            (Binding::Vlans { link, .. }, _, PortChange::Reset(Some(idle))) => {
                self.set_vlan(&link.port_id, idle)
            }
            (Binding::Vlans { link, setting }, ..) => {
                self.set_vlan(&link.port_id, setting.native_vlan)
            }
            (Binding::Vif { id, .. }, Some(machine), _) => bind(&mut machine.vifs, id, change),
            (Binding::ServicePort { address, .. }, Some(machine), _) => {
                bind(&mut machine.service_ports, &address.to_string(), change);
            }
            _ => {}
        }
        self.oracle.judge_isolation(&self.state, &self.machines);
    }

    fn set_vlan(&mut self, name: &str, vlan: u16) {
        if self.is_sabotaged(Sabotage::SwitchDropsCalls) && self.chance(30) {
            return;
        }
        let mut ports = (0..MACHINES).flat_map(|it| (0..PORTS).map(move |port| (it, port)));
        if let Some((machine, port)) = ports.find(|it| switch_port(it.0, it.1) == name) {
            self.machines[machine].vlans[port] = vlan;
        }
    }
}

fn bind(bound: &mut BTreeSet<String>, port: &str, change: PortChange) {
    match change {
        PortChange::Apply => bound.insert(port.to_owned()),
        PortChange::Reset(_) => bound.remove(port),
    };
}
