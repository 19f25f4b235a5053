//! The configuration files of one host. Pure.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use bessemer_domain::model::site::{self, ports};
use toml::Value;

use super::place::{Membership, Place, url};

/// Ends the lines that list the site's hosts.
const UPDATED: &str = "# updated by `bessemer init`";

pub(super) const HEADER: &str = "# Written by `bessemer init`, which keeps your changes.";

pub(super) struct Host<'a> {
    pub(super) own: &'a Membership,
    pub(super) place: &'a Place,
    pub(super) ramdisk_dir: Option<&'a Path>,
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
        let file = |name: &str| quoted(self.place.file(name));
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
            format!("data_dir = {}", quoted(self.place.var().join("api"))),
            format!("listen = \"{}\"", self.at(ports::MEMBER)),
            format!("rest_listen = \"{}\"", self.at(6380)),
            format!("dashboard_listen = \"{}\"", self.at(6389)),
            format!("secret_keys_file = {}", quoted(self.place.file("secret-keys"))),
            format!("token_file = {}", quoted(self.place.file("tokens"))),
            format!("members = [{}] {UPDATED}", members.join(", ")),
            self.urls("image_caches", ports::IMAGE_CACHE, true),
        ];
        self.file(&lines, "member", API_METRICS)
    }

    fn conductor(&self) -> String {
        let lines = [
            format!("id = \"{}\"", site::Host::name(self.own.id)),
            format!("listen = \"{}\"", self.at(6386)),
            format!("secret_keys_file = {}", quoted(self.place.file("secret-keys"))),
            self.urls("api_urls", ports::MEMBER, true),
            self.urls("image_caches", ports::IMAGE_CACHE, true),
            "\n# Keeps the agent running between inspection, cleaning and deployment.\n[fast_track]\nenabled = true".to_owned(),
            format!("\n[signed_urls]\nkey_file = {}", quoted(self.place.file("url-key"))),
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
            format!("data_dir = {}", quoted(self.place.var().join("image-cache"))),
            format!("grpc_listen = \"{}\"", self.at(ports::IMAGE_CACHE)),
            format!("http_listen = \"{}\"", self.at(6391)),
            format!("url_key_files = [{}]", quoted(self.place.file("url-key"))),
            self.urls("peers", ports::IMAGE_CACHE, false),
        ];
        self.file(&lines, "image-cache", CACHE_METRICS)
    }

    /// Each service's name and file, in the order in which they start.
    pub(super) fn files(&self) -> [(&'static str, String); 3] {
        [("image-cache", self.image_cache()), ("api", self.api()), ("conductor", self.conductor())]
    }
}

const NO_RAMDISK: &str = "# ramdisk_dir = ";

/// The ports of metrics and health checks.
const API_METRICS: u16 = 9385;
const CONDUCTOR_METRICS: u16 = 9386;
const CACHE_METRICS: u16 = 9390;

/// The lines of an existing file that are brought up to date.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Merge {
    /// Those by which the host finds its cluster.
    Membership,
    /// All marked lines, and keys that an older `init` did not write.
    Init { sets_ramdisk: bool },
}

fn key(line: &str) -> &str {
    line.trim_start_matches(['#', ' ']).split_once('=').map_or("", |(key, _)| key.trim())
}

/// The existing text, with some lines from the new one. A key that is commented out stays so.
pub(super) fn merged(existing: &str, new: &str, merge: Merge) -> String {
    let is_ours = |line: &str| {
        let is_marked = line.ends_with(UPDATED) && !line.starts_with('#');
        match merge {
            Merge::Membership => is_marked && ["members", "api_urls"].contains(&key(line)),
            Merge::Init { sets_ramdisk } => {
                is_marked
                    || line.starts_with(NO_RAMDISK)
                    || (sets_ramdisk && line.starts_with("ramdisk_dir = "))
            }
        }
    };
    let is_added = |line: &&str| {
        let is_wanted = key(line) == "cluster_id"
            || (key(line) == "metrics_listen" && merge != Merge::Membership);
        is_wanted && existing.lines().all(|old| key(old) != key(line))
    };
    let updated = |old| {
        new.lines()
            .find(|it| is_ours(old) && !key(old).is_empty() && key(it) == key(old))
            .unwrap_or(old)
    };
    let mut lines: Vec<_> = existing.lines().map(updated).collect();
    // Before any table.
    let top = usize::from(lines.first() == Some(&HEADER));
    lines.splice(top..top, new.lines().filter(is_added));
    lines.join("\n") + "\n"
}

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

#[cfg(test)]
mod tests {
    use super::*;

    const INIT: Merge = Merge::Init { sets_ramdisk: false };

    fn first() -> Membership {
        Membership::alone(1, "10.0.0.1".parse().unwrap())
    }

    fn text(own: &Membership, ramdisk_dir: Option<&Path>) -> String {
        Host { own, place: &Place { dir: None }, ramdisk_dir }.conductor()
    }

    #[test]
    fn a_repeat_updates_the_hosts_and_keeps_other_changes() {
        let others = [(2, "fd00::2".parse().unwrap())].into();
        let grown = Membership { others, cluster_id: Some(uuid::Uuid::max()), ..first() };
        let edit = |text: String| text.replace(":6388", ":443") + "[concurrency]\ndeploys = 5\n";
        let after = text(&grown, Some(Path::new("/r")));
        assert!(after.contains("https://[fd00::2]:6385"), "{after}");
        assert_eq!(merged(&edit(text(&first(), None)), &after, INIT), edit(after));
    }

    #[test]
    fn only_init_adds_metrics_and_not_where_they_are_commented_out() {
        let new = text(&first(), None);
        let released = new.replace("metrics_listen = \"10.0.0.1:9386\"\n", "");
        assert_ne!(released, new);
        assert_eq!(merged(&released, &new, Merge::Membership), released);
        assert_eq!(merged(&released, &new, INIT), new);
        let disabled = new.replace("metrics_listen", "#metrics_listen");
        assert_eq!(merged(&disabled, &new, INIT), disabled);
    }
}
