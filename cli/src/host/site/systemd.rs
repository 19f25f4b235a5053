//! The package's systemd units.

use std::path::Path;
use std::process::Command;

use super::place::Place;
use crate::failure::Failure;

pub(super) const MANAGER: &str = "bessemer-host";
pub(super) const SERVICES: [&str; 3] =
    ["bessemer-image-cache", "bessemer-api", "bessemer-conductor"];

/// Whether the units exist, and use these directories.
pub(super) fn runs(place: &Place) -> bool {
    place.dir.is_none()
        && Path::new("/run/systemd/system").is_dir()
        && systemctl(&["cat", MANAGER]).is_ok()
}

pub(super) fn systemctl(arguments: &[&str]) -> Result<String, Failure> {
    run("systemctl", arguments)
}

/// Runs a program, and returns its output.
pub(super) fn run(program: &str, arguments: &[&str]) -> Result<String, Failure> {
    let failed =
        |reason: &str| Failure::failed(format!("{program} {}: {reason}", arguments.join(" ")));
    let output =
        Command::new(program).args(arguments).output().map_err(|it| failed(&it.to_string()))?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
