//! A BMC's Redfish service over HTTP: requests with a timeout and a bounded response.

use std::sync::Arc;
use std::time::Duration;

use bessemer_runtime::chain;
use reqwest::header::{
    ACCEPT, ACCEPT_ENCODING, ALLOW, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG,
    HeaderName, IF_MATCH, LOCATION,
};
use reqwest::{Body, Client, Method, RequestBuilder, Response, StatusCode, Url};
use serde_json::Value;
use tokio::time::Instant;

use super::access::{Access, Login};
use super::answer::{Answer, Request};
use super::broken::Broken;
use super::memory::Memory;
use super::resource::Resource;
use super::session::{AUTH_TOKEN, Auth, Sessions};
use super::{encoding, json, transcript};
use crate::error::Reaction;
use crate::{Exchange, FenceCheck, HardwareError, Scope};

/// The largest resources of real BMCs have a few hundred kilobytes.
const ANSWER_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Firmware images have up to some hundred megabytes, and BMCs write them to flash as they arrive.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(3600);

/// Enough to reach a canonical path.
const REDIRECTS_MAX: usize = 3;

/// DSP0266 6.5.
const ODATA_VERSION: HeaderName = HeaderName::from_static("odata-version");

#[derive(Clone, Copy, Default)]
pub(super) struct Content<'a> {
    pub(super) body: Option<&'a Value>,
    pub(super) if_match: Option<&'a str>,
    pub(super) accepts_gzip: bool,
}

/// The service of one BMC.
#[derive(Clone)]
pub(super) struct Service {
    pub(super) http: Client,
    pub(super) origin: Url,
    pub(super) root_path: String,
    pub(super) login: Option<Login>,
    pub(super) sessions: Sessions,
    pub(super) memory: Memory,
    pub(super) request_timeout: Duration,
    pub(super) scope: Option<Scope>,
    /// If set, a broken optional resource is recorded here, and counts as absent.
    pub(super) broken: Option<Broken>,
    /// Whether the requests belong to a change of the password. They never repeat a login.
    pub(super) is_for_password: bool,
    secrets: Arc<[String]>,
}

impl std::fmt::Debug for Service {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Service").field("address", &self.address()).finish_non_exhaustive()
    }
}

impl Service {
    /// `iso` is a URL that will be sent. Its secrets are masked in errors too.
    pub(super) fn new(
        access: &Access,
        (http, request_timeout): (Client, Duration),
        sessions: Sessions,
        memory: Memory,
        iso: Option<&str>,
    ) -> Self {
        let login = access.login.clone();
        let mut secrets: Vec<_> = login.iter().map(|login| login.password.clone()).collect();
        if let Some(url) = iso.and_then(|iso| Url::parse(iso).ok()) {
            secrets.extend(url.password().map(str::to_owned));
            secrets.extend(url.query().map(str::to_owned));
        }
        let (origin, root_path) = (access.origin.clone(), access.root_path.clone());
        let secrets = secrets.into();
        Self {
            http,
            origin,
            root_path,
            login,
            sessions,
            memory,
            request_timeout,
            scope: None,
            broken: None,
            is_for_password: false,
            secrets,
        }
    }

    /// The service for the requests that lead to a `new` password, which errors mask too.
    pub(super) fn for_password(&self, new: &str) -> Self {
        let secrets = self.secrets.iter().cloned().chain([new.to_owned()]).collect();
        Self { is_for_password: true, secrets, ..self.clone() }
    }

    /// The timeout for a change to take effect: `usual`, or more for a node with a longer request
    /// timeout.
    pub(super) fn change_timeout(&self, usual: Duration) -> Duration {
        usual.max(self.request_timeout)
    }

    /// The BMC's address, for error messages.
    pub(super) fn address(&self) -> String {
        self.origin.as_str().trim_end_matches('/').to_owned()
    }

    /// Empty without a login.
    pub(super) fn password(&self) -> &str {
        self.login.as_ref().map_or("", |login| &login.password)
    }

