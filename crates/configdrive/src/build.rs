//! Builds a config drive from a deployment's documents.

use std::collections::HashMap;
use std::sync::Arc;

use hadris_fs::{Content, ErrorKind, Node, Tree};
use hadris_iso::{IsoId, IsoLevel, IsoOptions};
use hadris_storage::{BlockSize, MemDevice};
use serde_json::{Map, Value};

use crate::{BLOCK_SIZE_BYTES, Files, LABEL, MAX_SIZE_BYTES};

/// The metadata versions to write, as Ironic does: `latest` for current guests, and `2012-08-10`
/// for the oldest.
const VERSIONS: [&str; 2] = ["2012-08-10", "latest"];

/// The documents of a config drive.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ConfigDrive {
    /// `meta_data.json`: uuid, name, hostname, public keys, ...
    pub meta_data: Map<String, Value>,
    /// `network_data.json`; left out when `None`.
    pub network_data: Option<Map<String, Value>>,
    /// `user_data`, written verbatim; left out when empty.
    pub user_data: Vec<u8>,
    /// `vendor_data2.json`; left out when `None`.
    pub vendor_data: Option<Map<String, Value>>,
}

/// Why no config drive was built.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// The documents do not fit the partition that config drives get.
    #[error(
        "config drive would take {size_bytes} bytes, the limit is {limit_bytes}; \
         shorten user_data ({user_data_bytes} bytes) or have it fetch the rest"
    )]
    TooLarge {
        /// Size of the volume, in bytes.
        size_bytes: u64,
        /// [`MAX_SIZE_BYTES`].
        limit_bytes: u64,
        /// The size of the user data, which is the usual cause.
        user_data_bytes: u64,
    },
    /// The documents could not be laid out as an ISO 9660 volume.
    #[error("cannot lay out config drive at {path}: {kind:?}")]
    Layout {
        /// The file or directory at fault; empty for the volume as a whole.
        path: String,
        kind: ErrorKind,
    },
}

impl From<hadris_fs::PathError> for BuildError {
    fn from(error: hadris_fs::PathError) -> Self {
        Self::Layout {
            path: String::from_utf8_lossy(error.path().unwrap_or_default()).into_owned(),
            kind: error.kind(),
        }
    }
}

impl ConfigDrive {
    /// Builds the volume. The output is reproducible, so a retried deployment step is idempotent.
    ///
    /// # Errors
    /// [`BuildError::TooLarge`] beyond [`MAX_SIZE_BYTES`], checked before allocating.
    pub fn build(&self) -> Result<Vec<u8>, BuildError> {
        build_volume(&self.files())
    }

    /// The documents under every metadata version.
    #[must_use]
    pub fn files(&self) -> Files {
        let mut files = Files::new();
        for (name, content) in self.documents() {
            let content: Arc<[u8]> = content.into();
            files.extend(
                VERSIONS
                    .map(|version| (format!("openstack/{version}/{name}"), Arc::clone(&content))),
            );
        }
        files
    }

    /// The documents by file name, for consumers that have no drive.
    #[must_use]
    pub fn documents(&self) -> Vec<(&'static str, Vec<u8>)> {
        let mut documents = vec![("meta_data.json", document(&self.meta_data))];
        if let Some(network_data) = &self.network_data {
            documents.push(("network_data.json", document(network_data)));
        }
        if !self.user_data.is_empty() {
            documents.push(("user_data", self.user_data.clone()));
        }
        if let Some(vendor_data) = &self.vendor_data {
            documents.push(("vendor_data2.json", document(vendor_data)));
        }
        documents
    }
}

/// Builds a reproducible volume of these files. Equal contents are stored once.
///
/// # Errors
/// [`BuildError::TooLarge`] beyond [`MAX_SIZE_BYTES`], checked before allocating.
pub fn build_volume(files: &Files) -> Result<Vec<u8>, BuildError> {
    let tree = tree(files)?;
    let options = IsoOptions::new()
        .with_id(IsoId::Volume, LABEL)
        .with_level(IsoLevel::L3)
        .with_joliet()
        .with_rock_ridge();

    let size_bytes = hadris_iso::plan(&tree, &options)?.size();
    let Some(size) = usize::try_from(size_bytes).ok().filter(|_| size_bytes <= MAX_SIZE_BYTES)
    else {
        let user_data = files.get("openstack/latest/user_data");
        let user_data_bytes = user_data.map_or(0, |content| content.len() as u64);
        return Err(BuildError::TooLarge {
            size_bytes,
            limit_bytes: MAX_SIZE_BYTES,
            user_data_bytes,
        });
    };
    let block_size = BlockSize::new(BLOCK_SIZE_BYTES).expect("2048 is a power of two");
    let mut volume = vec![0; size];
    hadris_iso::sync::write(MemDevice::new(volume.as_mut_slice(), block_size), &tree, &options)?;
    Ok(volume)
}

fn tree(files: &Files) -> Result<Tree, BuildError> {
    let mut tree = Tree::new();
    let mut first_paths: HashMap<&[u8], &str> = HashMap::new();
    for (path, content) in files {
        match first_paths.get(&**content) {
            Some(original) => tree.link(original, path)?,
            None => {
                tree.insert(path, Node::file(Content::bytes(&**content)))?;
                first_paths.insert(content, path);
            }
        }
    }
    Ok(tree)
}

fn document(fields: &Map<String, Value>) -> Vec<u8> {
    serde_json::to_vec(fields).expect("a map with string keys is always valid JSON")
}
