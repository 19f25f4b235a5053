//! ATA secure erase, by hdparm (ACS-3, Security feature set).
//!
//! The drive needs a password for it, and stays locked if it loses power meanwhile. The password is the empty one, which
//! ironic-python-agent uses too, so the next cleaning by either can unlock it.

use std::io;
use std::path::Path;
use std::process::Command;

use crate::program::{output_of, run_checked};

/// hdparm's word for the empty password.
const PASSWORD: &str = "NULL";

/// The lines of the `Security` section of `hdparm -I`, with single spaces.
struct Security(Vec<String>);

impl Security {
    fn read(hdparm: &Path, device: &Path) -> io::Result<Self> {
        let output = output_of(Command::new(hdparm).arg("-I").arg(device), 1 << 20)?;
        let output = String::from_utf8_lossy(&output);
        let section = output
            .lines()
            .skip_while(|line| !line.starts_with("Security:"))
            .skip(1)
            .take_while(|line| line.starts_with('\t'));
        Ok(Self(
            section.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect(),
        ))
    }

    fn is(&self, state: &str) -> bool {
        self.0.iter().any(|line| line == state)
    }
}

fn send(hdparm: &Path, device: &Path, option: &str) -> io::Result<()> {
    run_checked(Command::new(hdparm).args(["--user-master", "u", option, PASSWORD]).arg(device))
}

/// Removes the password that an interrupted erasure has left.
pub(super) fn unlock(hdparm: &Path, device: &Path) -> io::Result<()> {
    let security = Security::read(hdparm, device)?;
    if security.is("locked") {
        send(hdparm, device, "--security-unlock")?;
    }
    if security.is("enabled") { send(hdparm, device, "--security-disable") } else { Ok(()) }
}

/// Runs a secure erase and returns the method used.
pub(super) fn erase(hdparm: &Path, device: &Path) -> io::Result<&'static str> {
    let security = Security::read(hdparm, device)?;
    if !security.is("supported") || security.is("frozen") || security.is("enabled") {
        return Err(io::Error::new(
            io::ErrorKind::Unsupported,
            "the drive lacks secure erase, has a password, or was frozen by the firmware",
        ));
    }
    let (option, method) = if security.is("supported: enhanced erase") {
        ("--security-erase-enhanced", "ata secure erase: enhanced")
    } else {
        ("--security-erase", "ata secure erase")
    };
    let erased =
        send(hdparm, device, "--security-set-pass").and_then(|()| send(hdparm, device, option));
    // A successful erasure removes the password.
    unlock(hdparm, device)?;
    erased.map(|()| method)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    /// Keeps the drive's state in files beside the device, and logs the requests to the device itself.
    const HDPARM: &str = r#"#!/bin/sh
for device; do :; done
state() { if [ -e "$device.$1" ]; then printf '\t\t%s\n' "$1"; else printf '\tnot\t%s\n' "$1"; fi; }
case $1$3 in
    -I) printf 'Commands/features:\n\t\tenabled\nSecurity: \n\t\tsupported\n'; state enabled; state locked; state frozen
        printf '\t\tsupported: enhanced erase\nChecksum: correct\n'; exit ;;
    *set-pass) touch "$device.enabled" ;;
    *unlock) rm "$device.locked" ;;
    *disable) rm "$device.enabled" ;;
    *erase*) [ -e "$device.fails" ] && exit 5; rm "$device.enabled" ;;
esac
printf '%s ' "${3#--security-}" >>"$device"
"#;

    #[test]
    fn erase_leaves_no_password() {
        let directory = tempfile::tempdir().unwrap();
        let hdparm = directory.path().join("hdparm");
        std::fs::write(&hdparm, HDPARM).unwrap();
        std::fs::set_permissions(&hdparm, std::fs::Permissions::from_mode(0o755)).unwrap();
        let cases: [(&[&str], _, _); 4] = [
            (&[], true, "set-pass erase-enhanced "),
            (&["frozen"], false, ""),
            (&["fails"], false, "set-pass disable "),
            (&["enabled", "locked"], true, "unlock disable set-pass erase-enhanced "),
        ];
        for (number, (states, succeeds, requests)) in cases.into_iter().enumerate() {
            let device = directory.path().join(format!("sd{number}"));
            for file in
                states.iter().map(|state| device.with_extension(state)).chain([device.clone()])
            {
                std::fs::write(file, "").unwrap();
            }
            unlock(&hdparm, &device).unwrap();
            assert_eq!(erase(&hdparm, &device).is_ok(), succeeds, "{states:?}");
            assert_eq!(std::fs::read_to_string(&device).unwrap(), requests);
            assert!(!device.with_extension("enabled").exists());
        }
    }
}
