//! Bearer token authentication for registries.

use std::collections::BTreeMap;

use serde::Deserialize;
use url::Url;

/// A registry's bearer challenge (RFC 6750, and the Docker token specification).
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Challenge {
    realm: Url,
    parameters: BTreeMap<String, String>,
}

/// A token server's response. Servers use either field name.
#[derive(Deserialize)]
pub(crate) struct Token {
    token: Option<String>,
    access_token: Option<String>,
    #[serde(default)]
    expires_in: serde_json::Value,
}

impl Token {
    /// The token, and how long it may be used: a little less than its lifetime, which is 60 s by default.
    pub(crate) fn into_text_and_lifetime(self) -> Option<(String, std::time::Duration)> {
        let seconds = self.expires_in.as_u64().unwrap_or(60).min(24 * 60 * 60);
        Some((
            self.token.or(self.access_token)?,
            std::time::Duration::from_secs(seconds).mul_f64(0.8),
        ))
    }
}

impl Challenge {
    /// Parses a `WWW-Authenticate` header with the `Bearer` scheme.
    pub(crate) fn parse(header: &str) -> Option<Self> {
        let (scheme, rest) = header.split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("bearer") {
            return None;
        }
        let mut parameters = parameters(rest)?;
        let realm: Url = parameters.remove("realm")?.parse().ok()?;
        matches!(realm.scheme(), "http" | "https").then_some(Self { realm, parameters })
    }

    /// The URL and the form with which an identity token is exchanged for a token (OAuth 2).
    pub(crate) fn exchange(&self, identity_token: &str) -> (Url, String) {
        let form = url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs(self.token_url().query_pairs())
            .append_pair("grant_type", "refresh_token")
            .append_pair("refresh_token", identity_token)
            .append_pair("client_id", "bessemer")
            .finish();
        (self.realm.clone(), form)
    }

    pub(crate) fn token_url(&self) -> Url {
        let mut url = self.realm.clone();
        for name in ["service", "scope"] {
            if let Some(value) = self.parameters.get(name) {
                url.query_pairs_mut().append_pair(name, value);
            }
        }
        url
    }
}

/// Parses comma-separated `name="value"` pairs. `None` if malformed.
fn parameters(mut text: &str) -> Option<BTreeMap<String, String>> {
    let mut found = BTreeMap::new();
    loop {
        text = text.trim_start_matches([' ', ',']);
        if text.is_empty() {
            return Some(found);
        }
        let (name, rest) = text.split_once('=')?;
        let (value, rest) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => rest.split_once(',').unwrap_or((rest, "")),
        };
        found.insert(name.trim().to_ascii_lowercase(), value.to_owned());
        text = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builds_token_url_from_challenge() {
        for (header, expected) in [
            (
                r#"Bearer realm="https://auth.example/token",service="registry",scope="repository:a/b:pull,push""#,
                Some(
                    "https://auth.example/token?service=registry&scope=repository%3Aa%2Fb%3Apull%2Cpush",
                ),
            ),
            ("bearer realm=http://h/t, error=\"invalid_token\"", Some("http://h/t")),
            (r#"Basic realm="x""#, None),
            (r#"Bearer realm="file:///etc/passwd""#, None),
            (r#"Bearer service="x""#, None),
            ("Bearer realm=\"open", None),
            ("Bearer", None),
        ] {
            let found = Challenge::parse(header).map(|challenge| challenge.token_url().to_string());
            assert_eq!(found.as_deref(), expected, "{header}");
        }
    }
}
