//! `bessemer init`.

mod drill;
mod join;
mod relocate;
mod restore;
mod start;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use bessemer_domain::site::{Site, ports, settings};
use bessemer_host::certificates::{self, Renew};
use bessemer_host::files::record::{self, PENDING_FILE, Record};
use bessemer_host::files::secrets::{self, Secrets};
use bessemer_host::files::{Access, HostDirs, Membership, Service};
use bessemer_host::plan::edit::{self, Merge};
use bessemer_host::plan::{dnsmasq, nats, rotation, templates};
use bessemer_host::systemd::{self, USER};
use bessemer_host::{Error, manager};
use bessemer_proto::v1::ListMembersRequest;

use super::{configs, context, ready};
use crate::commands::cluster::recover::accepts_connections;
use crate::failure::Failure;
use crate::files::context::{Context, make_current};
use crate::host::{addresses, ramdisk};
use crate::output::print;

const CONFIGS: [&str; 3] = ["api.toml", "conductor.toml", "image-cache.toml"];

/// The secrets that the services read.
const SERVICE_FILES: [&str; 6] = [
    "member-key.pem",
    "conductor-key.pem",
    "image-cache-key.pem",
    "secret-keys",
    "url-key",
    "tokens",
];

#[derive(Debug, clap::Args)]
pub(crate) struct Init {
    /// This host's IP address, as machines, clients and the site's other hosts reach it
    #[arg(long, value_name = "IP")]
    address: IpAddr,
    /// This host's IP address on the BMCs' network, if they cannot reach --address
    #[arg(long, value_name = "IP")]
    bmc_address: Option<IpAddr>,
    /// Add this host to a site: a token from `bessemer host join-token`, a file that holds one, or
    /// the site's join.json
    #[arg(long, value_name = "TOKEN|FILE", group = "origin")]
    join: Option<PathBuf>,
    /// Serve network boot with dnsmasq: with these DHCP addresses, or beside another DHCP server
    #[arg(long, value_name = "FIRST,LAST|proxy")]
    network_boot: Option<String>,
    /// The router in DHCP leases
    #[arg(long, value_name = "IP", requires = "network_boot")]
    router: Option<String>,
    /// The DNS servers in DHCP leases
    #[arg(long, value_name = "IP,IP", requires = "network_boot")]
    dns: Option<String>,
    /// Publish events to these NATS servers, or with `off` to none. Default: `hosts`, which run
    /// nats-server if it is installed
    #[arg(long, value_name = "URL")]
    nats: Option<String>,
    /// Restore a site from this backup, with this host as its only one
    #[arg(long, value_name = "BACKUP", group = "origin")]
    restore: Option<PathBuf>,
    /// The site's keys: a saved join.json, or a copy of /etc/bessemer
    #[arg(long, value_name = "PATH", requires = "restore")]
    keys: Option<PathBuf>,
    /// Restore even if sealing keys are missing; the passwords that they sealed must be set again
    #[arg(long, requires = "restore")]
    without_keys: bool,
    /// Only rehearse the restore: run a temporary API service that can contact no host and no BMC
    #[arg(long, requires = "restore", conflicts_with_all = ["bmc_address", "network_boot", "nats"])]
    drill: bool,
    /// Continue with this host's data alone, after the other hosts were lost for good
    #[arg(long, group = "origin")]
    recover: bool,
    /// Give hosts new addresses. Run it on every host, with the same list
    #[arg(long = "move", value_name = "ID=IP,...", value_delimiter = ',', value_parser = relocate::parse, group = "origin")]
    moves: Vec<(u64, IpAddr)>,
    /// The deploy ramdisk. Default: the package's
    #[arg(long, value_name = "DIR")]
    ramdisk_dir: Option<PathBuf>,
    #[command(flatten)]
    dirs: HostDirs,
    /// Write the files, and start nothing
    #[arg(long)]
    no_start: bool,
}

/// The content of a host's files.
struct Setup {
    own: Membership,
    secrets: Secrets,
    /// Only for a new host.
    record: Option<Record>,
}

