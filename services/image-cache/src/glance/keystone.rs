//! Logs in to Keystone, and finds Glance in its catalog.

use bessemer_access::keystone::{Account, LoginError, tokens_url};
use http::StatusCode;
use reqwest::Client;
use serde::Deserialize;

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
    let account = Account::User {
        name: config.username.clone(),
        domain: config.user_domain_name.clone(),
        project: config.project_name.clone(),
        project_domain: config.project_domain_name.clone(),
    };
    let login = account.log_in(client, &tokens_url(&config.auth_url), password).await;
    let (token, response) = login.map_err(|error| match error {
        LoginError::Unreachable(error) => error.into(),
        LoginError::Rejected(StatusCode::UNAUTHORIZED) => FetchError::Permanent(format!(
            "Keystone rejects user `{}` in project `{}`; check [glance] in the image cache's \
             configuration",
            config.username, config.project_name
        )),
        LoginError::Rejected(status) => {
            FetchError::of_status("Keystone at glance.auth_url", status)
        }
        error => FetchError::Permanent(format!("glance.{error}")),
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