    pub(super) fn request(&self, method: &Method, path: &str) -> Request {
        Request {
            address: self.address(),
            line: format!("{method} {path}"),
            secrets: Arc::clone(&self.secrets),
        }
    }

    /// Sends a GET, and returns the response whatever its status is.
    pub(super) async fn look_at(&self, path: &str) -> Result<Answer, HardwareError> {
        let answer = self.send(Method::GET, path, Content::default(), None).await?;
        if answer.status != StatusCode::NOT_ACCEPTABLE {
            return Ok(answer);
        }
        // Only on demand: with compression, web servers change the ETag that a PATCH needs.
        let content = Content { accepts_gzip: true, ..Content::default() };
        Box::pin(self.send(Method::GET, path, content, None)).await
    }

    /// Reads a required resource.
    pub(super) async fn get(&self, path: &str) -> Result<Resource, HardwareError> {
        let answer = self.look_at(path).await?;
        resource(path, answer.accepted()?)
    }

    /// The service root.
    pub(super) async fn root(&self) -> Result<Resource, HardwareError> {
        match self.remembered(&self.root_path) {
            Some(root) => Ok(root),
            None => self.read_root().await.inspect(|root| self.remember(root)),
        }
    }

    async fn read_root(&self) -> Result<Resource, HardwareError> {
        let answer = self.look_at(&self.root_path).await?;
        let is_web_server = answer.status == StatusCode::NOT_FOUND
            || (answer.status.is_success() && answer.is_page());
        let mut root = answer.accepted().and_then(|it| resource(&self.root_path, it));
        if is_web_server && let Err(HardwareError::Bmc { answer, .. }) = &mut root {
            *answer = format!("{answer}; no Redfish service answers here: {OWN_ADDRESS}");
        }
        root
    }

    /// Reads a resource; `None` if it does not exist.
    pub(super) async fn find(&self, path: &str) -> Result<Option<Resource>, HardwareError> {
        self.get_unless(path, &[StatusCode::NOT_FOUND, StatusCode::NOT_IMPLEMENTED]).await
    }

    /// As [`Self::find`], but also `None` if the BMC withholds it, as it does without a licence.
    pub(super) async fn optional(&self, path: &str) -> Result<Option<Resource>, HardwareError> {
        let absent = [
            StatusCode::NOT_FOUND,
            StatusCode::NOT_IMPLEMENTED,
            StatusCode::FORBIDDEN,
            StatusCode::METHOD_NOT_ALLOWED,
        ];
        self.get_unless(path, &absent).await
    }

    async fn get_unless(
        &self,
        path: &str,
        absent: &[StatusCode],
    ) -> Result<Option<Resource>, HardwareError> {
        let answer = match &self.broken {
            Some(broken) => Box::pin(broken.skip(|| self.look_at(path))).await?,
            None => Some(self.look_at(path).await?),
        };
        let Some(answer) = answer.filter(|it| !absent.contains(&it.status)) else {
            return Ok(None);
        };
        resource(path, answer.accepted()?).map(Some)
    }

    pub(super) async fn delete(
        &self,
        path: &str,
        entitled: FenceCheck<'_>,
    ) -> Result<Answer, HardwareError> {
        self.send(Method::DELETE, path, Content::default(), Some(entitled)).await
    }

    /// Posts a stream. It cannot be retried, so the session must be known to be valid.
    pub(super) async fn upload(
        &self,
        path: &str,
        content_type: &str,
        (size_bytes, body): (u64, Body),
        entitled: FenceCheck<'_>,
    ) -> Result<Answer, HardwareError> {
        let request = self.request(&Method::POST, path);
        let message = self.message(&request, &Method::POST, path, &self.pass().await?.pass)?;
        let message = message.header(CONTENT_TYPE, content_type).header(CONTENT_LENGTH, size_bytes);
        entitled().await;
        self.transmit(&Method::POST, path, None, message.timeout(UPLOAD_TIMEOUT).body(body)).await
    }

    /// Runs an action.
    pub(super) async fn post(
        &self,
        path: &str,
        body: &Value,
        entitled: FenceCheck<'_>,
    ) -> Result<Answer, HardwareError> {
        let content = Content { body: Some(body), ..Content::default() };
        self.send(Method::POST, path, content, Some(entitled)).await
    }

