//! Users. Each enrols a machine, sends random requests, and ends with one final deployment.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use bessemer_domain::bmc::PowerTarget;
use bessemer_domain::deployment::{DeploymentSpec, ImageDownloadSource};
use bessemer_domain::model::ids::{CommandId, NodeId};
use bessemer_domain::node::{Node, NodeSpec, ProvisionState};
use bessemer_domain::order::{Action, DeployOrder, Order};
use bessemer_domain::plan::{RequestedStep, Step};
use bessemer_domain::{CommandBody, Outcome, State};
use futures::FutureExt;

use crate::disk::Image;
use crate::image_cache::{IMAGES, image_spec};
use crate::member::encode;
use crate::network::Host;
use crate::sync::Watch;
use crate::world::{CONDUCTORS, MEMBERS, World};

/// The timeout after which a user retries on a random member.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);

/// Share of images that turn out to be corrupt, in percent.
const CORRUPT_PERCENT: u32 = 15;

/// Share of deployments with a requested step, in percent.
const PLUGIN_STEP_PERCENT: u32 = 30;

/// The traits by which the machines get their runbooks.
pub(crate) const MODELS: [&str; 2] = ["CUSTOM_SMALL", "CUSTOM_LARGE"];

/// The clients that have finished.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    finished: Watch<BTreeSet<usize>>,
    /// Whether all of the operator's rollouts have ended.
    pub(crate) operator_is_done: Cell<bool>,
}

impl Clients {
    pub(crate) fn mark_finished(&self, index: usize) {
        self.finished.update(|finished| finished.insert(index));
    }

    pub(crate) fn finished(&self) -> usize {
        self.finished.get().len()
    }
}

impl World {
    /// Runs the user of one machine.
    pub(crate) async fn user(self: Rc<Self>, index: usize) {
        let node = self.machines[index].node;
        let create = || CommandBody::CreateNode {
            node,
            name: None,
            spec: Box::new(NodeSpec {
                driver: "redfish".to_owned(),
                extra: [("rack", index % 2), ("serial", index)]
                    .into_iter()
                    .map(|(key, value)| (key.to_owned(), value.into()))
                    .collect(),
                traits: MODELS[index / 2 % MODELS.len()].parse().into_iter().collect(),
                ..NodeSpec::default()
            }),
            ports: Vec::new(),
            has_system: false,
            has_automatic_lessee: false,
        };
        // No conductor may have registered yet.
        while self.submit(create()).await.is_err() {
            self.exec.pause(500..=2_000).await;
        }
        while self.faults.get() {
            self.exec.pause(200..=8_000).await;
            if self.exec.chance(3) {
                self.drain_for_a_while().await;
            }
            if let Some(found) = self.read(node).await
                && let Some(body) = self.any_request(&found)
            {
                self.submit(body).await.ok();
            }
        }
        self.deploy_final_image(node).await;
        self.clients.mark_finished(index);
        self.note(&format!("user {index} has finished"));
    }

    /// Drains a conductor, even the last one, and resumes it later.
    async fn drain_for_a_while(self: &Rc<Self>) {
        let conductor = self.conductors[self.exec.below(CONDUCTORS)].id.clone();
        let drain = CommandBody::DrainConductor { conductor: conductor.clone(), force: true };
        // Rejected if the conductor has never registered.
        self.submit(drain).await.ok();
        self.exec.pause(500..=5_000).await;
        self.submit(CommandBody::ResumeConductor { conductor }).await.ok();
    }

    /// Sends a command, and retries with the same id until a member responds.
    pub(crate) async fn submit(self: &Rc<Self>, body: CommandBody) -> Outcome {
        let at = self.members[self.exec.below(MEMBERS)].clock.read(self.exec.now());
        let command = self.command("user", at, body);
        let entry = encode(std::slice::from_ref(&command));
        loop {
            let (world, entry, member) =
                (Rc::clone(self), Rc::clone(&entry), self.exec.below(MEMBERS));
            let serve =
                move || Rc::clone(&world).propose_at(member, Rc::clone(&entry)).boxed_local();
            let to = Host::Member(member);
            let answer = self.call(Host::User, to, RESPONSE_TIMEOUT, serve).await;
            if let Some(outcome) = answer.flatten().and_then(|mut outcomes| outcomes.pop()) {
                self.answered(&command, &outcome);
                return outcome;
            }
            self.exec.pause(50..=500).await;
        }
    }

