//! How an agent finds its node and the conductor that drives it.

use bessemer_domain::identity::queries::{Evidence, Lookup};
use bessemer_domain::identity::{self, SystemIdentity};
use bessemer_domain::network::port::MacAddress;
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::{StepReport, StepStatus};
use bessemer_domain::{CommandBody, ErrorKind, Invalid, Reason, RequestError, State};
use bessemer_proto::v1;
use bessemer_runtime::contacts::{self, Contact};
use sha2::{Digest, Sha256};

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::{Caller, Requester};

/// The most MAC addresses considered in a lookup.
const ADDRESSES_MAX: usize = 256;

/// A token is 32 random bytes in hexadecimal.
const TOKEN_DIGITS: usize = 64;

impl Api {
    pub(crate) async fn lookup(
        &self,
        _requester: &Requester,
        request: v1::LookupRequest,
    ) -> Result<v1::LookupResponse, RequestError> {
        let (state, node) = self.node_of_machine(&request).await?;
        if state.awaits_jump(&node, &digest(&request.token)) {
            return Ok(v1::LookupResponse { start_kernel: true, ..Default::default() });
        }
        let conductor_address = conductor_address(&state, &node)?;
        let token = self.bind(&state, &node, &request.token).await?;
        self.learn_identity(&state, &node, evidence(&request)?.identity).await?;
        Ok(v1::LookupResponse {
            node_id: node.id.to_string(),
            node_name: node.name.as_ref().map(ToString::to_string).unwrap_or_default(),
            token,
            conductor_address,
            start_kernel: false,
        })
    }
}

impl Api {
    /// Finds the calling machine's node, enrolling it first if discovery is enabled. Also returns
    /// the state that was searched.
    pub(crate) async fn node_of_machine(
        &self,
        request: &v1::LookupRequest,
    ) -> Result<(State, Node), RequestError> {
        let evidence = evidence(request)?;
        let mut state = self.state(Freshness::Latest).await?;
        if identity::queries::find(&state, &evidence) == Lookup::Unknown
            && self.discover(request, &evidence).await?
        {
            state = self.state(Freshness::Latest).await?;
        }
        let described = || described(&evidence.addresses, request);
        match identity::queries::find(&state, &evidence) {
            Lookup::Found(node) => Ok((state.clone(), node.clone())),
            Lookup::Unknown => {
                let text = format!("no node has {}", described());
                Contact::new(contacts::LOOKUP, None, "", &text).record();
                Err(RequestError::not_found("node", &described()))
            }
            Lookup::Conflict { nodes, message } => {
                self.record_conflict(&nodes, &message).await;
                if let Some(node) = identity::queries::by_boot_token(&state, &evidence) {
                    self.fail_step(node, &message).await?;
                }
                Err(Invalid::new(
                    "mac_addresses",
                    &described(),
                    format!("identify no node: {message}"),
                )
                .into())
            }
        }
    }

    /// Shows the conflict on the nodes concerned. Agents retry for ever, so it is proposed only
    /// while a node shows none.
    async fn record_conflict(&self, nodes: &[&Node], message: &str) {
        let nodes = nodes.iter().filter(|node| node.machine.lookup_conflict.is_none());
        let nodes: Vec<_> = nodes.map(|node| node.id).collect();
        if nodes.is_empty() {
            return;
        }
        tracing::warn!(conflict = message, "an agent's lookup was refused");
        let body = CommandBody::RecordLookupConflict { nodes, message: message.to_owned() };
        if let Err(failure) = self.submit(Caller::once("lookup".to_owned()), body).await {
            tracing::warn!(%failure, "cannot record a lookup conflict");
        }
    }

