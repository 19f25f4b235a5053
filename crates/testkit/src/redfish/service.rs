//! A small Redfish service: editable resources for vendor quirks, power, a boot device, virtual
//! media and sessions.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::header::LOCATION;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::accounts::Account;
use super::fault::{Fault, Mishap, Mishaps, Trap, refusal};
use super::shape::SYSTEM;

const AUTH_TOKEN: HeaderName = HeaderName::from_static("x-auth-token");

/// Requests that are remembered.
const REQUESTS_MAX: usize = 1000;

/// A change of a machine's power state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Switched {
    /// The machine's index in the simulator.
    pub machine: usize,
    /// The boot source, or `None` for a power-off.
    pub boots: Option<Boot>,
}

/// A boot source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Boot {
    /// The virtual CD drive.
    Cd,
    /// The network. Only the BMC of a recorded tree distinguishes this from [`Self::Other`].
    Network,
    Other,
}

/// The state of a BMC.
#[derive(Debug)]
pub struct Service {
    machine: usize,
    /// The resources by path.
    pub resources: BTreeMap<String, Arc<Value>>,
    pub(super) faults: VecDeque<Fault>,
    /// Random faults.
    pub mishaps: Option<Mishaps>,
    /// The delay of each response.
    pub latency: Duration,
    /// The last requests: `METHOD path`, and the body if there was one.
    pub requests: VecDeque<String>,
    /// The time of the last power state poll.
    pub looked_at: Option<Instant>,
    /// The longest interval between two power state polls.
    pub longest_unseen: Duration,
    /// Accepts resets and carries none out.
    pub is_stuck: bool,
    /// Refuses changes without exactly this `If-Match`.
    pub if_match: Option<&'static str>,
    /// Parameters that `InsertMedia` requires.
    pub insert_needs: Vec<&'static str>,
    /// Parameters that `InsertMedia` rejects.
    pub insert_refuses: Vec<&'static str>,
    /// The number of polls before a drive shows a media change.
    pub looks_until_shown: usize,
    pending: Option<(String, Value, usize)>,
    /// Requires authentication with its account.
    pub has_login: bool,
    pub account: Account,
    pub trap: Option<Trap>,
    /// The session's token, if any.
    pub token: Option<String>,
    /// Sessions that were opened.
    pub logins: usize,
    /// Redirects the machine's requests to this URL.
    pub redirect: Option<String>,
    pub(super) recorded: Option<Box<super::Recorded>>,
    pub(super) tells: Option<mpsc::UnboundedSender<Switched>>,
}

pub(super) struct Reply {
    pub(super) status: StatusCode,
    pub(super) body: String,
    pub(super) headers: Vec<(HeaderName, HeaderValue)>,
}

impl Reply {
    pub(super) fn new(status: StatusCode, body: String) -> Self {
        Self { status, body, headers: Vec::new() }
    }

    fn refused(status: StatusCode, message: &str) -> Self {
        Self::new(status, refusal(message))
    }

    pub(super) fn done() -> Self {
        Self::new(StatusCode::NO_CONTENT, String::new())
    }

    pub(super) fn with(mut self, name: HeaderName, value: &str) -> Self {
        self.headers.extend(value.parse().ok().map(|value| (name, value)));
        self
    }
}

impl Service {
    pub(super) fn new(machine: usize, resources: BTreeMap<String, Arc<Value>>) -> Self {
        Self {
            machine,
            resources,
            faults: VecDeque::new(),
            mishaps: None,
            latency: Duration::ZERO,
            requests: VecDeque::new(),
            looked_at: None,
            longest_unseen: Duration::ZERO,
            is_stuck: false,
            if_match: None,
            insert_needs: Vec::new(),
            insert_refuses: Vec::new(),
            looks_until_shown: 0,
            pending: None,
            has_login: false,
            account: Account::default(),
            trap: None,
            token: None,
            logins: 0,
            redirect: None,
            recorded: None,
            tells: None,
        }
    }

