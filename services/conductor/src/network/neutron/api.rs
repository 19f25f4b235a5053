//! Authenticated requests to Neutron, and the fields of its resources.

use bessemer_access::keystone::{Account, tokens_url};
use bessemer_domain::model::JsonMap;
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::network::endpoint::{self, InFlight, Response};
use crate::network::{Call, NetworkError, NeutronConfig};

const SERVICE: &str = "Neutron";

#[derive(Debug, Deserialize)]
pub(super) struct Port {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) network_id: String,
    pub(super) project_id: String,
    pub(super) mac_address: String,
    pub(super) status: String,
    pub(super) admin_state_up: bool,
    /// Neutron hides the binding from an account without the role `service`.
    #[serde(rename = "binding:vif_type")]
    pub(super) vif_type: String,
    #[serde(rename = "binding:host_id")]
    host: Option<String>,
    #[serde(rename = "binding:profile")]
    pub(super) profile: Option<JsonMap>,
    #[serde(default)]
    pub(super) extra_dhcp_opts: Vec<Value>,
    #[serde(default)]
    pub(super) fixed_ips: Vec<FixedIp>,
    ip_allocation: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct FixedIp {
    pub(super) subnet_id: String,
}

impl Port {
    /// Empty if the port is unbound.
    pub(super) fn host(&self) -> &str {
        self.host.as_deref().unwrap_or_default()
    }

    /// Whether it gets its address only when it is bound, as on a routed network.
    pub(super) fn awaits_address(&self) -> bool {
        self.ip_allocation.as_deref() == Some("deferred") && self.fixed_ips.is_empty()
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct Segment {
    pub(super) id: String,
    pub(super) physical_network: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Subnet {
    pub(super) id: String,
    pub(super) ip_version: u8,
    pub(super) segment_id: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Network {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) project_id: String,
    #[serde(default)]
    pub(super) subnets: Vec<String>,
    l2_adjacency: Option<bool>,
    /// Neutron leaves out the fields that its policy hides, so a missing one differs from null.
    #[serde(flatten)]
    others: JsonMap,
}

impl Network {
    pub(super) fn is_routed(&self) -> bool {
        self.l2_adjacency == Some(false)
    }

    /// The physical networks of all its segments. `None` if Neutron hides them.
    pub(super) fn physical_networks(&self) -> Option<Vec<String>> {
        const FIELD: &str = "provider:physical_network";
        let names: Vec<_> = match self.others.get("segments").and_then(Value::as_array) {
            Some(segments) => segments.iter().map(|it| &it[FIELD]).collect(),
            None => vec![self.others.get(FIELD)?],
        };
        Some(names.into_iter().filter_map(Value::as_str).map(str::to_owned).collect())
    }
}

pub(super) struct Api {
    config: NeutronConfig,
    in_flight: InFlight,
    token: Mutex<Option<String>>,
}

impl Api {
    pub(super) fn new(config: NeutronConfig, in_flight: InFlight) -> Self {
        Self { config, in_flight, token: Mutex::default() }
    }

    async fn token(&self) -> Result<Option<String>, NetworkError> {
        let NeutronConfig {
            auth_url: Some(url),
            username: Some(user),
            password_file: Some(file),
            ..
        } = &self.config
        else {
            return Ok(None);
        };
        let mut token = self.token.lock().await;
        if token.is_none() {
            let account = Account::User {
                name: user.clone(),
                domain: self.config.user_domain_name.clone(),
                project: self.config.project_name.clone(),
                project_domain: self.config.project_domain_name.clone(),
            };
            let http = endpoint::client(url, self.config.ca_file.as_deref())?;
            let login = account.log_in(&http, &tokens_url(url), &endpoint::password(file)?).await;
            *token = Some(login.map_err(NetworkError::Keystone)?.0);
        }
        Ok(token.clone())
    }

    async fn request(&self, method: Method, url: Url) -> Result<RequestBuilder, NetworkError> {
        let http = endpoint::client(url.as_str(), self.config.ca_file.as_deref())?;
        let request = http.request(method, url);
        Ok(match self.token().await? {
            Some(token) => request.header("X-Auth-Token", token),
            // A Neutron without authentication may still apply its policy, to these roles.
            None => request.header("X-Roles", "service"),
        })
    }

    /// The body of a successful response, or `None` for status 404 of a resource.
    async fn body(&self, what: &str, response: Response) -> Result<Option<Value>, NetworkError> {
        let Response { status, body } = response;
        let error = &body["NeutronError"];
        match status {
            _ if status.is_success() => Ok(Some(body)),
            StatusCode::NOT_FOUND if error["type"] == "PortNotFound" => Ok(None),
            StatusCode::UNAUTHORIZED => {
                // The token may have expired.
                self.token.lock().await.take();
                Err(NetworkError::NeutronLogin)
            }
            _ => Err(NetworkError::Neutron {
                status,
                request: what.to_owned(),
                message: endpoint::message(&error["message"]),
                is_own: !error.is_null(),
            }),
        }
    }

    async fn get(&self, url: Url) -> Result<Option<Value>, NetworkError> {
        let what = format!("GET {}", url.path());
        let response = endpoint::send(SERVICE, self.request(Method::GET, url).await?).await?;
        if response.status.is_server_error() {
            return Err(NetworkError::Server { service: SERVICE, status: response.status });
        }
        self.body(&what, response).await
    }

    pub(super) async fn port(
        &self,
        call: &Call<'_>,
        id: &str,
    ) -> Result<Option<Port>, NetworkError> {
        let body = self.get(url(call, &["ports", id])?).await?;
        body.map(|body| parse(&body["port"])).transpose()
    }

    pub(super) async fn list<T: DeserializeOwned>(
        &self,
        call: &Call<'_>,
        kind: &str,
        filter: &[(&str, &str)],
    ) -> Result<Vec<T>, NetworkError> {
        let mut url = url(call, &[kind])?;
        url.query_pairs_mut().extend_pairs(filter);
        parse(&self.get(url).await?.unwrap_or_default()[kind])
    }

    /// Creates, updates or deletes a port. Returns it, if it exists.
    pub(super) async fn change(
        &self,
        call: &Call<'_>,
        method: Method,
        id: Option<&str>,
        fields: Option<Value>,
    ) -> Result<Option<Port>, NetworkError> {
        let url = url(call, &std::iter::once("ports").chain(id).collect::<Vec<_>>())?;
        let what = format!("{method} {}", url.path());
        let mut request = self.request(method, url).await?;
        if let Some(fields) = &fields {
            request = endpoint::with_json(request, &json!({"port": fields}));
        }
        let response = self.in_flight.change(SERVICE, call, None, request).await?;
        let body = self.body(&what, response).await?.filter(|_| fields.is_some());
        body.map(|body| parse(&body["port"])).transpose()
    }
}

fn url(call: &Call<'_>, path: &[&str]) -> Result<Url, NetworkError> {
    let base = call.url()?;
    let invalid = || NetworkError::NeutronUrl { url: base.clone() };
    let mut url =
        Url::parse(base.trim_end_matches('/').trim_end_matches("/v2.0")).map_err(|_| invalid())?;
    url.path_segments_mut().map_err(|()| invalid())?.pop_if_empty().push("v2.0").extend(path);
    Ok(url)
}

fn parse<T: DeserializeOwned>(value: &Value) -> Result<T, NetworkError> {
    T::deserialize(value).map_err(NetworkError::Incomplete)
}
