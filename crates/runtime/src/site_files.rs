//! The files in which a host's manager keeps the secrets of the site's settings. They lie beside
//! the file that `tls.ca_file` names.

use std::path::{Path, PathBuf};

/// The proxy's URL with its login.
pub const PROXY_LOGIN: &str = "proxy-login";
/// The secret key for images in an object store.
pub const S3_SECRET: &str = "s3-secret-access-key";
/// The client secret at the identity provider.
pub const OIDC_SECRET: &str = "oidc-client-secret";
/// The identity provider's CA certificates.
pub const OIDC_CA: &str = "oidc-ca.pem";

/// The place of these files for one process. The default has none.
#[derive(Debug, Clone, Default)]
pub struct SiteFiles(Option<PathBuf>);

impl SiteFiles {
    /// The files beside `ca_file`.
    #[must_use]
    pub fn beside(ca_file: Option<&Path>) -> Self {
        Self(ca_file.map(Path::to_owned))
    }

    /// The path and the text of a file, unless it is missing or empty.
    #[must_use]
    pub fn read(&self, name: &str) -> Option<(PathBuf, String)> {
        let path = self.0.as_ref()?.with_file_name(name);
        let text = std::fs::read_to_string(&path).ok().filter(|it| !it.is_empty())?;
        Some((path, text))
    }

    /// The URL and the exceptions for the values of the settings `proxy` and `no_proxy`. A login is
    /// added only to the URL that it was given for.
    #[must_use]
    pub fn proxy(&self, (url, no_proxy): (&str, &str)) -> (Option<String>, Vec<String>) {
        const OFF: &str = "off";
        if url == OFF {
            return (None, Vec::new());
        }
        let is_its_login = |saved: &String| {
            let parts = saved.split_once("://").zip(saved.rsplit_once('@'));
            parts.is_some_and(|((scheme, _), (_, server))| format!("{scheme}://{server}") == url)
        };
        let with_login = self.read(PROXY_LOGIN).map(|it| it.1).filter(is_its_login);
        let exceptions = no_proxy.split(',').filter(|_| no_proxy != OFF).map(str::to_owned);
        (Some(with_login.unwrap_or_else(|| url.to_owned())), exceptions.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_login_goes_only_to_its_own_proxy() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join(PROXY_LOGIN), "http://ada:word@one:3128").unwrap();
        let files = SiteFiles::beside(Some(&directory.path().join("ca.pem")));
        let url = |given| files.proxy((given, "off")).0;

        assert_eq!(url("http://one:3128").unwrap(), "http://ada:word@one:3128");
        assert_eq!(url("http://two:3128").unwrap(), "http://two:3128");
        assert_eq!(files.proxy(("off", "a")), (None, Vec::new()));
        assert_eq!(files.proxy(("http://two", "a,b")).1, ["a", "b"]);
    }
}
