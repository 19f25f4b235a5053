//! The installer's disk. The node's conductor records it in a comment before the template, so that
//! every conductor renders the same kickstart.

use bessemer_domain::Invalid;
use bessemer_domain::deployment::{Deployment, kickstart_disk};
use bessemer_domain::disk::queries::InstallerDisk;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::reports::without_comments;
use super::source;

const OPENING: &str = "{# disk: ";
const CLOSING: &str = " #}";
const REPLACEMENT: &str = include_str!("replacement.sh");

/// The paths of an [`InstallerDisk`]. The names are stored.
#[derive(Debug, Serialize, Deserialize)]
struct Recorded {
    path: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    bay: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    others: Vec<String>,
}

/// The comment has no line break, so errors keep their line numbers.
pub(crate) fn with_disk(template: &str, InstallerDisk { path, bay, .. }: InstallerDisk) -> String {
    let Some(path) = path else { return template.to_owned() };
    let (bay, others) = bay.map(|it| (it.path, it.others)).unzip();
    let recorded = Recorded { path, bay, others: others.unwrap_or_default() };
    format!("{OPENING}{}{CLOSING}{template}", json!(recorded))
}

fn recorded(template: &str) -> Option<Recorded> {
    let comment = source::without_source(template).strip_prefix(OPENING)?.split_once(CLOSING)?.0;
    serde_json::from_str(comment).ok()
}

/// Turns the template's own `ignoredisk` commands into comments, because Anaconda refuses a
/// kickstart that both includes and excludes disks.
pub(super) fn without_own_choice(text: &str) -> String {
    let is_choice = |line: &str| line.trim_start().starts_with("ignoredisk ");
    text.split_inclusive('\n').flat_map(|it| [if is_choice(it) { "# " } else { "" }, it]).collect()
}

/// The command that names the disk, and the script that looks for its replacement.
///
/// # Errors
/// If a conductor up to version 0.3.0 has recorded the template, for hints that name no disk.
pub(super) fn commands(deployment: &Deployment, template: &str) -> Result<String, Invalid> {
    let only_use = |path: &str| format!("ignoredisk --only-use={path}\n");
    Ok(match recorded(template) {
        Some(Recorded { path, bay: Some(bay), others }) => {
            let script = without_comments(REPLACEMENT)
                .replace("@DISK@", &path)
                .replace("@BAY@", &bay)
                .replace("@OTHERS@", &others.join(" "));
            format!("{}\n%pre\n{script}%end\n", only_use(&path))
        }
        Some(Recorded { path, .. }) => only_use(&path),
        None => kickstart_disk(&deployment.spec.root_device)?
            .as_deref()
            .map_or_else(String::new, only_use),
    })
}
