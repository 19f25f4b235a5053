//! Tries a sequence of requests on a copy of the state, through the checks that they would meet.

use bessemer_domain::boot::BootInterface;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::ProvisionState;
use bessemer_domain::order::queries::readiness;
use bessemer_domain::order::{Action, Order, Origin};
use bessemer_domain::plan::Plan;
use bessemer_domain::resource::Edit;
use bessemer_domain::{Cause, CommandBody, ErrorKind, Invalid, Reason, RequestError, State};
use bessemer_proto::v1;
use bessemer_proto::v1::preview_changes_request::change::Request;
use bessemer_proto::v1::preview_changes_response::Outcome;
use bessemer_runtime::deadline;
use bessemer_wire::port;

use super::order::Target;
use super::{Api, Caller, Freshness, Requester};
use crate::handlers::deployment::config_drive::{check_first_boot, parse_deployment};
use crate::handlers::deployment::preflight::refusal;
use crate::handlers::port::PORTS;
use crate::handlers::reference::new_id;
use crate::handlers::validation::check_address;

const CHANGES_MAX: usize = 1000;

impl Api {
    pub(crate) async fn preview_changes(
        &self,
        requester: &Requester,
        request: v1::PreviewChangesRequest,
    ) -> Result<v1::PreviewChangesResponse, RequestError> {
        if request.changes.len() > CHANGES_MAX {
            return Err(Invalid::new("changes", "", format!("are more than {CHANGES_MAX}")).into());
        }
        let mut state = self.state(Freshness::Latest).await?;
        let mut outcomes = Vec::new();
        for change in request.changes {
            let request =
                change.request.ok_or_else(|| Invalid::new("request", "", "is required"))?;
            let trial = self.try_change(requester, &mut state, request);
            outcomes.push(match deadline::scope(deadline::BRIEF, trial).await {
                Ok(warnings) => Outcome { warnings, ..Outcome::default() },
                Err(failure) => Outcome {
                    refusal: failure.to_string(),
                    reason: failure.reason(),
                    cause: failure.cause().map_or("", Cause::as_str).to_owned(),
                    failure_reason: failure.metadata().remove("failure_reason").unwrap_or_default(),
                    ..Outcome::default()
                },
            });
            tokio::task::coop::consume_budget().await;
        }
        Ok(v1::PreviewChangesResponse { outcomes })
    }

    /// Returns the request's warnings.
    async fn try_change(
        &self,
        requester: &Requester,
        state: &mut State,
        request: Request,
    ) -> Result<Vec<String>, RequestError> {
        let body = match request {
            Request::CreateNode(request) => self.create_command(request)?.1,
            Request::UpdateNode(mut request) => {
                self.fill_in(request.spec.get_or_insert_default());
                let node = Target::find(requester, state, &request.node)?.node;
                let changes = self.field_changes(state, node.id, &request, &node.spec)?;
                CommandBody::UpdateNode { node: node.id, expected_version: None, changes }
            }
            Request::CreatePort(request) => {
                let node = Target::find(requester, state, &request.node)?.node.id;
                let spec =
                    Box::new(port::spec_from_proto(node, &request.spec.unwrap_or_default())?);
                (PORTS.command)(None, Edit::Create { id: new_id(&request.id)?.into(), spec })
            }
            Request::DeleteNode(request) => {
                let node = Target::find(requester, state, &request.node)?.node.id;
                CommandBody::DeleteNode { node, expected_version: super::expected(request.version) }
            }
            Request::Order(order) => {
                return self.try_order(requester, state.clone(), order).await.map(Vec::from_iter);
            }
            Request::Deployment(given) => {
                let input = parse_deployment(given).await?;
                let found =
                    self.look_up(requester.who.project(), &input, None, Origin::Caller).await?;
                let mut order =
                    self.order_for_many(state, Default::default(), &input, &found.facts)?;
                check_first_boot(state, &mut order, &[], true).await?;
                return Ok(Vec::from_iter(order.first_boot_warning));
            }
        };
        let node = if let CommandBody::CreateNode { node, .. }
        | CommandBody::UpdateNode { node, .. } = body
        {
            Some(node)
        } else {
            None
        };
        self.try_command(state, body)?;
        let Some(node) = node.and_then(|it| state.node(it)) else { return Ok(Vec::new()) };
        let mut warnings = super::mistakes::of_node(requester.who.project(), state, node, &[]);
        warnings.extend(observed_holder_warning(state, node.id));
        Ok(warnings)
    }

    async fn try_order(
        &self,
        requester: &Requester,
        mut state: State,
        order: v1::NodeOrder,
    ) -> Result<Option<String>, RequestError> {
        let request = super::order_message::parse(requester, &state, order).await?;
        let reference = request.node.clone();
        let node = Target::find(requester, &state, &reference)?.node;
        let id = node.id;
        if node.provision.state == ProvisionState::Enroll {
            check_address(&node.spec).map_err(|error| {
                Invalid::new("node", &reference, format!("cannot be managed: {error}"))
            })?;
            // This reaches `manageable` without a conductor.
            let node = node.id;
            self.try_command(&mut state, CommandBody::MakeAvailable { node })?;
            self.try_command(&mut state, Order::new(node, Action::Manage).into())?;
        }
        let target = Target::find(requester, &state, &reference)?;
        let (order, _) = Box::pin(self.order_for(target, request)).await?;
        let warning = order.action.deployment().and_then(|it| it.first_boot_warning.clone());
        self.try_command(&mut state, order.into())?;
        check_port(&state, id).map(|()| warning)
    }

    /// The caller waits for the node's work, so a rejection for its state counts only for a deletion.
    fn try_command(&self, state: &mut State, body: CommandBody) -> Result<(), RequestError> {
        let waits = !matches!(body, CommandBody::DeleteNode { .. });
        let command = self.sealed(Caller::once(String::new()), body)?;
        match state.apply(&command).0 {
            Ok(_) => Ok(()),
            Err(error)
                if waits
                    && matches!(
                        error.kind(),
                        ErrorKind::IllegalTransition { .. } | ErrorKind::Busy { .. }
                    ) =>
            {
                Ok(())
            }
            Err(error) => Err(error),
        }
    }
}

/// An order leaves an unidentifiable node to its conductor, whose BMC may know the machine's UUID.
/// That does not help a machine that asks for its boot script by MAC address.
fn check_port(state: &State, node: NodeId) -> Result<(), RequestError> {
    let Some(node) = state.node(node).filter(|it| {
        it.spec.boot_interface() == BootInterface::Ipxe
            && it.plan.as_ref().is_some_and(Plan::uses_agent)
    }) else {
        return Ok(());
    };
    match readiness::check_agent(state, node, None) {
        Err(problem) if problem.reason == Reason::NodeNotIdentifiable => {
            Err(refusal(node, &problem))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

fn observed_holder_warning(state: &State, node: NodeId) -> Option<String> {
    let holder = state.node(state.duplicate(node)?.of)?;
    let name = holder.label();
    let warning = format!("node {name} is observe_only and has the same machine");
    state.is_observe_only(&holder.spec).then_some(warning)
}
