//! Connects the real steps to the simulated members, BMCs, image cache and agents.

use std::rc::{Rc, Weak};

use bessemer_conductor::embedded::{PrepareError, Surroundings};
use bessemer_domain::node::Node;
use bessemer_domain::{CommandBody, Outcome, Timestamp};
use bessemer_hardware::{Bmc, HardwareError};
use bessemer_proto::v1;
use futures::StreamExt;
use send_wrapper::SendWrapper;

use super::Conductor;
use crate::equipment::bmc::bmc;
use crate::executor::race;
use crate::network::Connection;

pub(super) struct Link(pub(super) SendWrapper<Weak<Conductor>>);

impl Link {
    fn conductor(&self) -> Rc<Conductor> {
        self.0.upgrade().expect("the steps end with their conductor")
    }
}

#[tonic::async_trait]
impl Surroundings for Link {
    async fn propose(&self, body: CommandBody) -> Outcome {
        SendWrapper::new(async { self.conductor().send(body).await }).await
    }

    fn now(&self) -> Timestamp {
        self.conductor().now()
    }

    fn bmc(&self, node: &Node, epoch: u64) -> Result<Box<dyn Bmc>, HardwareError> {
        let (world, node) = (Rc::clone(&self.conductor().world), node.id);
        Ok(bmc(move |request| Rc::clone(&world).bmc(node, epoch, request)))
    }

    async fn prepare(&self, source: &str) -> Result<v1::ResolvedImage, PrepareError> {
        SendWrapper::new(async { self.conductor().world.prepare_image(source).await }).await
    }
}

impl Conductor {
    /// Carries the messages of one session between the simulated network and the real conductor.
    pub(crate) async fn serve(
        self: Rc<Self>,
        wire: Connection<v1::ConductorMessage, v1::AgentMessage>,
    ) {
        let (received, messages) = futures::channel::mpsc::unbounded();
        let inwards = async {
            while let Some(message) = wire.receive().await {
                received.unbounded_send(message).ok();
            }
        };
        let outwards = async {
            let Ok(mut outbox) = self.real.open_session(messages).await else { return };
            while let Some(Ok(message)) = outbox.next().await {
                wire.send(message);
            }
        };
        race(inwards, outwards).await;
    }
}
