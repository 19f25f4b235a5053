//! The rights of a request. The cache's logins and uploads serve a project only for the prefixes
//! that the site has granted to it.

use std::sync::Arc;

use bessemer_proto::v1;
use percent_encoding::percent_decode_str;
use url::Url;

use crate::error::PrepareError;
use crate::fetch::{Origins, parse_url};

/// The site setting that lists the prefixes.
pub(crate) const SETTING: &str = "projects.sources";

/// The default is the site, which may fetch everything.
#[derive(Clone, Debug, Default)]
pub(crate) struct Access(pub(crate) Option<v1::SourceAccess>);

impl Access {
    pub(crate) fn project(&self) -> Option<&str> {
        self.0.as_ref().map(|it| it.project.as_str())
    }

    pub(crate) fn grants(&self, source: &str) -> bool {
        let Some(access) = &self.0 else { return true };
        access.granted_prefixes.iter().any(|prefix| prefix == "*" || covers(prefix, source))
    }

    /// Refuses a source that only the site can read, without revealing whether it exists.
    pub(crate) fn require(&self, source: &str) -> Result<(), PrepareError> {
        let Some(project) = self.project().filter(|_| !self.grants(source)) else { return Ok(()) };
        Err(PrepareError::SourceRefused {
            source_url: source.to_owned(),
            message: format!(
                "project {project} has no grant for it; an admin can add `{project}:PREFIX` to the \
                 site setting {SETTING}"
            ),
        })
    }

    /// Whether the cache has a login for the server at `url` that it must not use for `source`.
    pub(crate) fn withholds_login(&self, origins: &Origins, source: &str, url: &Url) -> bool {
        origins.has_login_for(url) && !self.grants(source)
    }

    /// The client for `source`, which is on the server at `url`.
    pub(crate) fn origins(&self, own: &Arc<Origins>, source: &str, url: &Url) -> Arc<Origins> {
        if self.withholds_login(own, source, url) {
            Arc::new(own.anonymous())
        } else if self.0.is_some() && own.has_login_for(url) && !source.starts_with("oci:") {
            Arc::new(own.granted_to(self.clone()))
        } else {
            Arc::clone(own)
        }
    }
}

/// Whether `source` is `prefix` or lies below it. A prefix ends with a whole part of the path.
fn covers(prefix: &str, source: &str) -> bool {
    let normalized = |text: &str| parse_url(text).map(String::from);
    let (Ok(prefix), Ok(source)) = (normalized(prefix), normalized(source)) else { return false };
    let Some(rest) = source.strip_prefix(&prefix) else { return false };
    let is_repository = prefix.strip_prefix("oci://").is_some_and(|it| it.contains('/'));
    let is_whole = prefix.ends_with('/')
        || rest.is_empty()
        || rest.starts_with(['/', '?'])
        || (is_repository && rest.starts_with([':', '@']));
    // Some servers decode a path before they resolve it, or ignore what follows a semicolon.
    let path = percent_decode_str(rest.split('?').next().unwrap_or_default()).decode_utf8_lossy();
    is_whole && !path.split(['/', '\\', ';']).any(|part| part == "..")
}

#[cfg(test)]
mod tests {
    use super::covers;

    #[test]
    fn prefix_covers_only_whole_parts_below_it() {
        for (prefix, source, expected) in [
            ("https://a/red", "https://a/red/x.raw", true),
            ("https://a/red/", "https://A:443/red/x.raw?b=../c", true),
            ("https://a", "https://a/x.raw", true),
            ("https://a/red", "https://a/red2/x.raw", false),
            ("https://a", "https://a.example/x.raw", false),
            ("https://a", "https://a:8443/x.raw", false),
            ("https://a/red/", "https://a/red/../blue/x.raw", false),
            ("https://a/red/", "https://a/red/%2e%2e/blue/x.raw", false),
            ("https://a/red/", "https://a/red/..%2fblue/x.raw", false),
            ("https://a/red/", "https://a/red/..;/blue/x.raw", false),
            ("s3://images", "s3://images/x.raw", true),
            ("s3://images/red", "s3://images/red/x?/../../blue/x.raw", false),
            ("s3://images/red", "s3://images/red?x", false),
            ("s3://images", "s3://images-2/x.raw", false),
            ("oci://r/red/os", "oci://r/red/os:9", true),
            ("oci://r/red/os", "oci://r/red/os@sha256:ab", true),
            ("oci://r/red/os", "oci://r/red/os2:9", false),
            ("oci://r", "oci://r:5000/os", false),
            ("file:///bessemer-uploads/1", "file:///bessemer-uploads/1/x.raw", true),
            ("file:///bessemer-uploads/1", "file:///bessemer-uploads/12", false),
        ] {
            assert_eq!(covers(prefix, source), expected, "{prefix} {source}");
        }
    }
}
