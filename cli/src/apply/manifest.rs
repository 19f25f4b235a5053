//! Manifests as Kubernetes has them: documents with a kind, a name and what else the kind has.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::failure::Failure;
use crate::input::{self, MANIFEST_BYTES_MAX, without_value, yaml};

/// A document.
#[derive(Debug, Clone)]
pub(super) struct Manifest {
    /// The file that it is in, and which of its documents it is.
    place: String,
    pub(super) kind: String,
    pub(super) name: String,
    /// Empty if it names none.
    pub(super) namespace: String,
    pub(super) labels: BTreeMap<String, String>,
    /// All of it.
    pub(super) body: Map<String, Value>,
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
    #[serde(default)]
    labels: BTreeMap<String, String>,
}

impl Manifest {
    fn read(place: String, body: Value) -> Result<Self, Failure> {
        let head: Head = Head::deserialize(&body).map_err(|error| {
            Failure::refused(format!("{place} is no manifest: {}", without_value(&error)))
        })?;
        let Value::Object(body) = body else {
            return Err(Failure::refused(format!("{place} is no manifest: it is no object")));
        };
        let Head { kind, metadata: Metadata { name, namespace, labels } } = head;
        Ok(Self { place, kind, name, namespace: namespace.unwrap_or_default(), labels, body })
    }

    /// A part of it, of which nothing may be unknown: what is not understood would silently not be done.
    pub(super) fn part<T: DeserializeOwned>(&self, key: &str) -> Result<T, Failure> {
        let part = self.body.get(key).cloned().unwrap_or_else(|| Value::Object(Map::new()));
        serde_json::from_value(part)
            .map_err(|error| self.refused(&format!("{key}: {}", without_value(&error))))
    }

    /// The failure for something in it that cannot be.
    pub(super) fn refused(&self, reason: &str) -> Failure {
        Failure::refused(format!("{} `{}` ({}): {reason}", self.kind, self.name, self.place))
    }
}

/// All documents of all files.
pub(super) fn read(files: &[PathBuf]) -> Result<Vec<Manifest>, Failure> {
    let mut manifests = Vec::new();
    for file in files {
        let shown = file.display().to_string();
        let text = input::file_or_stdin(file, MANIFEST_BYTES_MAX)
            .map_err(|error| Failure::refused(format!("cannot read {shown}: {error}")))?;
        documents(&shown, &text, &mut manifests)?;
    }
    if manifests.is_empty() {
        return Err(Failure::refused("there is no manifest in what was given"));
    }
    Ok(manifests)
}

fn documents(file: &str, text: &str, into: &mut Vec<Manifest>) -> Result<(), Failure> {
    let bodies = yaml::documents(text).map_err(|(number, reason)| {
        Failure::refused(format!("{file}, document {number} is no YAML that can be used: {reason}"))
    })?;
    for (body, number) in bodies.into_iter().zip(1..) {
        let place = format!("{file}, document {number}");
        match body.get("items").and_then(Value::as_array) {
            _ if body.is_null() => {}
            // What `kubectl get -o yaml` prints of several.
            Some(items) if body["kind"].as_str().is_some_and(|kind| kind.ends_with("List")) => {
                for item in items {
                    into.push(Manifest::read(place.clone(), item.clone())?);
                }
            }
            Some(_) | None => into.push(Manifest::read(place, body)?),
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
    fn a_file_has_several_documents_and_lists_have_items() {
        let text = "---\nkind: Node\nmetadata: {name: a}\n---\n# nothing\n---\n\
                    kind: List\nitems:\n- kind: Node\n  metadata: {name: b, labels: {rack: '7'}}\n";
        let found = of(text);
        let names: Vec<_> = found.iter().map(|it| it.name.as_str()).collect();
        assert_eq!(names, ["a", "b"]);
        assert_eq!(found[1].labels["rack"], "7");
    }

    #[test]
    fn what_is_no_manifest_is_told_with_its_place() {
        for (text, said) in
            [("a: [", "is no YAML"), ("kind: Node", "`metadata`"), ("7", "no manifest")]
        {
            let error = documents("m.yaml", text, &mut Vec::new()).unwrap_err().to_string();
            assert!(error.contains("m.yaml, document 1") && error.contains(said), "{error}");
        }
    }
}