    /// Sends a conditional PATCH (DSP0266 7.1). BMCs differ in the form of ETag that they accept.
    /// The claim already excludes other conductors, so the last attempts are unconditional.
    pub(super) async fn patch(
        &self,
        resource: &Resource,
        body: &Value,
        entitled: FenceCheck<'_>,
    ) -> Result<Answer, HardwareError> {
        let given = resource.etag.as_deref();
        let strong = given.and_then(|etag| etag.strip_prefix("W/"));
        let forms = given.into_iter().chain(strong).map(Some).chain([None, Some("*")]);
        let mut refused = None;
        for if_match in forms {
            let content = Content { body: Some(body), if_match, ..Content::default() };
            let answer = self.send(Method::PATCH, &resource.path, content, Some(entitled)).await?;
            match answer.status {
                StatusCode::PRECONDITION_FAILED | StatusCode::PRECONDITION_REQUIRED => {
                    refused = Some(answer);
                }
                _ => return Ok(answer),
            }
        }
        refused.ok_or_else(|| resource.request.failed("no form of ETag was tried", false))
    }

    /// Whether a PATCH has worked. One that is refused has, if the resource now has the values of
    /// `body`: some BMCs refuse a change that they make, or do not need to make.
    pub(super) async fn has_patched(
        &self,
        resource: &Resource,
        body: &Value,
        answer: &Answer,
    ) -> bool {
        answer.status.is_success()
            || ([400, 409, 500].contains(&answer.status.as_u16())
                && self.get(&resource.path).await.is_ok_and(|now| now.has_values(body)))
    }

    /// Sends an authenticated request, and retries once if the session has expired.
    async fn send(
        &self,
        method: Method,
        path: &str,
        content: Content<'_>,
        entitled: Option<FenceCheck<'_>>,
    ) -> Result<Answer, HardwareError> {
        let _login = match self.is_for_password {
            true => None,
            false => Some(self.memory.login.read().await),
        };
        self.check_login_pause(&self.request(&method, path))?;
        let mut pass = self.pass().await?;
        loop {
            if let Some(entitled) = entitled {
                entitled().await;
            }
            let answer = self.exchange(&method, path, content, &pass.pass).await?;
            // The service root needs no login.
            if answer.status.is_success() && path != self.root_path {
                self.memory.lock().history.note_login_accepted();
            }
            if answer.demands_new_password() {
                return if self.is_for_password { Ok(answer) } else { Err(answer.refusal()) };
            }
            if answer.status != StatusCode::UNAUTHORIZED {
                return Box::pin(self.judge(&method, path, answer, &pass.pass)).await;
            }
            self.forget(&pass.pass);
            if !matches!(pass.pass, Auth::Token(_)) {
                return Err(self.login_rejection(&answer));
            }
            if self.is_for_password {
                return Err(answer.request.failed("401 Unauthorized: the session has ended", true));
            }
            if !pass.is_old {
                // The login has just been accepted, so this error is transient.
                let words = "401 Unauthorized, to a session that was just opened";
                return Err(answer.request.failed(words, true));
            }
            pass = self.pass().await?;
            pass.is_old = false;
        }
    }

    /// Sends a request, follows redirects, and returns the response whatever its status is.
    pub(super) async fn exchange(
        &self,
        method: &Method,
        path: &str,
        mut content: Content<'_>,
        pass: &Auth,
    ) -> Result<Answer, HardwareError> {
        let mut method = method.clone();
        let mut path = path.to_owned();
        let mut redirects = 0;
        loop {
            let answer = Box::pin(self.exchange_once(&method, &path, content, pass)).await;
            if !answer.as_ref().is_ok_and(|it| it.status != StatusCode::SERVICE_UNAVAILABLE) {
                self.memory.lock().history.note_failure(Instant::now());
            }
            let answer = answer?;
            match self.redirect_of(&path, &answer) {
                Some(target) if redirects < REDIRECTS_MAX => path = target,
                Some(_) | None => return Ok(answer),
            }
            redirects += 1;
            if answer.status == StatusCode::SEE_OTHER {
                method = Method::GET;
                content = Content::default();
            }
        }
    }

