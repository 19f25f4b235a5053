//! Sessions (DSP0266 13.3): opened once, used by every machine object and conductor task for as
//! long as the BMC keeps them.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use parking_lot::Mutex;
use reqwest::header::HeaderName;
use reqwest::{Method, StatusCode};
use serde_json::json;

use super::access::{AuthType, Login};
use super::answer::Answer;
use super::resource::Resource;
use super::service::{Content, Service, own_path, resource};
use crate::{HardwareError, LoginAnswer};

pub(super) const AUTH_TOKEN: HeaderName = HeaderName::from_static("x-auth-token");

/// The default path, if the service root has no link.
const SESSIONS_DEFAULT: &str = "/redfish/v1/SessionService/Sessions";

/// The authentication of a request.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Auth {
    Anonymous,
    Basic,
    Token(String),
}

/// The authentication to use for the next request.
pub(super) struct Issued {
    pub(super) pass: Auth,
    /// Whether it was cached, so that the BMC may have expired it.
    pub(super) is_old: bool,
}

/// The result of asking for a session.
enum Opened {
    /// The authentication, and the path of its session.
    Pass(Auth, Option<String>),
    Rejected(Box<Answer>),
}

type Key = (String, Login);

/// The result of a login: a session token, or the fallback to basic authentication.
struct Session {
    pass: Auth,
    /// The resource whose deletion ends the session.
    path: Option<String>,
    used_at: Instant,
    /// A client that does not share the session table, which avoids a reference cycle.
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
    fn lock(&self) -> parking_lot::MutexGuard<'_, HashMap<Key, Session>> {
        self.0.lock()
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
    /// Returns the cached authentication, or logs in.
    pub(super) async fn pass(&self) -> Result<Issued, HardwareError> {
        let Some(login) = &self.login else {
            return Ok(Issued { pass: Auth::Anonymous, is_old: false });
        };
        if login.way == AuthType::Basic {
            return Ok(Issued { pass: Auth::Basic, is_old: false });
        }
        let key = (self.address(), login.clone());
        if let Some(session) = self.sessions.lock().get_mut(&key) {
            session.used_at = Instant::now();
            return Ok(Issued { pass: session.pass.clone(), is_old: true });
        }
        let (pass, path) = match self.log_in(login).await? {
            Opened::Pass(pass, path) => (pass, path),
            Opened::Rejected(answer) => return Err(self.login_rejection(&answer)),
        };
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

    /// Evicts rejected authentication, unless another request has already replaced it.
    pub(super) fn forget(&self, pass: &Auth) {
        let Some(login) = &self.login else { return };
        let key = (self.address(), login.clone());
        let mut sessions = self.sessions.lock();
        if sessions.get(&key).is_some_and(|session| session.pass == *pass) {
            sessions.remove(&key);
        }
    }

    /// The service root, as the BMC shows it without a login.
    pub(super) async fn anonymous_root(&self) -> Result<Resource, HardwareError> {
        let root = self
            .exchange(&Method::GET, &self.root_path, Content::default(), &Auth::Anonymous)
            .await?;
        let root =
            self.judge(&Method::GET, &self.root_path, root, &Auth::Anonymous).await?.accepted()?;
        resource(&self.root_path, root)
    }

    /// Fails unless the BMC's service responds. Some want a login even for the root.
    pub(super) async fn reach(&self) -> Result<(), HardwareError> {
        let anonymous = &Auth::Anonymous;
        let root =
            self.exchange(&Method::GET, &self.root_path, Content::default(), anonymous).await?;
        if root.status == StatusCode::UNAUTHORIZED { Ok(()) } else { root.accepted().map(drop) }
    }

    /// Sends the login once, without a cached session and whatever the history says.
    pub(super) async fn try_login(&self) -> Result<LoginAnswer, HardwareError> {
        let opened = match &self.login {
            Some(login) if login.way != AuthType::Basic => self.log_in(login).await?,
            Some(_) | None => Opened::Pass(Auth::Basic, None),
        };
        match opened {
            Opened::Rejected(_) => return Ok(LoginAnswer::Rejected),
            Opened::Pass(pass @ Auth::Token(_), path) => {
                Session { pass, path, used_at: Instant::now(), service: self.clone() }
                    .log_out()
                    .await;
            }
            Opened::Pass(pass, _) => {
                let path = format!("{}Systems", self.root_path);
                let answer = self.exchange(&Method::GET, &path, Content::default(), &pass).await?;
                match answer.status {
                    _ if answer.demands_new_password() => {}
                    StatusCode::UNAUTHORIZED => return Ok(LoginAnswer::Rejected),
                    _ => drop(answer.accepted()?),
                }
            }
        }
        let history = &mut self.memory.lock().history;
        history.note_login_accepted();
        history.changed_at = None;
        Ok(LoginAnswer::Accepted)
    }

    /// Ends the cached session. After a change of the password, some BMCs would keep it.
    pub(super) async fn log_out(&self) {
        let key = self.login.clone().map(|login| (self.address(), login));
        let session = key.and_then(|key| self.sessions.lock().remove(&key));
        if let Some(session) = session {
            session.log_out().await;
        }
    }

    async fn log_in(&self, login: &Login) -> Result<Opened, HardwareError> {
        let root = self.anonymous_root().await?;
        // Some BMCs show only part of the root before the login.
        if ["/Systems", "/Managers"].iter().all(|link| root.body.pointer(link).is_some()) {
            self.remember(&root);
        }
        let root = root.body;
        let link = root["Links"]["Sessions"]["@odata.id"].as_str();
        let has_sessions = link.is_some() || root["SessionService"].is_object();
        if !has_sessions && login.way == AuthType::Auto {
            return Ok(Opened::Pass(Auth::Basic, None));
        }
        let body = json!({"UserName": login.username, "Password": login.password});
        let content = Content { body: Some(&body), ..Content::default() };
        let path = link.unwrap_or(SESSIONS_DEFAULT);
        let answer = self.exchange(&Method::POST, path, content, &Auth::Anonymous).await?;
        if answer.status.is_success()
            && let Some(token) = &answer.token
        {
            self.memory.lock().history.note_served(path, true);
            let session = answer.json();
            let path = session["@odata.id"].as_str().or(answer.location.as_deref());
            return Ok(Opened::Pass(Auth::Token(token.clone()), path.map(own_path)));
        }
        if answer.demands_new_password() {
            return Ok(Opened::Pass(Auth::Basic, None));
        }
        if answer.rejects_login() {
            self.memory.lock().history.session_refusal = None;
            return Ok(Opened::Rejected(Box::new(answer)));
        }
        // Any other refusal, such as for a full table of sessions, need not keep us out.
        if login.way == AuthType::Auto {
            let history = &mut self.memory.lock().history;
            let is_transient = answer.refusal().is_retryable();
            if !(is_transient && history.refuses_basic) {
                history.session_refusal =
                    is_transient.then(|| format!("{}: {}", answer.status, answer.words()));
                return Ok(Opened::Pass(Auth::Basic, None));
            }
        }
        let answer = self.judge(&Method::POST, path, answer, &Auth::Anonymous).await?.accepted()?;
        Err(answer.request.failed(format!("{} without X-Auth-Token", answer.status), false))
    }
}
