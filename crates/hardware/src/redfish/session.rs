//! Sessions (DSP0266 13.3): opened once, used by every machine object and conductor task for as long as the BMC keeps
//! them.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures::future::join_all;
use reqwest::header::HeaderName;
use reqwest::{Method, StatusCode};
use serde_json::json;

use super::access::{Login, Way};
use super::service::{Content, Service, resource};
use crate::HardwareError;

pub(super) const AUTH_TOKEN: HeaderName = HeaderName::from_static("x-auth-token");

/// Where sessions are when the service root does not say.
const SESSIONS_USUAL: &str = "/redfish/v1/SessionService/Sessions";

/// What makes us known to a BMC.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Pass {
    Nobody,
    Basic,
    Token(String),
}

/// A pass to use now.
pub(super) struct Issued {
    pub(super) pass: Pass,
    /// Whether it is from before, so that the BMC may have dropped it since.
    pub(super) is_old: bool,
}

type Key = (String, Login);

/// What was agreed with a BMC: a session, or to do without one.
struct Session {
    pass: Pass,
    /// The resource whose deletion ends the session.
    path: Option<String>,
    used_at: Instant,
    /// The BMC. It shares no sessions, so this is no cycle.
    service: Service,
}

impl Session {
    /// A session that cannot be ended now expires in the BMC.
    async fn log_out(self) {
        if let Some(path) = &self.path {
            self.service.exchange(&Method::DELETE, path, Content::default(), &self.pass).await.ok();
        }
    }
}

/// The open sessions.
#[derive(Clone, Default)]
pub(super) struct Sessions(Arc<Mutex<HashMap<Key, Session>>>);

impl Sessions {
    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<Key, Session>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends the sessions that were not used for `idle`.
    pub(super) async fn log_out(&self, idle: Duration) {
        let ended: Vec<_> = self
            .lock()
            .extract_if(|_, session| session.used_at.elapsed() >= idle)
            .map(|(_, session)| session.log_out())
            .collect();
        join_all(ended).await;
    }
}

impl Service {
    /// The pass for the next request: the one from before, or a new one.
    pub(super) async fn pass(&self) -> Result<Issued, HardwareError> {
        let Some(login) = &self.login else {
            return Ok(Issued { pass: Pass::Nobody, is_old: false });
        };
        if login.way == Way::Basic {
            return Ok(Issued { pass: Pass::Basic, is_old: false });
        }
        let key = (self.address(), login.clone());
        if let Some(session) = self.sessions.lock().get_mut(&key) {
            session.used_at = Instant::now();
            return Ok(Issued { pass: session.pass.clone(), is_old: true });
        }
        let (pass, path) = self.log_in(login).await?;
        let mut service = self.clone();
        service.sessions = Sessions::default();
        service.scope = None;
        let new = Session { pass, path, used_at: Instant::now(), service };
        // Another request may have logged in meanwhile.
        let (pass, spare) = match self.sessions.lock().entry(key) {
            Entry::Occupied(other) => (other.get().pass.clone(), Some(new)),
            Entry::Vacant(place) => (place.insert(new).pass.clone(), None),
        };
        let is_old = spare.is_some();
        if let Some(spare) = spare {
            spare.log_out().await;
        }
        Ok(Issued { pass, is_old })
    }

    /// Drops a pass that is no longer good, unless somebody has a newer one by now.
    pub(super) fn forget(&self, pass: &Pass) {
        let Some(login) = &self.login else { return };
        let key = (self.address(), login.clone());
        let mut sessions = self.sessions.lock();
        if sessions.get(&key).is_some_and(|session| session.pass == *pass) {
            sessions.remove(&key);
        }
    }

    async fn log_in(&self, login: &Login) -> Result<(Pass, Option<String>), HardwareError> {
        let root =
            self.exchange(&Method::GET, &self.root_path, Content::default(), &Pass::Nobody).await?;
        let root = self.judge(&self.root_path, root, &Pass::Nobody).await?.accepted()?;
        let root = resource(&self.root_path, root)?;
        // Some BMCs show only part of the root before the login.
        if ["/Systems", "/Managers"].iter().all(|link| root.body.pointer(link).is_some()) {
            self.remember(&root);
        }
        let root = root.body;
        let link = root["Links"]["Sessions"]["@odata.id"].as_str();
        let has_sessions = link.is_some() || root["SessionService"].is_object();
        if !has_sessions && login.way == Way::Auto {
            return Ok((Pass::Basic, None));
        }
        let body = json!({"UserName": login.username, "Password": login.password});
        let content = Content { body: Some(&body), if_match: None };
        let path = link.unwrap_or(SESSIONS_USUAL);
        let answer = self.exchange(&Method::POST, path, content, &Pass::Nobody).await?;
        if answer.status.is_success()
            && let Some(token) = &answer.token
        {
            self.memory.lock().history.note_served(path, true);
            let session = answer.json();
            let path = session["@odata.id"].as_str().or(answer.location.as_deref());
            return Ok((Pass::Token(token.clone()), path.map(str::to_owned)));
        }
        if answer.status == StatusCode::UNAUTHORIZED {
            self.memory.lock().history.session_refusal = None;
            return Err(self.login_rejection(&answer));
        }
        // Any other refusal, such as for a full table of sessions, need not keep us out.
        if login.way == Way::Auto {
            let history = &mut self.memory.lock().history;
            let is_transient = answer.refusal().is_retryable();
            if !(is_transient && history.refuses_basic) {
                history.session_refusal =
                    is_transient.then(|| format!("{}: {}", answer.status, answer.words()));
                return Ok((Pass::Basic, None));
            }
        }
        let answer = self.judge(path, answer, &Pass::Nobody).await?.accepted()?;
        Err(answer.request.failed(format!("{} without X-Auth-Token", answer.status), false))
    }
}
