//! Fetches objects from S3-compatible stores through presigned URLs (AWS Signature Version 4).

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use serde::{Deserialize, Serialize};
use url::Url;

/// The lifetime of a signed URL. Each request is signed separately.
const VALID_FOR: Duration = Duration::from_secs(900);

/// An unusable login in `[s3]`.
#[derive(Debug, thiserror::Error)]
enum LoginError {
    #[error("s3.{field}: {error}")]
    Read { field: String, error: bessemer_runtime::config::ConfigError },
    #[error("s3.access_key_id and s3.access_key_id_file are both set; keep one")]
    TwoIds,
    #[error(
        "s3.access_key_id and s3.secret_access_key_file go together, and s3.session_token_file \
         needs both"
    )]
    Incomplete,
}

/// Access to an object store; `s3://` sources are refused if unset.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct S3Config {
    /// URL of the object store, such as `https://s3.eu-central-1.amazonaws.com` or `http://minio.example.org:9000`.
    pub endpoint: String,
    /// The region; many self-hosted stores accept any.
    #[serde(default = "default_region")]
    pub region: String,
    /// Whether to use virtual-hosted URLs, as on AWS, instead of path-style URLs.
    #[serde(default)]
    pub bucket_in_host: bool,
    /// The access key id. Without one, only public objects can be read.
    pub access_key_id: Option<String>,
    /// File with the secret access key; surrounding white space is ignored.
    pub secret_access_key_file: Option<PathBuf>,
    /// A file with the session token of temporary credentials.
    pub session_token_file: Option<PathBuf>,
    /// A file with the key's id, in place of `access_key_id`. All files are read for each request, so that they can be rotated.
    pub access_key_id_file: Option<PathBuf>,
}

fn default_region() -> String {
    "us-east-1".to_owned()
}

/// A configured object store.
pub(super) struct Store {
    endpoint: Url,
    config: S3Config,
}

impl Store {
    /// Validates the credentials and the endpoint.
    pub(super) fn new(config: &S3Config) -> io::Result<Self> {
        let invalid = |message: String| io::Error::new(io::ErrorKind::InvalidInput, message);
        credentials(config).map_err(|it| invalid(it.to_string()))?;
        let unusable = |error: &dyn std::fmt::Display| {
            invalid(format!("s3.endpoint `{}` cannot be used: {error}", config.endpoint))
        };
        let endpoint = config.endpoint.parse().map_err(|error| unusable(&error))?;
        let store = Self { endpoint, config: config.clone() };
        store.bucket("bucket").map_err(|error| unusable(&error))?;
        Ok(store)
    }

