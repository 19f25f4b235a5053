//! Describes the parts of the previous deployment that a rebuild puts on the new system.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use bessemer_domain::deployment::{ConfigDrive, DeploymentSpec};
use serde_json::Value;
use sha2::{Digest, Sha256};

/// Keys beyond this number are only counted.
const NAMED_KEYS_MAX: usize = 5;

/// One warning for each part that `merged` has from the previous deployment, and not from
/// `requested`. `None` is a request to repeat the deployment.
pub(crate) fn warnings(requested: Option<&DeploymentSpec>, merged: &DeploymentSpec) -> Vec<String> {
    let requested_drive = requested.and_then(|it| it.config_drive.as_ref());
    let requested_documents = documents(requested_drive);
    let mut on_drive = documents(merged.config_drive.as_ref());
    on_drive.retain(|name| !requested_documents.contains(name));
    let mut on_drive: Vec<_> = on_drive.iter().map(|name| format!("the {name}")).collect();
    on_drive.extend(describe_keys(
        &(&drive_keys(merged.config_drive.as_ref()) - &drive_keys(requested_drive)),
    ));

    let root_keys = describe_keys(&(&bootc_keys(Some(merged)) - &bootc_keys(requested)));
    let keeps_steps = requested.is_none_or(|it| it.deploy_steps != merged.deploy_steps);
    // Priority 0 disables a step.
    let steps = merged.deploy_steps.iter().filter(|step| keeps_steps && step.priority > 0);
    let parts = [
        ("config-drive", on_drive),
        ("options", root_keys.into_iter().map(|keys| format!("{keys} for root")).collect()),
        ("deploy-steps", steps.map(|it| format!("the step {}", it.step)).collect()),
    ];
    let kept = parts.into_iter().filter(|(_, names)| !names.is_empty());
    kept.map(|(part, names)| {
        format!(
            "the rebuild keeps from the previous deployment: {}; `node rebuild --reset {part}` drops this",
            names.join("; ")
        )
    })
    .collect()
}

fn documents(drive: Option<&ConfigDrive>) -> Vec<&'static str> {
    let Some(drive) = drive else { return Vec::new() };
    let documents = [
        ("user data", drive.user_data.is_some()),
        ("vendor data", drive.vendor_data.is_some()),
        ("network data", drive.network_data.is_some()),
        ("config drive's files", !drive.files.is_empty()),
    ];
    documents.into_iter().filter_map(|(name, is_present)| is_present.then_some(name)).collect()
}

/// Nova lists its keys under both names.
fn drive_keys(drive: Option<&ConfigDrive>) -> BTreeSet<String> {
    let field = |name| drive.and_then(|drive| drive.meta_data.get(name));
    let listed = field("keys").and_then(Value::as_array).into_iter().flatten();
    let values = listed.map(|key| &key["data"]).chain(field("public_keys"));
    values.flat_map(texts).flat_map(fingerprints).collect()
}

fn bootc_keys(spec: Option<&DeploymentSpec>) -> BTreeSet<String> {
    let options = spec.and_then(|spec| spec.bootc.as_ref());
    options.into_iter().flat_map(|it| fingerprints(&it.authorized_keys)).collect()
}

fn texts(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text],
        Value::Object(map) => map.values().flat_map(texts).collect(),
        Value::Array(list) => list.iter().flat_map(texts).collect(),
        _ => Vec::new(),
    }
}

/// Each key in a text as `ssh-keygen -l` shows it: the fingerprint and the comment.
fn fingerprints(text: &str) -> Vec<String> {
    let Ok(keys) = bessemer_wire::ssh_key::parse(text) else {
        return text.split_whitespace().take(1).map(|_| "(not in OpenSSH format)".into()).collect();
    };
    let fingerprint = |key: &String| {
        // Every key starts with the 32-bit length of its type's name.
        let mut words = key.split_whitespace().skip_while(|word| !word.starts_with("AAAA"));
        let digest = Sha256::digest(STANDARD.decode(words.next()?).ok()?);
        let comment: String = words.map(|word| format!(" {word}")).collect();
        Some(format!("SHA256:{}{comment}", STANDARD_NO_PAD.encode(digest)))
    };
    keys.iter().filter_map(fingerprint).collect()
}

fn describe_keys(keys: &BTreeSet<String>) -> Option<String> {
    let named: Vec<_> = keys.iter().take(NAMED_KEYS_MAX).map(String::as_str).collect();
    let named = named.join(", ");
    match keys.len() {
        0 => None,
        1 => Some(format!("the SSH key {named}")),
        2..=NAMED_KEYS_MAX => Some(format!("the SSH keys {named}")),
        count => Some(format!("the SSH keys {named} and {} more", count - NAMED_KEYS_MAX)),
    }
}
