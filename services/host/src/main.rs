//! The `bessemer-host` program.

use bessemer_host::checks::Programs;
use bessemer_host::files::HostDirs;
use bessemer_host::manager;
use clap::Parser;

/// The host manager: keeps a host's certificates, keys, backups, NATS and DHCP in line with its site.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    #[command(flatten)]
    dirs: HostDirs,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    bessemer_runtime::install_tls_provider();
    let Arguments { dirs } = Arguments::parse();
    let checks = Programs::beside_own(&dirs)?;
    Ok(manager::run_process(dirs, Box::new(checks)).await?)
}
