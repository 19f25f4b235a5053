//! The configuration files that `init` writes.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use bessemer_domain::site::{self, ports};
use toml::Value;

use crate::files::{HostDirs, Membership, Service, url};

/// Ends the lines that list the site's hosts.
pub(super) const UPDATED: &str = "# updated by `bessemer init`";

const HEADER: &str = "# Written by `bessemer init`, which keeps your changes.";

struct Host<'a> {
    own: &'a Membership,
    dirs: &'a HostDirs,
    ramdisk_dir: Option<&'a Path>,
}

fn quoted(path: impl AsRef<Path>) -> Value {
    path.as_ref().to_string_lossy().as_ref().into()
}

impl Host<'_> {
    fn at(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.own.address, port)
    }

    fn urls(&self, key: &str, port: u16, with_own: bool) -> String {
        let hosts = if with_own { self.own.all() } else { self.own.others.clone() };
        let urls: Vec<_> = hosts.into_values().map(|host| url(host, port)).collect();
        format!("{key} = {} {UPDATED}", Value::from(urls))
    }

    fn file(&self, lines: &[String], stem: &str, metrics_port: u16) -> String {
        let binding =
            self.own.cluster_id.map(|id| format!("cluster_id = \"{id}\"\n")).unwrap_or_default();
        let top = format!("{HEADER}\n{binding}metrics_listen = \"{}\"", self.at(metrics_port));
        let file = |name: &str| quoted(self.dirs.file(name));
        format!(
            "{top}\n{}\n\n[tls]\ncertificate_file = {}\nkey_file = {}\nca_file = {}\n",
            lines.join("\n"),
            file(&format!("{stem}.pem")),
            file(&format!("{stem}-key.pem")),
            file("ca.pem")
        )
    }

    fn api(&self) -> String {
        let members: Vec<_> = self
            .own
            .all()
            .iter()
            .map(|(id, host)| {
                format!("{{ id = {id}, address = \"{}\" }}", SocketAddr::new(*host, ports::MEMBER))
            })
            .collect();
        let lines = [
            format!("member_id = {}", self.own.id),
            format!("data_dir = {}", quoted(self.dirs.var().join("api"))),
            format!("listen = \"{}\"", self.at(ports::MEMBER)),
            format!("rest_listen = \"{}\"", self.at(6380)),
            format!("dashboard_listen = \"{}\"", self.at(6389)),
            format!("secret_keys_file = {}", quoted(self.dirs.file("secret-keys"))),
            format!("token_file = {}", quoted(self.dirs.file("tokens"))),
            format!("members = [{}] {UPDATED}", members.join(", ")),
            self.urls("image_caches", ports::IMAGE_CACHE, true),
        ];
        self.file(&lines, "member", API_METRICS)
    }

    fn conductor(&self) -> String {
        let lines = [
            format!("id = \"{}\"", site::Host::name(self.own.id)),
            format!("listen = \"{}\"", self.at(6386)),
            format!("secret_keys_file = {}", quoted(self.dirs.file("secret-keys"))),
            self.urls("api_urls", ports::MEMBER, true),
            self.urls("image_caches", ports::IMAGE_CACHE, true),
            "\n# Keeps the agent running between inspection, cleaning and deployment.\n[fast_track]\nenabled = true".to_owned(),
            format!("\n[signed_urls]\nkey_file = {}", quoted(self.dirs.file("url-key"))),
            format!(
                "\n# For BMCs and firmware, which do not know the site's authority.\n[http]\nlisten = \"{}\"\ninsecure = true",
                self.at(6387)
            ),
            self.ramdisk_dir.map_or_else(
                || format!("{NO_RAMDISK}\"/srv/ramdisk\""),
                |dir| format!("ramdisk_dir = {}", quoted(dir)),
            ),
            format!("\n[http.https]\nlisten = \"{}\"", self.at(6388)),
        ];
        self.file(&lines, "conductor", CONDUCTOR_METRICS)
    }

    fn image_cache(&self) -> String {
        let lines = [
            format!("data_dir = {}", quoted(self.dirs.var().join("image-cache"))),
            format!("grpc_listen = \"{}\"", self.at(ports::IMAGE_CACHE)),
            format!("http_listen = \"{}\"", self.at(6391)),
            format!("url_key_files = [{}]", quoted(self.dirs.file("url-key"))),
            self.urls("peers", ports::IMAGE_CACHE, false),
        ];
        self.file(&lines, "image-cache", CACHE_METRICS)
    }
}

/// The file of a new host.
pub fn render(
    service: Service,
    own: &Membership,
    dirs: &HostDirs,
    ramdisk_dir: Option<&Path>,
) -> String {
    let host = Host { own, dirs, ramdisk_dir };
    match service {
        Service::ImageCache => host.image_cache(),
        Service::Member => host.api(),
        Service::Conductor => host.conductor(),
    }
}

pub(super) const NO_RAMDISK: &str = "# ramdisk_dir = ";

/// The ports of metrics and health checks.
const API_METRICS: u16 = 9385;
const CONDUCTOR_METRICS: u16 = 9386;
const CACHE_METRICS: u16 = 9390;

/// The targets of all hosts, for Prometheus's `file_sd_configs`.
pub(super) fn prometheus_targets(hosts: &[IpAddr]) -> serde_json::Value {
    let job = |(service, port)| {
        let targets: Vec<_> = hosts.iter().map(|host| SocketAddr::new(*host, port)).collect();
        serde_json::json!({ "labels": { "job": format!("bessemer-{service}") }, "targets": targets })
    };
    [("api", API_METRICS), ("conductor", CONDUCTOR_METRICS), ("image-cache", CACHE_METRICS)]
        .into_iter()
        .map(job)
        .collect()
}
