//! Calls on nodes. This file has the simple changes, and the path by which a change is submitted.

mod accept;
mod compare;
mod create;
mod deploy;
mod dry_run;
mod erase_report;
mod firmware;
mod hand_over;
pub(crate) mod list;
pub(crate) mod mistakes;
pub(crate) mod order;
pub(super) mod order_message;
mod past;
mod preview;
mod read;
mod removed;
mod update;
mod vif;
mod watch;

use bessemer_domain::bmc::ManagementChange;
use bessemer_domain::model::ids::{CommandId, NodeId};
use bessemer_domain::node::Node;
use bessemer_domain::order::queries::warnings::of_order;
use bessemer_domain::order::{Action, Order};
use bessemer_domain::{CommandBody, Invalid, RequestError, State, Subject};
use bessemer_proto::v1;
use bessemer_wire::node;

pub(super) use self::list::history_id;
use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::{Caller, Requester};
use crate::handlers::operation::may_follow;
use crate::handlers::reference::NodeReference;
use crate::handlers::resource::expected;
use crate::handlers::{project, rescue};

impl Api {
    fn mistakes_of(&self, requester: &Requester, node: NodeId, written: &[String]) -> Vec<String> {
        self.ledger.look(|state| {
            let of_node = |it| mistakes::of_node(requester.who.project(), state, it, written);
            state.node(node).map(of_node).unwrap_or_default()
        })
    }

    pub(crate) async fn delete_node(
        &self,
        requester: &Requester,
        request: v1::DeleteNodeRequest,
    ) -> Result<v1::DeleteNodeResponse, RequestError> {
        let (caller, request) = requester.identify("delete_node", request)?;
        let expected_version = expected(request.version);
        self.mutate(caller, &request.node, Freshness::Any, |_, node| {
            Ok(CommandBody::DeleteNode { node, expected_version })
        })
        .await?;
        Ok(v1::DeleteNodeResponse {})
    }

    pub(crate) async fn manage_node(
        &self,
        requester: &Requester,
        request: v1::NodeVerbRequest,
    ) -> Result<v1::Node, RequestError> {
        self.verb("manage_node", requester, request, Action::Manage).await
    }

    pub(crate) async fn inspect_node(
        &self,
        requester: &Requester,
        request: v1::NodeVerbRequest,
    ) -> Result<v1::Node, RequestError> {
        self.verb("inspect_node", requester, request, Action::Inspect).await
    }

    pub(crate) async fn provide_node(
        &self,
        requester: &Requester,
        request: v1::NodeVerbRequest,
    ) -> Result<v1::Node, RequestError> {
        self.verb("provide_node", requester, request, Action::Provide).await
    }

    pub(crate) async fn reset_observed_node(
        &self,
        requester: &Requester,
        request: v1::NodeVerbRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("reset_observed_node", request)?;
        let expected_version = expected(request.version);
        let node = self
            .mutate(caller, &request.node, Freshness::Any, |_, node| {
                Ok(CommandBody::ResetObservedNode { node, expected_version })
            })
            .await?;
        self.committed_node(requester, node)
    }

    pub(crate) async fn make_node_available(
        &self,
        requester: &Requester,
        request: v1::NodeVerbRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("make_node_available", request)?;
        if request.version != 0 {
            return Err(Invalid::new(
                "version",
                &request.version.to_string(),
                "is not taken by MakeNodeAvailable; leave it out",
            )
            .into());
        }
        let node = self
            .mutate(caller, &request.node, Freshness::Any, |_, node| {
                Ok(CommandBody::MakeAvailable { node })
            })
            .await?;
        self.committed_node(requester, node)
    }

    pub(crate) async fn undeploy_node(
        &self,
        requester: &Requester,
        request: v1::NodeVerbRequest,
    ) -> Result<v1::Node, RequestError> {
        self.verb("undeploy_node", requester, request, Action::Undeploy).await
    }

    pub(crate) async fn abort_node(
        &self,
        requester: &Requester,
        request: v1::NodeVerbRequest,
    ) -> Result<v1::Node, RequestError> {
        self.verb("abort_node", requester, request, Action::Abort).await
    }

    pub(crate) async fn rescue_node(
        &self,
        requester: &Requester,
        mut request: v1::RescueNodeRequest,
    ) -> Result<v1::Node, RequestError> {
        // Remove the password first: the fingerprint is stored, and must not depend on it.
        let password = std::mem::take(&mut request.rescue_password);
        let (caller, request) = requester.identify("rescue_node", request)?;
        let password_hash = rescue::hash(password).await?;
        let verb = Action::Rescue { password_hash };
        self.start(requester, caller, &request.node, request.version, verb).await
    }

