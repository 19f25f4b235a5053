//! Gets sources: over HTTP, and from the directories that `file://` may name.

mod body;
pub(crate) mod download;
mod error;
mod local;
mod origins;
pub(crate) mod refusal;
mod s3;
mod spool;

pub(crate) use body::Body;
pub(crate) use download::{Download, fetch_small, remote_version, with_retries};
pub(crate) use error::FetchError;
pub(crate) use local::{UPLOADS, check_source, open_source};
pub use origins::{CredentialsConfig, HttpConfig};
pub(crate) use origins::{Origins, S3_SCHEME};
pub use s3::S3Config;
pub(crate) use s3::parse_url;
pub(crate) use spool::{Spool, whole};
