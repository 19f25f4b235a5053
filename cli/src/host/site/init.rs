//! `bessemer init`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use bessemer_access::Role;
use bessemer_proto::v1::ListMembersRequest;

use super::configs::{self, Host, NetworkBoot};
use super::secrets::{self, Secrets, update};
use super::{Place, api_address, read_config, until_ready};
use crate::failure::Failure;
use crate::files::input;
use crate::host::pki::Kind;
use crate::output::print;

/// The user of the package's services.
const USER: &str = "bessemer";

#[derive(Debug, clap::Args)]
pub(crate) struct Init {
    /// This host's IP address, as machines, their BMCs and the site's other hosts reach it
    #[arg(long, value_name = "IP")]
    address: IpAddr,
    /// Add this host to the site whose /etc/bessemer/join.json this is
    #[arg(long, value_name = "FILE")]
    join: Option<PathBuf>,
    /// Also serve network boot with dnsmasq: with these DHCP addresses, or beside another DHCP server
    #[arg(long, value_name = "FIRST,LAST|proxy")]
    network_boot: Option<NetworkBoot>,
    /// The deploy ramdisk. Default: the package's
    #[arg(long, value_name = "DIR")]
    ramdisk_dir: Option<PathBuf>,
    #[command(flatten)]
    place: Place,
    /// Write the files, and start nothing
    #[arg(long)]
    no_start: bool,
}

fn run(program: &str, arguments: &[&str]) -> Result<(), Failure> {
    let failed = |reason: &dyn std::fmt::Display| {
        Failure::failed(format!("{program} {}: {reason}", arguments.join(" ")))
    };
    let output = Command::new(program).args(arguments).output().map_err(|error| failed(&error))?;
    if output.status.success() {
        Ok(())
    } else {
        Err(failed(&String::from_utf8_lossy(&output.stderr).trim()))
    }
}

