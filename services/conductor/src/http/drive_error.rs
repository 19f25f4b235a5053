//! The reasons for which a config drive cannot be built.

use std::io;

use bessemer_configdrive::META_DATA;

#[derive(Debug, thiserror::Error)]
pub(crate) enum DriveError {
    #[error("{META_DATA} of the config drive is not a JSON object: {error}")]
    MetaData { error: serde_json::Error },
    #[error("a file of the config drive is not base64: {error}")]
    Content { error: base64::DecodeError },
    #[error("{path} of the config drive is not JSON: {error}")]
    VendorData { path: String, error: serde_json::Error },
    #[error(transparent)]
    Sealed(#[from] bessemer_secrets::NotOpened),
    #[error(transparent)]
    Volume(#[from] bessemer_configdrive::BuildError),
    #[error(transparent)]
    Compression(#[from] io::Error),
}
