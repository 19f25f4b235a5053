//! The settings with which clients and agents reach a cluster.

use std::ffi::OsString;

use anyhow::Context;
use bessemer_runtime::tls::Transport;

use crate::Cluster;

/// The admin in whose name programs are run.
pub(crate) const COMMAND_USER: &str = "command";

type Environment = Vec<(&'static str, OsString)>;

impl Cluster {
    /// The transport of [`Self::client`].
    #[must_use]
    pub const fn transport(&self) -> &Transport {
        &self.transport
    }

    /// The environment of an agent, which has no certificate of its own.
    #[must_use]
    pub fn agent_environment(&self) -> Environment {
        let authority = self.pki.iter().map(|pki| ("BESSEMER_CA_FILE", pki.ca_file().into()));
        authority.chain([("BESSEMER_API_URLS", self.api_urls().join(",").into())]).collect()
    }

    /// The environment of `baremetal` or openstacksdk, as an admin of the first member.
    ///
    /// # Errors
    /// When the cluster has no TLS, or issues no token.
    pub fn openstack_environment(&self) -> anyhow::Result<Environment> {
        let pki = self.pki.as_ref().context("tokens need TLS")?;
        let name = format!("openstack-{}", fastrand::u32(..));
        let output =
            self.bessemer(&[1], &["token", "issue", &name, "--role=admin", "-o", "json"])?;
        anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let issued: serde_json::Value = serde_json::from_slice(&output.stdout)?;
        Ok(vec![
            ("OS_AUTH_TYPE", "admin_token".into()),
            ("OS_TOKEN", issued["token"].as_str().context("no token was printed")?.into()),
            ("OS_CACERT", pki.ca_file().into()),
            ("OS_ENDPOINT", self.rest_url(1)?.into()),
        ])
    }

    pub(crate) fn command_environment(&self) -> Environment {
        let Some(pki) = &self.pki else { return Vec::new() };
        let config = pki.files("admin", COMMAND_USER);
        let names = ["BESSEMER_CA_FILE", "BESSEMER_CERTIFICATE_FILE", "BESSEMER_KEY_FILE"];
        let files = [config.ca_file, config.certificate_file, config.key_file];
        names.into_iter().zip(files.into_iter().flatten().map(Into::into)).collect()
    }
}