    async fn read(self: &Rc<Self>, node: NodeId) -> Option<Node> {
        self.read_state().await?.node(node).cloned()
    }

    pub(crate) async fn read_state(self: &Rc<Self>) -> Option<State> {
        let (world, member) = (Rc::clone(self), self.exec.below(MEMBERS));
        let serve = move || {
            let world = Rc::clone(&world);
            async move { world.latest_state(member).await }.boxed_local()
        };
        self.call(Host::User, Host::Member(member), RESPONSE_TIMEOUT, serve).await?
    }

    /// A random request that suits the node's state, or sometimes none.
    fn any_request(&self, node: &Node) -> Option<CommandBody> {
        use ProvisionState as At;
        if self.exec.chance(6) {
            let reason = node.maintenance.is_none().then(|| "repair".to_owned());
            let (node, expected_version) = (node.id, None);
            return Some(CommandBody::SetMaintenance { node, expected_version, reason });
        }
        if node.maintenance.is_some() {
            let (node, expected_version) = (node.id, None);
            return Some(CommandBody::SetMaintenance { node, expected_version, reason: None });
        }
        let verb = match node.provision.state {
            At::Enroll => Action::Manage,
            At::Manageable | At::InspectFailed if self.exec.chance(8) => Action::Inspect,
            At::Manageable if self.exec.chance(8) => Action::Clean(vec![Step::EraseDevices]),
            At::Manageable if self.exec.chance(4) => Action::Adopt((*self.any_deployment()).into()),
            At::Manageable => Action::Provide,
            At::InspectFailed | At::AdoptFailed => Action::Manage,
            At::Available if self.exec.chance(10) => Action::Manage,
            At::Available => Action::Deploy((*self.any_deployment()).into()),
            At::CleanFailed => Action::Manage,
            At::DeployFailed | At::Error if self.exec.chance(50) => Action::Undeploy,
            At::DeployFailed | At::Error => Action::Rebuild((*self.any_deployment()).into()),
            At::Active if self.exec.chance(25) => {
                return Some(self.any_power(node.id));
            }
            At::Active if self.exec.chance(25) => Action::Rebuild(if self.exec.chance(50) {
                (*self.any_deployment()).into()
            } else {
                DeployOrder::repeat()
            }),
            At::Active if self.exec.chance(20) => rescue(),
            At::Active if self.exec.chance(20) => Action::Service(self.any_steps()),
            At::Active if self.exec.chance(30) => Action::Undeploy,
            At::Rescue | At::RescueFailed if self.exec.chance(20) => rescue(),
            At::Rescue | At::RescueFailed | At::UnrescueFailed => Action::Unrescue,
            At::ServiceFailed if self.exec.chance(30) => Action::Service(self.any_steps()),
            At::ServiceFailed => Action::Abort,
            At::DeployHold | At::CleanHold | At::ServiceHold if self.exec.chance(40) => {
                Action::Unhold
            }
            At::WaitCallBack if self.exec.chance(3) => Action::Undeploy,
            At::Active => return None,
            At::Verifying
            | At::Inspecting
            | At::InspectWait
            | At::Adopting
            | At::Cleaning
            | At::CleanWait
            | At::Deploying
            | At::WaitCallBack
            | At::Deleting
            | At::DeployHold
            | At::CleanHold
            | At::Rescuing
            | At::RescueWait
            | At::Unrescuing
            | At::Servicing
            | At::ServiceWait
            | At::ServiceHold => {
                return self.exec.chance(4).then(|| provision(node.id, Action::Abort));
            }
        };
        Some(provision(node.id, verb))
    }

    fn any_power(&self, node: NodeId) -> CommandBody {
        let targets =
            [PowerTarget::On, PowerTarget::Off, PowerTarget::Reboot, PowerTarget::SoftReboot];
        let target = targets[self.exec.below(4)];
        CommandBody::from(Order::new(node, Action::power(target)))
    }