    /// Returns the delay and the response for a request.
    pub(super) fn receive(
        &mut self,
        method: &Method,
        path: &str,
        headers: &HeaderMap,
        body: &Value,
    ) -> (Duration, Reply) {
        let line = format!("{method} {path}");
        let sent = if body.is_null() { String::new() } else { format!(" {body}") };
        if self.requests.len() == REQUESTS_MAX {
            self.requests.pop_front();
        }
        self.requests.push_back(format!("{line}{sent}"));
        if let Some(place) = self.faults.iter().position(|fault| line.starts_with(fault.line))
            && let Some(Fault { status, body, .. }) = self.faults.remove(place)
        {
            return (self.latency, Reply::new(status, body));
        }
        let mishap = self.mishaps.as_mut().and_then(Mishaps::next);
        let late = match mishap {
            Some(Mishap::Late(late)) => late,
            Some(_) | None => Duration::ZERO,
        };
        if mishap == Some(Mishap::Unavailable) {
            let reply = Reply::refused(StatusCode::SERVICE_UNAVAILABLE, "the BMC is busy");
            return (self.latency, reply);
        }
        if mishap == Some(Mishap::LostSession) {
            self.token = None;
        }
        let was_stuck = self.is_stuck;
        self.is_stuck |= mishap == Some(Mishap::StuckPower);
        let mut reply = self.answer(method, path, headers, body);
        self.is_stuck = was_stuck;
        let power = match mishap {
            Some(Mishap::MissingPower) => Some(Value::Null),
            Some(Mishap::WrongType) => Some(json!({"Value": 1})),
            Some(_) | None => None,
        };
        if let Some(power) = power.filter(|_| method == Method::GET && path == SYSTEM)
            && let Ok(mut system) = serde_json::from_str::<Value>(&reply.body)
            && system.get("PowerState").is_some()
        {
            system["PowerState"] = power;
            reply.body = system.to_string();
        }
        (self.latency + late, reply)
    }

    fn answer(&mut self, method: &Method, path: &str, headers: &HeaderMap, body: &Value) -> Reply {
        if path.trim_end_matches('/').ends_with("/Sessions") {
            return self.log_in(body);
        }
        let token = headers.get(AUTH_TOKEN).and_then(|token| token.to_str().ok());
        let is_known = token.is_some_and(|token| self.token.as_deref() == Some(token))
            || (self.has_login
                && headers
                    .get("Authorization")
                    .is_some_and(|it| self.account.log_in_by_header(it.as_bytes())));
        if self.has_login && path != "/redfish/v1/" && !is_known {
            return Reply::refused(StatusCode::UNAUTHORIZED, "While accessing it, who are you?");
        }
        if let Some(place) = self.redirect.as_ref().filter(|_| path != "/redfish/v1/") {
            let elsewhere = Reply::refused(StatusCode::TEMPORARY_REDIRECT, "elsewhere");
            return elsewhere.with(LOCATION, &format!("{place}{path}"));
        }
        if method == Method::DELETE && path.contains("/Sessions/") {
            self.token = None;
            return Reply::done();
        }
        if self.has_login && path != "/redfish/v1/" {
            let changes = self.account.history.len();
            if let Some(reply) = self.account.answer(method.as_str(), path, body) {
                self.token.take_if(|_| self.account.history.len() > changes);
                return reply;
            }
        }
        if let Some(recorded) = &mut self.recorded {
            let reply = recorded.answer(method.as_str(), path, body);
            for boots in recorded.switches.drain(..) {
                self.tells
                    .as_ref()
                    .and_then(|tells| tells.send(Switched { machine: self.machine, boots }).ok());
            }
            return reply;
        }
        self.show_what_is_due(path);
        match (method.as_str(), path.rsplit_once("/Actions/")) {
            ("GET", _) => self.show(path),
            ("PATCH", _) => self.patch(path, headers, body),
            ("POST", Some((owner, "ComputerSystem.Reset"))) => self.reset(owner, body),
            ("POST", Some((drive, "VirtualMedia.InsertMedia"))) => self.insert(drive, body),
            ("POST", Some((drive, "VirtualMedia.EjectMedia"))) => {
                self.change_drive(drive, json!({"Image": "", "Inserted": false}))
            }
            ("POST", Some((_, "Bios.ResetBios"))) => self.reset_bios(),
            ("POST", Some((_, "UpdateService.SimpleUpdate"))) => self.update_firmware(body),
            _ => Reply::refused(StatusCode::METHOD_NOT_ALLOWED, "not that"),
        }
    }

    fn log_in(&mut self, body: &Value) -> Reply {
        let text = |key: &str| body[key].as_str().unwrap_or_default();
        if !self.account.log_in(text("UserName"), text("Password")) {
            let message = format!("wrong password {}", body["Password"]);
            return Reply::refused(StatusCode::UNAUTHORIZED, &message);
        }
        self.logins += 1;
        let token = format!("token-{}", self.logins);
        let reply = Reply::new(StatusCode::CREATED, "{}".to_owned())
            .with(AUTH_TOKEN, &token)
            .with(LOCATION, "/redfish/v1/SessionService/Sessions/1");
        self.token = Some(token);
        reply
    }

    fn show(&mut self, path: &str) -> Reply {
        let Some(resource) = self.resources.get(path) else {
            return Reply::refused(StatusCode::NOT_FOUND, "no such resource");
        };
        if path == SYSTEM {
            let now = Instant::now();
            let unseen = self.looked_at.replace(now).map(|before| now - before);
            self.longest_unseen = self.longest_unseen.max(unseen.unwrap_or_default());
        }
        let reply = Reply::new(StatusCode::OK, resource.to_string());
        self.end_task(path);
        reply
    }