    /// Binds and returns the agent's token. A token that the agent presents is bound as is, so that
    /// a lookup can be retried after a lost response. Otherwise one is generated.
    pub(crate) async fn bind(
        &self,
        state: &State,
        node: &Node,
        presented: &str,
    ) -> Result<String, RequestError> {
        let held_digest = (!presented.is_empty()).then(|| digest(presented));
        let bound = node.agent.as_ref().map(|agent| &agent.token_digest);
        if bound.is_some() && bound == held_digest.as_ref() {
            return Ok(presented.to_owned());
        }
        let token = if is_token(presented) { presented.to_owned() } else { draw_token() };
        let body =
            CommandBody::BindAgent { node: node.id, token_digest: digest(&token), held_digest };
        let caller = Caller::once(format!("agent/{}", node.id));
        // Unexpected agents retry forever, so keep commands that would be rejected out of the log.
        state.check(&caller.clone().command(body.clone())).inspect_err(|rejection| {
            Contact::new(contacts::LOOKUP, None, &node.id.to_string(), &rejection.to_string())
                .record();
        })?;
        self.submit(caller, body).await?;
        Ok(token)
    }

    async fn learn_identity(
        &self,
        state: &State,
        node: &Node,
        identity: SystemIdentity,
    ) -> Result<(), RequestError> {
        let is_new =
            identity != SystemIdentity::default() && state.agent_identity(node.id).is_none();
        let observation = Box::new(Observation::AgentIdentity(identity));
        let body = CommandBody::Observe { node: node.id, epoch: node.epoch(), observation };
        if is_new {
            self.submit(Caller::once(format!("agent/{}", node.id)), body).await?;
        }
        Ok(())
    }

    /// Ends the wait for an agent: the node's BMC has booted another machine, and would again.
    async fn fail_step(&self, node: &Node, message: &str) -> Result<(), RequestError> {
        let waiting = node.current_step().filter(|(.., planned)| {
            node.agent.is_none()
                && planned.step.waits_for_agent()
                && planned.status != StepStatus::Pending
        });
        let Some((plan, index, _)) = waiting else { return Ok(()) };
        let report = StepReport::Failed {
            reason: Reason::MachineChanged.as_str().to_owned(),
            message: message.to_owned(),
        };
        let body = CommandBody::ReportStep {
            node: node.id,
            epoch: node.epoch(),
            plan: plan.id,
            index,
            report,
        };
        self.submit(Caller::once("lookup".to_owned()), body).await.map(drop)
    }
}

fn evidence(request: &v1::LookupRequest) -> Result<Evidence, Invalid> {
    // Skip the addresses of non-Ethernet interfaces.
    let given = request.mac_addresses.iter().take(ADDRESSES_MAX);
    let addresses: Vec<_> = given.filter_map(|address| address.parse().ok()).collect();
    let token = request.boot_token.split_once('.');
    let boot_token = token.and_then(|(node, secret)| Some((node.parse().ok()?, digest(secret))));
    if addresses.is_empty() && request.system_uuid.is_empty() && boot_token.is_none() {
        return Err(Invalid::new(
            "mac_addresses",
            &request.mac_addresses.join(","),
            "holds no MAC address",
        ));
    }
    let identity = SystemIdentity::new(&request.system_uuid, &request.serial_numbers);
    let held_token = (!request.token.is_empty()).then(|| digest(&request.token));
    Ok(Evidence { boot_token, held_token, identity, addresses })
}

fn described(addresses: &[MacAddress], request: &v1::LookupRequest) -> String {
    let mut parts: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    if !request.system_uuid.is_empty() {
        parts.push(format!("system UUID {}", request.system_uuid));
    }
    parts.join(", ")
}

/// The address of the node's conductor.
pub(crate) fn conductor_address(state: &State, node: &Node) -> Result<String, RequestError> {
    state
        .owner(node)
        .and_then(|owner| state.conductor(owner))
        .map(|conductor| conductor.registration.address.clone())
        .ok_or_else(|| ErrorKind::NoConductorOnline { node: node.label() }.into())
}

fn draw_token() -> String {
    bessemer_random::hex::<32>()
}

fn is_token(presented: &str) -> bool {
    presented.len() == TOKEN_DIGITS && presented.bytes().all(|byte| byte.is_ascii_hexdigit())
}

pub(super) fn digest(token: &str) -> String {
    hex::encode(Sha256::digest(token))
}
