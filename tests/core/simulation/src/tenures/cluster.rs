//! The real core with one node.

use bessemer_domain::conductor::Registration;
use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId, PortId};
use bessemer_domain::network::port::PortSpec;
use bessemer_domain::node::{Node, NodeSpec};
use bessemer_domain::order::{Action, Order};
use bessemer_domain::plan::{Step, StepReport};
use bessemer_domain::site::SiteCommand;
use bessemer_domain::tenant::queries::check_change;
use bessemer_domain::{
    Command, CommandBody, Event, FeatureLevel, Outcome, SealedEvent, State, Timestamp,
};
use uuid::Uuid;

use super::conductor::Machine;
use super::oracle::{Kind, Party, SITE};
use crate::member::complete;

pub(super) const NODE: NodeId = NodeId::new(Uuid::from_u128(1));
pub(super) const PORT: PortId = PortId::new(Uuid::from_u128(2));
pub(super) const INCARNATION: Incarnation = Incarnation::new(Uuid::nil());

const SETTINGS: [(&str, &str); 5] = [
    ("ironic_networking.url", "http://switches"),
    ("ironic_networking.idle_network", "access/native_vlan=9"),
    ("ironic_networking.provisioning_network", "access/native_vlan=10"),
    ("neutron.url", "http://neutron"),
    ("neutron.provisioning_network", "provisioning"),
];

/// A rule that a search can leave out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// Each write gets a label.
    Label,
    /// A project reads and enters only what has its label.
    Access,
    /// A rebuild keeps the labels of what it inherits.
    Rebuild,
    /// The items of a tenant that has left are removed.
    Sweep,
    /// A hand-over changes labels.
    HandOver,
    /// All bytes are erased when a machine goes to another tenant.
    Erasure,
}

#[derive(Clone, Default)]
pub(super) struct Cluster {
    pub(super) machine: Machine,
    pub(super) state: State,
    /// The events since the last action began.
    pub(super) events: Vec<SealedEvent>,
    without: Option<Rule>,
    commands: u64,
}

pub(super) fn conductor() -> ConductorId {
    ConductorId::try_new("c1").expect("a valid name")
}

pub(super) fn order(verb: Action) -> CommandBody {
    CommandBody::from(Order::new(NODE, verb))
}

impl Cluster {
    /// A cluster whose node is `available`.
    pub(super) fn new(world: Kind, without: Option<Rule>) -> Self {
        let mut cluster = Self { without, commands: 100, ..Self::default() };
        let registration = Box::new(Registration {
            incarnation: INCARNATION,
            conductor_group: String::new(),
            hardware_types: ["redfish".to_owned()].into(),
            address: "http://c1".to_owned(),
            settings: Default::default(),
        });
        let values = SETTINGS.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).into();
        let mut spec = Box::new(NodeSpec { driver: "redfish".to_owned(), ..NodeSpec::default() });
        for (kind, name) in [(Kind::Vlan, "ironic-networking"), (Kind::Vif, "neutron")] {
            spec.interfaces.extend((world == kind).then(|| ("network".into(), name.into())));
        }
        let mut port = PortSpec::new(NODE, "52:54:00:00:00:01".parse().expect("an address"));
        let link = [("switch_id", "02:00:00:00:00:01"), ("port_id", "p1")];
        port.local_link_connection =
            link.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        for body in [
            CommandBody::InitialiseCluster {
                cluster_id: Uuid::nil().into(),
                feature_level: FeatureLevel::CURRENT,
            },
            CommandBody::RegisterConductor { conductor: conductor(), registration },
            CommandBody::ChangeSite { changes: vec![SiteCommand::Set { values }] },
            CommandBody::CreateNode {
                node: NODE,
                name: None,
                spec,
                ports: Vec::new(),
                has_system: false,
                has_automatic_lessee: false,
            },
            CommandBody::CreatePort { port: PORT, spec: Box::new(port) },
        ] {
            cluster.expect(body);
        }
        for verb in [Action::Manage, Action::Provide] {
            cluster.expect(order(verb));
            while cluster.next_step().is_some() {
                cluster.finish_step();
            }
        }
        cluster.events.clear();
        cluster
    }

    pub(super) fn node(&self) -> &Node {
        self.state.node(NODE).expect("the node is never deleted")
    }

    /// The project to which the core restricts this caller.
    pub(super) fn project(&self, caller: Party) -> Option<Party> {
        Some(caller).filter(|it| *it != SITE && self.without != Some(Rule::Access))
    }

    pub(super) fn allows(&self, caller: Party, body: &CommandBody) -> bool {
        let project = self.project(caller);
        let body = complete(&self.state, project, body.clone());
        body.is_ok_and(|body| check_change(project, &self.state, NODE, &body).is_ok())
    }

    /// `None` if the command is refused.
    pub(super) fn send(&mut self, caller: Party, body: CommandBody) -> Option<()> {
        self.allows(caller, &body).then_some(())?;
        let body = complete(&self.state, self.project(caller), body).ok()?;
        self.outcome(caller, body).ok().map(drop)
    }

    pub(super) fn outcome(&mut self, caller: Party, body: CommandBody) -> Outcome {
        self.commands += 1;
        let id = Uuid::from_u128(self.commands.into()).into();
        let mut command = Command::new(id, "search", Timestamp::from_micros(self.commands), body);
        command.project = self.project(caller).map(str::to_owned);
        let before = self.without.map(|rule| (rule, self.state.clone()));
        let (outcome, events) = self.state.apply(&command);
        match before {
            Some((rule, state)) => self.state = without(rule, state, events),
            None => self.events.extend(events),
        }
        outcome
    }

    pub(super) fn expect(&mut self, body: CommandBody) {
        let name = body.name();
        assert!(self.send(SITE, body).is_some(), "{name} is refused: {:?}", self.node());
    }

    pub(super) fn report(&mut self, report: StepReport) {
        let (plan, index, _) = self.node().current_step().expect("a step is running");
        let epoch = self.node().epoch();
        self.expect(CommandBody::ReportStep { node: NODE, epoch, plan: plan.id, index, report });
    }
}

/// The state after a command's events, less those that the rule has caused.
fn without(rule: Rule, mut state: State, events: Vec<SealedEvent>) -> State {
    let is_update = |it: &SealedEvent| matches!(it.record.event, Event::NodeUpdated { .. });
    let starts_with_update = events.first().is_some_and(is_update);
    for (index, mut sealed) in events.into_iter().enumerate() {
        match (rule, &mut sealed.record.event) {
            (Rule::Label, Event::NodeLabelled { .. }) => continue,
            (Rule::HandOver, Event::NodeHandedOver { .. }) => continue,
            (Rule::Erasure, Event::PlanStarted { plan }) => {
                for planned in plan.steps.iter_mut().filter(|it| it.step == Step::EraseDevices) {
                    planned.step = Step::EraseDevicesMetadata;
                }
            }
            (Rule::Rebuild, Event::OperationStarted { order }) => order.labels = None,
            (Rule::Sweep, Event::NodeUpdated { .. }) if starts_with_update && index > 0 => continue,
            _ => {}
        }
        sealed.record.revision = state.tip().revision.next();
        state.evolve(&sealed);
    }
    state
}
