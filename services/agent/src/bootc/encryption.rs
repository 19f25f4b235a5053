//! Checks that `bootc_tpm2_luks` can work. bootc itself finds out only after it has wiped the disk.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use bessemer_proto::v1::ContainerBlob;

use super::layers::{self, Layer, normalized};
use crate::machine::Machine;
use crate::task::{Meter, TaskError};

const TPM: &str = "/dev/tpmrm0";

/// The directories of bootc's install configuration. A file replaces one of the same name in an earlier directory.
const DIRECTORIES: [&str; 3] =
    ["usr/lib/bootc/install", "usr/local/lib/bootc/install", "etc/bootc/install"];

/// The programs that bootc runs for encryption.
const PROGRAMS: [&str; 2] = ["cryptsetup", "systemd-cryptenroll"];

/// Before this version, `systemd-cryptenroll` binds the key to the present value of PCR 7. That is
/// the value of the ramdisk's boot chain, and bootc leaves no passphrase.
const SYSTEMD_VERSION_MIN: u32 = 258;

const CONFIGURATION_BYTES_MAX: u64 = 16 << 10;

/// Refuses a machine without a TPM, and a container that cannot or may not encrypt.
pub(super) async fn check(
    machine: &Machine,
    blobs: &[ContainerBlob],
    meter: &Arc<Meter>,
) -> Result<(), TaskError> {
    let refuse = |reason: String| TaskError::NoEncryption { reason };
    if !machine.is_simulated() && !Path::new(TPM).exists() {
        return Err(refuse(format!(
            "the machine has no TPM 2.0 ({TPM}); enable it in the firmware"
        )));
    }
    let Some((_, layers)) = blobs.split_first() else { return Ok(()) };
    meter.set_message("checking that the container supports tpm2-luks");
    let mut contents = Contents::default();
    for layer in layers {
        let add = move |layer: &mut Layer<'_>| contents.add_layer(layer).map(|()| contents);
        contents = layers::read(machine, layer, meter, add).await?;
    }
    contents.obstacle(std::env::consts::ARCH).map_or(Ok(()), |reason| Err(refuse(reason)))
}

/// The parts of a container's file system that decide whether it can encrypt.
#[derive(Debug, Default)]
struct Contents {
    /// By file name and index in [`DIRECTORIES`], which is the order in which bootc merges them.
    configurations: BTreeMap<(String, usize), String>,
    programs: BTreeSet<&'static str>,
    /// The highest version in the name of systemd's private library.
    systemd_version: Option<u32>,
    /// Files that look like configurations. In an ostree image the real ones are hard links to objects with other names.
    candidates: HashMap<String, String>,
}

