//! Validates requests before anything is fetched.

use std::path::PathBuf;
use std::sync::Arc;

use bessemer_image::digest::{Algorithm, Digest};
use bessemer_image::format::{DiskFormat, VERBATIM};
use bessemer_proto::v1;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use url::Url;
use uuid::Uuid;

use crate::access::Access;
use crate::catalogue::Key;
use crate::error::PrepareError;
use crate::fetch::{Origins, S3_SCHEME, UPLOADS, parse_url};
use crate::glance::{GLANCE_SCHEME, image_id};
use crate::registry::{PullSecret, Reference};

/// Longest text that is taken as a URL or a name: what servers and proxies commonly accept.
const MAX_TEXT_BYTES: usize = 4096;

/// The message for a disallowed MD5 checksum.
pub(crate) const MD5_REFUSED: &str =
    "an md5; give a sha256 or sha512, or set allow_md5 in the image cache's configuration";

/// The user's description of an image, stored in its catalogue entry.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ImageSpec {
    pub(crate) source: String,
    pub(crate) checksum: String,
    pub(crate) os_hash_algo: String,
    pub(crate) os_hash_value: String,
    pub(crate) disk_format: String,
    pub(crate) image_type: String,
}

impl From<v1::ImageSpec> for ImageSpec {
    fn from(spec: v1::ImageSpec) -> Self {
        let v1::ImageSpec {
            source,
            checksum,
            os_hash_algo,
            os_hash_value,
            disk_format,
            image_type,
        } = spec;
        Self { source, checksum, os_hash_algo, os_hash_value, disk_format, image_type }
    }
}

impl From<ImageSpec> for v1::ImageSpec {
    fn from(spec: ImageSpec) -> Self {
        let ImageSpec { source, checksum, os_hash_algo, os_hash_value, disk_format, image_type } =
            spec;
        Self { source, checksum, os_hash_algo, os_hash_value, disk_format, image_type }
    }
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Source {
    /// By HTTP, which includes S3 and Glance.
    Http(Url),
    File(PathBuf),
    /// In a container registry, which knows its digest.
    Oci(Reference),
}

/// The source's expected checksum.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Checksum {
    /// Only for local files.
    Unknown,
    Digest(Digest),
    /// A checksum file that lists the source.
    Listed(Url),
}

/// A validated request.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// The name by which users look up the image.
    pub(crate) name: String,
    /// Whether the caller chose the name; else it is that of the source.
    pub(crate) is_named: bool,
    /// The time from which the name means this image, in microseconds since 1970. A deployment
    /// has none.
    pub(crate) named_at: Option<u64>,
    pub(crate) source: Source,
    pub(crate) checksum: Checksum,
    pub(crate) declared: Option<DiskFormat>,
    /// Whether the source is a file to be stored unchanged, and not a disk image.
    pub(crate) is_verbatim: bool,
    pub(crate) spec: ImageSpec,
    /// Selects an image from a multi-architecture index.
    pub(crate) architecture: Option<String>,
    pub(crate) pull_secret: PullSecret,
    pub(crate) access: Access,
    /// Whether the cache has a login for the source's server, and must not use it.
    pub(crate) is_anonymous: bool,
    /// Whether the request comes from a peer, which then manages replication.
    pub(crate) is_copy: bool,
    /// Whether a caller such as a deployment waits for the image. False for a prefetch.
    pub(crate) is_awaited: bool,
    /// Whether the caller does not wait for the raw digest.
    pub(crate) digest_optional: bool,
}

