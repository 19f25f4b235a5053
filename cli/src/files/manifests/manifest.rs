//! Kubernetes-style manifests: documents with a kind, a name and kind-specific fields.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use rayon::prelude::*;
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
    /// The text of the whole file.
    pub(super) file_text: Arc<String>,
    /// Whether `body` is the document as the first release parsed it.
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

    fn read(place: String, body: Value, file_text: &Arc<String>) -> Result<Self, Failure> {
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
        let file_text = Arc::clone(file_text);
        Ok(Self { place, kind, name, namespace, labels, body, file_text, is_legacy: false })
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
    let mut texts = Vec::new();
    for file in files {
        let shown = file.display().to_string();
        let text = input::file_or_stdin(file, MANIFEST_BYTES_MAX)
            .map_err(|error| Failure::refused(format!("cannot read {shown}: {error}")))?;
        texts.push((shown, Arc::new(text)));
    }
    let parsed: Vec<_> = texts.par_iter().map(|(file, text)| parse(file, text)).collect();
    let mut manifests = Vec::new();
    for ((file, text), bodies) in texts.iter().zip(parsed) {
        manifests.extend(documents(file, text, bodies?)?);
    }
    if manifests.is_empty() {
        return Err(Failure::refused("the input contains no manifest"));
    }
    Ok(manifests)
}

fn parse(file: &str, text: &str) -> Result<Vec<Value>, Failure> {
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
    yaml::documents(text).map_err(|error| {
        Failure::refused(format!("{file}, document {} is not valid YAML: {error}", error.document))
    })
}

fn documents(file: &str, text: &Arc<String>, bodies: Vec<Value>) -> Result<Vec<Manifest>, Failure> {
    let mut manifests = Vec::new();
    for (body, number) in bodies.into_iter().zip(1..) {
        let place = format!("{file}, document {number}");
        if is_unrelated(&body) {
            let kind = body["kind"].as_str().unwrap_or_default();
            let note = format!("note: {place} is skipped: a {kind} describes no machine");
            eprintln!("{}", crate::output::escaped(&note));
        }
        for object in objects(body) {
            manifests.push(Manifest::read(place.clone(), object, text)?);
        }
    }
    Ok(manifests)
}

/// The manifests of a file as the first release read them, without those that it could not read.
pub(super) fn legacy_documents(text: &Arc<String>) -> impl Iterator<Item = Manifest> {
    let objects = yaml::legacy_documents(text).into_iter().flat_map(objects);
    let manifests = objects.filter_map(|body| Manifest::read(String::new(), body, text).ok());
    manifests.map(|manifest| Manifest { is_legacy: true, ..manifest })
}

/// The objects of a document that `apply` reads. `kubectl get -o yaml` wraps several in a list.
fn objects(mut body: Value) -> Vec<Value> {
    let is_list = body["kind"].as_str().is_some_and(|kind| kind.ends_with("List"));
    let mut objects = match body.get_mut("items") {
        Some(Value::Array(items)) if is_list => std::mem::take(items),
        _ => vec![body],
    };
    objects.retain(|it| (is_list || !it.is_null()) && !is_unrelated(it));
    objects
}

#[cfg(test)]
pub(super) fn try_of(text: &str) -> Result<Vec<Manifest>, Failure> {
    documents("m.yaml", &Arc::new(text.to_owned()), parse("m.yaml", text)?)
}

#[cfg(test)]
pub(super) fn of(text: &str) -> Vec<Manifest> {
    try_of(text).unwrap()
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
            let error = try_of(text).unwrap_err().to_string();
            assert!(error.contains("m.yaml, document 1") && error.contains(said), "{error}");
        }
    }
}
