//! Authentication to NATS.

use std::io;
use std::path::{Path, PathBuf};

use async_nats::ConnectOptions;
use bessemer_domain::site::settings::without_login;
use percent_encoding::percent_decode_str;
use reqwest::Url;

use crate::config::NatsConfig;

/// An unusable login in `[nats]`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoginError {
    #[error("nats.credentials_file {path} cannot be read: {error}")]
    Credentials { path: PathBuf, error: io::Error },
    #[error("nats.username and nats.password_file must be set together")]
    Incomplete,
    #[error(
        "[nats] has several logins; keep one of credentials_file, username, token_file, \
         nkey_seed_file and the one in url"
    )]
    Several,
    #[error("nats.{field}: {cause}")]
    Read { field: String, cause: String },
}

/// The options for the configured login. Files are read for every connection, so they can be
/// replaced.
///
/// # Errors
/// The field that is wrong, and why.
pub(super) fn options(config: &NatsConfig) -> Result<ConnectOptions, LoginError> {
    let options = select(config)?;
    let Some(path) = &config.credentials_file else { return Ok(options) };
    options
        .credentials(&(secret("credentials_file", path)? + "\n"))
        .map_err(|error| LoginError::Credentials { path: path.to_path_buf(), error })
}

/// Checks the settings at the start. A credentials file with invalid contents stops only the
/// publishing, until it is replaced.
///
/// # Errors
/// The field that is wrong, and why.
pub(crate) fn check(config: &NatsConfig) -> Result<(), LoginError> {
    select(config).map(drop)
}

/// The options for the one configured login, without the contents of a credentials file.
fn select(config: &NatsConfig) -> Result<ConnectOptions, LoginError> {
    let mut logins = Vec::new();
    if config.credentials_file.is_some() {
        logins.push(ConnectOptions::new());
    }
    match (&config.username, &config.password_file) {
        (Some(user), Some(path)) => logins.push(ConnectOptions::with_user_and_password(
            user.clone(),
            secret("password_file", path)?,
        )),
        (None, None) => {}
        (Some(_), None) | (None, Some(_)) => {
            return Err(LoginError::Incomplete);
        }
    }
    if let Some(path) = &config.token_file {
        logins.push(ConnectOptions::with_token(secret("token_file", path)?));
    }
    if let Some(path) = &config.nkey_seed_file {
        logins.push(ConnectOptions::with_nkey(secret("nkey_seed_file", path)?));
    }
    logins.extend(config.url.split(',').find_map(in_url));
    if logins.len() > 1 {
        return Err(LoginError::Several);
    }
    Ok(logins.pop().unwrap_or_default())
}

fn secret(field: &str, path: &Path) -> Result<String, LoginError> {
    bessemer_runtime::config::secret(path).map_err(|error| LoginError::Read {
        field: field.to_string(),
        cause: bessemer_runtime::chain(&error),
    })
}

/// `nats://user:password@host` or `nats://token@host`, which the client library ignores.
fn in_url(url: &str) -> Option<ConnectOptions> {
    let url = Url::parse(url.trim()).ok().filter(|url| !url.username().is_empty())?;
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    Some(match url.password() {
        Some(password) => {
            ConnectOptions::with_user_and_password(decoded(url.username()), decoded(password))
        }
        None => ConnectOptions::with_token(decoded(url.username())),
    })
}

/// The servers' URLs without a login.
pub(super) fn servers(config: &NatsConfig) -> Vec<String> {
    without_login(&config.url).split(',').map(str::to_owned).collect()
}
