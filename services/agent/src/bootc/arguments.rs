//! The command lines with which podman runs bootc.

use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use bessemer_proto::v1::BootcInstallTask;
use serde_json::Value;

use super::scratch::STORAGE;
use crate::disk::OpenDisk;
use crate::task::TaskError;

/// For a container that names none, such as Fedora's. Every bootc image can create it.
const DEFAULT_FILESYSTEM: &str = "ext4";

/// Left free on a simulated machine's disk for the EFI system partition and a config drive, and with encryption for `/boot`.
const LEFT_FREE_MIB: u64 = 768;
const BOOT_MIB: u64 = 512;

/// The path of the authorized keys in the container.
const KEYS_INSIDE: &str = "/run/bessemer-authorized-keys";

/// The device on which bootc installs.
#[derive(Debug)]
pub(super) enum Target {
    /// A loop device for the disk without its scratch space. The root partition fills it.
    Loop(PathBuf),
    /// The whole disk of a simulated machine, whose podman uses the host's storage.
    Simulated { path: PathBuf, root_mib: u64, is_file: bool },
}

impl Target {
    pub(super) fn simulated(path: &Path, task: &BootcInstallTask) -> Result<Self, TaskError> {
        let is_encrypted = task.options.as_ref().is_some_and(|options| options.tpm2_luks);
        let reserved_mib = LEFT_FREE_MIB + if is_encrypted { BOOT_MIB } else { 0 };
        let disk_mib = OpenDisk::open(path)?.size_bytes() >> 20;
        if disk_mib <= reserved_mib {
            return Err(TaskError::DiskTooSmall {
                disk: path.display().to_string(),
                disk_mib,
                needed_mib: reserved_mib,
            });
        }
        let is_file =
            !std::fs::metadata(path).is_ok_and(|metadata| metadata.file_type().is_block_device());
        Ok(Self::Simulated { path: path.to_owned(), root_mib: disk_mib - reserved_mib, is_file })
    }
}

/// Prints the container's install configuration as JSON. It needs no privileges.
pub(super) fn print_configuration(image: &str) -> Vec<String> {
    let words = [
        "run",
        "--rm",
        "--pull=never",
        "--network=none",
        image,
        "bootc",
        "install",
        "print-configuration",
    ];
    words.map(str::to_owned).into()
}

/// One call of `bootc install to-disk`.
pub(super) struct Install<'a> {
    pub(super) task: &'a BootcInstallTask,
    /// The container's name in podman's storage.
    pub(super) image: &'a str,
    /// The output of [`print_configuration`].
    pub(super) configuration: &'a str,
    pub(super) target: &'a Target,
    /// The file with the authorized keys.
    pub(super) keys: &'a Path,
}