    fn reset(&mut self, path: &str, body: &Value) -> Reply {
        let on = match body["ResetType"].as_str() {
            Some("ForceRestart") => {
                self.reset(path, &serde_json::json!({"ResetType": "ForceOff"}));
                true
            }
            Some("On" | "ForceOn") => true,
            Some("ForceOff") => false,
            other => {
                let message = format!("{} is not supported", other.unwrap_or("no ResetType"));
                return Reply::refused(StatusCode::BAD_REQUEST, &message);
            }
        };
        let holds_cd = self.holds_cd();
        let Some(system) = self.resources.get_mut(path).filter(|_| !self.is_stuck) else {
            return Reply::done();
        };
        let state = if on { "On" } else { "Off" };
        if system["PowerState"] == state {
            return Reply::done();
        }
        let system = Arc::make_mut(system);
        system["PowerState"] = state.into();
        let boots = on.then(|| boot(&mut system["Boot"], holds_cd));
        if let Some(tells) = &self.tells {
            // The subscriber may be gone.
            tells.send(Switched { machine: self.machine, boots }).ok();
        }
        if on {
            self.start_firmware();
        }
        Reply::done()
    }

    fn insert(&mut self, drive: &str, body: &Value) -> Reply {
        let refused = |message: &str| Reply::refused(StatusCode::BAD_REQUEST, message);
        if let Some(missing) = self.insert_needs.iter().find(|key| body.get(*key).is_none()) {
            return refused(&format!("{missing} is required"));
        }
        if let Some(unknown) = self.insert_refuses.iter().find(|key| body.get(*key).is_some()) {
            return refused(&format!("{unknown} is not known"));
        }
        if self.resources.get(drive).is_some_and(|drive| drive["Inserted"] == true) {
            return refused("the drive is in use");
        }
        self.change_drive(drive, json!({"Image": body["Image"], "Inserted": true}))
    }

    fn change_drive(&mut self, drive: &str, change: Value) -> Reply {
        self.pending = Some((drive.to_owned(), change, self.looks_until_shown));
        self.show_what_is_due("");
        Reply::done()
    }

    /// Applies a pending media change after enough polls.
    fn show_what_is_due(&mut self, path: &str) {
        let Some((drive, change, looks)) = &mut self.pending else { return };
        if *looks > 0 {
            *looks -= usize::from(drive == path);
            return;
        }
        if let Some(resource) = self.resources.get_mut(drive) {
            merge(Arc::make_mut(resource), change);
        }
        self.pending = None;
    }

    /// Whether a CD drive has a medium, including a pending one.
    fn holds_cd(&self) -> bool {
        self.resources.iter().any(|(path, drive)| {
            let ordered = self.pending.as_ref().filter(|(place, ..)| place == path);
            let image = ordered.map_or(&drive["Image"], |(_, change, _)| &change["Image"]);
            let mut types = drive["MediaTypes"].as_array().into_iter().flatten();
            types.any(|medium| medium == "CD" || medium == "DVD")
                && image.as_str().is_some_and(|image| !image.is_empty())
        })
    }

    fn patch(&mut self, path: &str, headers: &HeaderMap, body: &Value) -> Reply {
        let given = headers.get("If-Match").and_then(|etag| etag.to_str().ok());
        if self.if_match.is_some() && given != self.if_match {
            return Reply::refused(StatusCode::PRECONDITION_FAILED, "it has changed");
        }
        let Some(resource) = self.resources.get_mut(path) else {
            return Reply::refused(StatusCode::NOT_FOUND, "no such resource");
        };
        merge(Arc::make_mut(resource), body);
        Reply::done()
    }
}

/// The boot source at power-on. Consumes a one-time override.
fn boot(boot: &mut Value, holds_cd: bool) -> Boot {
    let boots_cd = holds_cd
        && boot["BootSourceOverrideEnabled"] != "Disabled"
        && ["Cd", "UsbCd"].iter().any(|source| boot["BootSourceOverrideTarget"] == **source);
    if boot["BootSourceOverrideEnabled"] == "Once" {
        boot["BootSourceOverrideEnabled"] = "Disabled".into();
    }
    if boots_cd { Boot::Cd } else { Boot::Other }
}

pub(super) fn merge(into: &mut Value, from: &Value) {
    match (into.as_object_mut(), from) {
        (Some(object), Value::Object(changes)) => {
            for (key, change) in changes {
                merge(object.entry(key).or_insert(Value::Null), change);
            }
        }
        _ => *into = from.clone(),
    }
}