    pub(crate) async fn unrescue_node(
        &self,
        requester: &Requester,
        request: v1::NodeVerbRequest,
    ) -> Result<v1::Node, RequestError> {
        self.verb("unrescue_node", requester, request, Action::Unrescue).await
    }

    pub(crate) async fn unhold_node(
        &self,
        requester: &Requester,
        request: v1::NodeVerbRequest,
    ) -> Result<v1::Node, RequestError> {
        self.verb("unhold_node", requester, request, Action::Unhold).await
    }

    pub(crate) async fn set_node_power(
        &self,
        requester: &Requester,
        request: v1::SetNodePowerRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("set_node_power", request)?;
        let body = |state: &State, node| {
            order::check_holder(state, node)?;
            Ok(power(node, &request)?)
        };
        self.order_node(requester, caller, &request.node, body).await
    }

    /// Like [`Self::set_node_power`], but a duplicate's request is accepted, and then fails. Metal3
    /// powers a host off before it deletes it, and would retry a refusal forever.
    pub(crate) async fn queue_node_power(
        &self,
        requester: &Requester,
        request: v1::SetNodePowerRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("set_node_power", request)?;
        let body = |_: &State, node| Ok(power(node, &request)?);
        self.order_node(requester, caller, &request.node, body).await
    }

    pub(crate) async fn set_node_indicator(
        &self,
        requester: &Requester,
        request: v1::SetNodeIndicatorRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("set_node_indicator", request)?;
        let change = ManagementChange::Indicator(request.state.parse()?);
        self.set_management(requester, caller, &request.node, request.version, change).await
    }

    pub(crate) async fn set_node_boot_mode(
        &self,
        requester: &Requester,
        request: v1::SetNodeBootModeRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("set_node_boot_mode", request)?;
        let change = ManagementChange::BootMode(request.boot_mode.parse()?);
        self.set_management(requester, caller, &request.node, request.version, change).await
    }

    pub(crate) async fn set_node_secure_boot(
        &self,
        requester: &Requester,
        request: v1::SetNodeSecureBootRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("set_node_secure_boot", request)?;
        let change = ManagementChange::SecureBoot(request.enabled);
        self.set_management(requester, caller, &request.node, request.version, change).await
    }

    pub(crate) async fn set_node_virtual_media(
        &self,
        requester: &Requester,
        request: v1::SetNodeVirtualMediaRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("set_node_virtual_media", request)?;
        let change =
            ManagementChange::VirtualMedia(Some(request.image_url).filter(|it| !it.is_empty()));
        self.set_management(requester, caller, &request.node, request.version, change).await
    }

    pub(crate) async fn set_node_alert(
        &self,
        requester: &Requester,
        request: v1::SetNodeAlertRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("set_node_alert", request)?;
        let body = |_: &State, node| {
            let alert = bessemer_wire::fitness::alert_from_proto(&request)?;
            Ok(CommandBody::SetAlert { node, source: request.source.clone(), alert })
        };
        let node = self.mutate(caller, &request.node, Freshness::Any, body).await?;
        self.committed_node(requester, node)
    }

    pub(crate) async fn set_node_maintenance(
        &self,
        requester: &Requester,
        request: v1::SetNodeMaintenanceRequest,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify("set_node_maintenance", request)?;
        let expected_version = expected(request.version);
        let node = self
            .mutate(caller, &request.node, Freshness::Any, |_, node| {
                let reason = node::maintenance_from_proto(&request)?;
                Ok(CommandBody::SetMaintenance { node, expected_version, reason })
            })
            .await?;
        self.committed_node(requester, node)
    }
}

impl Api {
    async fn verb(
        &self,
        operation: &'static str,
        requester: &Requester,
        request: v1::NodeVerbRequest,
        verb: Action,
    ) -> Result<v1::Node, RequestError> {
        let (caller, request) = requester.identify(operation, request)?;
        self.start(requester, caller, &request.node, request.version, verb).await
    }

    async fn start(
        &self,
        requester: &Requester,
        caller: Caller,
        node: &str,
        version: u64,
        verb: Action,
    ) -> Result<v1::Node, RequestError> {
        let expected_version = expected(version);
        let mut warnings = Vec::new();
        let body = |state: &State, node| {
            if let Some(node) = state.node(node) {
                warnings = of_order(state, node, &verb);
                warnings.extend(mistakes::of_node(requester.who.project(), state, node, &[]));
            }
            Ok(Order::new(node, verb).at_version(expected_version).into())
        };
        let node = self.order_node(requester, caller, node, body).await?;
        Ok(order::with_warnings(node, warnings))
    }

