//! The settings for servers outside the site: their checks, their secrets and the identity provider.

use std::collections::BTreeMap;

use bessemer_access::oidc::{self, Provider};
use bessemer_domain::Invalid;
use bessemer_domain::site::settings::{self, HELD, OFF};
use bessemer_domain::site::{Credential, OF_SETTINGS, Site};
use bessemer_proto::{message, v1};
use bessemer_runtime::proxy::{InvalidProxy, Proxy, is_excepted};
use bessemer_runtime::site_files::{self, SiteFiles};

use crate::handlers::api::Api;

/// The new values of credentials. An empty one removes the earlier value from the hosts.
pub(super) type Secrets = BTreeMap<Credential, String>;

/// Takes the secrets out of a request, so that they enter neither the log nor its fingerprint.
pub(super) fn take_secrets(request: &mut v1::UpdateSiteSettingsRequest) -> Secrets {
    let mut secrets = Secrets::new();
    for (credential, key) in OF_SETTINGS {
        let is_url = [Credential::NatsLogin, Credential::ProxyLogin].contains(&credential);
        let secret = match request.set.get_mut(key) {
            Some(urls) if is_url && urls.contains('@') => {
                std::mem::replace(urls, settings::without_login(urls)).trim().to_owned()
            }
            // The NATS servers keep their login when their URLs are given again.
            _ if credential == Credential::NatsLogin => continue,
            Some(value) if value == HELD => continue,
            Some(value) if !is_url && ![OFF, ""].contains(&value.trim()) => {
                std::mem::replace(value, HELD.to_owned()).trim().to_owned()
            }
            None if !request.unset.iter().any(|it| it == key) => continue,
            Some(_) | None => String::new(),
        };
        secrets.insert(credential, secret);
    }
    secrets
}

/// The settings that an image cache needs for its sources.
pub(super) fn source_settings(site: &Site) -> v1::SourceSettings {
    let (proxy, no_proxy) = site.proxy().unwrap_or_default();
    message!(v1::SourceSettings {
        proxy: proxy.to_owned(),
        no_proxy: no_proxy.to_owned(),
        s3_endpoint: site.stated(settings::S3_ENDPOINT.name).unwrap_or_default().to_owned(),
        s3_region: site.value(settings::S3_REGION.name).to_owned(),
        s3_bucket_in_host: site.setting(settings::S3_BUCKET_IN_HOST).unwrap_or_default(),
        s3_access_key_id: site.setting(settings::S3_KEY_ID).unwrap_or_default(),
    })
}

/// The provider of the site's settings, without its files.
fn provider_of(site: &Site) -> Option<oidc::Config> {
    let text = |key: settings::Key<String>| site.setting(key).unwrap_or_default();
    let roles = site.setting(settings::OIDC_ROLES).unwrap_or_default().0;
    let roles = roles.iter().filter_map(|it| it.rsplit_once(':'));
    Some(oidc::Config {
        issuer: site.setting(settings::OIDC_ISSUER)?,
        audience: text(settings::OIDC_AUDIENCE),
        client_secret_file: None,
        scopes: site.setting(settings::OIDC_SCOPES).unwrap_or_default().0,
        ca_file: None,
        proxy: None,
        roles: roles.map(|(group, role)| (group.to_owned(), role.to_owned())).collect(),
        groups_claim: text(settings::OIDC_GROUPS_CLAIM),
        name_claim: text(settings::OIDC_NAME_CLAIM),
        project_claim: site.setting(settings::OIDC_PROJECT_CLAIM),
    })
}

impl Api {
    /// Checks the settings of `after` together with their new secrets.
    pub(super) fn check_outside(
        &self,
        before: &Site,
        after: &Site,
        secrets: &Secrets,
    ) -> Result<(), Invalid> {
        for (credential, key) in OF_SETTINGS {
            let is_claimed = after.value(key) == HELD && before.value(key) != HELD;
            if is_claimed && !secrets.contains_key(&credential) {
                return Err(Invalid::new(key, HELD, "has no value yet; give that, or @FILE"));
            }
        }
        if let Some(values) = after.proxy() {
            let (url, exceptions) = SiteFiles::default().proxy(values);
            let login = secrets.get(&Credential::ProxyLogin).filter(|it| !it.is_empty());
            let checked = Proxy::new(login.or(url.as_ref()).map(String::as_str), &exceptions);
            checked.map_err(|it: InvalidProxy| Invalid::new("proxy", "", it.to_string()))?;
        }
        if let Some(pem) = secrets.get(&Credential::OidcCa).filter(|it| !it.is_empty()) {
            bessemer_runtime::tls::trusting(pem.as_bytes()).map_err(|error| {
                let reason = format!("cannot be used: {error}; give @FILE with PEM certificates");
                Invalid::new(settings::OIDC_CA.name, "", reason)
            })?;
        }
        let Some(config) = provider_of(after) else { return Ok(()) };
        if !self.transport.is_secure() {
            let reason = "needs certificates: tokens require TLS; configure [tls]";
            return Err(Invalid::new(settings::OIDC_ISSUER.name, &config.issuer, reason));
        }
        after.check_prerequisites(settings::OIDC_ISSUER.name)?;
        let checked = Provider::new(&config).map(drop);
        checked.map_err(|it| Invalid::new(&format!("oidc.{}", it.field), &it.value, it.reason))
    }

    /// The provider that this member is to trust, and the texts of the site's files that it names.
    pub(crate) fn provider_config(&self) -> (Option<oidc::Config>, Vec<String>) {
        let site = self.site();
        let files = SiteFiles::beside(self.config.tls.ca_file.as_deref());
        let mut texts = Vec::new();
        let mut path = |key, name| {
            let (path, text) = site.setting::<String>(key).and_then(|_| files.read(name))?;
            texts.push(text);
            Some(path)
        };
        let mut config = match site.stated(settings::OIDC_ISSUER.name) {
            None => self.config.oidc.clone(),
            Some(_) => provider_of(&site).map(|config| oidc::Config {
                client_secret_file: path(settings::OIDC_CLIENT_SECRET, site_files::OIDC_SECRET),
                ca_file: path(settings::OIDC_CA, site_files::OIDC_CA),
                ..config
            }),
        };
        if let Some((config, values)) = config.as_mut().zip(site.proxy()) {
            let (url, exceptions) = files.proxy(values);
            config.proxy = url.filter(|_| !is_excepted(&config.issuer, &exceptions));
        }
        (config, texts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_secret_stays_in_the_request() {
        let given = [
            ("proxy", "http://ada:one@proxy:3128"),
            ("nats.url", "nats://ada:two@nats"),
            ("s3.secret_access_key", "three,3\n"),
            ("oidc.client_secret", "set"),
        ];
        let mut request = v1::UpdateSiteSettingsRequest::default();
        request.set =
            given.map(|(key, value)| (key.to_owned(), value.to_owned())).into_iter().collect();
        request.unset = vec!["oidc.ca".to_owned()];

        let secrets = take_secrets(&mut request);

        let left = given.map(|(key, _)| request.set[key].as_str());
        assert_eq!(left, ["http://proxy:3128", "nats://nats", "set", "set"]);
        let taken: Vec<_> = secrets.values().map(String::as_str).collect();
        assert_eq!(taken, [given[1].1, given[0].1, "three,3", ""]);
    }
}