impl Request {
    /// Checks a request by Ironic's rules: `os_hash_value` before `checksum`, and a checksum for
    /// every source that is not a local file.
    pub(crate) fn try_new(
        spec: ImageSpec,
        name: String,
        allow_md5: bool,
    ) -> Result<Self, PrepareError> {
        for (field, value) in [("image.source", &spec.source), ("name", &name)] {
            if value.len() > MAX_TEXT_BYTES {
                let message =
                    format!("it has {} bytes, the limit is {MAX_TEXT_BYTES}", value.len());
                return Err(invalid(field, "…", message));
            }
        }
        let (source, file_name) = source(&spec.source)?;
        let checksum = checksum(&spec)?;
        let is_verbatim = spec.disk_format == VERBATIM;
        match &checksum {
            Checksum::Listed(url)
                if spec.os_hash_algo.eq_ignore_ascii_case("md5") && !allow_md5 =>
            {
                return Err(PrepareError::ChecksumInvalid {
                    field: "image.checksum",
                    value: url.to_string(),
                    message: format!("it lists {MD5_REFUSED}"),
                });
            }
            Checksum::Unknown if matches!(source, Source::Http(_)) && !is_verbatim => {
                return Err(PrepareError::ChecksumMissing { source_url: spec.source });
            }
            Checksum::Digest(_) | Checksum::Listed(_)
                if matches!(source, Source::Oci(_)) && !is_sha256(&checksum) =>
            {
                let message = "an image in a registry is identified by its sha256; give that or omit the checksum";
                return Err(PrepareError::ChecksumInvalid {
                    field: "image.checksum",
                    value: spec.checksum,
                    message: message.to_owned(),
                });
            }
            Checksum::Digest(digest) if digest.algorithm() == Algorithm::Md5 && !allow_md5 => {
                return Err(PrepareError::ChecksumInvalid {
                    field: "image.checksum",
                    value: digest.to_string(),
                    message: format!("it is {MD5_REFUSED}"),
                });
            }
            Checksum::Unknown | Checksum::Digest(_) | Checksum::Listed(_) => {}
        }
        let declared = match spec.disk_format.as_str() {
            "" => None,
            VERBATIM => Some(DiskFormat::Raw),
            name => {
                Some(name.parse().map_err(|error: bessemer_image::format::UnknownDiskFormat| {
                    invalid("image.disk_format", name, error.to_string())
                })?)
            }
        };
        if !matches!(spec.image_type.as_str(), "" | "whole-disk" | "partition") {
            let message = "it is neither `whole-disk` nor `partition`".to_owned();
            return Err(invalid("image.image_type", &spec.image_type, message));
        }
        let is_named = !name.is_empty();
        let name = if is_named { name } else { file_name };
        Ok(Self {
            name,
            is_named,
            source,
            checksum,
            declared,
            is_verbatim,
            spec,
            architecture: None,
            pull_secret: PullSecret::default(),
            access: Access::default(),
            is_anonymous: false,
            is_copy: false,
            named_at: None,
            is_awaited: true,
            digest_optional: false,
        })
    }

    /// Limits the request to these rights. Refuses a source that always needs the site's.
    pub(crate) fn restrict(&mut self, access: Access, own: &Origins) -> Result<(), PrepareError> {
        let source = &self.spec.source;
        self.is_anonymous = match &self.source {
            Source::File(path) if path.starts_with(UPLOADS) => {
                access.require(source).map(|()| false)?
            }
            Source::Http(url) if url.scheme() == S3_SCHEME => {
                access.require(source).map(|()| false)?
            }
            Source::File(_) => false,
            Source::Http(url) => access.withholds_login(own, source, url),
            Source::Oci(reference) => {
                access.withholds_login(own, source, &own.registry_root(reference))
            }
        };
        self.access = access;
        Ok(())
    }

    /// The client for the source. A pull secret applies only to registries.
    pub(crate) fn origins(&self, own: &Arc<Origins>) -> Result<Arc<Origins>, PrepareError> {
        let origins = if self.is_anonymous { Arc::new(own.anonymous()) } else { Arc::clone(own) };
        match &self.source {
            Source::Oci(_) => self.pull_secret.log_in(&origins),
            Source::Http(url) => Ok(self.access.origins(&origins, &self.spec.source, url)),
            Source::File(_) => Ok(origins),
        }
    }

    /// Whether its source is fetched with a login that the cache does not keep.
    pub(crate) fn has_own_login(&self) -> bool {
        matches!(self.source, Source::Oci(_)) && !self.pull_secret.0.is_empty()
    }

    /// Pins a registry source to a manifest, so that peers and later deployments get the same image
    /// even if the tag moves.
    pub(crate) fn pin(&mut self, manifest: Digest) {
        let name = self.spec.source.split('@').next().unwrap_or_default();
        self.spec.source = format!("{name}@sha256:{manifest}");
    }

    /// The cache key shared by equivalent requests. `content` identifies the source's content.
    pub(crate) fn key(&self, content: &str) -> Key {
        let declared =
            if self.is_verbatim { VERBATIM } else { self.declared.map_or("", |it| it.into_str()) };
        // Such a request must not find, or wait for, what a login has fetched.
        let scope = self.is_anonymous.then_some("anonymous");
        let parts = [&self.spec.source, content, declared].into_iter().chain(scope);
        Key::of(&parts.collect::<Vec<_>>())
    }

