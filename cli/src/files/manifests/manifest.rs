//! Kubernetes-style manifests: documents with a kind, a name and kind-specific fields.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use crate::failure::Failure;
use crate::files::input::{self, MANIFEST_BYTES_MAX, without_value, yaml};

#[derive(Debug, Clone)]
pub(crate) struct Manifest {
    /// The file and the document's position in it, for error messages.
    place: String,
    pub(super) kind: String,
    pub(super) name: String,
    /// Empty if unset.
    pub(super) namespace: String,
    pub(super) labels: BTreeMap<String, String>,
    /// The whole document.
    pub(super) body: Map<String, Value>,
    /// The document as the first release parsed it; null if it could not.
    legacy_body: Value,
    /// Whether `body` is that legacy reading.
    pub(super) is_legacy: bool,
}

#[derive(Deserialize)]
struct Head {
    kind: String,
    metadata: Metadata,
}

#[derive(Deserialize)]
struct Metadata {
    name: String,
    #[serde(default)]
    namespace: Option<String>,
    #[serde(default, deserialize_with = "texts")]
    labels: BTreeMap<String, String>,
}

/// Deserializes a map of strings, and accepts unquoted numbers and booleans as values.
pub(super) fn texts<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    let text = |(key, value)| match value {
        Value::String(text) => Ok((key, text)),
        Value::Null => Ok((key, String::new())),
        Value::Number(_) | Value::Bool(_) => Ok((key, value.to_string())),
        Value::Array(_) | Value::Object(_) => Err(D::Error::custom(format!("{key} is not text"))),
    };
    Option::<Map<String, Value>>::deserialize(deserializer)?
        .into_iter()
        .flatten()
        .map(text)
        .collect()
}

impl Manifest {
    /// `KIND/NAMESPACE`. Two manifests of one name describe one object only if this is the same.
    pub(super) fn origin(&self) -> String {
        format!("{}/{}", self.kind, self.key().0)
    }

    /// The namespace and the name.
    pub(super) fn key(&self) -> (&str, &str) {
        (if self.namespace.is_empty() { "default" } else { &self.namespace }, &self.name)
    }

    fn read(place: String, body: Value, legacy_body: Value) -> Result<Self, Failure> {
        let head: Head = Head::deserialize(&body).map_err(|error| {
            Failure::refused(format!("{place} is not a manifest: {}", without_value(&error)))
        })?;
        let Value::Object(body) = body else {
            return Err(Failure::refused(format!(
                "{place} is not a manifest: it is not an object"
            )));
        };
        let Head { kind, metadata: Metadata { name, namespace, labels } } = head;
        let namespace = namespace.unwrap_or_default();
        Ok(Self { place, kind, name, namespace, labels, body, legacy_body, is_legacy: false })
    }

    /// The manifest as the first release read it, if it could. `None` also if the reading cannot
    /// differ: a `Node` names no Secret.
    pub(super) fn to_legacy(&self) -> Option<Self> {
        if self.kind == "Node" && self.legacy_body.as_object() == Some(&self.body) {
            return None;
        }
        let legacy = Self::read(self.place.clone(), self.legacy_body.clone(), Value::Null).ok()?;
        Some(Self { is_legacy: true, ..legacy })
    }

    /// Deserializes the value of `key`. Unknown fields must be errors, or they would be silently
    /// ignored.
    pub(super) fn part<T: DeserializeOwned>(&self, key: &str) -> Result<T, Failure> {
        let mut part = self.body.get(key).cloned().unwrap_or_else(|| Value::Object(Map::new()));
        remove_nulls(&mut part);
        serde_path_to_error::deserialize(part).map_err(|error| {
            // An unknown key is named by the message, unless it is too long to be a field.
            let path = error.path().iter().map(ToString::to_string).filter(|it| it.len() <= 40);
            let path: String = path.flat_map(|name| [".".to_owned(), name]).collect();
            self.refused(&format!("{key}{path}: {}", without_value(error.inner())))
        })
    }

    /// A validation error that names this manifest.
    pub(super) fn refused(&self, reason: &str) -> Failure {
        Failure::refused(format!("{} `{}` ({}): {reason}", self.kind, self.name, self.place))
    }
}

/// Kubernetes takes a null field as absent. A null label is an empty one.
fn remove_nulls(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.retain(|_, value| !value.is_null());
        fields.iter_mut().filter(|it| it.0 != "matchLabels").for_each(|it| remove_nulls(it.1));
    }
}

