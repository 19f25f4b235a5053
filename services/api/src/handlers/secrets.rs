//! Seals all stored secrets with the newest key.

use bessemer_domain::deployment::{DriveHolder, StoredRequest, read_private_property};
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::{FieldChange, Node};
use bessemer_domain::order::{Action, Order};
use bessemer_domain::resource::Edit;
use bessemer_domain::{CommandBody, Invalid, RequestError, State};
use bessemer_proto::v1;
use bessemer_secrets::{
    KeyRing, has_unsealed_drive, has_unsealed_request, has_unsealed_text, is_partly_unsealed,
};
use futures::future::join_all;

use crate::handlers::api::{Api, Freshness};
use crate::handlers::caller::{Caller, Requester};
use crate::handlers::deployment::sealing::seal_stored_drive;

const COMMITS_AT_ONCE: usize = 64;
const RESEAL_ATTEMPTS: usize = 6;

/// The resources that are written again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Those that have a private value in the clear.
    Unsealed,
    /// Also those that have one with an older key.
    All,
}

impl Api {
    pub(crate) async fn rotate_secrets(
        &self,
        requester: &Requester,
        _request: v1::RotateSecretsRequest,
    ) -> Result<v1::RotateSecretsResponse, RequestError> {
        let Some(path) = &self.config.secret_keys_file else {
            let reason = "is not set in this API service's configuration, so nothing can be sealed";
            return Err(Invalid::new("secret_keys_file", "", reason).into());
        };
        // The member's own copy can be stale, and stays so if the file has become invalid.
        let keys = &KeyRing::open(path).map_err(|error| {
            Invalid::new("secret_keys_file", "", format!("is unusable: {error}"))
        })?;
        self.reseal_all(&requester.who.actor(), keys, Scope::All).await
    }

    pub(crate) async fn reseal_all(
        &self,
        actor: &str,
        keys: &KeyRing,
        scope: Scope,
    ) -> Result<v1::RotateSecretsResponse, RequestError> {
        let state = self.state(Freshness::Latest).await?;
        let mut response = v1::RotateSecretsResponse::default();
        let has_old_steps = |node: &&Node| {
            // The machine is about to fetch its ramdisk from a URL with this secret.
            let of_ramdisk = state.url_secrets(node.id).of_agent().filter(|_| node.expects_agent());
            !is_sealed(keys, &running_steps(node))
                || of_ramdisk.is_some_and(|it| keys.seal_whole(it).as_deref() != Ok(it))
        };
        response.nodes_with_old_steps.extend(state.nodes().filter(has_old_steps).map(Node::label));
        let mut template_count = 0;
        let [nodes, targets, templates] = rewrites(&state, scope, self.seals_drives());
        for (rewrites, count) in [
            (nodes, &mut response.node_count),
            (targets, &mut response.volume_target_count),
            (templates, &mut template_count),
        ] {
            for rewrites in rewrites.chunks(COMMITS_AT_ONCE) {
                let results = rewrites.iter().map(|(_, body)| self.reseal(actor, keys, body));
                for ((name, _), result) in rewrites.iter().zip(join_all(results).await) {
                    *count += u32::from(is_done(name, result, &mut response.errors)?);
                }
            }
        }
        let is_due = |request: &StoredRequest| {
            scope == Scope::All || has_unsealed_request(request, self.seals_drives())
        };
        let holders = state.stored_requests().filter(|it| is_due(&it.1)).map(|it| it.0);
        for holders in Vec::from_iter(holders).chunks(COMMITS_AT_ONCE) {
            let results = join_all(holders.iter().map(|it| self.reseal_request(actor, keys, *it)));
            for (holder, result) in holders.iter().zip(results.await) {
                is_done(&name_of(&state, *holder), result, &mut response.errors)?;
            }
        }
        Ok(response)
    }

    /// Retries if the node has changed meanwhile, as it does when another of its requests is sealed.
    async fn reseal_request(
        &self,
        actor: &str,
        keys: &KeyRing,
        holder: DriveHolder,
    ) -> Result<(), RequestError> {
        let node: Option<NodeId> =
            if let DriveHolder::Node(id, _) = holder { Some(id) } else { None };
        let mut result = Ok(());
        for _ in 0..RESEAL_ATTEMPTS {
            let state = self.ledger.state();
            let Some(stored) = state.stored_request(holder) else { return Ok(()) };
            let mut request = Box::new(stored.clone());
            keys.seal_request(node, &mut request, self.seals_drives())?;
            if *request == stored {
                return Ok(());
            }
            let node_version = node.and_then(|id| state.node(id)).map_or(0, |it| it.version);
            let body = CommandBody::ResealRequest { holder, node_version, request };
            result =
                self.commit(vec![Caller::once(actor.to_owned()).command(body)]).await.map(drop);
            if !result.as_ref().is_err_and(RequestError::is_due_to_state) {
                break;
            }
        }
        result
    }

