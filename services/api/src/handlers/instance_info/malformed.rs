//! The errors of values in Ironic's forms.

use bessemer_configdrive::{MAX_SIZE_BYTES, META_DATA, ReadError};
use bessemer_domain::Invalid;
use bessemer_secrets::NotOpened;
use serde_json::Value;

use super::config_drive::{DOCUMENTS, USER_DATA};

/// A value that cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Malformed {
    #[error("{field} `{value}` is not {expected}")]
    Type { field: String, value: Value, expected: &'static str },
    #[error("{field} `{value}` is neither true nor false")]
    Flag { field: String, value: String },
    #[error(
        "instance_info/{key} is {size}, but a whole-disk image has its own partitions; remove it, \
         or set image_type to `partition` if the image is a file system"
    )]
    PartitionOfWholeDisk { key: &'static str, size: u32 },
    #[error("{0}; set it again")]
    Sealed(Box<NotOpened>),
    #[error(transparent)]
    Invalid(#[from] Invalid),
    #[error("configdrive {0}")]
    ConfigDrive(DriveError),
}

impl Malformed {
    pub(super) fn of_type(field: impl Into<String>, value: &Value, expected: &'static str) -> Self {
        Self::Type { field: field.into(), value: value.clone(), expected }
    }
}

impl From<DriveError> for Malformed {
    fn from(error: DriveError) -> Self {
        Self::ConfigDrive(error)
    }
}

/// The fault of a config drive.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DriveError {
    #[error("is a URL, which is fetched only when the provision request names it")]
    Url,
    #[error("is neither a string nor an object")]
    Type,
    #[error("holds `{key}`; available: {}", DOCUMENTS.join(", "))]
    UnknownDocument { key: String },
    #[error("has a {key} that is not an object")]
    DocumentType { key: &'static str },
    #[error("has a user_data that is neither a string nor an object")]
    UserDataType,
    #[error("is not base64: {0}")]
    Base64(base64::DecodeError),
    #[error("is not gzipped: {0}")]
    Gzip(std::io::Error),
    #[error("is larger than {MAX_SIZE_BYTES} bytes once it is unzipped")]
    TooLarge,
    #[error("is not an ISO 9660 or vfat volume that can be read: {0}")]
    Volume(ReadError),
    #[error("has an invalid {path}: {error}")]
    Document { path: &'static str, error: serde_json::Error },
    #[error("has no file {META_DATA} or {USER_DATA}")]
    Empty,
}
