//! The failure of one request to a source's server.

use bessemer_runtime::chain;
use bessemer_runtime::tls::is_certificate_error;
use http::StatusCode;

use crate::error::PrepareError;

const PROXY_NOTE: &str = "the image cache uses the site setting `proxy` or its own http.proxy, and \
                          ignores proxy environment variables";

/// A failed request, with a message for the user.
#[derive(Debug)]
pub(crate) enum FetchError {
    /// A retry may succeed.
    Transient(String),
    Permanent(String),
}

impl FetchError {
    /// The server was silent or slow until the deadline of the cache's caller.
    pub(crate) fn past_deadline() -> Self {
        Self::Transient(format!("no complete response in time ({PROXY_NOTE})"))
    }

    /// An unexpected status from `server`.
    pub(crate) fn of_status(server: &str, status: StatusCode) -> Self {
        let message = format!("{server} returned {status}");
        let is_busy =
            [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&status);
        if is_busy || status.is_server_error() {
            Self::Transient(message)
        } else {
            Self::Permanent(message)
        }
    }

    /// The error of the preparation of `source_url`.
    pub(crate) fn of_source(self, source_url: impl ToString) -> PrepareError {
        let source_url = source_url.to_string();
        match self {
            Self::Transient(message) => PrepareError::SourceUnreachable { source_url, message },
            Self::Permanent(message) => PrepareError::SourceRefused { source_url, message },
        }
    }
}

impl From<reqwest::Error> for FetchError {
    fn from(error: reqwest::Error) -> Self {
        let is_connect = error.is_connect();
        let is_untrusted = is_certificate_error(&error);
        let message = chain(&error.without_url());
        if is_untrusted {
            Self::Permanent(format!(
                "{message}; the certificate must be current and name the host, and it or its \
                 authority must be in the image cache's http.ca_file"
            ))
        } else if is_connect {
            Self::Transient(format!("{message} ({PROXY_NOTE})"))
        } else {
            Self::Transient(message)
        }
    }
}
