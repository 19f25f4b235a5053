//! Seals all stored secrets with the newest key.

use bessemer_domain::machine::ProvisionVerb;
use bessemer_domain::model::node::{FieldChange, JsonMap, Node};
use bessemer_domain::model::order::Terms;
use bessemer_domain::model::resource::Edit;
use bessemer_domain::{CommandBody, Invalid, State};
use bessemer_proto::v1;
use bessemer_secrets::KeyRing;
use bessemer_wire::{ApiError, mask};
use futures::future::join_all;

use crate::operations::api::{Api, Freshness};
use crate::operations::caller::{Caller, Requester};

const COMMITS_AT_ONCE: usize = 64;

impl Api {
    pub(crate) async fn rotate_secrets(
        &self,
        requester: &Requester,
        _request: v1::RotateSecretsRequest,
    ) -> Result<v1::RotateSecretsResponse, ApiError> {
        let Some(path) = &self.config.secret_keys_file else {
            let reason = "is not set in this member's configuration, so nothing can be sealed";
            return Err(Invalid::new("secret_keys_file", "", reason).into());
        };
        // The member's own copy can be stale, and stays so if the file has become invalid.
        let keys = &KeyRing::open(path).map_err(|error| {
            Invalid::new("secret_keys_file", "", format!("is unusable: {error}"))
        })?;
        let state = self.state(Freshness::Latest).await?;
        let mut response = v1::RotateSecretsResponse::default();
        let mut nodes = Vec::new();
        for node in state.nodes() {
            nodes
                .extend(rewrite_secrets(node).map(|body| (format!("node {}", node.label()), body)));
            if !is_sealed(keys, &steps_of(node)) {
                response.nodes_with_old_steps.push(node.label());
            }
        }
        let mut targets = Vec::new();
        for target in state.volume_targets().iter() {
            if !secrets(&target.spec.properties).is_empty() {
                let edit = Edit::Update {
                    id: target.id,
                    expected_version: Some(target.version),
                    spec: Box::new(target.spec.clone()),
                };
                targets.push((
                    format!("volume target {}", target.id),
                    CommandBody::VolumeTarget(edit),
                ));
            }
        }
        for (rewrites, count) in
            [(nodes, &mut response.node_count), (targets, &mut response.volume_target_count)]
        {
            for rewrites in rewrites.chunks(COMMITS_AT_ONCE) {
                let results =
                    join_all(rewrites.iter().map(|(_, body)| self.reseal(requester, keys, body)))
                        .await;
                for ((name, _), result) in rewrites.iter().zip(results) {
                    match result {
                        Ok(()) => *count += 1,
                        Err(failure)
                            if failure.invalid().is_some() || failure.rejection().is_some() =>
                        {
                            response.errors.push(format!("{name}: {failure}"))
                        }
                        Err(failure) => return Err(failure),
                    }
                }
            }
        }
        Ok(response)
    }

    async fn reseal(
        &self,
        requester: &Requester,
        keys: &KeyRing,
        body: &CommandBody,
    ) -> Result<(), ApiError> {
        let mut sealed = body.clone();
        keys.seal(&mut sealed)?;
        if sealed != *body {
            let mut terms = Terms::default();
            terms.keeps_labels = self.ledger.look(State::labels_writes);
            let sealed = sealed.with_terms(terms, self.ledger.look(State::feature_level));
            self.commit(vec![Caller::once(requester.who.actor()).command(sealed)]).await?;
        }
        Ok(())
    }
}

/// Whether all secrets in a command have the newest key.
fn is_sealed(keys: &KeyRing, body: &CommandBody) -> bool {
    let mut sealed = body.clone();
    keys.seal(&mut sealed).is_ok() && sealed == *body
}

/// The entries that hold a secret at any depth.
fn secrets(map: &JsonMap) -> JsonMap {
    let masked = mask::masked(map);
    let mut secrets = map.clone();
    secrets.retain(|key, value| !key.ends_with("_address") && masked.get(key) != Some(value));
    secrets
}

fn rewrite_secrets(node: &Node) -> Option<CommandBody> {
    let of_driver = secrets(&node.spec.driver_info)
        .into_iter()
        .map(|(key, value)| FieldChange::DriverInfoKey(key, Some(value)));
    let of_instance = secrets(&node.spec.instance_info)
        .into_iter()
        .map(|(key, value)| FieldChange::InstanceInfoKey(key, Some(value)));
    let changes: Vec<_> = of_driver.chain(of_instance).collect();
    (!changes.is_empty()).then_some(CommandBody::UpdateNode {
        node: node.id,
        expected_version: Some(node.version),
        changes,
    })
}

/// The steps that a rebuild or the running plan would read, as a command for [`is_sealed`].
fn steps_of(node: &Node) -> CommandBody {
    let deployed = node.deployment.iter().flat_map(|it| &it.spec.deploy_steps);
    let running = node.current_step().into_iter().flat_map(|(plan, ..)| plan.plugin_steps());
    let verb = ProvisionVerb::Service(deployed.chain(running).cloned().collect());
    CommandBody::Provision { node: node.id, expected_version: None, verb }
}
