//! Checks the logins at the services that control the switches.

use bessemer_runtime::config::secret;

use crate::config::Config;

/// An unusable `[ironic_networking]` or `[neutron]`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoginError {
    #[error("[ironic_networking] needs username and password_file, or neither")]
    SwitchLogin,
    #[error("[neutron] needs auth_url, username and password_file, or none")]
    NeutronLogin,
    #[error("neutron.auth_url must be a URL such as https://HOST:5000")]
    AuthUrl,
    #[error("{table}.password_file: {cause}")]
    Password { table: &'static str, cause: String },
    #[error("{table}.{error}")]
    Authority { table: &'static str, error: String },
}

/// Checks that each login is complete, and that its files can be used.
pub(crate) fn check_logins(config: &Config) -> Result<(), LoginError> {
    let Config { ironic_networking: switches, neutron, .. } = config;
    if switches.username.is_some() != switches.password_file.is_some() {
        return Err(LoginError::SwitchLogin);
    }
    let has_url = neutron.auth_url.is_some();
    if [neutron.username.is_some(), neutron.password_file.is_some()] != [has_url; 2] {
        return Err(LoginError::NeutronLogin);
    }
    if let Some(url) = &neutron.auth_url
        && !reqwest::Url::parse(url).is_ok_and(|it| ["http", "https"].contains(&it.scheme()))
    {
        return Err(LoginError::AuthUrl);
    }
    for (table, password_file, ca_file) in [
        ("ironic_networking", &switches.password_file, &switches.ca_file),
        ("neutron", &neutron.password_file, &neutron.ca_file),
    ] {
        let password = password_file.as_deref().map(secret).transpose();
        password
            .map_err(|it| LoginError::Password { table, cause: bessemer_runtime::chain(&it) })?;
        let roots = ca_file.as_deref().map(super::endpoint::trusting).transpose();
        roots.map_err(|error| LoginError::Authority { table, error: error.to_string() })?;
    }
    Ok(())
}
