//! Requests and responses, and the errors that are built from them.

use std::fmt::Display;
use std::sync::Arc;

use reqwest::StatusCode;
use serde_json::Value;

use super::json;
use crate::HardwareError;
use crate::driver_info::MASK;
use crate::error::{LOGIN_ADVICE, Reaction};

/// The advice in the error for a rejected login. A client with options for the login replaces it.
pub const LOGIN_KEYS: &str =
    "see driver_info.redfish_username, redfish_password and redfish_auth_type";

/// Maximum length of a response in an error, because errors are stored with the node.
const QUOTED_CHARS_MAX: usize = 600;

/// The 4xx statuses that are transient: the BMC is busy, or the resource has changed since it was
/// read.
const TRANSIENT_STATUSES: [StatusCode; 6] = [
    StatusCode::REQUEST_TIMEOUT,
    StatusCode::CONFLICT,
    StatusCode::PRECONDITION_FAILED,
    StatusCode::LOCKED,
    StatusCode::TOO_EARLY,
    StatusCode::TOO_MANY_REQUESTS,
];

/// Messages with which BMCs answer 400 to a request that they will accept later. Sources: sushy,
/// `connector.py`; Ironic, `redfish/management.py`.
const TRANSIENT_MESSAGES: [&str; 6] = [
    // All sessions are in use.
    "SessionLimitExceeded",
    "RAC0218",
    // iDRAC: not ready after the previous operation; a job is running.
    "SYS518",
    "RAC0679",
    // iLO.
    "InvalidOperationForSystemState",
    "UnableToModifyDuringSystemPOST",
];

/// iDRAC refuses changes while earlier ones wait in its job queue.
pub(super) const PENDING_JOB_MESSAGES: [&str; 2] = ["SYS011", "LC068"];

/// An iDRAC's form of `PasswordChangeRequired`.
pub(super) const DELL_DEFAULT_PASSWORD: &str = "SWC1908";

/// Identifies a request in errors.
#[derive(Clone)]
pub(super) struct Request {
    /// The BMC's address.
    pub(super) address: String,
    /// Method and path.
    pub(super) line: String,
    /// Values to mask in errors, because the BMC may echo them.
    pub(super) secrets: Arc<[String]>,
}

impl Request {
    /// The BMC's own text, without secrets. A gap in our own words would reveal the password.
    pub(super) fn masked(&self, text: &str) -> String {
        let secrets = self.secrets.iter().filter(|secret| !secret.is_empty());
        secrets.fold(text.to_owned(), |text, secret| text.replace(secret, MASK))
    }

    /// The error for a failed request. Text of the BMC in `answer` must be [`Self::masked`].
    pub(super) fn failed(&self, answer: impl Display, retryable: bool) -> HardwareError {
        HardwareError::Bmc {
            address: self.address.clone(),
            request: quoted(&self.line),
            answer: quoted(&answer.to_string()),
            retryable,
            reaction: None,
        }
    }
}

/// Truncates a BMC's text, and removes control characters.
fn quoted(text: &str) -> String {
    text.chars().filter(|char| !char.is_control()).take(QUOTED_CHARS_MAX).collect()
}

/// A BMC's response.
pub(super) struct Answer {
    pub(super) request: Request,
    pub(super) status: StatusCode,
    pub(super) etag: Option<String>,
    /// `X-Auth-Token`.
    pub(super) token: Option<String>,
    /// `Location`: the created resource or the running task.
    pub(super) location: Option<String>,
    /// The `Allow` header.
    pub(super) allow: Option<String>,
    pub(super) body: Vec<u8>,
}

impl Answer {
    /// Returns the response if its status is a success.
    ///
    /// # Errors
    /// [`HardwareError::Bmc`] with the status and the BMC's message.
    pub(super) fn accepted(self) -> Result<Self, HardwareError> {
        if self.status.is_success() { Ok(self) } else { Err(self.refusal()) }
    }

    /// The body, or null if it is not JSON.
    pub(super) fn json(&self) -> Value {
        json::parse(&self.body).unwrap_or_default()
    }

    /// Whether the body is a page of a web server.
    pub(super) fn is_page(&self) -> bool {
        self.body.trim_ascii_start().starts_with(b"<")
    }

