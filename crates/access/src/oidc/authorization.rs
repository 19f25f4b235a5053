//! Browser sign-in: the authorization code flow (OpenID Connect Core 1.0, 3.1) with PKCE (RFC
//! 7636).

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD as BASE64};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Url;
use reqwest::header::HeaderValue;
use serde::Deserialize;
use sha2::{Digest, Sha256};

use super::{Config, InvalidOidc, Provider};

/// The characters that form encoding escapes. Some providers do not decode a client's login, so no
/// others may be.
const FORM_ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'*').remove(b'~');

/// An authorization request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authorization {
    /// The URL to redirect the browser to.
    pub url: String,
    /// The `state` parameter, which ties the callback to this request.
    pub state: String,
    /// The PKCE verifier, which is needed to redeem the code. The request has only its hash.
    pub verifier: String,
}

/// A response of the token endpoint (RFC 6749, 5).
#[derive(Debug, Deserialize)]
struct Answer {
    id_token: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

impl Provider {
    /// The provider's host name, for display.
    #[must_use]
    pub fn host(&self) -> String {
        let url = Url::parse(self.issuer.url()).ok();
        url.and_then(|url| url.host_str().map(str::to_owned)).unwrap_or_default()
    }

    /// Starts a sign-in that returns to `redirect_uri`.
    ///
    /// # Errors
    /// A message for the user if sign-in is unavailable.
    pub async fn authorize(&self, redirect_uri: &str) -> Result<Authorization, String> {
        let issuer = self.issuer.url();
        let discovered = self.discovered().await.map_err(|it| it.to_string())?;
        let page = discovered.authorization_endpoint.as_ref().and_then(|url| Url::parse(url).ok());
        let mut url = page.ok_or_else(|| format!("{issuer} has no authorization_endpoint"))?;
        let (state, verifier) = (secret(), secret());
        let challenge = BASE64.encode(Sha256::digest(&verifier));
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.audience),
            ("redirect_uri", redirect_uri),
            ("scope", &self.scopes),
            ("state", &state),
            ("nonce", &nonce(&verifier)),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ]);
        Ok(Authorization { url: url.into(), state, verifier })
    }

    /// Exchanges an authorization code for an ID token. The caller must still authenticate the
    /// token.
    ///
    /// # Errors
    /// A message for the user if the exchange fails.
    pub async fn redeem(
        &self,
        code: &str,
        verifier: &str,
        redirect_uri: &str,
    ) -> Result<String, String> {
        let issuer = self.issuer.url();
        let discovered = self.discovered().await.map_err(|it| it.to_string())?;
        let url = discovered.token_endpoint.as_ref();
        let url = url.ok_or_else(|| format!("{issuer} has no token_endpoint"))?;
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect_uri),
            ("code_verifier", verifier),
        ];
        // Okta refuses a request that names the client in both the header and the form.
        form.extend(self.credentials.is_none().then_some(("client_id", self.audience.as_str())));
        let answer: Answer = self
            .issuer
            .post(url, &form, self.credentials.as_ref())
            .await
            .map_err(|it| it.to_string())?;
        let token = answer.id_token.ok_or_else(|| {
            let error = answer.error.unwrap_or_else(|| "no id_token, and no reason".to_owned());
            let details = answer.error_description.map(|it| format!(": {it}")).unwrap_or_default();
            format!("{issuer} gave no token: {error}{details}")
        })?;
        if unverified_part(&token, 1)["nonce"] != nonce(verifier) {
            return Err(format!("{issuer} gave a token without this sign-in's `nonce`"));
        }
        Ok(token)
    }
}

/// The header that authenticates a confidential client (RFC 6749, 2.3.1).
///
/// # Errors
/// [`InvalidOidc`] if the secret cannot be read.
pub(super) fn credentials(config: &Config) -> Result<Option<HeaderValue>, InvalidOidc> {
    let Some(path) = &config.client_secret_file else { return Ok(None) };
    let invalid = |reason: String| InvalidOidc {
        field: "client_secret_file",
        value: path.display().to_string(),
        reason,
    };
    let secret = bessemer_runtime::text::read(path)
        .map_err(|error| invalid(format!("cannot be read: {error}")))?;
    if secret.trim().is_empty() {
        return Err(invalid("is empty".to_owned()));
    }
    let [name, secret] =
        [&config.audience, secret.trim()].map(|it| utf8_percent_encode(it, FORM_ESCAPED));
    let mut value: HeaderValue = format!("Basic {}", STANDARD.encode(format!("{name}:{secret}")))
        .parse()
        .expect("base64 may stand in a header");
    value.set_sensitive(true);
    Ok(Some(value))
}

/// Binds the token to the browser that holds the verifier (OpenID Connect Core 1.0, 15.5.2).
fn nonce(verifier: &str) -> String {
    BASE64.encode(Sha256::digest(format!("nonce:{verifier}")))
}

/// The header (0) or the claims (1) of a token, or null. The signature is not checked.
pub(super) fn unverified_part(token: &str, index: usize) -> serde_json::Value {
    let bytes = token.split('.').nth(index).and_then(|part| BASE64.decode(part).ok());
    bytes.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default()
}

/// 256 random bits, encoded for use in URLs and cookies.
fn secret() -> String {
    BASE64.encode(bessemer_random::bytes::<32>())
}
