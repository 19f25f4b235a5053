//! Seals all stored secrets with the newest key.

use bessemer_domain::machine::ProvisionVerb;
use bessemer_domain::model::node::{DriveHolder, FieldChange, JsonMap, Node};
use bessemer_domain::model::order::Terms;
use bessemer_domain::model::resource::Edit;
use bessemer_domain::model::site::settings::SEAL_CONFIG_DRIVES;
use bessemer_domain::{CommandBody, Invalid, State};
use bessemer_proto::v1;
use bessemer_secrets::KeyRing;
use bessemer_wire::{ApiError, mask};
use futures::future::join_all;

use crate::operations::api::{Api, Freshness};
use crate::operations::caller::{Caller, Requester};
use crate::operations::deployment::sealing::seal_stored_drive;

const COMMITS_AT_ONCE: usize = 64;
const RESEAL_ATTEMPTS: usize = 6;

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
        let seals_drives = self.setting(SEAL_CONFIG_DRIVES) == Some(true);
        let mut nodes = Vec::new();
        for node in state.nodes() {
            nodes.extend(
                rewrite_secrets(node, seals_drives)
                    .map(|body| (format!("node {}", node.label()), body)),
            );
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
        self.reseal_drives(requester, keys, &state, &mut response.errors).await?;
        Ok(response)
    }

    /// Reseals the sealed config drives, and seals the others if the site asks for that.
    async fn reseal_drives(
        &self,
        requester: &Requester,
        keys: &KeyRing,
        state: &State,
        errors: &mut Vec<String>,
    ) -> Result<(), ApiError> {
        let seals_all = state.site().setting(SEAL_CONFIG_DRIVES) == Some(true);
        let drives = state.config_drives().filter(|(_, it)| seals_all || it.has_sealed_parts());
        let holders: Vec<_> = drives.map(|(holder, _)| holder).collect();
        for holders in holders.chunks(COMMITS_AT_ONCE) {
            let results =
                join_all(holders.iter().map(|it| self.reseal_drive(requester, keys, *it)));
            for (holder, result) in holders.iter().zip(results.await) {
                match result {
                    Err(failure)
                        if failure.invalid().is_some() || failure.rejection().is_some() =>
                    {
                        errors.push(format!("{}: {failure}", name_of(state, *holder)));
                    }
                    other => other?,
                }
            }
        }
        Ok(())
    }

    /// Retries if the node has changed meanwhile, as it does when another of its drives is sealed.
    async fn reseal_drive(
        &self,
        requester: &Requester,
        keys: &KeyRing,
        holder: DriveHolder,
    ) -> Result<(), ApiError> {
        let mut result = Ok(());
        for _ in 0..RESEAL_ATTEMPTS {
            let state = self.ledger.state();
            let Some(stored) = state.config_drive(holder) else { return Ok(()) };
            let mut drive = Box::new(stored.clone());
            keys.seal_drive(&mut drive).map_err(|error| {
                Invalid::new("config_drive", "", format!("cannot be sealed again: {error}"))
            })?;
            if *drive == *stored {
                return Ok(());
            }
            let node = if let DriveHolder::Node(id, _) = holder { state.node(id) } else { None };
            let node_version = node.map_or(0, |it| it.version);
            let body = CommandBody::ResealConfigDrive { holder, node_version, drive };
            let command = Caller::once(requester.who.actor()).command(body);
            result = self.commit(vec![command]).await.map(drop);
            if !result.as_ref().is_err_and(|it| it.rejection().is_some()) {
                break;
            }
        }
        result
    }

    async fn reseal(
        &self,
        requester: &Requester,
        keys: &KeyRing,
        body: &CommandBody,
    ) -> Result<(), ApiError> {
        let mut sealed = body.clone();
        keys.seal(&mut sealed)?;
        if self.setting(SEAL_CONFIG_DRIVES) == Some(true) {
            seal_stored_drive(keys, &mut sealed)?;
        }
        if sealed != *body {
            let terms = Terms { keeps_labels: true, ..Terms::default() };
            let sealed = sealed.with_terms(terms);
            self.commit(vec![Caller::once(requester.who.actor()).command(sealed)]).await?;
        }
        Ok(())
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

/// The entries that hold a secret at any depth.
fn secrets(map: &JsonMap) -> JsonMap {
    let masked = mask::masked(map);
    let mut secrets = map.clone();
    secrets.retain(|key, value| !key.ends_with("_address") && masked.get(key) != Some(value));
    secrets
}

fn rewrite_secrets(node: &Node, seals_drives: bool) -> Option<CommandBody> {
    let of_driver = secrets(&node.spec.driver_info)
        .into_iter()
        .map(|(key, value)| FieldChange::DriverInfoKey(key, Some(value)));
    let mut of_instance = secrets(&node.spec.instance_info);
    let drive = node.spec.instance_info.get(mask::CONFIG_DRIVE).filter(|_| seals_drives);
    of_instance.extend(drive.map(|it| (mask::CONFIG_DRIVE.to_owned(), it.clone())));
    let of_instance =
        of_instance.into_iter().map(|(key, value)| FieldChange::InstanceInfoKey(key, Some(value)));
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
