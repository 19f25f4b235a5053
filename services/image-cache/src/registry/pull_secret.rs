//! A caller's registry credentials.

use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::error::PrepareError;
use crate::fetch::Origins;

/// `user:password` in base64, the form of `auth` in podman's file of logins; empty where a caller has none.
#[derive(Clone, Default)]
pub(crate) struct PullSecret(pub(crate) String);

impl fmt::Debug for PullSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PullSecret(…)")
    }
}

impl PullSecret {
    /// The client for the caller's registry, which must not be used for other servers. An empty
    /// secret selects the cache's own credentials.
    pub(crate) fn log_in(&self, origins: &Arc<Origins>) -> Result<Arc<Origins>, PrepareError> {
        if self.0.is_empty() {
            return Ok(Arc::clone(origins));
        }
        let (username, password) = self.login().ok_or_else(|| PrepareError::InvalidField {
            field: "image_pull_secret",
            value: "…".to_owned(),
            message: "it is not `user:password` in base64".to_owned(),
        })?;
        Ok(Arc::new(origins.logged_in(username, password)))
    }

    pub(crate) fn login(&self) -> Option<(String, String)> {
        let text = String::from_utf8(BASE64.decode(&self.0).ok()?).ok()?;
        let (username, password) = text.trim_end().split_once(':')?;
        // A whole auth file also has a colon, but is no login.
        (!username.contains('"')).then(|| (username.to_owned(), password.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_pull_secret() {
        let login = |text: String| PullSecret(text).login();
        assert_eq!(login(BASE64.encode("me:a:b\n")), Some(("me".to_owned(), "a:b".to_owned())));
        assert_eq!(login(BASE64.encode("me")), None);
        assert_eq!(login(BASE64.encode(r#"{"auths":{}}"#)), None);
        assert_eq!(login("me:word".to_owned()), None);
    }
}
