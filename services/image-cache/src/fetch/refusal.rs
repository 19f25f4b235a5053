//! Explains a response that has no content: its status, the server's reason, and the login.

use bessemer_image::permit::masked;
use http::StatusCode;
use reqwest::Response;
use url::Url;

use super::{FetchError, Origins, S3_SCHEME};
use crate::access::SETTING;

const BODY_BYTES_MAX: usize = 16 << 10;
const QUOTED_CHARACTERS_MAX: usize = 300;

/// The longest value in a query that is not masked. Signatures and session tokens are longer.
const PLAIN_VALUE_BYTES_MAX: usize = 20;

/// Marks the response of a registry's token server.
#[derive(Clone, Copy)]
pub(super) struct FromTokenServer;

/// Reads a body until it ends or has `limit` bytes.
pub(super) async fn read_start(
    mut response: Response,
    limit: usize,
) -> Result<Vec<u8>, FetchError> {
    let mut body = Vec::new();
    while body.len() < limit
        && let Some(piece) = response.chunk().await?
    {
        body.extend_from_slice(&piece);
    }
    Ok(body)
}

pub(super) fn sender(response: &Response) -> &'static str {
    response.extensions().get::<FromTokenServer>().map_or("the server", |_| "its token server")
}

pub(super) async fn explain(origins: &Origins, url: &Url, response: Response) -> FetchError {
    let status = response.status();
    let is_token_server = response.extensions().get::<FromTokenServer>().is_some();
    let server = sender(&response);
    let mut secrets = origins.secrets_sent(url);
    let query = response.url().query_pairs().map(|(_, value)| value.into_owned());
    secrets.extend(query.filter(|it| !is_token_server && it.len() > PLAIN_VALUE_BYTES_MAX));
    let body = origins.in_time(read_start(response, BODY_BYTES_MAX)).await.unwrap_or_default();

    let mut error = FetchError::of_status(server, status);
    let is_final = matches!(error, FetchError::Permanent(_));
    let (FetchError::Transient(message) | FetchError::Permanent(message)) = &mut error;
    if let Some(reason) = quote(&String::from_utf8_lossy(&body), &secrets) {
        message.push_str(&format!(" ({reason})"));
    }
    let is_denied = status == StatusCode::UNAUTHORIZED
        || (status == StatusCode::FORBIDDEN && (is_token_server || origins.has_login_for(url)));
    if is_final && origins.is_anonymous {
        message.push_str(&format!(
            " to a request without a login. A project gets the site's login only for the prefixes \
             in the site setting {SETTING}, also if an operator rebuilds its deployment"
        ));
    } else if is_denied && url.scheme() != S3_SCHEME {
        message.push_str(&format!("; {}", origins.login_advice(url)));
    }
    error
}

/// The code and message of an object store's or a registry's error. The rest of an S3 error repeats
/// the signed request, and other pages may be of servers that the caller cannot reach.
pub(crate) fn quote(body: &str, secrets: &[String]) -> Option<String> {
    let json: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    let element = |name: &str| {
        let (_, error) = body.split_once("<Error")?;
        error.split_once(&format!("<{name}>"))?.1.split('<').next()
    };
    let parts = ["Code", "Message", "Region", "Endpoint"].into_iter().filter_map(|name| {
        element(name).or_else(|| json["errors"][0][name.to_lowercase()].as_str())
    });
    let mut text = parts.filter(|it| !it.is_empty()).collect::<Vec<_>>().join(": ");
    for (entity, character) in [("&apos;", "'"), ("&#39;", "'"), ("&quot;", "\""), ("&amp;", "&")] {
        text = text.replace(entity, character);
    }
    for secret in secrets.iter().filter(|it| !it.is_empty()) {
        text = text.replace(secret, "***");
    }
    let text = masked(&text).replace(char::is_control, " ");
    (!text.is_empty()).then(|| text.chars().take(QUOTED_CHARACTERS_MAX).collect())
}

#[cfg(test)]
mod tests {
    use super::quote;

    #[test]
    fn quote_keeps_the_reason_and_no_secret() {
        for (body, expected) in [
            (
                "<?xml?><Error><Code>Wrong</Code><Message>not &apos;eu&apos;</Message>\
                 <SignatureProvided>abc</SignatureProvided></Error>",
                Some("Wrong: not 'eu'"),
            ),
            (r#"{"errors":[{"code":"DENIED","message":"bad\nword"}]}"#, Some("DENIED: bad ***")),
            ("<html><Code>internal</Code></html>", None),
        ] {
            assert_eq!(quote(body, &["word".to_owned()]).as_deref(), expected);
        }
    }
}
