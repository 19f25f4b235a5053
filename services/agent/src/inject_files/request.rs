//! Parses the step's arguments in Ironic's format. All are validated before any file is changed.

use std::path::{Component, Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::Deserialize;
use serde_json::Value;

use crate::task::TaskError;

/// JSON pointers to the file lists in the step's input. The node's files come first.
const LISTS: [&str; 2] = ["/node/properties/inject_files", "/args/files"];

/// An invalid entry of `files`. The text follows its position.
#[derive(Debug, thiserror::Error)]
enum FileError {
    #[error("is invalid: {error}")]
    Shape { error: serde_json::Error },
    #[error("has path `{path}`, which is not a valid file path")]
    Path { path: String },
    #[error("has path `{path}`, which does not identify a partition; set `partition`")]
    NoPartition { path: String },
    #[error("has neither `content` nor `deleted`")]
    NoContent,
    #[error("has both `content` and `deleted`")]
    ContentAndDeleted,
    #[error("has a URL with `{{`: it must be complete")]
    Template,
    #[error("has a `content` that is neither a URL nor base64: {error}")]
    Content { error: base64::DecodeError },
}

#[derive(Debug, PartialEq)]
pub(crate) struct Request {
    pub(super) files: Vec<InjectedFile>,
    /// Whether to verify the certificates of download servers.
    pub(super) verify_ca: bool,
}

/// A file to write or delete.
#[derive(Debug, PartialEq)]
pub(super) struct InjectedFile {
    /// Relative to the root of its file system, without `..`.
    pub(super) path: PathBuf,
    /// The number of its partition on the root device; unset, the first one that has the directory that the path begins with.
    pub(super) partition: Option<u32>,
    /// `None` deletes the file.
    pub(super) content: Option<Content>,
    pub(super) mode: Option<u32>,
    /// The mode of the parent directory, if it is created.
    pub(super) directory_mode: Option<u32>,
    pub(super) owner: Option<u32>,
    pub(super) group: Option<u32>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Content {
    Bytes(Vec<u8>),
    Url(String),
}

/// The JSON form of a file entry.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    path: String,
    partition: Option<u32>,
    content: Option<String>,
    #[serde(default)]
    deleted: bool,
    mode: Option<u32>,
    dirmode: Option<u32>,
    owner: Option<u32>,
    group: Option<u32>,
}

impl Request {
    /// Parses a plug-in step's JSON input.
    pub(crate) fn read(input: &str) -> Result<Self, TaskError> {
        let input: Value = serde_json::from_str(input)
            .map_err(|error| TaskError::invalid("input", "", error.to_string()))?;
        let mut files = Vec::new();
        for list in LISTS {
            let written = match input.pointer(list) {
                None | Some(Value::Null) => continue,
                Some(Value::Array(written)) => written,
                Some(_) => return Err(TaskError::invalid("files", list, "is not a list")),
            };
            for (place, file) in written.iter().enumerate() {
                let file = read(file).map_err(|why| {
                    TaskError::invalid("files", format!("{list}/{place}"), why.to_string())
                })?;
                files.push(file);
            }
        }
        let verify_ca = input.pointer("/args/verify_ca").and_then(Value::as_bool).unwrap_or(true);
        Ok(Self { files, verify_ca })
    }
}

/// Parses and validates one file entry.
fn read(file: &Value) -> Result<InjectedFile, FileError> {
    let written = Written::deserialize(file).map_err(|error| FileError::Shape { error })?;
    let path = Path::new(written.path.trim_start_matches('/'));
    let is_file = path.components().all(|part| matches!(part, Component::Normal(_)))
        && !written.path.ends_with('/')
        && path.file_name().is_some();
    if !is_file {
        return Err(FileError::Path { path: written.path.to_string() });
    }
    if written.partition.is_none() && path.components().count() == 1 {
        let path = &written.path;
        return Err(FileError::NoPartition { path: path.to_string() });
    }
    Ok(InjectedFile {
        path: path.to_owned(),
        partition: written.partition,
        content: content(written.content, written.deleted)?,
        mode: written.mode,
        directory_mode: written.dirmode,
        owner: written.owner,
        group: written.group,
    })
}

fn content(content: Option<String>, is_deleted: bool) -> Result<Option<Content>, FileError> {
    match content {
        None if is_deleted => Ok(None),
        None => Err(FileError::NoContent),
        Some(_) if is_deleted => Err(FileError::ContentAndDeleted),
        Some(url) if url.contains("://") && url.contains('{') => Err(FileError::Template),
        Some(url) if url.contains("://") => Ok(Some(Content::Url(url))),
        // `base64` breaks its lines.
        Some(encoded) => BASE64
            .decode(encoded.split_ascii_whitespace().collect::<String>())
            .map(|bytes| Some(Content::Bytes(bytes)))
            .map_err(|error| FileError::Content { error }),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn files_of_the_node_come_before_those_of_the_step() {
        let url = "https://files.example/motd";
        let input = json!({
            "args": {"verify_ca": false, "files": [
                {"path": "/etc/motd", "content": url, "mode": 0o600, "dirmode": 0o700, "owner": 1, "group": 2},
                {"path": "/loader.conf", "partition": 1, "deleted": true},
            ]},
            "node": {"properties": {"inject_files": [{"path": "etc/rack", "content": "cjE="}]}},
        });
        let request = Request::read(&input.to_string()).unwrap();
        assert!(!request.verify_ca);
        let plain = |path: &str, content| InjectedFile {
            path: path.into(),
            partition: None,
            content,
            mode: None,
            directory_mode: None,
            owner: None,
            group: None,
        };
        let expected = [
            plain("etc/rack", Some(Content::Bytes(b"r1".to_vec()))),
            InjectedFile {
                mode: Some(0o600),
                directory_mode: Some(0o700),
                owner: Some(1),
                group: Some(2),
                ..plain("etc/motd", Some(Content::Url(url.to_owned())))
            },
            InjectedFile { partition: Some(1), ..plain("loader.conf", None) },
        ];
        assert_eq!(request.files, expected);
        assert_eq!(Request::read("{}").unwrap(), Request { files: Vec::new(), verify_ca: true });
    }

    #[test]
    fn rejects_invalid_entry_with_its_position() {
        let cases = [
            (json!({"content": ""}), "missing field `path`"),
            (json!({"path": "/etc/", "content": ""}), "not a valid file path"),
            (json!({"path": "/", "partition": 1, "content": ""}), "not a valid file path"),
            (json!({"path": "/etc/../motd", "content": ""}), "not a valid file path"),
            (json!({"path": "/motd", "content": ""}), "does not identify a partition"),
            (json!({"path": "/etc/motd"}), "neither `content` nor `deleted`"),
            (json!({"path": "/etc/motd", "content": "", "deleted": true}), "both `content`"),
            (json!({"path": "/etc/motd", "content": "plain text"}), "neither a URL nor base64"),
            (json!({"path": "/etc/motd", "content": "http://a/{node[uuid]}"}), "complete"),
            (json!({"path": "/etc/motd", "content": "", "mode": "0644"}), "invalid type: string"),
            (json!({"path": "/etc/motd", "content": "", "user": 0}), "unknown field `user`"),
        ];
        for (file, why) in cases {
            let good = json!({"path": "/etc/motd", "content": ""});
            let input = json!({"args": {"files": [good, file]}});
            let error = Request::read(&input.to_string()).unwrap_err().to_string();
            assert!(error.contains("/args/files/1") && error.contains(why), "{error}");
        }
        let error = Request::read(r#"{"args": {"files": {}}}"#).unwrap_err().to_string();
        assert!(error.contains("/args/files") && error.contains("not a list"), "{error}");
    }
}
