//! The identity of the caller and of the request, which makes mutations idempotent.

use std::any::Any;
use std::time::Duration;

use bessemer_access::{SiteToken, Who};
use bessemer_domain::model::ids::CommandId;
use bessemer_domain::{
    Cause, Command, CommandBody, Details, ErrorKind, Invalid, RequestError, State, Timestamp,
};
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::{Mutation, REPEAT_METADATA, v1};
use bessemer_runtime::trace::Trace;
use bessemer_wire::mask;
use prost_types::value::Kind;
use prost_types::{Struct, Value};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::handlers::api::now;

/// A caller and the identity of its request.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    pub(crate) actor: String,
    /// Restricts the caller to the nodes that this project owns or leases.
    pub(crate) project: Option<String>,
    pub(crate) command_id: CommandId,
    /// Distinguishes two requests with one command id. 0 if the id was generated here, so that the
    /// request cannot be retried.
    pub(crate) fingerprint: u64,
    /// Set if the request is marked as a retry.
    first_sent_at: Option<Timestamp>,
    /// The client's own span.
    pub(crate) span: Option<Trace>,
}

impl Caller {
    /// A caller without a project, whose request is never retried.
    pub(crate) fn once(actor: String) -> Self {
        let command_id = CommandId::new(Uuid::new_v4());
        Self { actor, project: None, command_id, fingerprint: 0, first_sent_at: None, span: None }
    }

    /// A caller whose command id is derived from the request, and so is unique to it. An empty id
    /// means that the request is never retried.
    pub(crate) fn of(who: &Who, command_id: &str) -> Result<Self, Invalid> {
        let once = Self { project: who.project().map(str::to_owned), ..Self::once(who.actor()) };
        if command_id.is_empty() {
            return Ok(once);
        }
        Ok(Self { command_id: command_id.parse()?, fingerprint: 1, ..once })
    }

    /// Refuses an order whose id names a kept operation, once its outcome is forgotten. Without
    /// the outcome's fingerprint, a success could be that of another request.
    pub(crate) fn check_not_repeated(&mut self, state: &State) -> Result<(), RequestError> {
        let command_id = self.command_id;
        let Some(kept) = state.operations().get(command_id) else {
            return Ok(());
        };
        if state.first_outcome(command_id, self.fingerprint).is_some() {
            // The outcome may expire before the ledger has applied this repeat.
            self.first_sent_at = Some(kept.started_at);
            return Ok(());
        }
        Err(self.repeated())
    }

    /// The refusal that refers the caller to the operation of its first attempt.
    pub(crate) fn repeated(&self) -> RequestError {
        let command_id = self.command_id;
        let details =
            Details::from(Cause::OperationExists).with("operation", command_id.to_string());
        RequestError::new(ErrorKind::OutcomeForgotten { command_id }, details)
    }

    /// Builds the command, with the current time.
    pub(crate) fn command(self, body: CommandBody) -> Command {
        let Self { actor, project, command_id: id, fingerprint, first_sent_at, .. } = self;
        Command { id, fingerprint, actor, project, at: now(), first_sent_at, body }
    }
}

/// The sender of a request, as a front end has authenticated it.
#[derive(Debug, Clone)]
pub(crate) struct Requester {
    pub(crate) who: Who,
    /// The token of a gRPC call.
    pub(crate) token: Option<SiteToken>,
    /// For a retry, the milliseconds since the first attempt, as the client wrote them.
    pub(crate) retry_delay: Option<String>,
    /// The command id is derived from the request's content, so no fingerprint is needed. The
    /// message may then differ between attempts, because it can depend on the state.
    pub(crate) has_derived_id: bool,
    /// The client's own span, from `traceparent`.
    pub(crate) span: Option<Trace>,
}

impl Requester {
    pub(crate) const fn new(who: Who) -> Self {
        Self { who, token: None, retry_delay: None, has_derived_id: false, span: None }
    }

    /// The caller of a request whose command id is derived from its content.
    pub(crate) fn caller(&self, command_id: &str) -> Result<Caller, Invalid> {
        let first_sent_at = self.retry_delay.as_deref().map(first_sent_at).transpose()?;
        Ok(Caller { first_sent_at, span: self.span, ..Caller::of(&self.who, command_id)? })
    }