    /// Random steps for a service request.
    fn any_steps(&self) -> Vec<RequestedStep> {
        let steps = ["flash_nic", "reboot", "power_off", "hold"];
        vec![requested(steps[self.exec.below(4)], 50), requested("reboot", 40)]
    }

    fn any_image(&self) -> Option<Image> {
        (!self.exec.chance(CORRUPT_PERCENT)).then(|| Image::numbered(self.exec.below(IMAGES)))
    }

    pub(crate) fn any_deployment(&self) -> Box<DeploymentSpec> {
        let mut spec = deployment(self.any_image());
        if self.exec.chance(PLUGIN_STEP_PERCENT) {
            let step = ["flash_nic", "flash_nic", "reboot", "hold"][self.exec.below(4)];
            spec.deploy_steps = vec![requested(step, [45, 65, 90][self.exec.below(3)])];
        }
        Box::new(spec)
    }

    /// Sends requests until a final deployment is active or, if its image is corrupt, has failed.
    async fn deploy_final_image(self: &Rc<Self>, node: NodeId) {
        use ProvisionState as At;
        let image = self.any_image();
        let spec = || Box::new(deployment(image));
        let end = if image.is_some() { At::Active } else { At::DeployFailed };
        let mut asked: Option<CommandId> = None;
        loop {
            let Some(found) = self.read(node).await else { continue };
            let is_mine = found.deployment.as_ref().map(|it| it.id) == asked && asked.is_some();
            if is_mine && found.provision.state == end {
                return;
            }
            let verb = match found.provision.state {
                At::Enroll | At::CleanFailed | At::InspectFailed | At::AdoptFailed => {
                    Some(Action::Manage)
                }
                At::Manageable => Some(Action::Provide),
                At::Available => Some(Action::Deploy((*spec()).into())),
                At::Active | At::DeployFailed | At::Error => {
                    Some(Action::Rebuild((*spec()).into()))
                }
                At::Verifying
                | At::Inspecting
                | At::InspectWait
                | At::Adopting
                | At::Cleaning
                | At::CleanWait
                | At::Deploying
                | At::WaitCallBack
                | At::Deleting
                | At::Rescuing
                | At::RescueWait
                | At::Unrescuing
                | At::Servicing
                | At::ServiceWait => None,
                At::Rescue | At::RescueFailed | At::UnrescueFailed => Some(Action::Unrescue),
                At::ServiceFailed => Some(Action::Abort),
                At::DeployHold | At::CleanHold | At::ServiceHold => Some(Action::Unhold),
            };
            let deploys = matches!(verb, Some(Action::Deploy(_) | Action::Rebuild(_)));
            let body = match verb {
                _ if found.maintenance.is_some() => {
                    Some(CommandBody::SetMaintenance { node, expected_version: None, reason: None })
                }
                Some(verb) => Some(provision(node, verb)),
                None => None,
            };
            if let Some(body) = body {
                let accepted = self.submit(body).await.is_ok();
                if deploys && accepted && found.maintenance.is_none() {
                    asked = self.read_until_some(node).await.deployment.map(|it| it.id);
                }
            }
            self.exec.pause(200..=1_000).await;
        }
    }

    async fn read_until_some(self: &Rc<Self>, node: NodeId) -> Node {
        loop {
            if let Some(found) = self.read(node).await {
                return found;
            }
        }
    }
}

fn rescue() -> Action {
    Action::Rescue { password_hash: "$6$salt$hash".to_owned() }
}

fn requested(step: &str, priority: u32) -> RequestedStep {
    let step = step.to_owned();
    RequestedStep { step, args: Default::default(), priority, limit_seconds: None }
}

fn provision(node: NodeId, verb: Action) -> CommandBody {
    CommandBody::from(Order::new(node, verb))
}

fn deployment(image: Option<Image>) -> DeploymentSpec {
    DeploymentSpec {
        image: Some(image_spec(image)),
        deploy_interface: Default::default(),
        image_download_source: ImageDownloadSource::Local,
        config_drive: None,
        root_device: Default::default(),
        partitions: None,
        deploy_steps: Vec::new(),
        boot_iso: None,
        bootc: None,
        network_boot: None,
        installation: None,
        boot_timeout_seconds: None,
        has_exact_boot_timeout: false,
    }
}
