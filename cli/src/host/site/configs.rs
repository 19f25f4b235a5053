//! The configuration files of one host. Pure.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::str::FromStr;

use toml::Value;

/// Ends the lines that list the site's hosts.
const UPDATED: &str = "# updated by `bessemer init`";

pub(super) const HEADER: &str = "# Written by `bessemer init`, which keeps your changes.";

pub(super) struct Host<'a> {
    pub(super) id: u64,
    pub(super) address: IpAddr,
    /// All hosts by member id, with this one.
    pub(super) members: &'a BTreeMap<u64, IpAddr>,
    pub(super) etc: &'a Path,
    pub(super) var: &'a Path,
    pub(super) ramdisk_dir: Option<&'a Path>,
}

fn quoted(path: impl AsRef<Path>) -> Value {
    path.as_ref().to_string_lossy().as_ref().into()
}

impl Host<'_> {
    /// Its name in certificates, and its conductor's id.
    pub(super) fn name(&self) -> String {
        format!("host-{}", self.id)
    }

    fn at(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.address, port)
    }

    fn urls(&self, key: &str, port: u16, with_own: bool) -> String {
        let hosts = self.members.values().filter(|host| with_own || **host != self.address);
        let urls: Vec<_> =
            hosts.map(|host| format!("https://{}", SocketAddr::new(*host, port))).collect();
        format!("{key} = {} {UPDATED}", Value::from(urls))
    }

    fn file(&self, lines: &[String], stem: &str) -> String {
        let file = |name: &str| quoted(self.etc.join(name));
        format!(
            "{HEADER}\n{}\n\n[tls]\ncertificate_file = {}\nkey_file = {}\nca_file = {}\n",
            lines.join("\n"),
            file(&format!("{stem}.pem")),
            file(&format!("{stem}-key.pem")),
            file("ca.pem")
        )
    }

    pub(super) fn api(&self) -> String {
        let members: Vec<_> = self
            .members
            .iter()
            .map(|(id, host)| {
                format!("{{ id = {id}, address = \"{}\" }}", super::api_address(*host))
            })
            .collect();
        let lines = [
            format!("member_id = {}", self.id),
            format!("data_dir = {}", quoted(self.var.join("api"))),
            format!("listen = \"{}\"", self.at(super::API_PORT)),
            format!("rest_listen = \"{}\"", self.at(6380)),
            format!("dashboard_listen = \"{}\"", self.at(6389)),
            format!("secret_keys_file = {}", quoted(self.etc.join("secret-keys"))),
            format!("token_file = {}", quoted(self.etc.join("tokens"))),
            format!("members = [{}] {UPDATED}", members.join(", ")),
            self.urls("image_caches", 6390, true),
        ];
        self.file(&lines, "member")
    }

    pub(super) fn conductor(&self) -> String {
        let lines = [
            format!("id = \"{}\"", self.name()),
            format!("listen = \"{}\"", self.at(6386)),
            format!("secret_keys_file = {}", quoted(self.etc.join("secret-keys"))),
            self.urls("api_urls", super::API_PORT, true),
            self.urls("image_caches", 6390, true),
            "\n# Keeps the agent running between inspection, cleaning and deployment.\n[fast_track]\nenabled = true".to_owned(),
            format!("\n[signed_urls]\nkey_file = {}", quoted(self.etc.join("url-key"))),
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
        self.file(&lines, "conductor")
    }

    pub(super) fn image_cache(&self) -> String {
        let lines = [
            format!("data_dir = {}", quoted(self.var.join("image-cache"))),
            format!("grpc_listen = \"{}\"", self.at(6390)),
            format!("http_listen = \"{}\"", self.at(6391)),
            format!("url_key_files = [{}]", quoted(self.etc.join("url-key"))),
            self.urls("peers", 6390, false),
        ];
        self.file(&lines, "image-cache")
    }

    pub(super) fn dnsmasq(&self, network: NetworkBoot) -> String {
        let address = self.address;
        let script = format!("http://{}/v1/boot.ipxe", self.at(6387));
        let boot = match network {
            NetworkBoot::Range(first, last) => format!(
                "dhcp-range={first},{last},12h\n\
                 # No default route. Add the router's address after a comma, if the network has one.\n\
                 dhcp-option=option:router\n\
                 dhcp-match=set:bios,option:client-arch,0\n\
                 dhcp-match=set:efi,option:client-arch,7\n\
                 dhcp-match=set:efi,option:client-arch,9\n\
                 dhcp-boot=tag:!ipxe,tag:bios,undionly.kpxe\n\
                 dhcp-boot=tag:!ipxe,tag:efi,snponly.efi\n\
                 dhcp-boot=tag:ipxe,{script}\n"
            ),
            NetworkBoot::Proxy => {
                let services = [
                    ("x86PC", "undionly.kpxe"),
                    ("X86-64_EFI", "snponly.efi"),
                    ("BC_EFI", "snponly.efi"),
                ];
                let services = services.map(|(kind, file)| format!("pxe-service=tag:!ipxe,{kind},\"Bessemer\",{file}\npxe-service=tag:ipxe,{kind},\"Bessemer\",{script}\n"));
                format!("dhcp-range={address},proxy\n{}", services.concat())
            }
        };
        let leases = self.var.join("dnsmasq/leases");
        format!(
            "{HEADER}\nport=0\nlisten-address={address}\nbind-interfaces\ndhcp-leasefile={}\nenable-tftp\ntftp-root={IPXE_DIR}\ndhcp-userclass=set:ipxe,iPXE\n{boot}",
            leases.display()
        )
    }
}

