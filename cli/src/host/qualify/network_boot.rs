//! A dnsmasq that answers only the machine under test.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::process::Stdio;
use std::time::Duration;

use bessemer_domain::site::{Site, settings};
use bessemer_host::files::HostDirs;
use bessemer_host::manager::check_network_boot;
use bessemer_host::plan::dnsmasq;
use tokio::process::Command;

use super::services::Services;
use crate::failure::{Failure, failed};

/// A dnsmasq that cannot bind its ports exits at once.
const START_TIME: Duration = Duration::from_secs(1);

pub(super) async fn start(
    services: &Services,
    range: &str,
    macs: &[String],
) -> Result<(), Failure> {
    const ERROR: &str = "cannot start dnsmasq";
    let http = services.http_address();
    check_network_boot(http.ip(), range)?;
    let mut site = Site::default();
    site.set(BTreeMap::from([(settings::BOOT_RANGE.name.to_owned(), Some(range.to_owned()))]));
    let dirs = HostDirs { dir: Some(services.directory.clone()) };
    let mut own: Vec<_> = macs.iter().map(|mac| format!("dhcp-mac=set:tested,{mac}")).collect();
    own.extend(["dhcp-ignore=tag:!tested", "leasefile-ro"].map(str::to_owned));
    let config = dnsmasq::render(&dirs, &site, http.ip(), (0, 1), &own.join("\n"))
        .ok_or_else(|| Failure::failed("--network-boot has no address"))?
        .replace(":6387/", &format!(":{}/", http.port()));
    let file = services.directory.join(dnsmasq::FILE);
    fs::write(&file, config).map_err(failed(ERROR))?;
    let log = services.directory.join("dnsmasq.log");
    let mut child = Command::new(dnsmasq::PROGRAM)
        .args(["--keep-in-foreground", "--pid-file=", "--log-facility=-"])
        .arg(format!("--conf-file={}", file.display()))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(File::create(&log).map_err(failed(ERROR))?)
        .kill_on_drop(true)
        .spawn()
        .map_err(failed(ERROR))?;
    if tokio::time::timeout(START_TIME, child.wait()).await.is_ok() {
        return Err(Failure::failed(format!(
            "{ERROR}, which needs root, and no other DHCP or TFTP server on this host: {}",
            fs::read_to_string(log).unwrap_or_default().trim()
        )));
    }
    services.dnsmasq.replace(Some(child));
    Ok(())
}
