//! Findings, and the helpers that word them.

use std::time::{Duration, SystemTime};

use bessemer_proto::v1::Node;
use bessemer_wire::quantity;
use prost_types::Timestamp;

/// A certificate that expires within this time is due for renewal.
const RENEW_BEFORE: Duration = Duration::from_secs(14 * 24 * 3600);

/// The most names listed as examples.
const EXAMPLES_MAX: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    Ok,
    /// It could not be observed.
    Unknown,
    /// Works now, but may fail soon.
    Warning,
    /// Something does not work.
    Problem,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) severity: Severity,
    pub(super) about: &'static str,
    pub(super) message: String,
    /// The suggested fix; empty if none is needed.
    pub(super) advice: String,
}

impl Finding {
    /// Without a quorum, the state can be of any age, and only what was asked directly is known.
    pub(super) fn mark_stale(&mut self) {
        if self.severity == Severity::Ok
            && !["images", "space", "netboot", "backups"].contains(&self.about)
        {
            self.severity = Severity::Unknown;
            self.message = format!("there is no quorum; last recorded: {}", self.message);
        }
    }
}

/// Findings about one subject.
pub(super) struct Subject(pub(super) &'static str, pub(super) Vec<Finding>);

impl Subject {
    pub(super) fn note(&mut self, severity: Severity, message: String, advice: impl Into<String>) {
        self.1.push(Finding { severity, about: self.0, message, advice: advice.into() });
    }

    pub(super) fn ok(&mut self, message: String) {
        self.note(Severity::Ok, message, "");
    }

    pub(super) fn unknown(&mut self, message: String) {
        self.note(Severity::Unknown, message, "");
    }

    pub(super) fn warn(&mut self, message: String, advice: impl Into<String>) {
        self.note(Severity::Warning, message, advice);
    }

    pub(super) fn problem(&mut self, message: String, advice: impl Into<String>) {
        self.note(Severity::Problem, message, advice);
    }

    /// The findings, or one `Ok` finding if there are none.
    pub(super) fn or_healthy(mut self, well: impl FnOnce() -> String) -> Vec<Finding> {
        if self.1.is_empty() {
            self.ok(well());
        }
        self.1
    }
}

/// Adds a finding if a certificate is due for renewal.
pub(super) fn certificate(
    subject: &mut Subject,
    whose: &str,
    expires_at: Option<&Timestamp>,
    now: SystemTime,
) {
    let Some(expires_at) = expires_at.and_then(|at| SystemTime::try_from(*at).ok()) else { return };
    let advice = "the host manager renews it, so read `journalctl -u bessemer-host` on that host; on a site \
                  without `bessemer init`, run `bessemer pki issue`";
    match expires_at.duration_since(now) {
        Ok(left) if left < RENEW_BEFORE => {
            let left = quantity::duration(left);
            subject.warn(format!("the certificate of {whose} expires in {left}"), advice);
        }
        Ok(_) => {}
        Err(_) => {
            subject.problem(format!("the certificate of {whose} has expired"), advice);
        }
    }
}

/// The name, or the id of a node without one.
pub(super) fn label(node: &Node) -> &str {
    node.metadata.as_ref().map_or("", |it| if it.name.is_empty() { &it.id } else { &it.name })
}

/// The first few names.
pub(super) fn examples(labels: &[&str]) -> String {
    let more = if labels.len() > EXAMPLES_MAX { ", …" } else { "" };
    format!("{}{more}", listed(labels.iter().take(EXAMPLES_MAX)))
}

pub(super) fn listed<T: std::fmt::Display>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}
