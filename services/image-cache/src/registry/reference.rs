//! `oci://host[:port]/repository[:tag][@sha256:digest]`.

use std::fmt;

use bessemer_image::digest::Digest;
use bessemer_image::oci::parse_digest;
use url::Url;

/// Longest tag (OCI distribution specification 1.1, "Pulling manifests").
const TAG_CHARACTERS_MAX: usize = 128;

/// The tag of a reference without one.
const TAG_DEFAULT: &str = "latest";

/// A malformed reference.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReferenceError {
    #[error("it names no repository after the host")]
    NoRepository,
    #[error("`{host}` is not a host")]
    Host { host: String },
    #[error(
        "`{repository}` is not a repository name: lower-case letters, digits, and `.`, `_`, `-` \
         between them"
    )]
    Repository { repository: String },
    #[error("`{tag}` is not a tag")]
    Tag { tag: String },
    #[error(transparent)]
    Digest(#[from] bessemer_image::oci::Refused),
}

/// An image in a registry.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Reference {
    /// `host` or `host:port`.
    pub(crate) host: String,
    pub(crate) repository: String,
    pub(crate) version: Version,
}

/// Selects an image in a repository.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Version {
    /// A mutable tag.
    Tag(String),
    /// The SHA-256 of a manifest.
    Digest(Digest),
}

/// The names of Docker Hub. Only the first serves the registry API.
pub(crate) const DOCKER_HUB: [&str; 3] = ["registry-1.docker.io", "docker.io", "index.docker.io"];

impl Reference {
    /// The host and repository to request. Docker Hub keeps its official images below `library/`.
    pub(crate) fn endpoint(&self) -> (&str, String) {
        if !DOCKER_HUB.iter().any(|name| name.eq_ignore_ascii_case(&self.host)) {
            return (&self.host, self.repository.clone());
        }
        let namespace = if self.repository.contains('/') { "" } else { "library/" };
        (DOCKER_HUB[0], format!("{namespace}{}", self.repository))
    }

    /// Parses the text after `oci://`.
    ///
    /// # Errors
    /// A description of the syntax error.
    pub(crate) fn parse(text: &str) -> Result<Self, ReferenceError> {
        let (name, digest) = match text.split_once('@') {
            Some((name, digest)) => {
                let digest = parse_digest(digest)?;
                (name, Some(digest))
            }
            None => (text, None),
        };
        let (host, path) = name.split_once('/').ok_or(ReferenceError::NoRepository)?;
        let (repository, tag) = match path.rsplit_once(':') {
            Some((repository, tag)) => (repository, Some(tag)),
            None => (path, None),
        };
        let is_host = Url::parse(&format!("https://{host}"))
            .is_ok_and(|url| url.path() == "/" && url.username().is_empty());
        if host.is_empty() || host.contains(['?', '#']) || !is_host {
            return Err(ReferenceError::Host { host: host.to_string() });
        }
        if !repository.split('/').all(is_repository_part) {
            return Err(ReferenceError::Repository { repository: repository.to_string() });
        }
        let tag = tag.unwrap_or(TAG_DEFAULT);
        if !is_tag(tag) {
            return Err(ReferenceError::Tag { tag: tag.to_string() });
        }
        // A digest overrides the tag.
        let version = digest.map_or_else(|| Version::Tag(tag.to_owned()), Version::Digest);
        Ok(Self { host: host.to_ascii_lowercase(), repository: repository.to_owned(), version })
    }

    /// The last part of the repository's name.
    pub(crate) fn name(&self) -> &str {
        self.repository.rsplit('/').next().unwrap_or_default()
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tag(tag) => f.write_str(tag),
            Self::Digest(digest) => write!(f, "sha256:{digest}"),
        }
    }
}

fn is_repository_part(part: &str) -> bool {
    let is_edge = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    part.bytes().next().is_some_and(is_edge)
        && part.bytes().last().is_some_and(is_edge)
        && part.bytes().all(|byte| is_edge(byte) || matches!(byte, b'.' | b'_' | b'-'))
}

fn is_tag(tag: &str) -> bool {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    tag.len() <= TAG_CHARACTERS_MAX
        && tag.bytes().next().is_some_and(is_word)
        && tag.bytes().all(|byte| is_word(byte) || matches!(byte, b'.' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGEST: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

    #[test]
    fn parses_references_like_other_tools() {
        let digest = || Version::Digest(Digest::parse(DIGEST).unwrap());
        let tag = |tag: &str| Version::Tag(tag.to_owned());
        for (text, host, repository, version) in [
            ("quay.io/os/debian", "quay.io", "os/debian", tag("latest")),
            ("Registry:5000/debian:12", "registry:5000", "debian", tag("12")),
            ("[::1]:5000/a/b.c/d__e:v1.0-x", "[::1]:5000", "a/b.c/d__e", tag("v1.0-x")),
            (&format!("h/r@sha256:{DIGEST}"), "h", "r", digest()),
            (&format!("h/r:12@sha256:{DIGEST}"), "h", "r", digest()),
        ] {
            let (host, repository) = (host.to_owned(), repository.to_owned());
            assert_eq!(Reference::parse(text).unwrap(), Reference { host, repository, version });
        }
    }

    #[test]
    fn rejects_invalid_references() {
        let long = format!("h/r:{}", "a".repeat(129));
        for text in [
            "",
            "host",
            "/r",
            "h/",
            "h/R",
            "h/r:",
            "h/r:-a",
            "h/../r",
            "h/r?x",
            "h/a//b",
            "me@h/r",
            "h/r@sha256:12",
            "h/r@md5:12",
            "h h/r",
            &long,
        ] {
            assert!(Reference::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn maps_docker_hub_to_api_host() {
        for (given, host, repository) in [
            ("docker.io/debian:12", "registry-1.docker.io", "library/debian"),
            ("index.docker.io/team/os:1", "registry-1.docker.io", "team/os"),
            ("quay.io/os:1", "quay.io", "os"),
        ] {
            assert_eq!(Reference::parse(given).unwrap().endpoint(), (host, repository.to_owned()));
        }
    }
}