impl Init {
    /// `confirm` is stored in the administrator's context.
    pub(crate) async fn run(self, confirm: Option<bool>) -> Result<(), Failure> {
        if let Some(backup) = self.restore.clone().filter(|_| self.drill) {
            return Box::pin(self.drill(&backup)).await;
        }
        let dirs = &self.dirs;
        // The services run as another user. Secrets are created with a stricter mode of their own.
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
        let existing = self.check()?;
        let settings = self.settings()?;
        let ramdisk_dir = ramdisk::find(self.ramdisk_dir.as_deref())?;
        for dir in [dirs.etc(), dirs.var().join("dnsmasq")] {
            std::fs::create_dir_all(&dir).map_err(|it| {
                Failure::from(Error::file("create", &dir)(it)).hint("run it as root, or give --dir")
            })?;
        }
        let mut restoration = None;
        let setup = match (&self.restore, &existing) {
            (Some(backup), _) => {
                let (setup, pending) = self.plan_restore(backup, existing.as_ref())?;
                restoration = Some(pending);
                setup
            }
            (None, _) if self.recover => self.recover(existing.as_ref()).await?,
            (None, _) if !self.moves.is_empty() => self.move_hosts(existing.as_ref())?,
            (None, Some(own)) => self.repeat(own).await?,
            (None, None) => self.found_or_join().await?,
        };
        let own = setup.own.clone();
        let changed = self.write(setup, ramdisk_dir.as_deref())?;
        make_current("site", Context { confirm, ..context::of(dirs, &own) })?;
        // After the files, which keep the member from founding a cluster if this fails.
        if let Some(restoration) = restoration {
            restoration.run(dirs, &own)?;
        }
        let starts = !self.no_start && systemd::runs(dirs);
        if !self.moves.is_empty() {
            // There is no quorum to wait for until the other hosts have moved.
            self.defer(&own, settings)?;
            if starts {
                systemd::systemctl(
                    &[&["start", systemd::MANAGER][..], &systemd::SERVICES].concat(),
                )?;
            }
            let next =
                if starts { "Its services are starting" } else { "Restart `bessemer serve`" };
            return print(&format!(
                "Host {} has the address {}. {next}.\nRepeat the command on every other host, and \
                 then check `bessemer doctor`.\n",
                own.id, own.address
            ));
        }
        if starts {
            Box::pin(start::start(dirs, &own, &changed, settings)).await?;
        } else {
            self.defer(&own, settings)?;
        }
        self.print_summary(&own, starts, existing.is_some() && !changed.is_empty())
    }

    /// Refuses what would fail later or harm an existing site, before anything is written.
    fn check(&self) -> Result<Option<Membership>, Failure> {
        let Self { address, dirs, .. } = self;
        addresses::check(Some(*address), self.bmc_address)?;
        for name in CONFIGS.iter().chain(&SERVICE_FILES).chain(&[dnsmasq::FILE, "admin-key.pem"]) {
            dirs.read(name).map_err(|it| {
                Failure::from(it).hint("nothing was changed; repair the file, and repeat")
            })?;
        }
        let has_own = [secrets::FILE, record::FILE].iter().any(|name| dirs.file(name).exists());
        if let Some(foreign) =
            CONFIGS.map(|name| dirs.file(name)).iter().find(|it| it.exists() && !has_own)
        {
            return Err(Failure::refused(format!(
                "{} was not written by `bessemer init`",
                foreign.display()
            ))
            .hint("move the configurations away if this host runs no site, or give --dir"));
        }
        if !dirs.file("api.toml").exists() {
            let data = dirs.var().join("api");
            if restore::has_data(&data) {
                return Err(Failure::refused(format!(
                    "{} holds an API service's data, and its configuration is missing",
                    data.display()
                ))
                .hint("restore the configuration, or move the data away"));
            }
            return Ok(None);
        }
        configs::member(dirs)?;
        let own = dirs.membership()?;
        if own.address != *address && self.moves.is_empty() && !self.recover {
            let hint = if self.restore.is_some() {
                "move the directory away, and give it with --keys"
            } else {
                "to change addresses, run `init --address IP --move ID=IP,...` on every host"
            };
            return Err(Failure::refused(format!(
                "this host was set up as {} in {}, and its address cannot change without --move",
                own.address,
                dirs.etc().display()
            ))
            .hint(hint));
        }
        Ok(Some(own))
    }

