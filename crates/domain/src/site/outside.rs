//! The settings for servers outside the site. Their secrets stay out of the log: host managers hand
//! them to each other, and write them to files.

use super::{Credential, Site, settings};
use crate::model::Invalid;

/// Each credential that a setting supplies, and the key of that setting.
pub const OF_SETTINGS: [(Credential, &str); 6] = [
    (Credential::NatsLogin, settings::NATS_URL.name),
    (Credential::ProxyLogin, settings::PROXY.name),
    (Credential::S3Secret, settings::S3_SECRET.name),
    (Credential::BackupLogin, settings::BACKUP_S3_CREDENTIALS.name),
    (Credential::OidcSecret, settings::OIDC_CLIENT_SECRET.name),
    (Credential::OidcCa, settings::OIDC_CA.name),
];

/// The settings whose keys begin with the first text have no effect without the second.
const PREREQUISITES: [(&str, &str); 7] = [
    (settings::NO_PROXY.name, settings::PROXY.name),
    ("s3.", settings::S3_ENDPOINT.name),
    (settings::S3_KEY_ID.name, settings::S3_SECRET.name),
    (settings::S3_SECRET.name, settings::S3_KEY_ID.name),
    ("oidc.", settings::OIDC_ISSUER.name),
    (settings::OIDC_ISSUER.name, settings::OIDC_AUDIENCE.name),
    (settings::OIDC_ISSUER.name, settings::OIDC_ROLES.name),
];

impl Credential {
    /// The key of the setting that supplies it. `None` if the site generates it.
    #[must_use]
    pub fn setting(self) -> Option<&'static str> {
        OF_SETTINGS.iter().find(|it| it.0 == self).map(|it| it.1)
    }
}

impl Site {
    /// The values of `proxy` and `no_proxy`, if a command has set the first. Either may be `off`.
    #[must_use]
    pub fn proxy(&self) -> Option<(&str, &str)> {
        Some((self.stated(settings::PROXY.name)?, self.value(settings::NO_PROXY.name)))
    }

    /// Checks that the setting `key`, which has just been set, can have its effect.
    ///
    /// # Errors
    /// If it needs another setting that is off.
    pub fn check_prerequisites(&self, key: &str) -> Result<(), Invalid> {
        let is_on = |name: &str| !matches!(self.stated(name), None | Some("" | settings::OFF));
        let mut needed =
            PREREQUISITES.iter().filter(|(start, _)| is_on(key) && key.starts_with(start));
        match needed.find(|(_, other)| !is_on(other)) {
            Some((_, other)) => {
                Err(Invalid::new(key, "", format!("needs {other}; set both in one command")))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_without_its_prerequisite_is_refused_by_name() {
        for (given, missing) in [
            ("no_proxy=a", Some("proxy")),
            ("no_proxy=a proxy=http://p", None),
            ("s3.region=a", Some("s3.endpoint")),
            ("s3.access_key_id=a s3.endpoint=http://s", Some("s3.secret_access_key")),
            ("oidc.issuer=https://i oidc.audience=a", Some("oidc.roles")),
            ("oidc.issuer=off", None),
        ] {
            let pairs: Vec<_> = given.split(' ').filter_map(|it| it.split_once('=')).collect();
            let mut site = Site::default();
            site.set(pairs.iter().map(|it| (it.0.to_owned(), Some(it.1.to_owned()))).collect());
            let reason = site.check_prerequisites(pairs[0].0).err().map(|it| it.reason);
            assert_eq!(reason, missing.map(|it| format!("needs {it}; set both in one command")));
        }
    }
}
