//! The package's systemd units.

use std::path::Path;
use std::process::Command;

use crate::Error;
use crate::files::HostDirs;

/// The user of the package's services.
pub const USER: &str = "bessemer";

pub const MANAGER: &str = "bessemer-host";
pub const SERVICES: [&str; 3] = ["bessemer-image-cache", "bessemer-api", "bessemer-conductor"];

/// Whether the units exist, and use these directories.
pub fn runs(dirs: &HostDirs) -> bool {
    dirs.dir.is_none()
        && Path::new("/run/systemd/system").is_dir()
        && systemctl(&["cat", MANAGER]).is_ok()
}

pub fn systemctl(arguments: &[&str]) -> Result<String, Error> {
    run("systemctl", arguments)
}

/// Runs a program, and returns its output.
pub fn run(program: &str, arguments: &[&str]) -> Result<String, Error> {
    let failed = |reason: &str| Error::Program {
        command: format!("{program} {}", arguments.join(" ")),
        reason: reason.to_owned(),
    };
    let output =
        Command::new(program).args(arguments).output().map_err(|it| failed(&it.to_string()))?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