    async fn set_management(
        &self,
        requester: &Requester,
        caller: Caller,
        node: &str,
        version: u64,
        change: ManagementChange,
    ) -> Result<v1::Node, RequestError> {
        let expected_version = expected(version);
        let body = |_: &State, node| {
            Ok(Order::new(node, Action::Management(change)).at_version(expected_version).into())
        };
        self.order_node(requester, caller, node, body).await
    }

    /// Like [`Self::mutate`], for an order. The response has the order's operation.
    async fn order_node(
        &self,
        requester: &Requester,
        mut caller: Caller,
        reference: &str,
        body: impl FnOnce(&State, NodeId) -> Result<CommandBody, RequestError>,
    ) -> Result<v1::Node, RequestError> {
        let id = caller.command_id;
        if caller.fingerprint != 0 {
            let check = |state: &State| caller.check_not_repeated(state);
            self.look(Freshness::Latest, check).await??;
        }
        // A retry is not checked again: its order may have ended the project's lease.
        let accepted = self.ledger.look(|state| {
            let kept = state.operations().get(id)?;
            let is_retry = state.first_outcome(id, caller.fingerprint)?.is_ok();
            (is_retry && may_follow(Some(requester.who.project()?), state, kept))
                .then_some(kept.node)
        });
        if let Some(node) = accepted {
            return self
                .node_with_operation(requester, node, Some(id))
                .map_err(|_| caller.repeated());
        }
        let node = self.mutate(caller, reference, Freshness::Any, body).await?;
        self.node_with_operation(requester, node, Some(id))
    }

    /// Submits a command for the referenced node, at most once for each command id.
    ///
    /// The ledger itself replays the first outcome. It is also looked up here, because after the
    /// command a name may resolve to another node, or to none.
    pub(super) async fn mutate(
        &self,
        caller: Caller,
        reference: &str,
        freshness: Freshness,
        body: impl FnOnce(&State, NodeId) -> Result<CommandBody, RequestError>,
    ) -> Result<NodeId, RequestError> {
        let reference: NodeReference = reference.parse()?;
        // Name resolution and ownership checks need the latest state.
        let freshness = match reference {
            NodeReference::Id(_) if caller.project.is_none() => freshness,
            NodeReference::Id(_) | NodeReference::Name(_) => Freshness::Latest,
        };
        let decided = self.look(freshness, |state| {
            let is_free = caller.project.is_none();
            let first = state.first_outcome(caller.command_id, caller.fingerprint);
            if let Some(first) = first.filter(|_| is_free) {
                let node = match first?.subject {
                    Some(Subject::Node(node)) => node,
                    Some(_) | None => reference.id(state)?,
                };
                return Ok((node, None));
            }
            // Before the request is validated, because those errors describe the node.
            let node = match caller.project.as_deref() {
                None => reference.id(state)?,
                project => reference.find_for(project, state)?.id,
            };
            let body = body(state, node)?;
            project::check_change(caller.project.as_deref(), state, node, &body)?;
            Ok::<_, RequestError>((node, Some(body)))
        });
        let (node, body) = decided.await??;
        if let Some(body) = body {
            self.submit(caller, body).await?;
        }
        Ok(node)
    }

    /// The node after a command that this member has applied.
    pub(super) fn committed_node(
        &self,
        requester: &Requester,
        node: NodeId,
    ) -> Result<v1::Node, RequestError> {
        self.node_with_operation(requester, node, None)
    }

    fn node_with_operation(
        &self,
        requester: &Requester,
        node: NodeId,
        operation: Option<CommandId>,
    ) -> Result<v1::Node, RequestError> {
        let project = requester.who.project();
        self.ledger.look(|state| {
            let node = NodeReference::Id(node).find_for(project, state)?;
            let mut message = self.node_message_for(project, state, node);
            let operation = operation.and_then(|id| state.operations().get(id));
            message.status.get_or_insert_default().operation = operation
                .filter(|it| project::sees_operation(project, state, it))
                .map(|it| Box::new(bessemer_wire::operation::to_proto(state, it)));
            Ok(message)
        })
    }
}

fn known(state: &State, node: NodeId) -> Result<&Node, RequestError> {
    state.node(node).ok_or_else(|| RequestError::not_found("node", &node.to_string()))
}

fn power(node: NodeId, request: &v1::SetNodePowerRequest) -> Result<CommandBody, Invalid> {
    Ok(Order::new(node, order_message::power(request)?)
        .at_version(expected(request.version))
        .into())
}
