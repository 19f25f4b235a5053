//! Everything that the scenarios share: a cluster, a libvirt lab, the ramdisk, an operating system.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context;
use bessemer_proto::v1::NodeFilter;
use bessemer_testkit::{Cluster, Network, Options, Process, digest_of_file, free_port};

use crate::Arguments;
use crate::domain::{Domain, Link};
use crate::lab::{Lab, listening};
use crate::ramdisk::{build_image, build_ramdisk};

/// Where conductors serve scripts and ramdisk; the DHCP server's configuration that we ship has the same port.
pub(crate) const FILES_PORT: u16 = 6387;

/// The address of the `bootc` scenario's registry, which is the test's own on the bridge.
pub(crate) const REGISTRY: &str = "10.231.0.1:5000";

/// A data centre with one machine.
#[derive(Debug)]
pub(crate) struct Site {
    pub(crate) machine: Domain,
    pub(crate) lab: Lab,
    /// The deploy ramdisk.
    pub(crate) iso: PathBuf,
    pub(crate) iso_url: String,
    /// The operating system, where the image cache may read it, and its SHA-256.
    pub(crate) image: PathBuf,
    pub(crate) image_digest: String,
    /// Serves the cluster's directory to BMCs and machines.
    web: Process,
    web_url: String,
    // Last: it removes the directory in which all the others have their files.
    pub(crate) cluster: Cluster,
}

impl Site {
    pub(crate) async fn prepare(arguments: &Arguments) -> anyhow::Result<Self> {
        let cache_config = format!("[http]\ninsecure_registries = [\"{REGISTRY}\"]\n");
        let options = Options {
            conductors: 2,
            nats: false,
            cache_config,
            network: Network::Hosts,
            ..Options::replicated_site()
        };
        let cluster = Cluster::start(&options).await?;
        let home = cluster.home().to_owned();
        // The test's own address on the cluster's network.
        let address = cluster.caches[0].proxy.address().ip();
        let (files, lab) = (home.join("ramdisk"), home.join("lab"));
        let (iso, image, mut lab) = tokio::try_join!(
            build_ramdisk(&files, arguments, &cluster),
            build_image(&home),
            Lab::start(&lab, &arguments.sushy_emulator, address),
        )?;
        let port = free_port();
        let arguments = ["-m", "http.server", "--bind", &address.to_string(), "--directory"];
        let mut arguments: Vec<_> = arguments.map(str::to_owned).into();
        arguments.extend([home.display().to_string(), port.to_string()]);
        let web = Process::start("web", Path::new("/usr/bin/python3"), &arguments, &home)?;
        listening("the web server", SocketAddr::new(address, port)).await?;
        let machine = Domain::new("vm1", Link::User, 1, &home.join("lab"))?;
        lab.install(&machine)?;
        Ok(Self {
            machine,
            lab,
            iso,
            iso_url: format!("http://{address}:{port}/ramdisk/bessemer-ramdisk.iso"),
            web_url: format!("http://{address}:{port}"),
            image_digest: digest_of_file(&image)?,
            image,
            web,
            cluster,
        })
    }

    /// Where BMCs and machines find a file of the cluster's directory.
    pub(crate) fn served(&self, name: &str) -> String {
        format!("{}/{name}", self.web_url)
    }

    /// Configures every conductor to serve the ramdisk. It embeds the members' addresses, so it is
    /// built after they start.
    pub(crate) async fn serve_ramdisk(&mut self) -> anyhow::Result<()> {
        let (home, directory) = (self.cluster.home().to_owned(), self.iso.parent());
        let directory = directory.context("the ISO is in a directory")?.display();
        for (number, conductor) in self.cluster.conductors.iter_mut().enumerate() {
            let path = home.join(format!("conductor-{number}.toml"));
            let config = std::fs::read_to_string(&path)?;
            if config.contains("ramdisk_dir") {
                continue;
            }
            let listen = format!("{}:{FILES_PORT}", conductor.host().address());
            let http = format!(
                "[http]\nlisten = \"{listen}\"\ninsecure = true\nramdisk_dir = \"{directory}\"\n"
            );
            std::fs::write(&path, config + &http)?;
            conductor.restart()?;
        }
        self.cluster.ready(self.cluster.conductors.len()).await
    }

    /// The machines have all their parts, so any alert is a false one.
    pub(crate) async fn has_no_alerts(&self) -> anyhow::Result<()> {
        for node in self.cluster.client.all_nodes(&NodeFilter::default()).await? {
            let name = node.metadata.unwrap_or_default().name;
            let alerts = node.status.unwrap_or_default().alerts;
            anyhow::ensure!(alerts.is_empty(), "{name} has the alerts {alerts:?}");
        }
        Ok(())
    }

    pub(crate) fn last_words(&self) -> String {
        let parts = [
            self.cluster.last_words(),
            self.web.last_words(),
            self.lab.last_words(),
            self.machine.console.last_words(),
        ];
        parts.join("\n")
    }
}
