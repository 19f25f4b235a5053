//! A node's login for an OCI registry.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::{Node, NodeSpec};
use bessemer_domain::{CommandBody, Invalid};
use serde_json::Value;

use crate::pull_secret::PullSecret;
use crate::seal::sealed;
use crate::{KeyRing, NotOpened, Section, node_values};

/// Ironic's key, in `instance_info` or `driver_info`.
const PULL_SECRET: &str = "image_pull_secret";

/// The instance's login for the registry of `source`, or else the machine's. Empty if there is
/// none, or the source is not in a registry.
///
/// # Errors
/// If a secret of the node cannot be unsealed.
pub fn registry_login(
    keys: Option<&KeyRing>,
    node: &Node,
    source: &str,
) -> Result<String, NotOpened> {
    Ok(choose(keys, node, source)?.login.map(|it| BASE64.encode(it)).unwrap_or_default())
}

/// Tells which of the node's pull secrets is used for `source`, and why the others are not.
#[must_use]
pub fn explain_login(keys: Option<&KeyRing>, node: &Node, source: &str) -> Option<String> {
    Some(choose(keys, node, source).ok()?.notes.join("; ")).filter(|it| !it.is_empty())
}

#[derive(Default)]
struct Choice {
    login: Option<String>,
    notes: Vec<String>,
}

fn choose(keys: Option<&KeyRing>, node: &Node, source: &str) -> Result<Choice, NotOpened> {
    let mut choice = Choice::default();
    let Some(repository) = repository_of(source) else { return Ok(choice) };
    let of_instance = node_values(keys, node, Section::InstanceInfo, |key| key == PULL_SECRET)?;
    let of_machine = node_values(keys, node, Section::DriverInfo, |key| key == PULL_SECRET)?;
    let is_lent = !node.spec.lessee.is_empty();
    // What `driver_info` holds is hidden from owners, too.
    let is_owned = !node.spec.owner.is_empty();
    for (field, info, is_hidden) in
        [("instance_info", of_instance, is_lent), ("driver_info", of_machine, is_lent || is_owned)]
    {
        let found = info.get(PULL_SECRET).and_then(|it| examine(it, &repository, is_hidden));
        if let Some((login, note)) = found.filter(|_| choice.login.is_none()) {
            choice.login = login;
            choice.notes.push(format!("{field}.{PULL_SECRET} {note}"));
        }
    }
    Ok(choice)
}

/// The secret's login, and an explanation. If the secret is hidden from the user who chooses the
/// registry, only a login that names its registry is used, and no key is shown.
fn examine(secret: &Value, repository: &str, is_hidden: bool) -> Option<(Option<String>, String)> {
    Some(match PullSecret::parse(secret).transpose()? {
        Err(_) if is_hidden => (None, "is invalid, and was not sent".into()),
        Err(error) => (None, format!("was not sent, because it {error}")),
        Ok(PullSecret::Login(_)) if is_hidden => {
            (None, "was not sent: on a project's node it must be an auth file".into())
        }
        Ok(PullSecret::Login(login)) => (Some(login), "gave the login".into()),
        Ok(PullSecret::File(file)) => match file.find(repository) {
            Some((key, login)) => (Some(login.into()), format!("gave its login for {key}")),
            None if is_hidden => (None, format!("has no login for {repository}")),
            None => (
                None,
                format!(
                    "has no entry for {repository}, or an empty one; it has logins for {}",
                    file.keys().join(", ")
                ),
            ),
        },
    })
}

/// `HOST/REPOSITORY` of an `oci://` source, without its tag and digest.
fn repository_of(source: &str) -> Option<String> {
    let (host, path) = source.strip_prefix("oci://")?.split_once('/')?;
    Some(format!("{host}/{}", path.split([':', '@']).next()?))
}

/// Validates the pull secrets that a command sets. `stored` gives a node's present fields: a value
/// from an earlier version does not block other changes.
///
/// # Errors
/// [`Invalid`], without the secret.
pub fn check_pull_secrets(
    body: &CommandBody,
    stored: impl Fn(NodeId) -> Option<Arc<NodeSpec>>,
) -> Result<(), Invalid> {
    let mut changed = NodeSpec::default();
    let (node, spec) = match body {
        CommandBody::CreateNode { node, spec, .. } => (*node, &**spec),
        CommandBody::UpdateNode { node, changes, .. } => {
            changes.iter().for_each(|change| change.apply(&mut None, &mut changed));
            (*node, &changed)
        }
        _ => return Ok(()),
    };
    for (field, value) in pull_secrets(spec).filter(|(_, value)| sealed(value).is_none()) {
        if let Err(error) = PullSecret::parse(value)
            && !stored(node).is_some_and(|it| pull_secrets(&it).any(|it| it == (field, value)))
        {
            return Err(Invalid::new(
                &format!("spec.{field}.{PULL_SECRET}"),
                "",
                error.to_string(),
            ));
        }
    }
    Ok(())
}

fn pull_secrets(spec: &NodeSpec) -> impl Iterator<Item = (&'static str, &Value)> {
    let fields = [("driver_info", &spec.driver_info), ("instance_info", &spec.instance_info)];
    fields.into_iter().filter_map(|(field, info)| Some((field, info.get(PULL_SECRET)?)))
}

#[cfg(test)]
mod tests {
    use bessemer_domain::node::FieldChange;
    use serde_json::json;

    use super::*;

    #[test]
    fn hidden_secret_is_used_only_for_the_registry_that_it_names() {
        let file = json!({ "auths": { "own:5000": { "auth": BASE64.encode("me:word") } } });
        let bare = json!("me:word");
        for (secret, source, is_hidden, is_sent, note) in [
            (&file, "oci://Own:5000/os/debian:12", true, true, "its login for own:5000"),
            (&file, "oci://other/os@sha256:1", false, false, "it has logins for own:5000"),
            (&file, "oci://other/os", true, false, "no login for other/os"),
            (&bare, "oci://other/os", false, true, "gave the login"),
            (&bare, "oci://other/os", true, false, "must be an auth file"),
        ] {
            let found = examine(secret, &repository_of(source).unwrap(), is_hidden).unwrap();
            assert_eq!(found.0.as_deref(), is_sent.then_some("me:word"));
            assert!(found.1.ends_with(note), "{}", found.1);
        }
        assert_eq!(repository_of("https://own:5000/debian.qcow2"), None);
    }

    #[test]
    fn invalid_secret_is_refused_unless_the_node_has_it_already() {
        let change = FieldChange::DriverInfoKey(PULL_SECRET.into(), Some("{".into()));
        let mut spec = NodeSpec::default();
        change.apply(&mut None, &mut spec);
        let node = NodeId::new(Default::default());
        let body = CommandBody::UpdateNode { node, expected_version: None, changes: vec![change] };
        let invalid = check_pull_secrets(&body, |_| None).unwrap_err();
        assert_eq!(invalid.field, "spec.driver_info.image_pull_secret");
        check_pull_secrets(&body, |_| Some(spec.clone().into())).unwrap();
    }
}