    /// The id of its source, if that is in Glance.
    pub(crate) fn glance_image(&self) -> Option<Uuid> {
        glance_image(&self.spec.source)
    }

    /// The name under which a checksum file lists the source.
    pub(crate) fn file_name(&self) -> String {
        match &self.source {
            Source::Http(url) => last_segment(url),
            Source::Oci(reference) => reference.name().to_owned(),
            Source::File(path) => {
                path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default()
            }
        }
    }
}

/// The id in a source that is a UUID or `glance://UUID`.
pub(crate) fn glance_image(source: &str) -> Option<Uuid> {
    source.strip_prefix("glance://").unwrap_or(source).parse().ok()
}

fn is_sha256(checksum: &Checksum) -> bool {
    matches!(checksum, Checksum::Digest(digest) if digest.algorithm() == Algorithm::Sha256)
}

fn invalid(field: &'static str, value: &str, message: String) -> PrepareError {
    PrepareError::InvalidField { field, value: value.to_owned(), message }
}

fn source(text: &str) -> Result<(Source, String), PrepareError> {
    let refused = |message: String| invalid("image.source", text, message);
    if let Some(rest) = text.strip_prefix("oci://") {
        let reference = Reference::parse(rest).map_err(|it| refused(it.to_string()))?;
        let name = reference.name().to_owned();
        return Ok((Source::Oci(reference), name));
    }
    let mut url = parse_url(text).map_err(|error| refused(format!("not a URL: {error}")))?;
    let file_name = last_segment(&url);
    if url.password().is_some() {
        let message = "it holds a password, which would be stored; put it in the cache's \
                       [[http.credentials]]";
        // These cannot fail for a URL that has credentials.
        let _ = url.set_password(None);
        let _ = url.set_username("");
        return Err(invalid("image.source", url.as_str(), message.to_owned()));
    }
    match url.scheme() {
        "http" | "https" => Ok((Source::Http(url), file_name)),
        S3_SCHEME if url.host_str().is_none_or(str::is_empty) || url.path().len() < 2 => {
            Err(refused("it is not `s3://BUCKET/KEY`".to_owned()))
        }
        S3_SCHEME => Ok((Source::Http(url), file_name)),
        GLANCE_SCHEME => match image_id(&url) {
            Some(id) => Ok((Source::Http(url), id.to_string())),
            None => Err(refused("it is not `glance://UUID`".to_owned())),
        },
        "file" => {
            let path = url
                .to_file_path()
                .map_err(|()| refused("a file URL names a path on this host".to_owned()))?;
            Ok((Source::File(path), file_name))
        }
        scheme => Err(refused(format!(
            "scheme `{scheme}` is not one of http, https, s3, file, oci, glance"
        ))),
    }
}

fn checksum(spec: &ImageSpec) -> Result<Checksum, PrepareError> {
    let ImageSpec { checksum, os_hash_algo, os_hash_value, .. } = spec;
    match (os_hash_algo.as_str(), os_hash_value.as_str()) {
        ("", "") => parse_checksum("image.checksum", checksum),
        (algorithm, "") => Err(PrepareError::ChecksumInvalid {
            field: "image.os_hash_value",
            value: String::new(),
            message: format!("os_hash_algo `{algorithm}` needs an os_hash_value"),
        }),
        ("", value) => parse_checksum("image.os_hash_value", value),
        (_, value) if is_url(value) => parse_checksum("image.os_hash_value", value),
        (algorithm, value) => {
            let refused = |field, value: &str, message: String| PrepareError::ChecksumInvalid {
                field,
                value: value.to_owned(),
                message,
            };
            let algorithm =
                algorithm.parse().map_err(|error: bessemer_image::digest::InvalidDigest| {
                    refused("image.os_hash_algo", algorithm, error.to_string())
                })?;
            Digest::parse_as(algorithm, value)
                .map(Checksum::Digest)
                .map_err(|error| refused("image.os_hash_value", value, error.to_string()))
        }
    }
}

fn is_url(text: &str) -> bool {
    text.contains("://")
}