    async fn reseal(
        &self,
        actor: &str,
        keys: &KeyRing,
        body: &CommandBody,
    ) -> Result<(), RequestError> {
        let mut sealed = body.clone();
        keys.seal(&mut sealed)?;
        if self.seals_drives() {
            seal_stored_drive(keys, &mut sealed)?;
        }
        if sealed != *body {
            if let CommandBody::UpdateNode { node, expected_version, changes } = sealed {
                sealed = CommandBody::ResealNode { node, expected_version, changes };
            }
            self.commit(vec![Caller::once(actor.to_owned()).command(sealed)]).await?;
        }
        Ok(())
    }
}

/// Adds the refusal of one resource to `errors`. Any other failure ends the whole run.
fn is_done(
    name: &str,
    result: Result<(), RequestError>,
    errors: &mut Vec<String>,
) -> Result<bool, RequestError> {
    match result {
        Err(failure) if failure.invalid().is_some() || failure.is_due_to_state() => {
            errors.push(format!("{name}: {failure}"));
            Ok(false)
        }
        other => other.map(|()| true),
    }
}

fn name_of(state: &State, holder: DriveHolder) -> String {
    let name = match holder {
        DriveHolder::Node(id, _) => state.node(id).map(|it| format!("node {}", it.label())),
        DriveHolder::Rollout(id) => state.rollout(id).map(|it| format!("rollout {}", it.label())),
    };
    name.unwrap_or_default()
}

/// Whether all secrets in a command have the newest key.
fn is_sealed(keys: &KeyRing, body: &CommandBody) -> bool {
    let mut sealed = body.clone();
    keys.seal(&mut sealed).is_ok() && sealed == *body
}

/// The commands that write the private values of nodes, volume targets and templates again.
fn rewrites(state: &State, scope: Scope, seals_drives: bool) -> [Vec<(String, CommandBody)>; 3] {
    let due = |map: &JsonMap| {
        let is_due = |entry: &JsonMap| {
            let is_sealed = || {
                serde_json::json!(entry).to_string().contains(bessemer_wire::mask::SEALED_PREFIX)
            };
            is_partly_unsealed(entry)
                || (seals_drives && has_unsealed_drive(entry))
                || (scope == Scope::All && is_sealed())
        };
        let mut entries = map.clone();
        entries.retain(|key, value| is_due(&JsonMap::from_iter([(key.clone(), value.clone())])));
        entries
    };
    let nodes = state.nodes().filter_map(|node| {
        let of_driver = due(&node.spec.driver_info).into_iter();
        let of_instance = due(&node.spec.instance_info).into_iter();
        let of_properties = node.spec.properties.iter().filter(|(key, value)| {
            let mut is_due = false;
            read_private_property(key, value, &mut |kind, text| {
                is_due |= scope == Scope::All || has_unsealed_text(kind, text);
            });
            is_due
        });
        let changes: Vec<_> = of_driver
            .map(|(key, value)| FieldChange::DriverInfoKey(key, Some(value)))
            .chain(of_instance.map(|(key, value)| FieldChange::InstanceInfoKey(key, Some(value))))
            .chain(
                of_properties.map(|(key, value)| {
                    FieldChange::PropertiesKey(key.clone(), Some(value.clone()))
                }),
            )
            .collect();
        let expected_version = Some(node.version);
        (!changes.is_empty()).then(|| {
            let body = CommandBody::UpdateNode { node: node.id, expected_version, changes };
            (format!("node {}", node.label()), body)
        })
    });
    let targets = state.volume_targets().iter().filter(|it| !due(&it.spec.properties).is_empty());
    let targets = targets.map(|it| {
        let spec = Box::new(it.spec.clone());
        let edit = Edit::Update { id: it.id, expected_version: Some(it.version), spec };
        (format!("volume target {}", it.id), CommandBody::VolumeTarget(edit))
    });
    let templates = state.templates().iter();
    let templates = templates.filter(|it| it.spec.steps.iter().any(|it| !due(&it.args).is_empty()));
    let templates = templates.map(|it| {
        let (expected_version, spec) = (Some(it.version), Box::new(it.spec.clone()));
        let body = CommandBody::UpdateTemplate { template: it.id, expected_version, spec };
        (format!("template {}", it.spec.name), body)
    });
    [nodes.collect(), targets.collect(), templates.collect()]
}

/// The steps of the running plan, which cannot be sealed again, as a command for [`is_sealed`].
fn running_steps(node: &Node) -> CommandBody {
    let planned = node.current_step().into_iter().flat_map(|(plan, ..)| &plan.steps);
    let verb = Action::Service(planned.filter_map(|it| it.step.asked()).cloned().collect());
    Order::new(node.id, verb).into()
}