impl Install<'_> {
    /// podman's arguments, for a container called `name`.
    pub(super) fn arguments(&self, name: &str) -> Vec<String> {
        let options = self.task.options.clone().unwrap_or_default();
        let (Target::Loop(path) | Target::Simulated { path, .. }) = self.target;
        let device = path.display().to_string();
        let podman = [
            "run",
            "--rm",
            "--pull=never",
            "--privileged",
            "--pid=host",
            // Before bootc 1.15.1, opening a LUKS volume hangs without it.
            "--ipc=host",
            "--network=host",
            "--name",
            name,
        ];
        let mut podman: Vec<_> = podman.map(str::to_owned).into();
        podman.extend(
            ["--security-opt=label=type:unconfined_t", "--volume=/dev:/dev"].map(str::to_owned),
        );
        // bootc copies its own image out of podman's storage.
        podman.push(format!("--volume={STORAGE}:{STORAGE}"));

        let mut bootc: Vec<_> = ["bootc", "install", "to-disk", "--wipe", "--skip-fetch-check"]
            .map(str::to_owned)
            .into();
        bootc.push(format!("--target-imgref={}", self.upgrade_reference()));
        match self.target {
            // bootc cannot make a boot entry for a loop device; the agent makes it afterwards.
            Target::Loop(_) => bootc.push("--generic-image".to_owned()),
            Target::Simulated { root_mib, is_file, .. } => {
                bootc.push(format!("--root-size={root_mib}M"));
                if *is_file {
                    podman.push(format!("--volume={device}:{device}"));
                    bootc.push("--via-loopback".to_owned());
                }
            }
        }
        if !options.filesystem.is_empty() {
            bootc.push(format!("--filesystem={}", options.filesystem));
        } else if !self.names_filesystem() {
            bootc.push(format!("--filesystem={DEFAULT_FILESYSTEM}"));
        }
        if options.tpm2_luks {
            bootc.push("--block-setup=tpm2-luks".to_owned());
        }
        if !options.authorized_keys.is_empty() {
            podman.push(format!("--volume={}:{KEYS_INSIDE}:ro", self.keys.display()));
            bootc.push(format!("--root-ssh-authorized-keys={KEYS_INSIDE}"));
        }
        [podman, vec![self.image.to_owned()], bootc, vec![device]].concat()
    }

    /// The reference that `bootc upgrade` follows: the tag, or the digest if the deployment names only that.
    fn upgrade_reference(&self) -> &str {
        match (self.task.upgrade_reference.as_str(), &self.task.container) {
            ("", Some(container)) => &container.reference,
            (reference, _) => reference,
        }
    }

    fn names_filesystem(&self) -> bool {
        let configuration: Value = serde_json::from_str(self.configuration).unwrap_or_default();
        configuration["root-fs-type"].is_string()
            || configuration["filesystem"]["root"]["type"].is_string()
    }
}

#[cfg(test)]
mod tests {
    use bessemer_proto::v1::{BootcOptions, PinnedContainer};

    use super::*;

    fn command(options: BootcOptions, upgrade_reference: &str, configuration: &str) -> String {
        let task = BootcInstallTask {
            container: Some(PinnedContainer {
                reference: "host/os@sha256:00".into(),
                insecure: false,
            }),
            options: Some(options),
            upgrade_reference: upgrade_reference.into(),
            ..BootcInstallTask::default()
        };
        let target = Target::Loop("/dev/loop1".into());
        Install {
            task: &task,
            image: "image",
            configuration,
            target: &target,
            keys: Path::new("/keys"),
        }
        .arguments("name")
        .join(" ")
    }

    #[test]
    fn install_passes_every_option_and_the_device_last() {
        let options = BootcOptions {
            authorized_keys: "ssh-ed25519 A".into(),
            tpm2_luks: true,
            filesystem: "xfs".into(),
        };
        let expected = "--volume=/keys:/run/bessemer-authorized-keys:ro image bootc install to-disk --wipe --skip-fetch-check \
            --target-imgref=host/os:9 --generic-image --filesystem=xfs --block-setup=tpm2-luks \
            --root-ssh-authorized-keys=/run/bessemer-authorized-keys /dev/loop1";
        let command = command(options, "host/os:9", r#"{"root-fs-type":"btrfs"}"#);
        assert!(command.ends_with(expected), "{command}");
        let required = [
            "--privileged",
            "--pid=host",
            "--ipc=host",
            "--security-opt=label=type:unconfined_t",
            "--volume=/dev:/dev",
            "--volume=/var/lib/containers:/var/lib/containers",
        ];
        for option in required {
            assert!(command.split(' ').take_while(|it| *it != "image").any(|it| it == option));
        }
    }

    #[test]
    fn install_follows_the_digest_when_there_is_no_tag() {
        assert!(
            command(BootcOptions::default(), "", "").contains("--target-imgref=host/os@sha256:00 ")
        );
    }

    #[test]
    fn default_filesystem_applies_only_to_containers_without_one() {
        for (configuration, expects_default) in [
            (r#"{"filesystem":null,"root-fs-type":null}"#, true),
            (r#"{"filesystem":{"root":{"type":null}}}"#, true),
            (r#"{"root-fs-type":"xfs"}"#, false),
            (r#"{"filesystem":{"root":{"type":"xfs"}}}"#, false),
        ] {
            let command = command(BootcOptions::default(), "", configuration);
            assert_eq!(command.contains("--filesystem=ext4"), expects_default, "{configuration}");
        }
    }
}