impl Contents {
    fn add_layer(&mut self, layer: impl Read) -> io::Result<()> {
        for entry in tar::Archive::new(layer).entries()? {
            let mut entry = entry?;
            let path = normalized(&entry.path_bytes());
            let (directory, name) = path.rsplit_once('/').unwrap_or(("", &path));
            if directory.ends_with("bin") {
                self.programs.extend(PROGRAMS.into_iter().find(|program| *program == name));
            }
            let version = name.strip_prefix("libsystemd-shared-").and_then(|rest| {
                rest.split(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok()
            });
            self.systemd_version = self.systemd_version.max(version);
            let text = match entry.link_name_bytes() {
                Some(target) => self.candidates.get(&normalized(&target)).cloned(),
                None if entry.size() <= CONFIGURATION_BYTES_MAX => {
                    let mut text = String::new();
                    entry
                        .read_to_string(&mut text)
                        .ok()
                        .map(|_| text)
                        .filter(|text| install_table(text).is_some())
                }
                None => None,
            };
            self.candidates.extend(text.clone().map(|text| (path.clone(), text)));
            if let Some(index) = DIRECTORIES.iter().position(|known| *known == directory) {
                self.add_configuration(index, name, text);
            }
        }
        Ok(())
    }

    fn add_configuration(&mut self, directory: usize, name: &str, text: Option<String>) {
        if name == ".wh..wh..opq" {
            self.configurations.retain(|(_, index), _| *index != directory);
        } else if let Some(removed) = name.strip_prefix(".wh.") {
            self.configurations.remove(&(removed.to_owned(), directory));
        } else if name.ends_with(".toml") && !name.starts_with('.') {
            self.configurations.insert((name.to_owned(), directory), text.unwrap_or_default());
        }
    }

    /// The reason why bootc would refuse to encrypt on this architecture, if there is one.
    fn obstacle(&self, architecture: &str) -> Option<String> {
        let lists = |list: &toml::Value, name: &str| {
            list.as_array().is_some_and(|all| all.iter().any(|it| it.as_str() == Some(name)))
        };
        let by_name: BTreeMap<_, _> =
            self.configurations.iter().map(|((name, _), text)| (name, text)).collect();
        let mut is_allowed = None;
        for table in by_name.into_values().filter_map(|text| install_table(text)) {
            if table.get("match-architectures").is_none_or(|list| lists(list, architecture)) {
                // A configuration without `block` allows only unencrypted disks.
                is_allowed = table
                    .get("block")
                    .map(|list| lists(list, "tpm2-luks"))
                    .or(is_allowed)
                    .or(Some(false));
            }
        }
        if is_allowed == Some(false) {
            let reason = "the container does not enable it; add \"tpm2-luks\" to `block` in its /usr/lib/bootc/install/*.toml";
            return Some(reason.to_owned());
        }
        if let Some(missing) = PROGRAMS.into_iter().find(|it| !self.programs.contains(it)) {
            return Some(format!("the container has no program {missing}"));
        }
        let version = self.systemd_version.filter(|version| *version < SYSTEMD_VERSION_MIN)?;
        Some(format!(
            "the container's systemd {version} would bind the only key to the deploy ramdisk's boot \
             chain (PCR 7), so the installed system could not open its disk; use a container with \
             systemd {SYSTEMD_VERSION_MIN} or later"
        ))
    }
}

fn install_table(text: &str) -> Option<toml::Value> {
    if !text.contains("install") {
        return None;
    }
    text.parse::<toml::Table>().ok()?.remove("install").filter(toml::Value::is_table)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENABLES: &str = "[install]\nblock = [\"direct\", \"tpm2-luks\"]\n";
    const SILENT: &str = "[install.filesystem.root]\ntype = \"xfs\"\n";
    const TOOLS: &[(&str, &str)] =
        &[("usr/sbin/cryptsetup", ""), ("./usr/bin/systemd-cryptenroll", "")];

    /// A content that begins with `=>` makes a hard link.
    fn obstacle(layers: &[&[(&str, &str)]]) -> Option<String> {
        let mut contents = Contents::default();
        for files in layers {
            let mut layer = tar::Builder::new(Vec::new());
            for (path, content) in *files {
                let mut header = tar::Header::new_gnu();
                if let Some(target) = content.strip_prefix("=>") {
                    header.set_entry_type(tar::EntryType::Link);
                    header.set_size(0);
                    layer.append_link(&mut header, path, target).unwrap();
                } else {
                    header.set_size(content.len() as u64);
                    layer.append_data(&mut header, path, content.as_bytes()).unwrap();
                }
            }
            contents.add_layer(layer.into_inner().unwrap().as_slice()).unwrap();
        }
        contents.obstacle("x86_64")
    }

    #[test]
    fn encryption_follows_the_merged_configuration() {
        let (first, second) = ("usr/lib/bootc/install/00.toml", "etc/bootc/install/50.toml");
        let other_architecture = format!("{ENABLES}match-architectures = [\"aarch64\"]\n");
        type Files<'a> = &'a [(&'a str, &'a str)];
        let cases: [(Files<'_>, Files<'_>, bool); 8] = [
            (&[], &[], true),
            (&[(first, SILENT)], &[], false),
            (&[(first, SILENT)], &[(second, ENABLES)], true),
            (&[(first, ENABLES)], &[(second, SILENT)], true),
            (&[(first, ENABLES)], &[("etc/bootc/install/00.toml", SILENT)], false),
            (
                &[(first, SILENT), (second, ENABLES)],
                &[("etc/bootc/install/.wh.50.toml", "")],
                false,
            ),
            (&[(first, SILENT)], &[(second, &other_architecture)], false),
            (
                &[
                    ("sysroot/ostree/repo/objects/ab/cd.file", SILENT),
                    (first, "=>sysroot/ostree/repo/objects/ab/cd.file"),
                ],
                &[],
                false,
            ),
        ];
        for (lower, upper, is_allowed) in cases {
            assert_eq!(
                obstacle(&[TOOLS, lower, upper]).is_none(),
                is_allowed,
                "{lower:?} {upper:?}"
            );
        }
    }

    #[test]
    fn encryption_needs_a_systemd_that_binds_no_pcr() {
        let el9 = &[("usr/lib64/systemd/libsystemd-shared-252.so", "")];
        let fedora = &[("usr/lib64/systemd/libsystemd-shared-258.2-1.fc43.so", "")];
        assert!(obstacle(&[TOOLS, el9]).unwrap().contains("systemd 252"));
        assert_eq!(obstacle(&[TOOLS, fedora]), None);
        assert_eq!(obstacle(&[TOOLS, el9, fedora]), None);
    }

    #[test]
    fn encryption_needs_its_programs() {
        assert!(obstacle(&[&TOOLS[..1]]).unwrap().contains("systemd-cryptenroll"));
    }
}