/// Whether a document is Kubernetes' or another controller's. An unknown kind of ours or of
/// Metal3's hosts may be a misspelling, or ask for work on a machine.
fn is_unrelated(body: &Value) -> bool {
    let kind = body["kind"].as_str().unwrap_or_default();
    let is_known = kind.is_empty() || super::KINDS.contains(&kind) || kind.ends_with("List");
    !is_known
        && body["apiVersion"].as_str().map_or(kind == "Kustomization", |version| {
            !version.starts_with("metal3.io/") && !version.contains("bessemer")
        })
}

/// All documents of all files.
pub(crate) fn read(files: &[PathBuf]) -> Result<Vec<Manifest>, Failure> {
    let mut manifests = Vec::new();
    for file in files {
        let shown = file.display().to_string();
        let text = input::file_or_stdin(file, MANIFEST_BYTES_MAX)
            .map_err(|error| Failure::refused(format!("cannot read {shown}: {error}")))?;
        documents(&shown, &text, &mut manifests)?;
    }
    if manifests.is_empty() {
        return Err(Failure::refused("the input contains no manifest"));
    }
    Ok(manifests)
}

fn documents(file: &str, text: &str, into: &mut Vec<Manifest>) -> Result<(), Failure> {
    let first = bessemer_runtime::text::entries(text).next().map_or("", |(_, line)| line);
    if first.contains([',', ';', '\t'])
        && !first.contains([':', '{', '['])
        && !first.starts_with("---")
    {
        return Err(Failure::refused(format!(
            "{file} is a CSV table, and apply takes YAML or JSON manifests"
        ))
        .hint(format!("bessemer node import {file}")));
    }
    let (bodies, legacy_bodies) = std::thread::scope(|scope| {
        let legacy = scope.spawn(|| yaml::legacy_documents(text));
        (yaml::documents(text), legacy.join().unwrap_or_else(|it| std::panic::resume_unwind(it)))
    });
    let bodies = bodies.map_err(|(number, reason)| {
        Failure::refused(format!("{file}, document {number} is not valid YAML: {reason}"))
    })?;
    let mut legacy_bodies = legacy_bodies.into_iter();
    for (body, number) in bodies.into_iter().zip(1..) {
        let legacy = legacy_bodies.next().unwrap_or_default();
        let place = format!("{file}, document {number}");
        match body.get("items").and_then(Value::as_array) {
            _ if body.is_null() => {}
            _ if is_unrelated(&body) => {
                let kind = body["kind"].as_str().unwrap_or_default();
                eprintln!(
                    "{}",
                    crate::output::escaped(&format!(
                        "note: {place} is skipped: a {kind} describes no machine"
                    ))
                );
            }
            // `kubectl get -o yaml` wraps several objects in a list.
            Some(items) if body["kind"].as_str().is_some_and(|kind| kind.ends_with("List")) => {
                for (index, item) in items.iter().enumerate().filter(|(_, it)| !is_unrelated(it)) {
                    let legacy = legacy["items"][index].clone();
                    into.push(Manifest::read(place.clone(), item.clone(), legacy)?);
                }
            }
            Some(_) | None => into.push(Manifest::read(place, body, legacy)?),
        }
    }
    Ok(())
}

#[cfg(test)]
pub(super) fn of(text: &str) -> Vec<Manifest> {
    let mut manifests = Vec::new();
    documents("m.yaml", text, &mut manifests).unwrap();
    manifests
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_multiple_documents_and_lists() {
        let text = "---\nkind: Node\nmetadata: {name: a}\n---\n# nothing\n---\n\
                    kind: List\nitems:\n- kind: Node\n  metadata: {name: b, labels: {rack: '7'}}\n";
        let found = of(text);
        let names: Vec<_> = found.iter().map(|it| it.name.as_str()).collect();
        assert_eq!(names, ["a", "b"]);
        assert_eq!(found[1].labels["rack"], "7");
    }

    #[test]
    fn reports_location_of_invalid_manifest() {
        for (text, said) in
            [("a: [", "is not valid YAML"), ("kind: Node", "`metadata`"), ("7", "not a manifest")]
        {
            let error = documents("m.yaml", text, &mut Vec::new()).unwrap_err().to_string();
            assert!(error.contains("m.yaml, document 1") && error.contains(said), "{error}");
        }
    }
}