    /// Takes the command id out of a mutation. `rpc` is part of the stored fingerprint, and
    /// must never change.
    pub(crate) fn identify<M: Mutation>(
        &self,
        rpc: &'static str,
        mut message: M,
    ) -> Result<(Caller, M), Invalid> {
        let mut caller = self.caller(&std::mem::take(message.command_id()))?;
        if caller.fingerprint != 0 && !self.has_derived_id {
            caller.fingerprint = fingerprint(rpc, &message);
        }
        Ok((caller, message))
    }
}

/// Clients send a delay and not a time, so that their clocks need not be right.
fn first_sent_at(delay: &str) -> Result<Timestamp, Invalid> {
    let milliseconds =
        delay.parse().map_err(|_| Invalid::new(REPEAT_METADATA, delay, "is not a whole number"))?;
    Ok(now() - Duration::from_millis(milliseconds))
}

/// The objects of a request that may hold secrets.
fn secret_objects(message: &mut dyn Any) -> Vec<&mut Struct> {
    macro_rules! objects {
        ($($request:ident: $objects:ident($field:ident)),+) => {
            $(if message.is::<v1::$request>() {
                return message.downcast_mut::<v1::$request>().map(|request| $objects(&mut request.$field)).unwrap_or_default();
            })+
        };
    }
    objects!(
        CreateNodeRequest: of_spec(spec),
        UpdateNodeRequest: of_spec(spec),
        DeployNodeRequest: of_deployment(deployment),
        CleanNodeRequest: of_steps(plugin_steps),
        ServiceNodeRequest: of_steps(service_steps),
        CreateVolumeTargetRequest: of_volume(spec),
        UpdateVolumeTargetRequest: of_volume(spec),
        CreateRolloutRequest: of_rollout(spec),
        NodeOrder: of_action(action)
    );
    Vec::new()
}

fn of_spec(spec: &mut Option<v1::NodeSpec>) -> Vec<&mut Struct> {
    let objects = spec.iter_mut().flat_map(|spec| [&mut spec.driver_info, &mut spec.instance_info]);
    objects.flatten().collect()
}

fn of_volume(spec: &mut Option<v1::VolumeTargetSpec>) -> Vec<&mut Struct> {
    spec.iter_mut().filter_map(|spec| spec.properties.as_mut()).collect()
}

fn of_steps(steps: &mut [v1::RequestedStep]) -> Vec<&mut Struct> {
    steps.iter_mut().filter_map(|step| step.args.as_mut()).collect()
}

fn of_deployment(deployment: &mut Option<v1::DeploymentSpec>) -> Vec<&mut Struct> {
    deployment.iter_mut().flat_map(|it| of_steps(&mut it.deploy_steps)).collect()
}

fn of_rollout(spec: &mut Option<v1::RolloutSpec>) -> Vec<&mut Struct> {
    spec.iter_mut().flat_map(|spec| of_deployment(&mut spec.deployment)).collect()
}

/// Deterministic across members and attempts, because messages have no unordered maps. The
/// fingerprint is stored, so it excludes secrets: requests that differ only in secrets count as the
/// same.
fn fingerprint<M: Mutation>(rpc: &str, message: &M) -> u64 {
    let mut message = message.clone();
    secret_objects(&mut message).into_iter().for_each(hide_secrets);
    let mut hasher = Sha256::new();
    hasher.update(rpc);
    hasher.update([0]);
    hasher.update(message.encode_to_vec());
    let digest: [u8; 32] = hasher.finalize().into();
    let (head, _) = digest.split_first_chunk().expect("a digest has 32 bytes");
    // 0 is reserved for requests that cannot be retried.
    u64::from_le_bytes(*head).max(1)
}

fn hide_secrets(object: &mut Struct) {
    for (key, value) in &mut object.fields {
        if mask::may_be_sealed(key) {
            value.kind = None;
        } else {
            hide_within(value);
        }
    }
}

fn hide_within(value: &mut Value) {
    match &mut value.kind {
        Some(Kind::StructValue(object)) => hide_secrets(object),
        Some(Kind::ListValue(list)) => list.values.iter_mut().for_each(hide_within),
        _ => {}
    }
}

