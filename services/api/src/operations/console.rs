//! Serial consoles: whoever may work with a node is brought to the conductor that drives it, and stays there for only as long as the
//! node is theirs.

use std::future::ready;
use std::time::Duration;

use bessemer_domain::State;
use bessemer_domain::model::ids::NodeId;
use bessemer_ledger::Ledger;
use bessemer_proto::v1::console_request::Request as Asked;
use bessemer_proto::v1::{ConsoleRequest, ConsoleResponse, OpenConsole};
use bessemer_wire::{Failure, console};
use futures::stream::{once, try_unfold};
use futures::{Stream, StreamExt, TryStreamExt};
use tokio::time::interval;

use crate::operations::api::{Api, Freshness};
use crate::operations::caller::Requester;
use crate::operations::lookup::conductor_address;
use crate::operations::project;
use crate::operations::reference::NodeReference;
use crate::upstream::{RelayError, Relayed, conductors};

/// How often it is looked whether the node is still the caller's.
const LOOK_EVERY: Duration = Duration::from_secs(1);

impl Api {
    pub(crate) async fn open_console(
        &self,
        requester: &Requester,
        mut requests: impl Stream<Item = ConsoleRequest> + Send + Unpin + 'static,
    ) -> Result<Relayed<ConsoleResponse>, RelayError> {
        let who = &requester.who;
        let open = console::opening(requests.next().await).map_err(Failure::from)?;
        let reference: NodeReference = open.node.parse().map_err(Failure::Invalid)?;
        let place = |state: &State| {
            let node = reference.find_for(who.project(), state)?;
            project::check_released(who.project(), state, node)?;
            project::check_own_system(who.project(), state, node)?;
            project::check_cleaned(who.project(), state, node)?;
            Ok::<_, Failure>((node.id, conductor_address(state, node)?))
        };
        let (node, address) = self.look(Freshness::Latest, place).await??;
        let is_site_operator = who.project().is_none();
        let open =
            OpenConsole { node: node.to_string(), actor: who.actor(), is_site_operator, ..open };
        let first = ConsoleRequest { request: Some(Asked::Open(open)) };
        let project = who.project().map(str::to_owned);
        let sight = Sight { ledger: self.ledger.clone(), node, project };
        // That a caller is cut off shows by the end of the answer, but who types on after that is not stopped by it.
        let rest = requests.take_until(sight.clone().lost());
        let responses =
            conductors::open_console(&self.transport, address, once(ready(first)).chain(rest))
                .await?;

        let (stopping, watched) = (self.stopping.clone(), sight.clone());
        let end = Box::pin(async move {
            tokio::select! {
                () = watched.lost() => Failure::not_found("node", &node.to_string()),
                () = stopping.cancelled() => Failure::Stopping,
            }
        });
        let responses =
            try_unfold((responses, end, sight), |(mut responses, mut end, sight)| async move {
                let response = tokio::select! {
                    response = responses.try_next() => response?,
                    failure = &mut end => return Err(RelayError::from(failure)),
                };
                // The conductor ends the console when no more is typed, and that may have been cut off.
                if response.is_none() && !sight.is_there() {
                    return Err(Failure::not_found("node", &sight.node.to_string()).into());
                }
                Ok(response.map(|response| (response, (responses, end, sight))))
            });
        Ok(responses.boxed())
    }
}

/// A node, as somebody sees it who may be held to a project.
#[derive(Clone)]
struct Sight {
    ledger: Ledger,
    node: NodeId,
    project: Option<String>,
}

impl Sight {
    fn is_there(&self) -> bool {
        let project = self.project.as_deref();
        let is_seen = |state: &State| {
            state.node(self.node).is_some_and(|node| project::is_seen(project, node))
        };
        self.ledger.look(is_seen)
    }

    /// Returns once the node is no more, or not to be seen.
    async fn lost(self) {
        let mut looks = interval(LOOK_EVERY);
        while self.is_there() {
            looks.tick().await;
        }
    }
}
