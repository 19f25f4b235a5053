//! Relays a serial console to the node's conductor, for as long as the caller has access to the
//! node.

use std::future::ready;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::tenant::queries::Refusal;
use bessemer_domain::{ErrorKind, RequestError, State};
use bessemer_ledger::Ledger;
use bessemer_proto::v1::console_request::Request as ConsoleMessage;
use bessemer_proto::v1::{ConsoleRequest, ConsoleResponse, OpenConsole};
use bessemer_wire::console;
use futures::stream::{once, try_unfold};
use futures::{Stream, StreamExt, TryStreamExt};
use tokio::time::interval;
use tokio_util::sync::CancellationToken;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::Requester;
use crate::handlers::lookup::conductor_address;
use crate::handlers::project;
use crate::handlers::reference::NodeReference;
use crate::upstream::{Relayed, conductors};

/// How often the caller's access to the node is checked.
const POLL_PERIOD: Duration = Duration::from_secs(1);

impl Api {
    pub(crate) async fn open_console(
        &self,
        requester: &Requester,
        mut requests: impl Stream<Item = ConsoleRequest> + Send + Unpin + 'static,
    ) -> Result<Relayed<ConsoleResponse>, RequestError> {
        let who = &requester.who;
        let open = console::opening(requests.next().await).map_err(RequestError::from)?;
        let reference: NodeReference = open.node.parse().map_err(ErrorKind::Invalid)?;
        let place = |state: &State| {
            let node = reference.find_for(who.project(), state)?;
            project::check_console(who.project(), state, node)?;
            Ok::<_, RequestError>((node.id, conductor_address(state, node)?))
        };
        let (node, address) = self.look(Freshness::Latest, place).await??;
        let is_site_operator = who.project().is_none();
        let open =
            OpenConsole { node: node.to_string(), actor: who.actor(), is_site_operator, ..open };
        let first = ConsoleRequest { request: Some(ConsoleMessage::Open(open)) };
        let access = Arc::new(Access {
            ledger: self.ledger.clone(),
            node,
            project: who.project().map(str::to_owned),
            refusal: OnceLock::new(),
        });
        // The end of the responses does not stop a caller that goes on typing.
        let typist = Arc::clone(&access);
        let rest = requests.take_while(move |_| ready(typist.allows(project::check_console_input)));
        let closed = CancellationToken::new();
        let rest = rest.take_until(closed.clone().cancelled_owned());
        let responses =
            conductors::open_console(&self.transport, address, once(ready(first)).chain(rest))
                .await?;

        let stopping = self.stopping.clone();
        let watched = Arc::clone(&access);
        let closes_input = closed.drop_guard();
        let end = Box::pin(async move {
            let _closes_input = closes_input;
            tokio::select! {
                failure = watched.lost() => failure,
                () = stopping.cancelled() => ErrorKind::Stopping.into(),
            }
        });
        let responses =
            try_unfold((responses, end, access), |(mut responses, mut end, access)| async move {
                let response = tokio::select! {
                    response = responses.try_next() => response?,
                    failure = &mut end => return Err(failure),
                };
                // The conductor ends the console with its input, which a refusal may have cut off.
                if let Some(refusal) = access.refusal.get().filter(|_| response.is_none()) {
                    return Err(refusal.clone());
                }
                Ok(response.map(|response| (response, (responses, end, access))))
            });
        Ok(responses.boxed())
    }
}

type Check = fn(Option<&str>, &State, &Node) -> Result<(), Refusal>;

/// A caller's access to an open console. The first refusal ends it.
struct Access {
    ledger: Ledger,
    node: NodeId,
    project: Option<String>,
    refusal: OnceLock<RequestError>,
}

impl Access {
    /// Whether the caller may still have the console, and passes `check`.
    fn allows(&self, check: Check) -> bool {
        let project = self.project.as_deref();
        let checked = self.ledger.look(|state| {
            let node = NodeReference::Id(self.node).find_for(project, state)?;
            project::check_console(project, state, node)?;
            Ok(check(project, state, node)?)
        });
        if let Err(failure) = checked {
            self.refusal.get_or_init(|| failure);
        }
        self.refusal.get().is_none()
    }

    async fn lost(&self) -> RequestError {
        let mut checks = interval(POLL_PERIOD);
        while self.allows(|_, _, _| Ok(())) {
            checks.tick().await;
        }
        self.refusal.wait().clone()
    }
}