const NO_RAMDISK: &str = "# ramdisk_dir = ";

/// Where Debian's package `ipxe` has its files.
pub(super) const IPXE_DIR: &str = "/usr/lib/ipxe";

/// The existing text with the marked lines of the new one. With `sets_ramdisk`, also with its `ramdisk_dir`.
pub(super) fn merged(existing: &str, new: &str, sets_ramdisk: bool) -> String {
    let key = |line: &'_ str| {
        line.trim_start_matches("# ").split_once(" = ").map(|(key, _)| key.to_owned())
    };
    let is_ours = |line: &str| {
        line.ends_with(UPDATED)
            || line.starts_with(NO_RAMDISK)
            || (sets_ramdisk && line.starts_with("ramdisk_dir = "))
    };
    let line = |old: &str| {
        format!(
            "{}\n",
            new.lines().find(|line| is_ours(old) && key(line) == key(old)).unwrap_or(old)
        )
    };
    existing.lines().map(line).collect()
}

/// How machines get their addresses when they boot from the network.
#[derive(Debug, Clone, Copy)]
pub(super) enum NetworkBoot {
    Range(Ipv4Addr, Ipv4Addr),
    Proxy,
}

impl FromStr for NetworkBoot {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let range = || {
            text.split_once([',', '-'])
                .and_then(|(first, last)| first.parse::<Ipv4Addr>().ok().zip(last.parse().ok()))
                .filter(|(first, last)| first <= last)
        };
        if text == "proxy" {
            return Ok(Self::Proxy);
        }
        range().map(|(first, last)| Self::Range(first, last)).ok_or_else(|| {
            "is neither `proxy` nor a range such as 10.0.7.100,10.0.7.250".to_owned()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeat_updates_the_hosts_and_keeps_other_changes() {
        let [one, two]: [IpAddr; 2] = ["10.0.0.1", "fd00::2"].map(|it| it.parse().unwrap());
        let text = |members: &BTreeMap<_, _>, ramdisk_dir| {
            Host {
                id: 1,
                address: one,
                members,
                etc: Path::new("/e"),
                var: Path::new("/v"),
                ramdisk_dir,
            }
            .conductor()
        };
        let edit = |text: String| text.replace(":6388", ":443") + "[concurrency]\ndeploys = 5\n";
        let (before, after) = (
            text(&[(1, one)].into(), None),
            text(&[(1, one), (2, two)].into(), Some(Path::new("/r"))),
        );
        assert!(after.contains("https://[fd00::2]:6385"), "{after}");
        assert_eq!(merged(&edit(before), &after, false), edit(after));
    }
}
