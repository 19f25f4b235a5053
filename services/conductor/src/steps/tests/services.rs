//! The traits that steps use, with a point before and after each call.

use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::model::ids::{CommandId, ConductorId, NodeId};
use bessemer_domain::node::Node;
use bessemer_domain::{CommandBody, Outcome, State, Timestamp};
use bessemer_hardware::{Bmc, HardwareError};
use bessemer_process::LastWords;
use bessemer_proto::v1;
use bessemer_runtime::trace::Trace;
use futures::future::BoxFuture;
use serde_json::json;
use tokio::process::Command;

use super::bmc::Link;
use crate::agent::sessions::{Agents, CheckedTask, Session, Sessions, Updates};
use crate::bmc::consoles::Consoles;
use crate::bmc::gate::{Drivers, Gate};
use crate::cluster::epoch::Epoch;
use crate::cluster::{Cluster, Proposer};
use crate::http::boot_media::BootMedia;
use crate::http::kickstart::KickstartError;
use crate::images::{Images, OnProgress, PrepareError};
use crate::logs::Logs;
use crate::steps::common::programs::{Exit, OnLine, Programs};
use crate::steps::{Context, Settings};

/// Long enough for an early boot, and shorter than a takeover.
const PREPARE_TIME: Duration = Duration::from_secs(7);

pub(super) fn context(link: Link, cluster: Cluster, sessions: Sessions, logs: Logs) -> Context {
    // The playbook only has to exist.
    let ansible =
        json!({"playbooks_dir": env!("CARGO_MANIFEST_DIR"), "deploy_playbook": "Cargo.toml"});
    let settings = Settings::simulated(Default::default(), serde_json::from_value(ansible).ok());
    let gate = Gate::new(cluster.clone(), Arc::new(link.clone()));
    Context {
        consoles: Consoles::new(gate.clone(), logs.clone()),
        gate,
        cluster,
        agents: Arc::new(WatchedSessions(link.clone(), sessions)),
        images: Arc::new(link.clone()),
        boot_media: Arc::new(BootMedia::new(Arc::new(link.clone()), None)),
        networks: Arc::new(link.clone()),
        programs: Arc::new(link),
        progress: Default::default(),
        boots: Default::default(),
        logs,
        settings,
    }
}

#[tonic::async_trait]
impl Proposer for Link {
    async fn propose(&self, body: CommandBody) -> Outcome {
        let name = body.name();
        let apply = async {
            self.world.apply(body).inspect(|_| self.world.check_sender(self.conductor, name))
        };
        self.world.call(name, apply).await
    }

    fn now(&self) -> Timestamp {
        self.world.now()
    }
}

impl Drivers for Link {
    fn machine(
        &self,
        _: &State,
        _: NodeId,
        _: &ConductorId,
        _: Epoch,
    ) -> Result<Box<dyn Bmc>, HardwareError> {
        Ok(Box::new(self.clone()))
    }

    fn with_password(&self, _: &Node, _: &str) -> Result<Box<dyn Bmc>, HardwareError> {
        unreachable!("no password is tried without keys")
    }

    fn keys(&self) -> Option<&bessemer_secrets::KeyRing> {
        None
    }
}

struct WatchedSessions(Link, Sessions);

#[tonic::async_trait]
impl Agents for WatchedSessions {
    fn current(&self, node: NodeId) -> Option<Session> {
        self.1.current(node)
    }

    async fn connected(&self, node: NodeId) -> Session {
        self.0.world.call("agent connection", self.1.connected(node)).await
    }

    async fn start(&self, node: NodeId, session: &Session, task: CheckedTask) -> Option<Updates> {
        let Self(link, sessions) = self;
        let start = async {
            let updates = sessions.start(node, session, task).await;
            link.world.check_sender(link.conductor, "agent task");
            updates
        };
        link.world.call("agent task", start).await
    }

    fn end(&self, node: NodeId) {
        self.1.end(node);
    }

    async fn is_alive(&self, node: NodeId) -> bool {
        self.1.is_alive(node).await
    }
}

#[tonic::async_trait]
impl Images for Link {
    async fn prepare(
        &self,
        _: Trace,
        _: &v1::PrepareImageRequest,
        _: OnProgress<'_>,
    ) -> Result<v1::Image, PrepareError> {
        let prepare = async {
            let requested =
                self.world.node().deployment.map(|it| it.requested_at).unwrap_or_default();
            tokio::time::sleep((requested + PREPARE_TIME).since(self.world.now())).await;
            let resolved = v1::ResolvedImage {
                id: "ab".repeat(32),
                raw_size_bytes: 1 << 30,
                raw_hash_value: "cd".repeat(32),
                ..Default::default()
            };
            Ok(v1::Image { resolved: Some(resolved), ..Default::default() })
        };
        self.world.call("prepare", prepare).await
    }

    async fn pin_container(
        &self,
        _: &v1::PinContainerRequest,
    ) -> Result<v1::PinnedContainer, PrepareError> {
        self.world.call("pin_container", async { Ok(Default::default()) }).await
    }

    async fn container_manifest(
        &self,
        _: &v1::GetContainerManifestRequest,
    ) -> Result<v1::ContainerManifest, PrepareError> {
        let manifest =
            v1::ContainerManifest { blobs: vec![Default::default()], ..Default::default() };
        self.world.call("container_manifest", async { Ok(manifest) }).await
    }

    async fn describe_source(
        &self,
        _: &v1::DescribeSourceRequest,
    ) -> Result<v1::DescribeSourceResponse, PrepareError> {
        self.world.call("describe_source", async { Ok(Default::default()) }).await
    }

    async fn update_relay(
        &self,
        _: &v1::UpdateRelayMemberRequest,
    ) -> Result<Option<v1::RelayPeer>, PrepareError> {
        Ok(None)
    }

    fn urls_for(&self, _: CommandId, _: &v1::Image) -> Vec<String> {
        vec!["http://cache/image".to_owned()]
    }

    async fn check_urls(&self, _: CommandId, _: &v1::Image) -> Result<(), PrepareError> {
        Ok(())
    }
}

#[tonic::async_trait]
impl Programs for Link {
    async fn run_playbook(
        &self,
        _: Command,
        _: Duration,
        entitled: BoxFuture<'_, ()>,
        on_line: OnLine<'_>,
    ) -> Exit {
        let run = async {
            entitled.await;
            self.world.check_sender(self.conductor, "playbook");
            let hardware = self.machine.lock();
            let mut writes = hardware.state.writes.lock();
            // Playbooks are idempotent.
            writes.retain(|write| write != "playbook");
            writes.push("playbook".to_owned());
            on_line(format!("{} : ok=1 changed=1", super::scenarios::NODE).as_bytes());
            Ok(Ok((ExitStatus::default(), LastWords::default())))
        };
        self.world.call("playbook", run).await
    }

    async fn try_kickstart(
        &self,
        _: &Node,
        template: &str,
        _: &str,
    ) -> Result<String, KickstartError> {
        self.world.call("kickstart", async { Ok(template.to_owned()) }).await
    }
}
