//! Error pages.

use axum::http::StatusCode;
use axum::http::header::RETRY_AFTER;
use axum::response::{AppendHeaders, Html as HtmlResponse, IntoResponse, Response};
use bessemer_domain::RequestError;
use maud::{Html, html};

use super::layout;
use super::remedies::in_dashboard;

/// An error for display, with the API's reason code.
#[derive(Debug)]
pub(super) struct Problem {
    status: StatusCode,
    reason: String,
    message: String,
    retry_after_seconds: Option<u64>,
}

impl Problem {
    pub(super) fn new(status: StatusCode, reason: &str, message: String) -> Self {
        Self { status, reason: reason.to_owned(), message, retry_after_seconds: None }
    }

    pub(super) fn not_found(message: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, "RESOURCE_NOT_FOUND", message.to_owned())
    }

    pub(super) const fn status(&self) -> StatusCode {
        self.status
    }

    pub(super) fn message(&self) -> &str {
        &self.message
    }

    /// A banner for the page that sent the request.
    pub(super) fn notice(&self) -> Html {
        html! {
            div.panel.problem role="alert" {
                p { b { "Not done: " } (self.message) }
                p.note { code { (self.reason) } }
            }
        }
    }
}

fn status(code: u16) -> StatusCode {
    StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

impl From<RequestError> for Problem {
    fn from(error: RequestError) -> Self {
        let message = match error.remedy().and_then(in_dashboard) {
            Some(remedy) => format!("{error}. {remedy}"),
            None => error.to_string(),
        };
        let retry_after_seconds = error.retry_after_seconds();
        Self {
            retry_after_seconds,
            ..Self::new(status(error.http_status()), &error.reason(), message)
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let body = html! {
            section.panel.problem {
                h1 { (self.status.canonical_reason().unwrap_or("Error")) }
                p { (self.message) }
                p.note { code { (self.reason) } }
                p { a href="/" { "To the fleet" } }
            }
        };
        let retry_after =
            self.retry_after_seconds.map(|seconds| [(RETRY_AFTER, seconds.to_string())]);
        let page = HtmlResponse(layout::bare(&self.message, &body).into_string());
        (self.status, retry_after.map(AppendHeaders), page).into_response()
    }
}
