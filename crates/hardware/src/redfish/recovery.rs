//! Tells a BMC that is not ready from one that refuses, by its
//! [`History`](super::history::History).

use reqwest::{Method, StatusCode};
use tokio::time::Instant;

use super::answer::{Answer, Request};
use super::history::LoginState;
use super::service::{Content, Service};
use super::session::Auth;
use crate::HardwareError;
use crate::error::{LOGIN_ADVICE, Reaction};

const RESTART_HINT: &str = "the BMC has served this before, and may be restarting";

impl Service {
    /// Fails while the login must not be sent.
    pub(super) fn check_login_pause(&self, request: &Request) -> Result<(), HardwareError> {
        let history = &self.memory.lock().history;
        if history.may_be_changed(Instant::now()) && !self.is_for_password {
            return Err(request.failed("not sent, because the password is being changed", true));
        }
        let state = history.login_state(Instant::now());
        state.map_or(Ok(()), |state| Err(login_error(request, state)))
    }

    /// The error for a 401 in response to the user name and password.
    pub(super) fn login_rejection(&self, answer: &Answer) -> HardwareError {
        let history = &mut self.memory.lock().history;
        if let Some(refusal) = history.session_refusal.take() {
            history.refuses_basic = true;
            let text = format!("no session, and basic authentication is refused: {refusal}");
            return answer.request.failed(text, true);
        }
        match history.note_login_rejected(Instant::now()) {
            LoginState::Rejected => answer.refusal(),
            paused => login_error(&answer.request, paused),
        }
    }

    /// Records a response. Fails with a retryable error if the BMC only seems to lack the path.
    pub(super) async fn judge(
        &self,
        method: &Method,
        path: &str,
        answer: Answer,
        pass: &Auth,
    ) -> Result<Answer, HardwareError> {
        let status = answer.status;
        if status.is_success() {
            let is_permanent = path == self.root_path
                || ["/VirtualMedia", "/Actions/"].iter().any(|part| path.contains(part));
            self.memory.lock().history.note_served(path, is_permanent);
        }
        let is_missing = status.is_redirection()
            || [StatusCode::NOT_FOUND, StatusCode::UNAUTHORIZED].contains(&status);
        // Nothing can be wrong with a GET that has worked before.
        let is_refused_read = method == Method::GET && status == StatusCode::BAD_REQUEST;
        if !is_missing && !is_refused_read {
            return Ok(answer);
        }
        let was_served = self.memory.lock().history.note_missing(path, Instant::now());
        if was_served || (is_missing && self.is_restarting(&answer, pass).await?) {
            let text = format!("{}; {RESTART_HINT}", answer.status_and_target());
            return Err(answer.request.failed(text, true));
        }
        Ok(answer)
    }

    /// Reads the system, unless a healthy service has said that the path does not exist.
    async fn is_restarting(&self, answer: &Answer, pass: &Auth) -> Result<bool, HardwareError> {
        let system_path = {
            let history = &self.memory.lock().history;
            let is_doubtful = history.has_failed_recently(Instant::now()) || answer.is_page();
            history
                .system_path
                .clone()
                .filter(|_| is_doubtful && (*pass != Auth::Anonymous || self.login.is_none()))
        };
        let Some(path) = system_path else { return Ok(false) };
        let status = self.exchange(&Method::GET, &path, Content::default(), pass).await?.status;
        Ok(!status.is_success() && self.memory.lock().history.note_missing(&path, Instant::now()))
    }
}

fn login_error(request: &Request, state: LoginState) -> HardwareError {
    let keys = "see driver_info.redfish_username and redfish_password";
    match state {
        LoginState::Paused(left) => {
            let text = format!(
                "401 Unauthorized ({LOGIN_ADVICE} that it accepted before; unless it is \
                 restarting, {keys}); the next login is in {} s",
                left.as_secs()
            );
            request.failed(text, true).after(Reaction::RejectsLogin)
        }
        LoginState::Rejected => request
            .failed(format!("401 Unauthorized ({LOGIN_ADVICE}; {keys})"), false)
            .after(Reaction::RejectsLogin),
    }
}
