//! The sockets and URLs of the file server for BMCs and firmware.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use bessemer_runtime::tls::{Listener, Transport};
use tokio::net::TcpListener;

use super::error::StartError;
use crate::config::{Config, HttpConfig, HttpsConfig};
use crate::http::network_boot::DeployRamdisk;

pub(super) struct Files {
    pub(super) listeners: Vec<Listener>,
    /// The base URL for machines.
    pub(super) url: String,
    /// The base URL for BMCs.
    pub(super) bmc_url: String,
    /// The same for BMCs that require HTTPS.
    pub(super) https_url: Option<String>,
    pub(super) ramdisk: Option<DeployRamdisk>,
}

/// Refuses a `bmc_address` that would have no effect, or that no BMC could use.
pub(super) fn check_bmc_address(config: &Config, address: IpAddr) -> Result<(), StartError> {
    let reason = match &config.http {
        None => "needs the table [http]",
        Some(_) if address.is_unspecified() => "is a wildcard; give an address of this host",
        Some(_) => return Ok(()),
    };
    Err(StartError::Setting(format!("bmc_address {reason}")))
}

impl Files {
    pub(super) async fn bind(
        http: &HttpConfig,
        bmc_address: Option<IpAddr>,
        transport: &Transport,
        ramdisk: Option<DeployRamdisk>,
    ) -> Result<Self, StartError> {
        let transport = if http.insecure { Transport::plain() } else { transport.clone() };
        let port = Port::bind(http.listen, bmc_address).await?;
        let url = port.url(transport.scheme(), http.advertised_url.as_deref());
        let mut files = Self {
            bmc_url: port.bmc_url(transport.scheme()).unwrap_or_else(|| url.clone()),
            url,
            listeners: port.sockets.into_iter().map(|it| transport.http(it)).collect(),
            https_url: None,
            ramdisk,
        };
        if let Some(https) = &http.https {
            let port = Port::bind(https.listen, bmc_address).await?;
            let advertised = || port.url("https", https.advertised_url.as_deref());
            let url = port.bmc_url("https").unwrap_or_else(advertised);
            let (certificate, key) = certificate(https, &url)?;
            for socket in port.sockets {
                let listener = Listener::for_devices(socket, &certificate, &key);
                files.listeners.push(listener.map_err(invalid_https)?);
            }
            files.https_url = Some(url);
        }
        Ok(files)
    }
}

/// One port, at its configured address and on the BMCs' network.
struct Port {
    sockets: Vec<TcpListener>,
    bound: SocketAddr,
    for_bmcs: Option<SocketAddr>,
}

impl Port {
    async fn bind(listen: SocketAddr, bmc_address: Option<IpAddr>) -> Result<Self, StartError> {
        let failed = |address| move |source| StartError::Listen { address, source };
        let socket = TcpListener::bind(listen).await.map_err(failed(listen))?;
        let bound = socket.local_addr().map_err(failed(listen))?;
        let for_bmcs = bmc_address.map(|it| SocketAddr::new(it, bound.port()));
        let mut sockets = vec![socket];
        if let Some(address) = for_bmcs.filter(|it| *it != bound && !bound.ip().is_unspecified()) {
            sockets.push(TcpListener::bind(address).await.map_err(failed(address))?);
        }
        Ok(Self { sockets, bound, for_bmcs })
    }

    fn url(&self, scheme: &str, advertised: Option<&str>) -> String {
        let bound = || format!("{scheme}://{}", self.bound);
        advertised.map_or_else(bound, |url| url.trim_end_matches('/').to_owned())
    }

    fn bmc_url(&self, scheme: &str) -> Option<String> {
        self.for_bmcs.map(|address| format!("{scheme}://{address}"))
    }
}

fn invalid_https(reason: impl std::fmt::Display) -> StartError {
    StartError::Setting(format!("http.https: {reason}"))
}

/// The configured certificate and key, or else new ones for the host of `url`.
fn certificate(config: &HttpsConfig, url: &str) -> Result<(Vec<u8>, Vec<u8>), StartError> {
    let read = |path: &Path| {
        std::fs::read(path).map_err(|error| invalid_https(format!("{}: {error}", path.display())))
    };
    match (&config.certificate_file, &config.key_file) {
        (Some(certificate), Some(key)) => Ok((read(certificate)?, read(key)?)),
        (None, None) => {
            let host = reqwest::Url::parse(url)
                .ok()
                .and_then(|url| Some(url.host_str()?.trim_matches(['[', ']']).to_owned()));
            let generated =
                rcgen::generate_simple_self_signed(Vec::from_iter(host)).map_err(invalid_https)?;
            Ok((generated.cert.pem().into(), generated.signing_key.serialize_pem().into()))
        }
        (Some(_), None) | (None, Some(_)) => {
            Err(invalid_https("certificate_file and key_file must be set together"))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn bmc_address_gets_both_ports_and_the_urls_for_bmcs() {
        bessemer_runtime::install_tls_provider();
        let http = json!({"listen": "127.0.0.1:0", "https": {"listen": "127.0.0.1:0"}});
        let http = serde_json::from_value(http).unwrap();
        let address = Some([127, 0, 0, 2].into());
        let files = Files::bind(&http, address, &Transport::plain(), None).await.unwrap();

        assert_eq!(files.bmc_url, files.url.replace("127.0.0.1", "127.0.0.2"));
        let https = files.https_url.clone().unwrap();
        assert!(https.starts_with("https://127.0.0.2:"), "{https}");
        for url in [&files.url, &files.bmc_url, &https] {
            TcpStream::connect(url.split_once("//").unwrap().1).await.unwrap();
        }
    }
}
