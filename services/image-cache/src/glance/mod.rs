//! OpenStack Glance as a source of images.

mod config;
mod keystone;
mod record;
mod swift;

use std::io;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use http::{HeaderMap, StatusCode};
use reqwest::{Client, Response};
use ring::hmac;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;
use url::Url;
use uuid::Uuid;

pub use config::{GlanceConfig, SwiftConfig};
use keystone::Login;
use record::{Access, Record};
use swift::Swift;

use crate::fetch::FetchError;

/// The scheme of `glance://UUID`.
pub(crate) const GLANCE_SCHEME: &str = "glance";

/// Largest JSON response that is read. A token with a large catalog has some 100 KiB.
const JSON_BYTES_MAX: usize = 4 << 20;

/// A client of Glance.
pub(crate) struct Glance {
    /// Follows no redirects, which would take the token to another server.
    client: Client,
    config: GlanceConfig,
    password: String,
    swift: Option<Swift>,
    login: Mutex<Option<Login>>,
}

/// The image that a `glance://` URL names.
pub(crate) fn image_id(url: &Url) -> Option<Uuid> {
    url.host_str().filter(|_| url.scheme() == GLANCE_SCHEME && url.path().is_empty())?.parse().ok()
}

impl Glance {
    /// Checks the configuration and reads its secrets. It logs in when it is first used.
    pub(crate) fn new(client: Client, config: &GlanceConfig) -> io::Result<Self> {
        http_url("glance.auth_url", &config.auth_url)?;
        if let Some(url) = &config.endpoint_override {
            http_url("glance.endpoint_override", url)?;
        }
        let swift = config.swift.as_ref().map(|swift| {
            let key = secret("glance.swift.temp_url_key_file", &swift.temp_url_key_file)?;
            io::Result::Ok(Swift {
                endpoint: http_url("glance.swift.endpoint_url", &swift.endpoint_url)?,
                key: hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()),
                config: swift.clone(),
            })
        });
        Ok(Self {
            client,
            password: secret("glance.password_file", &config.password_file)?,
            swift: swift.transpose()?,
            config: config.clone(),
            login: Mutex::default(),
        })
    }

    /// The record of an image. With a `project`, an image that the project cannot see is reported as missing.
    pub(crate) async fn record(
        &self,
        image: Uuid,
        project: Option<&str>,
    ) -> Result<Record, FetchError> {
        let missing = || {
            FetchError::Permanent(
                "Glance has no such image, or does not show it to this project".to_owned(),
            )
        };
        let response = self.get(&[&image.to_string()], HeaderMap::new()).await?;
        let record: Record = match response.status() {
            StatusCode::OK => read_json("Glance", response).await?,
            StatusCode::NOT_FOUND => return Err(missing()),
            status => return Err(FetchError::of_status("Glance", status)),
        };
        let Some(project) = project else { return Ok(record) };
        match record.access(project) {
            Access::Allowed => Ok(record),
            Access::Denied => Err(missing()),
            Access::IfMember => match self
                .get(&[&image.to_string(), "members", project], HeaderMap::new())
                .await?
                .status()
            {
                StatusCode::OK => Ok(record),
                StatusCode::NOT_FOUND | StatusCode::FORBIDDEN => Err(missing()),
                status => Err(FetchError::of_status("Glance", status)),
            },
        }
    }

    /// Requests the data of an image.
    pub(crate) async fn download(
        &self,
        image: Uuid,
        headers: HeaderMap,
    ) -> Result<Response, FetchError> {
        self.get(&[&image.to_string(), "file"], headers).await
    }

    /// A URL from which an agent can download the image without a token.
    pub(crate) async fn temporary_url(&self, image: Uuid) -> Result<String, FetchError> {
        let swift = self.swift.as_ref().ok_or_else(|| {
            let message = "image_download_source is `swift`, but the image cache has no [glance.swift] in its configuration";
            FetchError::Permanent(message.to_owned())
        })?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(swift.temporary_url(image, &self.login(None).await?.project_id, now.as_secs()))
    }

    /// Requests a path below `/v2/images`. A token that has expired or was revoked is replaced once.
    async fn get(&self, path: &[&str], headers: HeaderMap) -> Result<Response, FetchError> {
        let send = async |login: &Login| {
            let unusable = || {
                FetchError::Permanent(format!(
                    "Glance's endpoint `{}` is not a URL",
                    login.endpoint
                ))
            };
            let mut url = Url::parse(&login.endpoint).map_err(|_| unusable())?;
            url.path_segments_mut()
                .map_err(|()| unusable())?
                .pop_if_empty()
                .extend(["v2", "images"])
                .extend(path);
            let request = self.client.get(url).headers(headers.clone());
            Ok::<_, FetchError>(request.header("x-auth-token", &login.token).send().await?)
        };
        let login = self.login(None).await?;
        let response = send(&login).await?;
        if response.status() != StatusCode::UNAUTHORIZED {
            return Ok(response);
        }
        let response = send(&self.login(Some(&login.token)).await?).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            return Err(FetchError::Permanent(
                "Glance rejects the tokens of the Keystone at glance.auth_url".to_owned(),
            ));
        }
        Ok(response)
    }

    /// The current login, or a new one if there is none or its token is the `rejected` one.
    async fn login(&self, rejected: Option<&str>) -> Result<Login, FetchError> {
        let mut current = self.login.lock().await;
        if let Some(login) = current.as_ref().filter(|login| Some(login.token.as_str()) != rejected)
        {
            return Ok(login.clone());
        }
        let login = keystone::log_in(&self.client, &self.config, &self.password).await?;
        Ok(current.insert(login).clone())
    }
}

async fn read_json<T: DeserializeOwned>(
    server: &str,
    mut response: Response,
) -> Result<T, FetchError> {
    let mut body = Vec::new();
    while let Some(piece) = response.chunk().await? {
        body.extend_from_slice(&piece);
        if body.len() > JSON_BYTES_MAX {
            return Err(FetchError::Permanent(format!(
                "the response of {server} is larger than {JSON_BYTES_MAX} bytes"
            )));
        }
    }
    serde_json::from_slice(&body).map_err(|error| {
        FetchError::Permanent(format!("the response of {server} cannot be read: {error}"))
    })
}

fn http_url(field: &str, text: &str) -> io::Result<Url> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{field} `{text}` is not an http or https URL"),
        )
    })
}

fn secret(field: &str, path: &Path) -> io::Result<String> {
    let invalid =
        |reason: String| io::Error::new(io::ErrorKind::InvalidInput, format!("{field}: {reason}"));
    bessemer_runtime::config::secret(path).map_err(|error| invalid(bessemer_runtime::chain(&error)))
}
