//! The config drive of a provision request, which may be a URL.

use std::time::Duration;

use bessemer_proto::v1;
use bessemer_runtime::proxy::Proxy;
use bessemer_runtime::{chain, deadline};
use reqwest::redirect::Policy;
use reqwest::{StatusCode, Url};
use serde_json::Value;

use crate::handlers::instance_info::config_drive::{read, volume};
use crate::rest::body::PROVISION_BYTES_MAX;
use crate::rest::fault::Fault;

/// The timeout for downloading a volume.
const FETCH_LIMIT: Duration = Duration::from_secs(60);

/// Parses a request's config drive. A URL is fetched if it starts with one of `allowed`.
pub(super) async fn take(
    given: Value,
    allowed: &[Url],
    proxy: &Proxy,
) -> Result<Option<v1::ConfigDrive>, Fault> {
    let volume_bytes = match given {
        Value::String(url) if url.contains("://") => fetch(checked(&url, allowed)?, proxy).await?,
        Value::String(text) if !text.trim().is_empty() => text.into_bytes(),
        other => return Ok(read(&other)?),
    };
    // It may be tens of megabytes.
    let taken = tokio::task::spawn_blocking(move || volume(volume_bytes)).await;
    Ok(Some(taken.map_err(|_| {
        bessemer_domain::RequestError::from(bessemer_domain::ErrorKind::Stopping)
    })??))
}

/// Prevents server-side request forgery. Errors omit the URL, whose query may be a secret.
fn checked(url: &str, allowed: &[Url]) -> Result<Url, Fault> {
    let url = Url::parse(url).map_err(|error| wrong(&format!("is not a URL: {error}")))?;
    // Some servers allow path traversal through these.
    let path = url.path().to_ascii_lowercase();
    let is_plain = !["%2f", "%5c", ";"].iter().any(|part| path.contains(part));
    if is_plain && allowed.iter().any(|prefix| url.as_str().starts_with(prefix.as_str())) {
        return Ok(url);
    }
    Err(wrong(
        "is a URL outside rest_configdrive_urls in the API service's configuration; add its directory there, or send the content as base64 or as an object of meta_data, network_data, user_data and vendor_data",
    ))
}

async fn fetch(url: Url, proxy: &Proxy) -> Result<Vec<u8>, Fault> {
    let failed = |error: reqwest::Error| {
        wrong(&format!("cannot be fetched: {}", chain(&error.without_url())))
    };
    let http = proxy
        .apply(bessemer_runtime::http_client())
        .timeout(deadline::limit(FETCH_LIMIT))
        .redirect(Policy::none())
        .build()
        .map_err(failed)?;
    let mut response = http.get(url).send().await.map_err(failed)?;
    if response.status() != StatusCode::OK {
        return Err(wrong(&format!(
            "cannot be fetched: its server returned {}",
            response.status()
        )));
    }
    let mut fetched = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        if fetched.len() + chunk.len() > PROVISION_BYTES_MAX {
            return Err(wrong(&format!("is larger than {PROVISION_BYTES_MAX} bytes")));
        }
        fetched.extend_from_slice(&chunk);
    }
    Ok(fetched)
}

fn wrong(what: &str) -> Fault {
    Fault::bad_request(format!("configdrive {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upstream::tests::{BEHAVIOURS, peer};

    #[tokio::test]
    async fn download_ends_at_the_deadline_of_its_request() {
        bessemer_runtime::install_tls_provider();
        for behaviour in BEHAVIOURS {
            let url = format!("http://{}", peer(behaviour).await);
            let proxy = Proxy::default();
            let download = deadline::scope(Duration::ZERO, fetch(url.parse().unwrap(), &proxy));
            let fault = tokio::time::timeout(FETCH_LIMIT / 2, download).await.unwrap().unwrap_err();
            assert!(fault.message().starts_with("configdrive cannot be fetched"), "{fault:?}");
        }
    }

    #[test]
    fn allows_only_configured_url_prefixes() {
        let allowed = [Url::parse("https://swift.example/drives/").unwrap()];
        checked("https://SWIFT.example:443/drives/n1?temp_url_sig=x", &allowed).unwrap();
        for url in [
            "http://swift.example/drives/n1",
            "https://swift.example/other",
            "https://swift.example/drives/../other",
            "https://swift.example/drives/%2e%2e/other",
            "https://swift.example/drives/..%2Fother",
            "https://swift.example@elsewhere/drives/n1",
            "https://swift.example.elsewhere/drives/n1",
            "file:///etc/passwd",
        ] {
            assert!(
                checked(url, &allowed).unwrap_err().message().contains("rest_configdrive_urls"),
                "{url}"
            );
        }
    }
}