    fn bucket(&self, name: &str) -> Result<Bucket, rusty_s3::BucketError> {
        let style = if self.config.bucket_in_host { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let (endpoint, region) = (self.endpoint.clone(), self.config.region.clone());
        Bucket::new(endpoint, style, name.to_owned(), region)
    }

    /// A short-lived URL for `s3://BUCKET/KEY`, or `None` if it cannot be signed.
    pub(super) fn signed(&self, object: &Url) -> Option<Url> {
        let bucket = self.bucket(object.host_str()?).ok()?;
        let key = object.path().strip_prefix('/')?;
        let key = percent_encoding::percent_decode_str(key).decode_utf8().ok()?;
        let credentials = credentials(&self.config)
            .inspect_err(|error| tracing::warn!(%error, "request to S3 not signed"));
        let credentials = credentials.ok().flatten();
        let mut request = bucket.get_object(credentials.as_ref(), &key);
        if let Some(version) = object.query().and_then(|it| it.strip_prefix("versionId=")) {
            let version = percent_encoding::percent_decode_str(version).decode_utf8().ok()?;
            request.query_mut().insert("versionId", version);
        }
        Some(request.sign(VALID_FOR))
    }
}

/// Parses a source's URL. In an `s3://` URL, `#` and `?` belong to the key, except in a final
/// `?versionId=ID`.
pub(crate) fn parse_url(text: &str) -> Result<Url, url::ParseError> {
    let url = Url::parse(text)?;
    if url.scheme() != super::S3_SCHEME {
        return Ok(url);
    }
    let (object, version) = text.split_at(text.rfind("?versionId=").unwrap_or(text.len()));
    Url::parse(&(object.replace('#', "%23").replace('?', "%3F") + version))
}

fn credentials(config: &S3Config) -> Result<Option<Credentials>, LoginError> {
    let read = |field: &str, path: &Option<PathBuf>| {
        let Some(path) = path else { return Ok(None) };
        bessemer_runtime::config::secret(path)
            .map(Some)
            .map_err(|error| LoginError::Read { field: field.to_string(), error })
    };
    if config.access_key_id.is_some() && config.access_key_id_file.is_some() {
        return Err(LoginError::TwoIds);
    }
    let id = read("access_key_id_file", &config.access_key_id_file)?
        .or_else(|| config.access_key_id.clone());
    match (
        id,
        read("secret_access_key_file", &config.secret_access_key_file)?,
        read("session_token_file", &config.session_token_file)?,
    ) {
        (Some(id), Some(secret), Some(token)) => {
            Ok(Some(Credentials::new_with_token(id, secret, token)))
        }
        (Some(id), Some(secret), None) => Ok(Some(Credentials::new(id, secret))),
        (None, None, None) => Ok(None),
        _ => Err(LoginError::Incomplete),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(bucket_in_host: bool) -> S3Config {
        S3Config {
            endpoint: "https://s3.example:9000".to_owned(),
            region: "eu".to_owned(),
            bucket_in_host,
            access_key_id: None,
            secret_access_key_file: None,
            session_token_file: None,
            access_key_id_file: None,
        }
    }

    #[test]
    fn signs_object_url_for_bucket() {
        let object = "s3://images/debian%2012/disk.qcow2".parse().unwrap();
        for (in_host, expected) in [
            (false, "https://s3.example:9000/images/debian%2012/disk.qcow2"),
            (true, "https://images.s3.example:9000/debian%2012/disk.qcow2"),
        ] {
            let url = Store::new(&config(in_host)).unwrap().signed(&object).unwrap();
            assert_eq!(url.as_str(), expected);
        }
        let secret = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(secret.path(), "secret\n").unwrap();
        let signing = S3Config {
            access_key_id: Some("KEY".to_owned()),
            secret_access_key_file: Some(secret.path().to_owned()),
            ..config(false)
        };
        let url = Store::new(&signing).unwrap().signed(&object).unwrap();
        let query: std::collections::HashMap<_, _> = url.query_pairs().into_owned().collect();
        assert_eq!(query["X-Amz-Algorithm"], "AWS4-HMAC-SHA256");
        assert!(query["X-Amz-Credential"].starts_with("KEY/"), "{query:?}");
        assert!(query["X-Amz-Credential"].ends_with("/eu/s3/aws4_request"), "{query:?}");
        assert_eq!(query["X-Amz-Signature"].len(), 64);
        assert!(!url.as_str().contains("secret"));
    }

    #[test]
    fn key_is_not_cut_and_a_version_is_requested() {
        let object = parse_url("s3://images/a#1?b.raw?versionId=x+y").unwrap();
        let url = Store::new(&config(false)).unwrap().signed(&object).unwrap();
        assert_eq!(url.as_str(), "https://s3.example:9000/images/a%231%3Fb.raw?versionId=x%2By");
    }

    #[test]
    fn rejects_partial_credentials_and_invalid_endpoint() {
        let half = S3Config { access_key_id: Some("KEY".to_owned()), ..config(false) };
        assert!(Store::new(&half).is_err_and(|error| error.to_string().contains("go together")));
        for endpoint in ["ftp://s3.example", "s3.example"] {
            let wrong = S3Config { endpoint: endpoint.to_owned(), ..config(false) };
            assert!(Store::new(&wrong).is_err_and(|it| it.to_string().contains("s3.endpoint")));
        }
    }

    #[test]
    fn temporary_credentials_are_read_for_each_request() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = || Some(file.path().to_owned());
        std::fs::write(file.path(), "first").unwrap();
        let store = Store::new(&S3Config {
            access_key_id_file: path(),
            secret_access_key_file: path(),
            session_token_file: path(),
            ..config(false)
        })
        .unwrap();
        std::fs::write(file.path(), "second\n").unwrap();
        let url = store.signed(&"s3://images/a".parse().unwrap()).unwrap();
        assert!(
            url.as_str().contains("X-Amz-Security-Token=second&")
                && url.as_str().contains("X-Amz-Credential=second%2F"),
            "{url}"
        );
    }
}
