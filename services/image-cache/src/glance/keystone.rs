//! Logs in to Keystone, and finds Glance in its catalog.

use http::{StatusCode, header};
use reqwest::Client;
use serde::Deserialize;
use serde_json::json;

use super::{GlanceConfig, read_json};
use crate::fetch::FetchError;

/// A token, and what Keystone sent with it.
#[derive(Clone)]
pub(super) struct Login {
    pub(super) token: String,
    pub(super) project_id: String,
    /// Glance's URL, without a version.
    pub(super) endpoint: String,
}

#[derive(Deserialize)]
struct Issued {
    token: Token,
}

#[derive(Deserialize)]
struct Token {
    project: Project,
    #[serde(default)]
    catalog: Vec<Service>,
}

#[derive(Deserialize)]
struct Project {
    id: String,
}

#[derive(Deserialize)]
struct Service {
    r#type: String,
    #[serde(default)]
    endpoints: Vec<Endpoint>,
}

#[derive(Deserialize)]
struct Endpoint {
    interface: String,
    region_id: Option<String>,
    url: String,
}

pub(super) async fn log_in(
    client: &Client,
    config: &GlanceConfig,
    password: &str,
) -> Result<Login, FetchError> {
    let user = json!({"name": config.username, "domain": {"name": config.user_domain_name}, "password": password});
    let project =
        json!({"name": config.project_name, "domain": {"name": config.project_domain_name}});
    let body = json!({"auth": {"identity": {"methods": ["password"], "password": {"user": user}}, "scope": {"project": project}}});
    let url = format!("{}/v3/auth/tokens", without_version(&config.auth_url, "/v3"));
    let request =
        client.post(url).header(header::CONTENT_TYPE, "application/json").body(body.to_string());
    let response = request.send().await?;
    match response.status() {
        StatusCode::UNAUTHORIZED => {
            return Err(FetchError::Permanent(format!(
                "Keystone rejects user `{}` in project `{}`; check [glance] in the image cache's configuration",
                config.username, config.project_name
            )));
        }
        status if !status.is_success() => {
            return Err(FetchError::of_status("Keystone at glance.auth_url", status));
        }
        _ => {}
    }
    let token = response
        .headers()
        .get("x-subject-token")
        .and_then(|value| value.to_str().ok())
        .map(str::to_owned);
    let token = token.ok_or_else(|| {
        FetchError::Permanent("glance.auth_url is not Keystone: it sent no token".to_owned())
    })?;
    let Issued { token: Token { project, catalog } } = read_json("Keystone", response).await?;
    let endpoint = config.endpoint_override.as_deref().or_else(|| find_glance(&catalog, config)).ok_or_else(|| {
        let message = "Keystone's catalog has no `image` endpoint for glance.interface and glance.region_name; set glance.endpoint_override";
        FetchError::Permanent(message.to_owned())
    })?;
    Ok(Login {
        token,
        project_id: project.id,
        endpoint: without_version(endpoint, "/v2").to_owned(),
    })
}

fn find_glance<'a>(catalog: &'a [Service], config: &GlanceConfig) -> Option<&'a str> {
    let of_interface = |interface: &str| {
        let endpoints = catalog
            .iter()
            .filter(|service| service.r#type == "image")
            .flat_map(|service| &service.endpoints);
        endpoints
            .filter(|endpoint| {
                config.region_name.is_none() || endpoint.region_id == config.region_name
            })
            .find(|endpoint| endpoint.interface == interface)
    };
    let found = match &config.interface {
        Some(interface) => of_interface(interface),
        None => of_interface("internal").or_else(|| of_interface("public")),
    };
    found.map(|endpoint| endpoint.url.as_str())
}

fn without_version<'a>(url: &'a str, version: &str) -> &'a str {
    let url = url.trim_end_matches('/');
    url.strip_suffix(version).unwrap_or(url)
}