impl Init {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (etc, var) = (self.place.etc(), self.place.var());
        let (existing, ramdisk_dir) = (self.check()?, self.ramdisk_dir()?);
        for dir in [etc.clone(), var.join("dnsmasq")] {
            std::fs::create_dir_all(&dir).map_err(|error| {
                Failure::refused(format!("cannot create {}: {error}", dir.display()))
                    .hint("run it as root, or give --dir")
            })?;
        }
        let mut secrets = self.secrets()?;
        secrets.write(&etc)?;
        secrets.issue(&etc, "admin", Role::Admin, "admin", None)?;
        let (id, members) = self.members(&secrets, existing.as_ref()).await?;
        secrets.hosts = members.values().copied().collect();
        secrets.write(&etc)?;
        let host = Host {
            id,
            address: self.address,
            members: &members,
            etc: &etc,
            var: &var,
            ramdisk_dir: ramdisk_dir.as_deref(),
        };
        for (stem, role, name) in [
            ("member", Role::Member, id.to_string()),
            ("conductor", Role::Conductor, host.name()),
            ("image-cache", Role::ImageCache, host.name()),
        ] {
            secrets.issue(&etc, stem, role, &name, Some(self.address))?;
        }
        let units = self.write_configs(&host)?;
        crate::files::context::make_current(
            "site",
            self.place.context(members.values().copied().map(api_address)),
        )?;
        if self.place.dir.is_none() && run("id", &[USER]).is_ok() {
            let files = [
                "member-key.pem",
                "conductor-key.pem",
                "image-cache-key.pem",
                "secret-keys",
                "url-key",
                "tokens",
            ]
            .map(|name| etc.join(name));
            files.iter().try_for_each(|file| run("chown", &[USER, &file.to_string_lossy()]))?;
        }
        let starts = !self.no_start
            && self.place.dir.is_none()
            && Path::new("/run/systemd/system").is_dir()
            && run("systemctl", &["cat", "bessemer-api"]).is_ok();
        if starts {
            for (unit, has_changed) in &units {
                run("systemctl", &["enable", unit])?;
                run("systemctl", &[if *has_changed { "restart" } else { "start" }, unit])?;
            }
            let conductor: bessemer_conductor::Config = read_config(&self.place, "conductor.toml")?;
            until_ready(&self.place, &read_config(&self.place, "api.toml")?, Some(&conductor.id))
                .await?;
        }
        self.print_summary(
            &host,
            starts,
            existing.is_some() && units.iter().any(|(_, has_changed)| *has_changed),
        )
    }

    /// Refuses what would fail later or harm an existing site. Returns the member's configuration, if there is one.
    fn check(&self) -> Result<Option<bessemer_api::Config>, Failure> {
        let (address, etc) = (self.address, self.place.etc());
        if address.is_unspecified() || std::net::UdpSocket::bind((address, 0)).is_err() {
            return Err(Failure::refused(format!(
                "--address {address} is not an address of this host"
            ))
            .hint("`ip -brief address` lists them"));
        }
        if self.network_boot.is_some() && !address.is_ipv4() {
            return Err(Failure::refused("--network-boot needs an IPv4 --address"));
        }
        if self.network_boot.is_some() && !Path::new(configs::IPXE_DIR).is_dir() {
            return Err(Failure::refused(format!(
                "--network-boot needs iPXE in {}",
                configs::IPXE_DIR
            ))
            .hint("apt-get install dnsmasq-base ipxe"));
        }
        let has_own = etc.join(secrets::FILE).exists();
        if let Some(foreign) = ["api.toml", "conductor.toml", "image-cache.toml"]
            .map(|name| etc.join(name))
            .into_iter()
            .find(|path| path.exists() && !has_own)
        {
            return Err(Failure::refused(format!(
                "{} was not written by `bessemer init`",
                foreign.display()
            ))
            .hint("move the configurations away if this host runs no cluster, or give --dir"));
        }
        if !etc.join("api.toml").exists() {
            let data = self.place.var().join("api");
            if std::fs::read_dir(&data).is_ok_and(|mut files| files.next().is_some()) {
                return Err(Failure::refused(format!(
                    "{} holds a member's data, and its configuration is missing",
                    data.display()
                ))
                .hint("restore the configuration, or move the data away"));
            }
            return Ok(None);
        }
        let config: bessemer_api::Config = read_config(&self.place, "api.toml")?;
        match config.members.iter().find(|member| member.id == config.member_id) {
            Some(own) if own.address != api_address(address) => Err(Failure::refused(format!(
                "this host was set up as {}, and its address cannot change",
                own.address
            ))),
            _ => Ok(Some(config)),
        }
    }

    fn ramdisk_dir(&self) -> Result<Option<PathBuf>, Failure> {
        let usable =
            |dir: &Path| dir.canonicalize().ok().filter(|dir| dir.join("initramfs.zst").is_file());
        match &self.ramdisk_dir {
            Some(dir) => usable(dir).map(Some).ok_or_else(|| {
                Failure::refused(format!("--ramdisk-dir {} holds no deploy ramdisk", dir.display()))
            }),
            None => Ok(std::env::current_exe()
                .ok()
                .and_then(|program| usable(&program.parent()?.join("../share/bessemer/ramdisk")))),
        }
    }

    fn secrets(&self) -> Result<Secrets, Failure> {
        let own = Some(self.place.etc().join(secrets::FILE)).filter(|path| path.exists());
        match (
            own.as_deref().map(Secrets::read).transpose()?,
            self.join.as_deref().map(Secrets::read).transpose()?,
        ) {
            (Some(own), Some(given)) if own.ca_certificate != given.ca_certificate => {
                Err(Failure::refused(
                    "--join is the file of another site than the one that this host belongs to",
                ))
            }
            (Some(secrets), _) | (None, Some(secrets)) => Ok(secrets),
            (None, None) => Secrets::generate(self.address),
        }
    }

    /// This host's member id, and all hosts by theirs.
    async fn members(
        &self,
        secrets: &Secrets,
        existing: Option<&bessemer_api::Config>,
    ) -> Result<(u64, BTreeMap<u64, IpAddr>), Failure> {
        if existing.is_none() && self.join.is_none() && secrets.hosts == [self.address] {
            return Ok((1, [(1, self.address)].into()));
        }
        let is_up = |host: &IpAddr| {
            std::net::TcpStream::connect_timeout(
                &SocketAddr::new(*host, super::API_PORT),
                std::time::Duration::from_secs(2),
            )
            .is_ok()
        };
        let listed: Vec<_> = match existing.filter(|_| !secrets.hosts.iter().any(is_up)) {
            // The site is not running.
            Some(config) => config.members.iter().map(|it| (it.id, it.address.clone())).collect(),
            None => {
                let session = self.place.session(secrets.hosts.iter().copied().map(api_address))?;
                session
                    .client
                    .list_members(ListMembersRequest {})
                    .await?
                    .members
                    .into_iter()
                    .map(|it| (it.id, it.address))
                    .collect()
            }
        };
        let mut members: BTreeMap<_, _> = listed
            .iter()
            .filter_map(|(id, address)| Some((*id, address.parse::<SocketAddr>().ok()?.ip())))
            .collect();
        if let Some((id, _)) =
            members.iter().find(|(_, host)| existing.is_none() && **host == self.address)
        {
            return Err(Failure::refused(format!(
                "member {id} has address {} already",
                self.address
            ))
            .hint(format!("if this host replaces it: bessemer cluster remove {id}")));
        }
        let id = existing.map_or_else(
            || listed.iter().map(|(id, _)| id + 1).max().unwrap_or(1),
            |config| config.member_id,
        );
        members.insert(id, self.address);
        Ok((id, members))
    }

    /// Returns the units, and whether the configuration of each has changed.
    fn write_configs(&self, host: &Host<'_>) -> Result<Vec<(String, bool)>, Failure> {
        let mut units = Vec::new();
        for (name, new) in [
            ("image-cache", host.image_cache()),
            ("api", host.api()),
            ("conductor", host.conductor()),
        ] {
            let path = host.etc.join(format!("{name}.toml"));
            let text = input::value(&path).map_or_else(
                |_| new.clone(),
                |old| configs::merged(&old, &new, self.ramdisk_dir.is_some()),
            );
            units.push((format!("bessemer-{name}"), update(&path, &text, Kind::Public)?));
        }
        if let Some(network) = self.network_boot {
            let (path, new) = (host.etc.join("dnsmasq.conf"), host.dnsmasq(network));
            let range =
                new.lines().find(|line| line.starts_with("dhcp-range=")).unwrap_or_default();
            let text = input::value(&path).unwrap_or_else(|_| new.clone());
            if !text.lines().any(|line| line == range) {
                return Err(Failure::refused(format!(
                    "--network-boot differs from {}",
                    path.display()
                ))
                .hint("edit that file, or delete it and repeat the command"));
            }
            units.push(("bessemer-dnsmasq".to_owned(), update(&path, &text, Kind::Public)?));
        }
        Ok(units)
    }

    fn print_summary(
        &self,
        host: &Host<'_>,
        has_started: bool,
        needs_restart: bool,
    ) -> Result<(), Failure> {
        let (etc, address) = (host.etc.display(), self.address);
        let dir = self
            .place
            .dir
            .as_ref()
            .map(|dir| format!(" --dir {}", dir.display()))
            .unwrap_or_default();
        let mut lines = vec![
            format!("Host {} of {} is set up in {etc}.", host.id, host.members.len()),
            match (has_started, needs_restart) {
                (true, _) => "Its services are running.".to_owned(),
                (false, true) => {
                    format!("The configuration has changed. Restart: bessemer serve{dir}")
                }
                (false, false) => format!("Start it: bessemer serve{dir}"),
            },
            format!(
                "Dashboard: https://{}, with the token in {etc}/dashboard-token",
                SocketAddr::new(address, 6389)
            ),
            "Enrol machines: bessemer node enroll BMC-ADDRESS --username USER --password-file FILE"
                .to_owned(),
            format!(
                "Add a host: copy {etc}/{0}, which holds the site's keys, and run `bessemer init --address ITS-IP --join {0}` there",
                secrets::FILE
            ),
        ];
        if self.join.is_some() {
            lines.push("When all hosts have joined, repeat `bessemer init` on the earlier ones, so that they list the later ones.".to_owned());
        }
        if host.ramdisk_dir.is_none()
            && !input::value(host.etc.join("conductor.toml"))
                .is_ok_and(|text| text.contains("\nramdisk_dir"))
        {
            eprintln!(
                "warning: no deploy ramdisk was found, so machines cannot be cleaned or deployed yet; build one, and repeat with --ramdisk-dir"
            );
        }
        print(&(lines.join("\n") + "\n"))
    }
}
