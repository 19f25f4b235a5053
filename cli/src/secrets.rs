//! `bessemer secrets`: the keys that seal the secrets of nodes.

use bessemer_proto::v1::{
    Node, NodeFilter, NodeSpec, UpdateNodeRequest, UpdateVolumeTargetRequest,
};
use bessemer_secrets::draw_key;
use bessemer_wire::mask::MASK;
use clap::Subcommand;
use prost_types::value::Kind;
use prost_types::{FieldMask, Struct, Value};
use uuid::Uuid;

use crate::failure::Failure;
use crate::node::{label, query};
use crate::output::print;
use crate::session::Session;
use crate::volume::all_targets;

/// `bessemer secrets`.
#[derive(Debug, Subcommand)]
pub(crate) enum SecretsCommand {
    /// Print a new key as a line for the `secret_keys_file` of members and conductors.
    Key,
    /// Seal all node secrets with the newest key, including unencrypted ones.
    Rotate,
}

impl SecretsCommand {
    /// A new key.
    pub(crate) fn key() -> Result<(), Failure> {
        let key = draw_key()
            .ok_or_else(|| Failure::failed("the system's random number generator failed"))?;
        print(&format!("{key}\n"))
    }

    /// Has the members write every secret again: what is sent back masked is the secret that is there.
    pub(crate) async fn rotate(session: &Session) -> Result<(), Failure> {
        let (mut nodes, mut volumes, mut refused) = (0, 0, Vec::new());
        let mut deployed = Vec::new();
        for node in query::all(session, &NodeFilter::default()).await? {
            if has_secret_arguments(&node) {
                deployed.push(label(&node).to_owned());
            }
            let metadata = node.metadata.unwrap_or_default();
            let spec = node.spec.unwrap_or_default();
            let (driver_info, instance_info) =
                (masked(spec.driver_info.as_ref()), masked(spec.instance_info.as_ref()));
            let path = |object: &'static str| move |key: &String| format!("spec.{object}.{key}");
            let paths: Vec<_> = (driver_info.fields.keys().map(path("driver_info")))
                .chain(instance_info.fields.keys().map(path("instance_info")))
                .collect();
            if paths.is_empty() {
                continue;
            }
            let request = UpdateNodeRequest {
                command_id: Uuid::new_v4().to_string(),
                node: metadata.id.clone(),
                version: node.version,
                name: String::new(),
                spec: Some(NodeSpec {
                    driver_info: Some(driver_info),
                    instance_info: Some(instance_info),
                    ..NodeSpec::default()
                }),
                update_mask: Some(FieldMask { paths }),
            };
            match session.client.update_node(request).await {
                Ok(_) => nodes += 1,
                Err(error) => refused.push(format!("{}: {error}", metadata.id)),
            }
        }
        for target in all_targets(session, "").await? {
            let (id, spec) = (target.metadata.unwrap_or_default().id, target.spec);
            let properties = spec.as_ref().and_then(|spec| spec.properties.as_ref());
            if masked(properties).fields.is_empty() {
                continue;
            }
            let request = UpdateVolumeTargetRequest {
                command_id: Uuid::new_v4().to_string(),
                target: id.clone(),
                version: target.version,
                spec,
            };
            match session.client.update_volume_target(request).await {
                Ok(_) => volumes += 1,
                Err(error) => refused.push(format!("volume target {id}: {error}")),
            }
        }
        print(&format!("the secrets of {nodes} nodes and {volumes} volumes were sealed\n"))?;
        if !refused.is_empty() {
            let (count, refused) = (refused.len(), refused.join("; "));
            return Err(Failure::failed(format!("those of {count} were not: {refused}"))
                .hint("again: it rereads nodes that changed in the meantime"));
        }
        if !deployed.is_empty() {
            let names = deployed.join(", ");
            return Err(Failure::failed(format!(
                "the old key is still needed: deploy steps of {names} have secrets, which stay as they were stored"
            ))
            .hint("keep it until these nodes are redeployed with their arguments; nodes deployed since the new key was added do not need it"));
        }
        Ok(())
    }
}

/// Whether the node's deployment has steps with secrets among their arguments. There is no request that changes these alone.
fn has_secret_arguments(node: &Node) -> bool {
    let deployment = node.status.as_ref().and_then(|status| status.deployment.as_ref());
    let spec = deployment.and_then(|deployment| deployment.spec.as_ref());
    let mut steps = spec.into_iter().flat_map(|spec| &spec.deploy_steps);
    steps.any(|step| !masked(step.args.as_ref()).fields.is_empty())
}

/// The keys of an object that hold a mask somewhere.
pub(crate) fn masked(object: Option<&Struct>) -> Struct {
    let fields = object.into_iter().flat_map(|object| &object.fields);
    let fields = fields.filter(|(_, value)| holds_mask(value));
    Struct { fields: fields.map(|(key, value)| (key.clone(), value.clone())).collect() }
}

fn holds_mask(value: &Value) -> bool {
    match &value.kind {
        Some(Kind::StringValue(text)) => text == MASK,
        Some(Kind::StructValue(object)) => object.fields.values().any(holds_mask),
        Some(Kind::ListValue(list)) => list.values.iter().any(holds_mask),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::output::from_json;

    #[test]
    fn deployments_keep_the_secrets_of_their_steps() {
        let node = |args: serde_json::Value| {
            let steps = json!([{"step": "plain"}, {"step": "license", "args": args}]);
            let status = json!({"deployment": {"spec": {"deploy_steps": steps}}});
            from_json::<Node>(json!({ "status": status })).unwrap()
        };
        assert!(has_secret_arguments(&node(json!({"to": [{"license_key": MASK}]}))));
        assert!(!has_secret_arguments(&node(json!({"to": "/etc/license"}))));
        assert!(!has_secret_arguments(&Node::default()));
    }
}