    /// The site settings among the options, checked as far as this host can.
    fn settings(&self) -> Result<BTreeMap<String, String>, Failure> {
        let mut values = BTreeMap::new();
        for (option, key, value) in [
            ("--network-boot", settings::BOOT_RANGE.name, &self.network_boot),
            ("--router", settings::BOOT_ROUTER.name, &self.router),
            ("--dns", settings::BOOT_DNS.name, &self.dns),
            ("--nats", settings::NATS_URL.name, &self.nats),
        ] {
            let Some(value) = value else { continue };
            let is_nats = key == settings::NATS_URL.name;
            let public = if is_nats { settings::without_login(value) } else { value.clone() };
            let parsed = settings::definition(key)
                .and_then(|it| it.parse(&public))
                .map_err(|it| Failure::refused(format!("{option} `{}` {}", it.value, it.reason)))?;
            values.insert(key.to_owned(), if is_nats { value.clone() } else { parsed });
        }
        let site = site_with(&values);
        site.check_network_boot().map_err(|invalid| Failure::refused(invalid.to_string()))?;
        if let Some(range) = site.setting(settings::BOOT_RANGE) {
            manager::check_network_boot(self.address, &range)?;
        }
        if self.nats.as_deref() == Some("hosts") && !Path::new(nats::PROGRAM).exists() {
            return Err(Failure::refused("--nats hosts needs a NATS server")
                .hint("apt-get install nats-server"));
        }
        Ok(values)
    }

    async fn found_or_join(&self) -> Result<Setup, Failure> {
        let etc = self.dirs.etc();
        let present = Secrets::read(&etc)?;
        let ticket = match &self.join {
            Some(argument) => join::Ticket::read(argument)?,
            None if present.hosts.iter().any(|host| *host != self.address) => {
                join::Ticket::File(Box::new(present))
            }
            None => {
                let mut secrets = if present.hosts.is_empty() {
                    Secrets::generate(self.address)?
                } else {
                    present
                };
                secrets.take_files(&etc)?;
                let own = Membership::alone(1, self.address);
                let mut record = Record::new(BTreeMap::new());
                record.is_founding = true;
                return Ok(Setup { own, secrets, record: Some(record) });
            }
        };
        let setup = Box::pin(ticket.join(self.address)).await?;
        setup.secrets.check_replaces(&self.dirs)?;
        Ok(setup)
    }

    async fn repeat(&self, own: &Membership) -> Result<Setup, Failure> {
        self.dirs.check_not_retired()?;
        let secrets = Secrets::read(&self.dirs.etc())?;
        let mut hosts: Vec<_> = own.addresses().collect();
        if let Some(argument) = &self.join {
            let ticket = join::Ticket::read(argument)?;
            ticket.check_same_site(&secrets)?;
            // The site may have been restored on other hosts, which have retired this one.
            hosts.extend(ticket.hosts());
        }
        let mut own = own.clone();
        certificates::renew(&self.dirs, &own, Renew::Due)?;
        let running =
            hosts.into_iter().find(|it| accepts_connections(SocketAddr::new(*it, ports::MEMBER)));
        if let Some(running) = running {
            let client = self
                .dirs
                .client(std::iter::once(running).chain(own.addresses()), own.cluster_id)?;
            let members =
                client.list_members(ListMembersRequest {}).await.map_err(ready::explain)?.members;
            // A member that is not in the cluster yet knows none.
            if !members.is_empty() {
                own = own.among(&members);
            }
        }
        Ok(Setup { own, secrets, record: None })
    }