    /// The Redfish path to which a response redirects.
    fn redirect_of(&self, path: &str, answer: &Answer) -> Option<String> {
        let location = answer.location.as_deref().filter(|_| answer.status.is_redirection())?;
        let target = own_path(self.origin.join(path).ok()?.join(location).ok()?.as_str());
        (target != path && target.contains("/redfish/")).then_some(target)
    }

    async fn exchange_once(
        &self,
        method: &Method,
        path: &str,
        Content { body, if_match, accepts_gzip }: Content<'_>,
        pass: &Auth,
    ) -> Result<Answer, HardwareError> {
        let request = self.request(method, path);
        let mut message = self.message(&request, method, path, pass)?;
        if let Some(etag) = if_match {
            message = message.header(IF_MATCH, etag);
        }
        if accepts_gzip {
            message = message.header(ACCEPT_ENCODING, "gzip");
        }
        if let Some(body) = body {
            message = message.header(CONTENT_TYPE, "application/json").body(body.to_string());
        }
        self.transmit(method, path, body, message).await
    }

    /// Every request passes here.
    async fn transmit(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
        message: RequestBuilder,
    ) -> Result<Answer, HardwareError> {
        let request = self.request(method, path);
        let sent_at = Instant::now();
        self.scope.iter().for_each(|scope| scope.readings.expire());
        let recorded = transcript::Pending::begin(method, path, body, self.password());
        let answer = Box::pin(receive(request.clone(), message)).await;
        recorded.into_iter().for_each(|it| it.finish(answer.as_ref()));
        self.invalidate(method, path, answer.as_ref().ok());
        if let Some(scope) = &self.scope {
            let is_success = answer.as_ref().is_ok_and(|it| it.status.is_success());
            let result = match &answer {
                Ok(answer) if is_success => answer.status.to_string(),
                Ok(answer) => answer.summary(),
                Err(HardwareError::Bmc { answer, .. }) => answer.clone(),
                Err(error) => error.to_string(),
            };
            let elapsed = sent_at.elapsed();
            scope.observe(&Exchange {
                request: &request.line,
                result: &result,
                is_success,
                elapsed,
            });
        }
        answer
    }

    fn message(
        &self,
        request: &Request,
        method: &Method,
        path: &str,
        pass: &Auth,
    ) -> Result<RequestBuilder, HardwareError> {
        let url = self.origin.join(path).ok().filter(|url| url.origin() == self.origin.origin());
        let url = url.ok_or_else(|| request.failed("the path leads to another server", false))?;
        let message = self
            .http
            .request(method.clone(), url)
            .header(ACCEPT, "application/json")
            .header(ODATA_VERSION, "4.0");
        Ok(match (pass, &self.login) {
            (Auth::Token(token), _) => message.header(AUTH_TOKEN, token),
            (Auth::Basic, Some(login)) => {
                message.basic_auth(&login.username, Some(&login.password))
            }
            (Auth::Anonymous, _) | (Auth::Basic, None) => message,
        })
    }
}

/// A `Location` without its scheme and host, to be requested at the node's own address. Behind a
/// proxy, a BMC names an address that only it knows, and credentials must not go to another server.
pub(super) fn own_path(link: &str) -> String {
    let scheme = if link.starts_with("//") { "https:" } else { "" };
    match Url::parse(&format!("{scheme}{link}")) {
        Ok(url) if url.has_host() => {
            let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
            format!("{}{query}", url.path())
        }
        Ok(_) | Err(_) => link.to_owned(),
    }
}

async fn receive(request: Request, message: RequestBuilder) -> Result<Answer, HardwareError> {
    let response = message.send().await.map_err(|error| unanswered(&request, error))?;
    let header = |name| Some(response.headers().get(name)?.to_str().ok()?.to_owned());
    let (status, etag, token, location) =
        (response.status(), header(ETAG), header(AUTH_TOKEN), header(LOCATION));
    let allow = header(ALLOW);
    let body = content_of(&request, response).await?;
    Ok(Answer { request, status, etag, token, location, allow, body })
}

