//! Recording a BMC's resources, for bug reports and tests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::Value;

use super::Machine;
use crate::HardwareError;
use crate::driver_info::MASK;

/// The parts of the tree that are recorded. Accounts, sessions, certificates and subscriptions
/// are elsewhere.
const BRANCHES: [&str; 4] = ["systems", "managers", "chassis", "updateservice"];

/// Parts of paths that are left out: they are large, or may hold secrets.
const SKIPPED: [&str; 9] = [
    "account",
    "certificate",
    "/oem/",
    "attributes",
    "securebootdatabases",
    "/entries/",
    "registry",
    "/keys",
    "licen",
];

/// Parts of the names of properties whose text is masked.
const SECRET_WORDS: [&str; 11] = [
    "password",
    "passwd",
    "pwd",
    "passphrase",
    "secret",
    "token",
    "key",
    "credential",
    "community",
    "salt",
    "hash",
];

const RESOURCES_MAX: usize = 5000;
const LOG_ENTRIES_MAX: usize = 5;

impl Machine {
    /// The BMC's resources by path, without secrets. Those that it refuses to serve are left out.
    ///
    /// # Errors
    /// [`HardwareError::Bmc`] when the BMC cannot be reached or rejects the login.
    pub async fn record(&self) -> Result<BTreeMap<String, Value>, HardwareError> {
        let service = &self.service;
        let root = service.root_path.to_ascii_lowercase();
        let is_wanted = |path: &str| {
            let is_in_branch = path
                .strip_prefix(&root)
                .is_some_and(|rest| BRANCHES.iter().any(|branch| rest.starts_with(branch)));
            is_in_branch
                && (path.ends_with("actioninfo") || !SKIPPED.iter().any(|part| path.contains(part)))
        };
        let password = service.password();
        let (mut tree, mut seen, mut queue) =
            (BTreeMap::new(), BTreeSet::new(), VecDeque::from([service.root_path.clone()]));
        while let Some(path) = queue.pop_front().filter(|_| tree.len() < RESOURCES_MAX) {
            let answer = service.look_at(&path).await?;
            let mut body = match answer.accepted() {
                Ok(answer) => answer.json(),
                Err(error) if error.is_login_rejected() => return Err(error),
                Err(_) => continue,
            };
            let path = path.trim_end_matches('/').to_owned();
            let Some(properties) = body.as_object_mut() else { continue };
            if path.to_ascii_lowercase().ends_with("/entries") {
                properties.remove("Members@odata.nextLink");
                if let Some(Value::Array(entries)) = properties.get_mut("Members") {
                    entries.truncate(LOG_ENTRIES_MAX);
                }
            }
            let mut links = Vec::new();
            visit("", &mut body, password, &mut links);
            for link in links {
                let link = link.split('#').next().unwrap_or_default();
                let key = link.trim_end_matches('/').to_ascii_lowercase();
                if is_wanted(&key) && seen.insert(key) {
                    queue.push_back(link.to_owned());
                }
            }
            tree.insert(path, body);
        }
        Ok(tree)
    }
}

/// Masks the secrets in a property, and collects its links.
pub(super) fn visit(name: &str, value: &mut Value, password: &str, links: &mut Vec<String>) {
    match value {
        Value::Object(properties) => {
            properties.iter_mut().for_each(|(name, value)| visit(name, value, password, links))
        }
        Value::Array(items) => items.iter_mut().for_each(|item| visit(name, item, password, links)),
        Value::String(text)
            if ["@odata.id", "@Redfish.ActionInfo", "Members@odata.nextLink"].contains(&name) =>
        {
            links.push(text.clone())
        }
        Value::String(text) if !text.is_empty() && !name.contains('@') => {
            let name = name.to_ascii_lowercase();
            if text == password || SECRET_WORDS.iter().any(|word| name.contains(word)) {
                MASK.clone_into(text);
            } else if text.contains("://") {
                // The login, path or query of a URL may grant access.
                let origin = reqwest::Url::parse(text)
                    .ok()
                    .and_then(|url| Some(format!("{}://{}", url.scheme(), url.host_str()?)));
                *text = origin.map_or_else(|| MASK.to_owned(), |origin| format!("{origin}/{MASK}"));
            }
        }
        Value::String(_) | Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