fn of_action(action: &mut Option<Action>) -> Vec<&mut Struct> {
    match action {
        Some(Action::Deploy(it) | Action::ProvideAndDeploy(it) | Action::Rebuild(it)) => {
            secret_objects(it)
        }
        Some(Action::Clean(it)) => secret_objects(it),
        Some(Action::Service(it)) => secret_objects(it),
        Some(Action::Rescue(it)) => {
            it.rescue_password.clear();
            Vec::new()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "0192f1a6-0000-7000-8000-000000000001";

    fn verb(command_id: &str, node: &str) -> v1::NodeVerbRequest {
        v1::NodeVerbRequest { command_id: command_id.into(), node: node.into(), version: 0 }
    }

    fn identify<M: Mutation>(operation: &'static str, request: M) -> Result<(Caller, M), Invalid> {
        Requester::new(Who::Nobody).identify(operation, request)
    }

    fn fingerprint_of(operation: &'static str, request: v1::NodeVerbRequest) -> u64 {
        identify(operation, request).unwrap().0.fingerprint
    }

    /// The ledger stores fingerprints with outcomes.
    #[test]
    fn fingerprint_is_the_released_one() {
        assert_eq!(fingerprint_of("manage_node", verb(ID, "a")), 5_374_143_387_944_182_141);
    }

    #[test]
    fn fingerprint_matches_only_for_a_retry() {
        let first = fingerprint_of("manage_node", verb(ID, "a"));
        assert_eq!(fingerprint_of("manage_node", verb(ID, "a")), first);
        assert_ne!(fingerprint_of("manage_node", verb(ID, "b")), first);
        assert_ne!(fingerprint_of("provide_node", verb(ID, "a")), first);
    }

    #[test]
    fn derived_command_id_skips_the_fingerprint() {
        let told = |node: &str| {
            let requester = Requester { has_derived_id: true, ..Requester::new(Who::Nobody) };
            requester.identify("manage_node", verb(ID, node)).unwrap().0.fingerprint
        };
        assert_eq!(told("a"), told("b"));
        assert_eq!(told("a"), Caller::of(&Who::Nobody, ID).unwrap().fingerprint);
    }

    #[test]
    fn fingerprint_excludes_secrets() {
        let text = |text: &str| Value { kind: Some(Kind::StringValue(text.to_owned())) };
        let create = |address: &str, password: &str| {
            let within = Struct { fields: [("auth_token".to_owned(), text(password))].into() };
            let within = Value { kind: Some(Kind::StructValue(within)) };
            let fields =
                [("address", text(address)), ("password", text(password)), ("snmp", within)];
            let fields = fields.map(|(key, value)| (key.to_owned(), value)).into();
            let spec =
                v1::NodeSpec { driver_info: Some(Struct { fields }), ..v1::NodeSpec::default() };
            let request = v1::CreateNodeRequest {
                command_id: ID.into(),
                spec: Some(spec),
                ..v1::CreateNodeRequest::default()
            };
            identify("create_node", request).unwrap().0.fingerprint
        };
        assert_eq!(create("bmc", "hunter2"), create("bmc", "correct horse"));
        assert_ne!(create("bmc", "hunter2"), create("other", "hunter2"));
    }

    #[test]
    fn generates_missing_command_id() {
        let (one, _) = identify("manage_node", verb("", "a")).unwrap();
        let (other, _) = identify("manage_node", verb("", "a")).unwrap();
        assert_ne!(one.command_id, other.command_id);
        assert_eq!(one.fingerprint, 0);
    }

    #[test]
    fn parses_retry_delay_in_milliseconds() {
        let first_sent_at = |said: &str| {
            let requester =
                Requester { retry_delay: Some(said.to_owned()), ..Requester::new(Who::Nobody) };
            requester
                .identify("manage_node", verb(ID, "a"))
                .map(|(caller, _)| caller.first_sent_at.unwrap())
        };
        let before = now();
        let taken = first_sent_at("60000").unwrap() + Duration::from_secs(60);
        assert!((before..=now()).contains(&taken));
        assert_eq!(first_sent_at("1m").unwrap_err().field, REPEAT_METADATA);
        assert_eq!(identify("manage_node", verb(ID, "a")).unwrap().0.first_sent_at, None);
    }

    #[test]
    fn a_command_id_must_be_a_uuid() {
        assert_eq!(identify("manage_node", verb("1", "a")).unwrap_err().field, "command_id");
    }

    #[test]
    fn actor_and_project_are_those_of_the_authenticated_caller() {
        assert_eq!(identify("manage_node", verb("", "a")).unwrap().0.actor, "anonymous");
        let alice = Who::Known("bessemer://operator/alice?project=t".parse().unwrap());
        let (caller, _) = Requester::new(alice).identify("manage_node", verb("", "a")).unwrap();
        assert_eq!((caller.actor.as_str(), caller.project.as_deref()), ("alice", Some("t")));
    }
}
