//! Starts a host's units, and observes that they run.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_client::Client;
use bessemer_domain::site::{Service, Site, settings};
use bessemer_host::files::record::from_json;
use bessemer_host::files::{HostDirs, Membership};
use bessemer_host::manager;
use bessemer_host::systemd::{self, systemctl};
use bessemer_proto::{message, v1};
use tokio::time::{Instant, sleep};

use crate::failure::Failure;
use crate::host::site::ready::{self, POLL_INTERVAL};

/// The manager reads new settings within a second, and acts on them within another.
const MANAGER_DELAY: Duration = Duration::from_secs(3);

/// The time that the manager gets to repair a service. A NATS server that replaces a lost one
/// sometimes follows the stream only after a restart.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(75);

/// The exit status of a member that a restart would not help.
const MEMBER_REFUSED: &str = "78";

pub(super) async fn start(
    dirs: &HostDirs,
    own: &Membership,
    changed: &[String],
    set: BTreeMap<String, String>,
) -> Result<(), Failure> {
    for unit in systemd::SERVICES {
        systemctl(&["enable", unit])?;
        systemctl(&[if changed.iter().any(|it| it == unit) { "restart" } else { "start" }, unit])?;
    }
    let client = ready::client(dirs, own)?;
    let wait = async {
        ready::until_voter(dirs, &client, own).await?;
        systemctl(&["enable", "--now", systemd::MANAGER])?;
        ready::until_registered(dirs, &client, own.id).await?;
        if !set.is_empty() {
            client.update_site_settings(message!(v1::UpdateSiteSettingsRequest { set })).await?;
        }
        sleep(MANAGER_DELAY).await;
        until_services_run(dirs, &client, own).await?;
        systemd::SERVICES.into_iter().try_for_each(|unit| {
            systemctl(&["is-active", unit]).map(drop).map_err(|_| stopped(unit))
        })
    };
    let member_stopped = async {
        while systemctl(&["show", "--value", "--property=ExecMainStatus", "bessemer-api"])?
            != MEMBER_REFUSED
        {
            sleep(Duration::from_secs(1)).await;
        }
        Err(stopped("bessemer-api"))
    };
    tokio::select! {
        result = ready::in_time(wait) => result,
        result = member_stopped => result,
    }
}

fn stopped(unit: &str) -> Failure {
    let log = systemd::run("journalctl", &["--unit", unit, "--lines=30", "--output=cat"])
        .unwrap_or_default();
    let error =
        log.lines().rev().find_map(|line| line.strip_prefix("Error: ")).unwrap_or("it has exited");
    Failure::failed(format!("{unit} is not running: {error}")).hint(format!("journalctl -u {unit}"))
}

/// Waits for the optional services that the site has given to this host.
async fn until_services_run(
    dirs: &HostDirs,
    client: &Client,
    own: &Membership,
) -> Result<(), Failure> {
    let view = client
        .sync_host(message!(v1::SyncHostRequest { address: own.address.to_string() }))
        .await?;
    let site: Site = from_json(&String::from_utf8_lossy(&view.site), "the site")?;
    if let Some(Err(error)) =
        site.setting(settings::BOOT_RANGE).map(|it| manager::check_network_boot(own.address, &it))
    {
        eprintln!("warning: this host does not serve network boot: {error}");
    }
    let mut client = manager::client(&dirs.transport("member")?, own.address)?;
    let deadline = Instant::now() + REPAIR_TIMEOUT;
    for (service, name) in
        [(Service::Nats, manager::NATS), (Service::NetworkBoot, manager::NETWORK_BOOT)]
    {
        let is_on = service != Service::Nats || site.has_own_nats();
        while is_on && site.servers(service).any(|(id, _)| id == own.id) {
            let status = client.get_host_status(v1::GetHostStatusRequest::default()).await;
            let status = status.map_err(|_| stopped(systemd::MANAGER))?.into_inner();
            let error = status.errors.get(name);
            if let Some(error) = error
                && (!status.repairing.iter().any(|it| it == name) || Instant::now() >= deadline)
            {
                return Err(Failure::failed(format!("{name} is not running: {error}"))
                    .hint("the other services run; fix the cause, and repeat the command"));
            }
            if error.is_none() && status.services.iter().any(|it| it == name) {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}
