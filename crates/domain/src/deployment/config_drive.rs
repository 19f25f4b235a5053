//! First-boot configuration of a deployment.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::model::Invalid;
use crate::model::json::JsonMap;

/// Maximum size of a config drive's documents in the ledger, and separately of its files. Larger
/// user data should be served from a URL.
pub const CONFIG_DRIVE_BYTES_MAX: usize = 1024 * 1024;

/// Maximum number of files in a config drive. Nova writes about 50.
const FILES_MAX: usize = 1024;

const PATH_BYTES_MAX: usize = 255;

/// First-boot configuration, in OpenStack's layout.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigDrive {
    /// `meta_data.json`.
    pub meta_data: JsonMap,
    /// `network_data.json`.
    pub network_data: Option<JsonMap>,
    /// `user_data`, base64.
    pub user_data: Option<String>,
    /// `vendor_data.json`.
    pub vendor_data: Option<JsonMap>,
    /// Files that are written unchanged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<ConfigDriveFile>,
}

/// The content of one or more files. Nova repeats each document for every metadata version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigDriveFile {
    /// The files' paths, relative to the root of the drive.
    pub paths: Vec<String>,
    /// The content, base64-encoded.
    pub file_content: String,
}

impl ConfigDrive {
    /// Refuses the option `node_network_data` for a drive on which it would be ignored.
    ///
    /// # Errors
    /// [`Invalid`] naming that option.
    pub fn check_no_network_data(&self) -> Result<(), Invalid> {
        let mut paths = self.files.iter().flat_map(|file| &file.paths);
        if self.network_data.as_ref().is_some_and(|data| !data.is_empty())
            || paths.any(|it| it.ends_with("/network_data.json") || it.ends_with("/meta_data.json"))
        {
            let reason = "conflicts with the config drive's own network data, or with a drive that \
                          is given as a whole volume; omit one of them";
            return Err(Invalid::new("node_network_data", "true", reason));
        }
        Ok(())
    }

    /// Whether it has keys, a password, or data that may set up an account.
    #[must_use]
    pub fn may_give_login(&self) -> bool {
        ["public_keys", "keys", "admin_pass"].iter().any(|it| self.meta_data.contains_key(*it))
            || self.user_data.is_some()
            || self.vendor_data.is_some()
            || !self.files.is_empty()
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        let files_bytes = self.files.iter().map(|file| file.file_content.len() / 4 * 3).sum();
        let size_bytes = self.documents_bytes().max(files_bytes);
        // Sealing makes a drive larger, after its size was checked.
        if size_bytes > CONFIG_DRIVE_BYTES_MAX && !self.has_sealed_parts() {
            return Err(Invalid::new(
                "config_drive",
                &format!("{size_bytes} bytes"),
                format!("is larger than {CONFIG_DRIVE_BYTES_MAX} bytes"),
            ));
        }
        self.check_paths()
    }

    fn documents_bytes(&self) -> usize {
        let maps = [Some(&self.meta_data), self.network_data.as_ref(), self.vendor_data.as_ref()];
        let json: usize = maps
            .into_iter()
            .flatten()
            .map(|map| serde_json::to_vec(map).map_or(0, |bytes| bytes.len()))
            .sum();
        json + self.user_data.as_ref().map_or(0, String::len)
    }

    fn check_paths(&self) -> Result<(), Invalid> {
        let refuse =
            |value: &str, reason: &str| Err(Invalid::new("config_drive.files", value, reason));
        if self.files.iter().any(|file| file.paths.is_empty()) {
            return refuse("paths", "is empty; give each file at least one path");
        }
        let mut seen = BTreeSet::new();
        for path in self.files.iter().flat_map(|file| &file.paths) {
            let is_name = |name: &str| !["", ".", ".."].contains(&name);
            if path.len() > PATH_BYTES_MAX
                || path.chars().any(char::is_control)
                || !path.split('/').all(is_name)
            {
                return refuse(
                    path,
                    "is not a relative path of up to 255 bytes without `.` and `..`",
                );
            }
            if !seen.insert(path.as_str()) {
                return refuse(path, "is given twice");
            }
            if seen.len() > FILES_MAX {
                return refuse(path, &format!("is one more than the limit of {FILES_MAX} files"));
            }
        }
        let mut directories =
            seen.iter().flat_map(|path| path.match_indices('/').map(|(end, _)| &path[..end]));
        match directories.find(|directory| seen.contains(directory)) {
            Some(path) => refuse(path, "is both a file and a directory"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drive(paths: &[&str], content_bytes: usize) -> ConfigDrive {
        let paths = paths.iter().map(|path| (*path).to_owned()).collect();
        let files =
            vec![ConfigDriveFile { paths, file_content: "A".repeat(content_bytes / 3 * 4) }];
        ConfigDrive {
            meta_data: JsonMap::new(),
            network_data: None,
            user_data: None,
            vendor_data: None,
            files,
        }
    }

    #[test]
    fn check_counts_repeated_content_once() {
        assert_eq!(drive(&["a/one", "b/one", "c/one"], 900_000).check(), Ok(()));
        assert_eq!(drive(&["a"], 1_100_000).check().unwrap_err().field, "config_drive");
    }

    #[test]
    fn check_rejects_invalid_paths() {
        let cases: [&[&str]; 7] =
            [&[], &["/a"], &["a/../b"], &["a//b"], &["a\nb"], &["a", "a"], &["a", "a/b"]];
        for paths in cases {
            assert_eq!(
                drive(paths, 3).check().unwrap_err().field,
                "config_drive.files",
                "{paths:?}"
            );
        }
    }
}