    /// Writes the host's files. Returns the units whose configuration has changed.
    fn write(&self, setup: Setup, ramdisk_dir: Option<&Path>) -> Result<Vec<String>, Failure> {
        let Setup { own, mut secrets, record } = setup;
        let dirs = &self.dirs;
        secrets.hosts = own.all().into_values().collect();
        secrets.write(dirs)?;
        certificates::renew(
            dirs,
            &own,
            if record.is_some() { Renew::NewHost } else { Renew::Due },
        )?;
        if dirs.dir.is_none() && systemd::run("id", &[USER]).is_ok() {
            for name in SERVICE_FILES {
                systemd::run("chown", &[USER, &dirs.file(name).to_string_lossy()])?;
            }
        }
        if let Some(record) = record {
            for (credential, applied) in &record.rotations {
                if let Some((name, access)) = rotation::file_of(*credential) {
                    dirs.update(name, &applied.value, access)?;
                }
            }
            record.write(dirs)?;
            dirs.remove(record::RETIRED_FILE)?;
        }
        let merge = Merge::Init { sets_ramdisk: self.ramdisk_dir.is_some() };
        let mut changed = Vec::new();
        for service in Service::ALL {
            let mut text = templates::render(service, &own, dirs, ramdisk_dir);
            if let Some(old) = dirs.read(service.file())? {
                text = edit::merged(service, &old, &text, merge)?;
            }
            if let Some(address) = self.bmc_address.filter(|_| service == Service::Conductor) {
                text = edit::with_bmc_address(&text, address)?;
            }
            if dirs.update(service.file(), &text, Access::Public)? {
                changed.push(service.program().to_owned());
            }
        }
        Ok(changed)
    }

    /// Leaves the settings for the manager, which submits them once the site runs.
    fn defer(&self, own: &Membership, settings: BTreeMap<String, String>) -> Result<(), Failure> {
        let dirs = &self.dirs;
        if settings.is_empty() {
            return Ok(());
        }
        let site = site_with(&settings);
        if site.setting(settings::BOOT_RANGE).is_some()
            && own.others.is_empty()
            && !dirs.file(dnsmasq::FILE).exists()
            && let Some(text) = dnsmasq::render(dirs, &site, own.address, (0, 1), "")
        {
            dirs.update(dnsmasq::FILE, &text, Access::Public)?;
        }
        let mut pending: BTreeMap<_, _> =
            record::read_json(dirs, PENDING_FILE)?.unwrap_or_default();
        pending.extend(settings);
        dirs.update(PENDING_FILE, &record::to_json(&pending), Access::Secret)?;
        Ok(())
    }

    fn print_summary(
        &self,
        own: &Membership,
        has_started: bool,
        needs_restart: bool,
    ) -> Result<(), Failure> {
        let etc = self.dirs.etc().display().to_string();
        let dir = self
            .dirs
            .dir
            .as_ref()
            .map(|dir| format!(" --dir {}", dir.display()))
            .unwrap_or_default();
        let dashboard = SocketAddr::new(self.address, 6389);
        let mut lines = vec![
            format!("Host {} is set up in {etc}. Hosts in the site: {}.", own.id, own.all().len()),
            match (has_started, needs_restart) {
                (true, _) => "Its services are running.".to_owned(),
                (false, true) => format!("The configuration has changed. Restart: bessemer serve{dir}"),
                (false, false) => format!("Start it: bessemer serve{dir}"),
            },
            format!("Dashboard: https://{dashboard}, first token: {etc}/dashboard-token"),
            "Enroll machines: bessemer node enroll BMC-ADDRESS --username USER --password-file FILE".to_owned(),
            "Add a host: bessemer host join-token".to_owned(),
            format!("Keep a copy of {etc}/{} in a safe place: a restore needs its keys.", secrets::FILE),
        ];
        if own.others.len() == 1 {
            lines.push("Two hosts must both be up. Add a third.".to_owned());
        }
        if !self.dirs.read("conductor.toml")?.is_some_and(|text| text.contains("\nramdisk_dir")) {
            eprintln!(
                "warning: no deploy ramdisk was found, so machines cannot be cleaned or deployed \
                 yet; build one, and repeat with --ramdisk-dir"
            );
        }
        print(&(lines.join("\n") + "\n"))
    }
}

fn site_with(settings: &BTreeMap<String, String>) -> Site {
    let mut site = Site::default();
    site.set(settings.clone().into_iter().map(|(key, value)| (key, Some(value))).collect());
    site
}
