//! A NATS server with JetStream.

use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::network::Host;
use crate::pki::Pki;
use crate::process::{Process, free_port};

/// A NATS server, its store in a directory.
#[derive(Debug)]
pub struct NatsServer {
    /// The server process.
    pub process: Process,
    port: u16,
    pki: Option<Pki>,
    store: PathBuf,
}

impl NatsServer {
    /// Starts Debian's `nats-server` with JetStream.
    ///
    /// # Errors
    /// When it is not installed; `scripts/test` does that.
    pub fn start(directory: &Path) -> anyhow::Result<Self> {
        Self::start_on(Host::loopback(), directory, None)
    }

    /// Uses mutual TLS if `pki` is given.
    pub(crate) fn start_on(
        host: Host,
        directory: &Path,
        pki: Option<&Pki>,
    ) -> anyhow::Result<Self> {
        let (address, port) = (host.address(), free_port());
        let store = directory.join("jetstream");
        let mut arguments = ["-js", "-a", &address.to_string(), "-p", &port.to_string(), "-sd"]
            .map(ToOwned::to_owned)
            .into_iter()
            .chain([store.display().to_string()])
            .collect::<Vec<_>>();
        if let Some(pki) = pki {
            // A server certificate needs a service role. NATS ignores which one.
            let config = pki.issue("image-cache", "nats", &["--host", &address.to_string()])?;
            let files = [config.certificate_file, config.key_file, config.ca_file];
            let options = ["--tlscert", "--tlskey", "--tlscacert"];
            for (option, file) in options.iter().zip(files.into_iter().flatten()) {
                arguments.extend([(*option).to_owned(), file.display().to_string()]);
            }
            arguments.extend(["--tls", "--tlsverify"].map(ToOwned::to_owned));
        }
        let program = Path::new("nats-server");
        // A Go program reads the clock without the C library, so libfaketime could only harm it.
        let process =
            Process::start_on(host.without_clock(), "nats", program, &arguments, directory)?;
        Ok(Self { process, port, pki: pki.cloned(), store })
    }

    /// Where clients connect.
    #[must_use]
    pub fn url(&self) -> String {
        let scheme = if self.pki.is_some() { "tls" } else { "nats" };
        format!("{scheme}://{}:{}", self.process.host().address(), self.port)
    }

    /// A client of it.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn connect(&self) -> anyhow::Result<async_nats::Client> {
        let mut options = async_nats::ConnectOptions::new();
        if let Some(pki) = &self.pki {
            let config = pki.issue("reader", "nats-client", &["--force"])?;
            let own = config.certificate_file.zip(config.key_file);
            let (certificate, key) = own.context("a certificate")?;
            options = options.require_tls(true).add_root_certificates(pki.ca_file());
            options = options.add_client_certificate(certificate, key);
        }
        Ok(options.connect(self.url()).await?)
    }

    /// The directory with a stream's messages. Its consumers are stored beside it.
    #[must_use]
    pub fn messages_directory(&self, stream: &str) -> PathBuf {
        self.store.join(format!("jetstream/$G/streams/{stream}/msgs"))
    }

    /// Restarts the server with an empty store.
    ///
    /// # Errors
    /// When the store cannot be removed or the server not be started.
    pub fn lose_everything(&mut self) -> anyhow::Result<()> {
        self.process.kill();
        // A server that has just started may not have created it yet.
        if self.store.exists() {
            std::fs::remove_dir_all(&self.store)?;
        }
        self.process.restart()
    }
}
