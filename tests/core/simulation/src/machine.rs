//! A model of a machine: its power state, boot device, disk, and a BMC without fencing.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use bessemer_domain::model::ids::NodeId;
use bessemer_hardware::HardwareError;
use futures::channel::oneshot;
use uuid::Uuid;

use crate::disk::{Disk, Image};
use crate::equipment::bmc::{self, Request, Source, Status};
use crate::executor::{Executor, Process};
use crate::world::World;

/// The agent's state that survives its restarts, until the machine's next boot.
#[derive(Debug, Clone)]
pub(crate) struct Memory {
    pub(crate) token: String,
    pub(crate) epoch: u64,
}

#[derive(Debug)]
pub(crate) struct Machine {
    index: usize,
    pub(crate) node: NodeId,
    /// The agent's process.
    process: RefCell<Process>,
    is_on: Cell<bool>,
    pub(crate) is_bmc_hung: Cell<bool>,
    boot_once: Cell<Option<Source>>,
    boot_always: Cell<Source>,
    pub(crate) disk: RefCell<Disk>,
    /// Set while the machine runs the ramdisk, even if the agent has crashed.
    pub(crate) memory: RefCell<Option<Memory>>,
    /// The running image, if the machine booted from its disk.
    pub(crate) booted: Cell<Option<Image>>,
}

impl Machine {
    pub(crate) fn new(exec: &Executor, index: usize) -> Self {
        Self {
            index,
            node: NodeId::new(Uuid::from_u128(0xb_0000 + index as u128)),
            process: RefCell::new(exec.process()),
            is_on: Cell::default(),
            is_bmc_hung: Cell::default(),
            boot_once: Cell::default(),
            boot_always: Cell::default(),
            disk: RefCell::default(),
            memory: RefCell::default(),
            booted: Cell::default(),
        }
    }

    /// The agent's current or most recent process.
    pub(crate) fn process(&self) -> Process {
        self.process.borrow().clone()
    }
}

impl World {
    pub(crate) fn machine_of(&self, node: NodeId) -> &Machine {
        let machine = self.machines.iter().find(|machine| machine.node == node);
        machine.expect("users enrol only existing machines")
    }

    /// Sends an order to a machine's BMC. The order takes effect within 100 ms or never, even if
    /// its sender is cancelled. Without such a bound, a BMC could not be fenced.
    pub(crate) async fn bmc(
        self: Rc<Self>,
        node: NodeId,
        epoch: u64,
        order: Request,
    ) -> Result<Status, HardwareError> {
        let (answer, answered) = oneshot::channel();
        let (world, index) = (Rc::clone(&self), self.machine_of(node).index);
        self.exec.spawn(&self.background, async move {
            world.exec.pause(5..=100).await;
            let is_refused = world.network.is_unreliable.get() && world.exec.chance(5);
            if is_refused || world.machines[index].is_bmc_hung.get() {
                return;
            }
            world.execute_order(index, epoch, order);
            world.exec.pause(1..=50).await;
            if !(world.network.is_unreliable.get() && world.exec.chance(3)) {
                answer
                    .send(Status { is_on: world.machines[index].is_on.get(), ..Status::default() })
                    .ok();
            }
        });
        answered.await.map_err(|_| bmc::error(true))
    }

    fn execute_order(self: &Rc<Self>, index: usize, epoch: u64, order: Request) {
        let machine = &self.machines[index];
        if order != Request::Read {
            self.note(&format!("machine {index}: BMC obeys {order:?} of epoch {epoch}"));
            self.check(self.invariants.one_driver.borrow_mut().bmc_obeyed(machine.node, epoch));
        }
        match order {
            Request::BootOnce(source) => machine.boot_once.set(Some(source)),
            Request::BootAlways(source) => {
                machine.boot_once.set(None);
                machine.boot_always.set(source);
            }
            Request::PowerOff => self.lose_power(index),
            Request::PowerOn => self.power_on(index),
            _ => {}
        }
    }

    /// Cuts the power, which kills the agent and may lose unflushed writes.
    pub(crate) fn lose_power(&self, index: usize) {
        let machine = &self.machines[index];
        if machine.is_on.replace(false) {
            self.exec.kill(&machine.process());
            *machine.memory.borrow_mut() = None;
            machine.booted.set(None);
            machine.disk.borrow_mut().lose_power(&self.exec);
            self.check_disk(index);
        }
    }

    fn power_on(self: &Rc<Self>, index: usize) {
        let machine = &self.machines[index];
        if machine.is_on.replace(true) {
            return;
        }
        match machine.boot_once.take().unwrap_or_else(|| machine.boot_always.get()) {
            Source::Disk => {
                machine.booted.set(machine.disk.borrow().table());
                self.note(&format!("machine {index} boots {:?}", machine.booted.get()));
            }
            Source::AgentMedium | Source::OtherMedium | Source::Network => {
                self.invariants.one_driver.borrow_mut().agent_booted(machine.node);
                let token = self.exec.uuid().to_string();
                *machine.memory.borrow_mut() = Some(Memory { token, epoch: 0 });
                // Some boots hang.
                if !(self.faults.get() && self.exec.chance(5)) {
                    self.start_agent(index, 2_000..=20_000);
                }
            }
        }
    }

    /// Starts the agent's process, after some milliseconds.
    pub(crate) fn start_agent(self: &Rc<Self>, index: usize, after: std::ops::RangeInclusive<u64>) {
        let process = self.exec.process();
        *self.machines[index].process.borrow_mut() = process.clone();
        let world = Rc::clone(self);
        self.exec.spawn(&process, async move {
            world.exec.pause(after).await;
            world.agent(index).await;
        });
    }

    /// Checks the disk's invariant after a write or a power loss.
    pub(crate) fn check_disk(&self, index: usize) {
        let machine = &self.machines[index];
        self.check(self.invariants.no_half_image.check(machine.node, &machine.disk.borrow()));
    }
}