fn parse_checksum(field: &'static str, value: &str) -> Result<Checksum, PrepareError> {
    let refused = |message| PrepareError::ChecksumInvalid {
        field,
        value: value.chars().take(200).collect(),
        message,
    };
    if value.is_empty() {
        return Ok(Checksum::Unknown);
    }
    if !is_url(value) {
        let digest = Digest::parse(value).map_err(|error| refused(error.to_string()))?;
        return Ok(Checksum::Digest(digest));
    }
    match parse_url(value) {
        Ok(url) if url.password().is_some() => Err(PrepareError::ChecksumInvalid {
            field,
            value: url.host_str().unwrap_or_default().to_owned(),
            message: "it holds a password; put it in the cache's [[http.credentials]]".to_owned(),
        }),
        Ok(url) if matches!(url.scheme(), "http" | "https" | S3_SCHEME) => {
            Ok(Checksum::Listed(url))
        }
        Ok(_) => Err(refused("a checksum file is fetched by http, https or s3".to_owned())),
        Err(error) => Err(refused(format!("not a URL: {error}"))),
    }
}

/// The last part of a URL's path, percent-decoded.
fn last_segment(url: &Url) -> String {
    let segment = url.path_segments().and_then(Iterator::last).unwrap_or_default();
    percent_decode_str(segment).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHA256: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

    fn request(change: impl FnOnce(&mut ImageSpec)) -> Result<Request, PrepareError> {
        let mut spec = ImageSpec {
            source: "https://images.example/a%20b/disk%20one.qcow2?x=1".to_owned(),
            checksum: SHA256.to_owned(),
            ..ImageSpec::default()
        };
        change(&mut spec);
        Request::try_new(spec, String::new(), false)
    }

    #[test]
    fn derives_default_name_from_source() {
        let request = request(|_| {}).unwrap();
        assert_eq!((request.name.as_str(), request.declared), ("disk one.qcow2", None));
        assert_eq!(request.file_name(), "disk one.qcow2");
        assert_eq!(request.checksum, Checksum::Digest(Digest::parse(SHA256).unwrap()));
    }

    #[test]
    fn os_hash_value_comes_before_checksum() {
        let request = request(|spec| {
            spec.os_hash_algo = "SHA512".to_owned();
            spec.os_hash_value = "A".repeat(128);
        });
        let Checksum::Digest(digest) = request.unwrap().checksum else { panic!() };
        assert_eq!(digest.to_string(), "a".repeat(128));
    }

    /// One invalid field per case, with the expected reason and field name.
    #[test]
    fn every_refusal_names_its_field() {
        type Change = fn(&mut ImageSpec);
        let cases: [(Change, &str, &str); 11] = [
            (|s| s.source = "disk.img".into(), "INVALID_FIELD", "image.source"),
            (|s| s.source = "ftp://h/x".into(), "INVALID_FIELD", "image.source"),
            (|s| s.source = "http://me:secret@h/x".into(), "INVALID_FIELD", "image.source"),
            (|s| s.checksum.clear(), "IMAGE_CHECKSUM_MISSING", "image.checksum"),
            (
                |s| s.checksum = "http://a:secret@h/".into(),
                "IMAGE_CHECKSUM_INVALID",
                "image.checksum",
            ),
            (|s| s.checksum = "abc".into(), "IMAGE_CHECKSUM_INVALID", "image.checksum"),
            (|s| s.checksum = "file:///sums".into(), "IMAGE_CHECKSUM_INVALID", "image.checksum"),
            (|s| s.checksum = "a".repeat(32), "IMAGE_CHECKSUM_INVALID", "image.checksum"),
            (|s| s.os_hash_algo = "sha512".into(), "IMAGE_CHECKSUM_INVALID", "image.os_hash_value"),
            (|s| s.disk_format = "qed".into(), "INVALID_FIELD", "image.disk_format"),
            (|s| s.image_type = "half-disk".into(), "INVALID_FIELD", "image.image_type"),
        ];
        for (change, reason, field) in cases {
            let error = request(change).unwrap_err();
            assert_eq!((error.reason(), error.field()), (reason, Some(field)), "{error}");
            assert!(!error.to_string().contains("secret"), "{error}");
        }
        let error = request(|spec| {
            spec.os_hash_algo = "sha1".to_owned();
            spec.os_hash_value = SHA256.to_owned();
        });
        assert_eq!(error.unwrap_err().field(), Some("image.os_hash_algo"));
    }

    #[test]
    fn accepts_local_file_without_checksum() {
        let request = request(|spec| {
            spec.source = "file:///images/disk%231.img".to_owned();
            spec.checksum.clear();
        });
        let request = request.unwrap();
        assert_eq!(request.source, Source::File(PathBuf::from("/images/disk#1.img")));
        assert_eq!((request.checksum, request.name.as_str()), (Checksum::Unknown, "disk#1.img"));
    }
}