pub(super) fn resource(path: &str, answer: Answer) -> Result<Resource, HardwareError> {
    let body = match json::parse(&answer.body) {
        Ok(body) if body.is_object() => body,
        // A web server that is up before its Redfish service responds with HTML.
        parsed => {
            let error = parsed.err().filter(|_| !answer.is_page());
            let reason = error.map(|error| format!(" ({error})")).unwrap_or_default();
            let text = format!("{}, but no JSON object{reason}: {}", answer.status, answer.words());
            return Err(answer.request.failed(text, true));
        }
    };
    let etag = answer.etag.or_else(|| body["@odata.etag"].as_str().map(str::to_owned));
    Ok(Resource { path: path.to_owned(), request: answer.request, etag, allow: answer.allow, body })
}

async fn content_of(request: &Request, mut response: Response) -> Result<Vec<u8>, HardwareError> {
    let too_large =
        || request.failed(format!("an answer of more than {ANSWER_BYTES_MAX} bytes"), false);
    let mut content = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| unanswered(request, error))? {
        if content.len() + chunk.len() > ANSWER_BYTES_MAX {
            return Err(too_large());
        }
        content.extend_from_slice(&chunk);
    }
    let coding = response.headers().get(CONTENT_ENCODING).and_then(|it| it.to_str().ok());
    let content = encoding::decode(content, coding.unwrap_or_default(), ANSWER_BYTES_MAX + 1)
        .map_err(|error| request.failed(format!("a damaged compressed answer: {error}"), true))?;
    if content.len() > ANSWER_BYTES_MAX { Err(too_large()) } else { Ok(content) }
}

/// The causes of TLS errors, by their text: the HTTP client does not expose their types.
const TLS_FAILURES: [(&[&str], &str); 4] = [
    (
        &["ProtocolVersion", "ServerDoesNotSupportTls12Or13"],
        "the BMC offers only TLS 1.1 or older; enable TLS 1.2 in the BMC or update its firmware, or use hardware type ipmi",
    ),
    (
        &[
            "HandshakeFailure",
            "InsufficientSecurity",
            "NoCipherSuitesInCommon",
            "SelectedUnofferedCipherSuite",
        ],
        "the BMC offers no cipher suite with ECDHE and AES-GCM or ChaCha20, only RSA key exchange or CBC; enable one in the BMC or \
         update its firmware, or use hardware type ipmi",
    ),
    (
        &["BadSignature"],
        "the BMC's key is too weak to verify (RSA below 2048 bits), or its signature is wrong; give the BMC a new certificate, or \
         see driver_info.redfish_verify_ca",
    ),
    (
        &["certificate"],
        "see driver_info.redfish_verify_ca; `bessemer bmc probe` shows the fingerprint to pin, and \
         `bessemer node import --manage` pins those of a file",
    ),
];

/// The advice for an address at which no BMC answers.
const OWN_ADDRESS: &str = "check that this is the address of the BMC, not of the machine's operating \
                           system, and that the conductor's host can reach it";

/// The error for a request without a complete response.
pub(super) fn unanswered(request: &Request, error: reqwest::Error) -> HardwareError {
    if error.is_timeout() && error.is_connect() {
        let slow = "a slow BMC needs driver_info.redfish_connect_timeout";
        return request.failed(format!("no connection in time; {OWN_ADDRESS}; {slow}"), true);
    }
    if error.is_timeout() {
        let text = "no answer in time (see driver_info.redfish_request_timeout)";
        return request.failed(text, true).after(Reaction::Silence);
    }
    let error = error.without_url();
    let words = request.masked(&chain(&error));
    match TLS_FAILURES.iter().find(|(texts, _)| texts.iter().any(|text| words.contains(text))) {
        Some((_, cause)) => request.failed(format!("{words}; {cause}"), false),
        None if error.is_connect() => request.failed(format!("{words}; {OWN_ADDRESS}"), true),
        None => request.failed(words, !error.is_builder()),
    }
}
