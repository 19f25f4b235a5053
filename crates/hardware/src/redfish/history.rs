//! Tracks a BMC's earlier responses, to classify an error as transient or permanent.
//!
//! A BMC that has just restarted responds with 401, 404 or a redirect before its service is ready.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

/// The time that a BMC has to serve a path again.
pub(super) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);

/// The pauses after the first and second rejection of a login that has worked before. The third is
/// final. BMCs commonly lock an account after three failures in a minute.
const LOGIN_PAUSES: [Duration; 2] = [Duration::from_secs(30), Duration::from_secs(90)];

/// After the final rejection, no login is sent for this long. A failed plan's power-off follows.
const LOGIN_HOLD: Duration = Duration::from_secs(30);

/// After a request for a new password, the old one is not sent for this long. That outlasts the
/// readings that began before it.
const CHANGE_HOLD: Duration = Duration::from_secs(120);

/// Bounds memory use if a BMC keeps generating new paths.
const PATHS_MAX: usize = 1000;

/// A login that must not be sent now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LoginState {
    /// The login has worked before, and is sent again after this time.
    Paused(Duration),
    Rejected,
}

#[derive(Debug, Default)]
pub(super) struct History {
    /// The permanent paths that were served, each with the time since which it is missing.
    served: HashMap<String, Option<Instant>>,
    /// The path of a system, which shows whether the service works at all.
    pub(super) system_path: Option<String>,
    failed_at: Option<Instant>,
    was_login_accepted: bool,
    login_rejections: usize,
    next_login_at: Option<Instant>,
    /// The transient session error that caused the fallback to basic authentication.
    pub(super) session_refusal: Option<String>,
    pub(super) refuses_basic: bool,
    /// The time of a request for a new password, until this one has been accepted again.
    pub(super) changed_at: Option<Instant>,
}

impl History {
    /// Records a success. `is_permanent` is false for resources that come and go, such as tasks.
    pub(super) fn note_served(&mut self, path: &str, is_permanent: bool) {
        if self.served.contains_key(path) || (is_permanent && self.served.len() < PATHS_MAX) {
            self.served.insert(path.to_owned(), None);
        }
    }

    pub(super) const fn note_failure(&mut self, now: Instant) {
        self.failed_at = Some(now);
    }

    pub(super) fn has_failed_recently(&self, now: Instant) -> bool {
        self.failed_at.is_some_and(|at| now - at < RECOVERY_TIMEOUT)
    }

    /// Records that a path is missing. Returns whether the BMC can be expected to serve it again.
    pub(super) fn note_missing(&mut self, path: &str, now: Instant) -> bool {
        let Some(missing_since) = self.served.get_mut(path) else { return false };
        let may_return = now - *missing_since.get_or_insert(now) < RECOVERY_TIMEOUT;
        if may_return {
            self.note_failure(now);
        } else {
            self.served.remove(path);
        }
        may_return
    }

    pub(super) fn may_be_changed(&self, now: Instant) -> bool {
        self.changed_at.is_some_and(|at| now - at < CHANGE_HOLD)
    }

    pub(super) fn note_login_accepted(&mut self) {
        self.was_login_accepted = true;
        self.login_rejections = 0;
        self.next_login_at = None;
        self.session_refusal = None;
    }

    pub(super) fn note_login_rejected(&mut self, now: Instant) -> LoginState {
        // Concurrent requests are one attempt.
        if let Some(state) = self.login_state(now) {
            return state;
        }
        if self.was_login_accepted {
            let pause = LOGIN_PAUSES.get(self.login_rejections);
            self.login_rejections += 1;
            self.was_login_accepted = pause.is_some();
            self.next_login_at = Some(now + *pause.unwrap_or(&LOGIN_HOLD));
        }
        self.login_state(now).unwrap_or(LoginState::Rejected)
    }

    /// `None` if the login may be sent.
    pub(super) fn login_state(&self, now: Instant) -> Option<LoginState> {
        let left = self.next_login_at.filter(|at| *at > now)? - now;
        Some(if self.was_login_accepted { LoginState::Paused(left) } else { LoginState::Rejected })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_known_good_login_twice_with_backoff() {
        let start = Instant::now();
        let mut history = History::default();
        history.note_login_accepted();
        let mut sent = Vec::new();
        for second in 0..140 {
            let now = start + Duration::from_secs(second);
            if history.login_state(now).is_none() {
                sent.push((second, history.note_login_rejected(now) == LoginState::Rejected));
            }
        }
        assert_eq!(sent, [(0, false), (30, false), (120, true)]);
    }

    #[test]
    fn rejects_unproven_login_but_allows_manual_retry() {
        let mut history = History::default();
        assert_eq!(history.note_login_rejected(Instant::now()), LoginState::Rejected);
        assert_eq!(history.login_state(Instant::now()), None);
    }

    #[test]
    fn awaits_only_previously_served_paths_until_timeout() {
        let start = Instant::now();
        let mut history = History::default();
        history.note_served("/system", true);
        history.note_served("/task", false);
        assert!(!history.note_missing("/task", start));
        assert!(history.note_missing("/system", start));
        assert!(!history.note_missing("/system", start + RECOVERY_TIMEOUT));
        assert!(!history.note_missing("/system", start + RECOVERY_TIMEOUT));
    }
}
