//! A record of this process's Redfish requests and responses, without secrets.
//!
//! Like a logger, it is global, so that no client can be left out. It is off until [`start`].

use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use reqwest::{Method, Url};
use serde_json::Value;

use super::answer::Answer;
use super::{json, record};
use crate::HardwareError;
use crate::driver_info::MASK;

/// The part of a response that is kept if it is not JSON.
const TEXT_CHARS_MAX: usize = 2000;

static ENTRIES: Mutex<Option<Vec<Entry>>> = Mutex::new(None);

/// One request.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The time at which it was sent.
    pub sent_at: Instant,
    /// `None` while it is in flight.
    pub elapsed: Option<Duration>,
    /// The HTTP method.
    pub method: String,
    /// The path and query.
    pub path: String,
    /// The request's body, or null.
    pub request: Value,
    /// `None` without a response.
    pub status: Option<u16>,
    /// The response's `Location` header.
    pub location: Option<String>,
    /// The response's body, or the reason why there is no response.
    pub response: Value,
}

impl Entry {
    /// Whether it is neither a read, a login nor a logout.
    #[must_use]
    pub fn is_change(&self) -> bool {
        self.method != "GET" && !is_session(&self.path)
    }
}

fn lock() -> MutexGuard<'static, Option<Vec<Entry>>> {
    ENTRIES.lock()
}

/// Starts the record. It grows until the process ends.
pub fn start() {
    lock().get_or_insert_default();
}

/// Reads the requests so far, in the order in which they were sent.
pub fn read<T>(read: impl FnOnce(&[Entry]) -> T) -> T {
    read(lock().as_deref().unwrap_or_default())
}

/// A request in flight.
pub(super) struct Pending<'a> {
    index: usize,
    password: &'a str,
}

impl<'a> Pending<'a> {
    pub(super) fn begin(
        method: &Method,
        path: &str,
        body: Option<&Value>,
        password: &'a str,
    ) -> Option<Self> {
        let mut entries = lock();
        let entries = entries.as_mut()?;
        entries.push(Entry {
            sent_at: Instant::now(),
            elapsed: None,
            method: method.to_string(),
            path: without_session_id(path),
            request: masked(body.cloned().unwrap_or_default(), password),
            status: None,
            location: None,
            response: "cancelled before the response".into(),
        });
        Some(Self { index: entries.len() - 1, password })
    }

    pub(super) fn finish(self, outcome: Result<&Answer, &HardwareError>) {
        let response = match outcome {
            Err(error) => error.to_string().into(),
            // A session's id can be its token.
            Ok(answer) if answer.token.is_some() || answer.body.is_empty() => Value::Null,
            Ok(answer) => match json::parse(&answer.body) {
                Ok(body) => masked(body, self.password),
                Err(_) => {
                    let text = answer.request.masked(&String::from_utf8_lossy(&answer.body));
                    text.chars().take(TEXT_CHARS_MAX).collect::<String>().into()
                }
            },
        };
        self.update(|entry| {
            let is_logout = entry.method == "DELETE" && is_session(&entry.path);
            entry.response = if is_logout { Value::Null } else { response };
            entry.status = outcome.ok().map(|it| it.status.as_u16());
            entry.location =
                outcome.ok().and_then(|it| it.location.as_deref()).map(without_session_id);
        });
    }

    /// For a request that only fetches the certificate.
    pub(super) fn finish_unread(self, outcome: Result<&reqwest::Response, &HardwareError>) {
        self.update(|entry| {
            entry.status = outcome.ok().map(|it| it.status().as_u16());
            entry.response = outcome.err().map(ToString::to_string).into();
        });
    }

    fn update(&self, update: impl FnOnce(&mut Entry)) {
        if let Some(entry) = lock().as_mut().and_then(|it| it.get_mut(self.index)) {
            update(entry);
        }
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.update(|entry| entry.elapsed = Some(entry.sent_at.elapsed()));
    }
}

fn is_session(path: &str) -> bool {
    path.to_ascii_lowercase().contains("/sessions")
}

fn without_session_id(path: &str) -> String {
    const COLLECTION: &str = "/sessions/";
    let end = path.to_ascii_lowercase().find(COLLECTION).map(|start| start + COLLECTION.len());
    end.filter(|end| *end < path.len())
        .map_or_else(|| path.to_owned(), |end| format!("{}{MASK}", &path[..end]))
}

/// Masks as a recording does, but keeps an image's extension, on which some BMCs insist.
fn masked(mut body: Value, password: &str) -> Value {
    let image = body["Image"].as_str().and_then(|it| Url::parse(it).ok());
    let extension =
        image.and_then(|url| [".iso", ".img"].into_iter().find(|it| url.path().ends_with(it)));
    record::visit("", &mut body, password, &mut Vec::new());
    if let Some(Value::String(image)) = body.get_mut("Image") {
        image.push_str(extension.unwrap_or_default());
    }
    body
}
