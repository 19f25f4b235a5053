//! A machine with nothing but a network card: its firmware gets iPXE by DHCP and TFTP, iPXE a script from a conductor, and
//! with it the deploy ramdisk. dnsmasq has the configuration that we ship, with this network's addresses.

use std::path::Path;
use std::process::Command;

use anyhow::Context;
use bessemer_proto::v1::{DeploymentSpec, NodeSpec};
use bessemer_testkit::{BRIDGE, Process};

use super::deploy::in_memory_then_on_disk;
use crate::domain::{Domain, Link};
use crate::ramdisk::{package, repository};
use crate::site::{FILES_PORT, Site};

/// Substitutions that adapt the shipped configuration to this network and enable its IPv6 lines.
const ADDRESSES: [(&str, &str); 3] = [
    ("10.0.7.", "10.231.0."),
    ("#   enable-ra", "enable-ra"),
    ("#   dhcp-range=fd00:7::", "dhcp-range=fd00:7::"),
];

pub(crate) async fn run(site: &mut Site) -> anyhow::Result<()> {
    site.serve_ramdisk().await?;
    let dhcp = start_dhcp(site).await?;
    let mut machine = Domain::new("vm2", Link::Bridge, 1, &site.cluster.home().join("lab"))?;
    site.lab.install(&machine)?;
    let spec = NodeSpec { boot_interface: "ipxe".to_owned(), ..NodeSpec::default() };
    let local = |name: &str| format!("file://{}/{name}", site.cluster.home().display());
    let iso = DeploymentSpec { boot_iso: local("os.iso"), ..DeploymentSpec::default() };
    let kernel = DeploymentSpec {
        kernel: local("os.vmlinuz"),
        ramdisk: site.served("os.initramfs"),
        kernel_arguments: "console=ttyS0 quiet".to_owned(),
        ..DeploymentSpec::default()
    };
    in_memory_then_on_disk(site, &mut machine, spec, vec![kernel, iso], "third.example")
        .await
        .with_context(|| format!("{}\n{}", dhcp.last_words(), machine.console.last_words()))
}

async fn start_dhcp(site: &Site) -> anyhow::Result<Process> {
    let home = site.cluster.home();
    let tftp = package("ipxe").await?.join("usr/lib/ipxe");
    let shipped = repository().join("deploy/network-boot/dnsmasq.conf");
    let mut config = std::fs::read_to_string(shipped)?;
    for (given, here) in ADDRESSES {
        anyhow::ensure!(config.contains(given), "the shipped configuration has no `{given}`");
        config = config.replace(given, here);
    }
    let conductor = format!("{}:{FILES_PORT}", site.cluster.conductors[0].host().address());
    config = config.replace("10.0.0.5:6387", &conductor);
    config = config.replace("/srv/tftp", &tftp.display().to_string());
    let path = home.join("dnsmasq.conf");
    std::fs::write(&path, config)?;

    // Advertised to the machines, so that iPXE need not wait for it.
    let address = ["address", "add", "fd00:7::1/64", "dev", BRIDGE, "nodad"];
    let added = Command::new("ip").args(address).status()?;
    anyhow::ensure!(added.success(), "the bridge gets no IPv6 address");
    let arguments = [
        "--no-daemon".to_owned(),
        "--user=root".to_owned(),
        "--log-dhcp".to_owned(),
        format!("--interface={BRIDGE}"),
        "--bind-interfaces".to_owned(),
        format!("--conf-file={}", path.display()),
        format!("--dhcp-leasefile={}", home.join("dnsmasq.leases").display()),
        format!("--pid-file={}", home.join("dnsmasq.pid").display()),
    ];
    Process::start("dnsmasq", Path::new("/usr/sbin/dnsmasq"), &arguments, home)
}