    /// The status, with the target of a redirect.
    pub(super) fn status_and_target(&self) -> String {
        match self.location.as_deref().filter(|_| self.status.is_redirection()) {
            Some(target) => format!("{} to {}", self.status, self.request.masked(target)),
            None => self.status.to_string(),
        }
    }

    /// Whether the BMC's response has one of these texts.
    pub(super) fn mentions(&self, texts: &[&str]) -> bool {
        let body = String::from_utf8_lossy(&self.body);
        texts.iter().any(|text| body.contains(text))
    }

    /// Whether the BMC refused the request's form, so that another form may succeed and the same
    /// one will not.
    pub(super) fn is_bad_request(&self) -> bool {
        self.status == StatusCode::BAD_REQUEST && !self.mentions(&TRANSIENT_MESSAGES)
    }

    /// Whether the request was refused because the password must be changed first (DSP0266 13.5).
    pub(super) fn demands_new_password(&self) -> bool {
        self.status.is_client_error()
            && self.mentions(&["PasswordChangeRequired", DELL_DEFAULT_PASSWORD])
    }

    /// Some iLO versions reject a login with 400.
    pub(super) fn rejects_login(&self) -> bool {
        self.status == StatusCode::UNAUTHORIZED
            || (self.status == StatusCode::BAD_REQUEST
                && self.mentions(&["UnauthorizedLoginAttempt"]))
    }

    pub(super) fn refusal(&self) -> HardwareError {
        let status = self.status;
        let retryable = match status {
            StatusCode::NOT_IMPLEMENTED | StatusCode::HTTP_VERSION_NOT_SUPPORTED => false,
            _ => {
                status.is_server_error()
                    || TRANSIENT_STATUSES.contains(&status)
                    || self.mentions(&TRANSIENT_MESSAGES)
            }
        };
        let advice = match status {
            _ if self.demands_new_password() => {
                " (the BMC demands a new password; `bessemer node enroll`, `manage` and the step management.rotate_password set one)".to_owned()
            }
            _ if self.rejects_login() => {
                format!(" ({LOGIN_ADVICE}; {LOGIN_KEYS})")
            }
            _ if status.is_redirection() => {
                " (if that is the BMC's Redfish service, put its address into driver_info.redfish_address)".to_owned()
            }
            _ if self.mentions(&PENDING_JOB_MESSAGES) => {
                " (restart the machine to run its pending jobs, or delete them with the step management.clear_job_queue)".to_owned()
            }
            _ => String::new(),
        };
        let reaction = match status {
            _ if self.demands_new_password() => Reaction::DemandsNewPassword,
            _ if self.rejects_login() => Reaction::RejectsLogin,
            other => Reaction::Status(other.as_u16()),
        };
        let status = self.status_and_target();
        self.request
            .failed(format!("{status}{advice}{}", self.quotation()), retryable)
            .after(reaction)
    }

    /// The status and the BMC's text, for a log.
    pub(super) fn summary(&self) -> String {
        quoted(&format!("{}{}", self.status_and_target(), self.quotation()))
    }

    fn quotation(&self) -> String {
        let words = self.words();
        // A gap in a standard phrase about the login would reveal the password.
        let is_withheld = self.status == StatusCode::UNAUTHORIZED && words.contains(MASK);
        if ["", "{}"].contains(&words.as_str()) || is_withheld {
            String::new()
        } else {
            format!(": {words}")
        }
    }

    /// The extended messages (DSP0266 8.6) if there are any, and otherwise the rest of the body.
    pub(super) fn words(&self) -> String {
        let json = self.json();
        let error = &json["error"];
        let extended = error["@Message.ExtendedInfo"].as_array().into_iter().flatten();
        let mut messages: Vec<_> = extended
            .filter_map(|info| info["Message"].as_str().or_else(|| info["MessageId"].as_str()))
            .collect();
        if messages.iter().all(|it| it.ends_with(".GeneralError")) {
            messages.extend(error["message"].as_str());
        }
        let words = match messages.as_slice() {
            [] => String::from_utf8_lossy(&self.body).into_owned(),
            messages => messages.join("; "),
        };
        self.request.masked(&words).split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// The messages with their arguments, which may name parameters that the text does not.
    pub(super) fn words_and_arguments(&self) -> String {
        let json = self.json();
        format!("{} {}", self.words(), json["error"]["@Message.ExtendedInfo"])
    }
}
