//! The live images that Anaconda can install. It finds out only after it has cleared the disks.

use crate::deployment::{DeploymentSpec, InstallSource};
use crate::model::{Problem, Reason};

/// Anaconda unpacks a source only if its whole URL ends so, and mounts any other.
const ARCHIVE_SUFFIXES: [&str; 7] = [".tar", ".tbz", ".tgz", ".txz", "tar.bz2", "tar.gz", "tar.xz"];

/// The content of a live image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A tar archive, or any compressed file.
    Archive,
    /// A file system image.
    FileSystem,
    /// A disk image, with a partition table or in a format such as qcow2.
    Disk,
    /// An empty file, or a web page.
    NoImage,
}

/// Checks a live image by its content or, if that is not known, by its name.
///
/// # Errors
/// If Anaconda would fail on it.
pub fn check(url: &str, content: Option<Kind>) -> Result<(), Problem> {
    let is_unpacked = ARCHIVE_SUFFIXES.iter().any(|suffix| url.ends_with(suffix));
    let reason = match content.or_else(|| kind_by_name(url)) {
        Some(Kind::Archive) if !is_unpacked => {
            "is an archive or is compressed, and Anaconda unpacks only a URL that ends in .tar, \
             .tar.gz, .tar.xz, .tar.bz2, .tgz, .txz or .tbz; use such a URL, without a query, and \
             not zstd"
        }
        Some(Kind::FileSystem) if is_unpacked => {
            "is a file system image, which Anaconda would take for an archive; rename it to .img"
        }
        Some(Kind::Disk) => "is a disk image; deploy it with the deploy interface `direct`",
        Some(Kind::NoImage) => "is empty or is a web page, such as a login form; check its URL",
        _ => return Ok(()),
    };
    Err(Problem::new(Reason::LiveImageUnusable, format!("the live image {reason}")))
}

/// Checks the name of a request's live image. A template of its own may use the URL otherwise.
///
/// # Errors
/// If Anaconda would fail on it.
pub fn check_request(spec: &DeploymentSpec) -> Result<(), Problem> {
    match spec.installation.as_ref().filter(|it| it.ks_template.is_none()).map(|it| &it.source) {
        Some(InstallSource::LiveImage { url, .. }) => check(url, None),
        _ => Ok(()),
    }
}

fn kind_by_name(url: &str) -> Option<Kind> {
    match url.split(['?', '#']).next()?.rsplit('.').next()?.to_ascii_lowercase().as_str() {
        "tar" | "gz" | "tgz" | "xz" | "txz" | "bz2" | "tbz" | "tbz2" | "zst" | "tzst" => {
            Some(Kind::Archive)
        }
        "qcow2" | "vmdk" | "vhd" | "vhdx" | "vdi" => Some(Kind::Disk),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_accepts_what_anaconda_unpacks_or_mounts() {
        for (name, content, is_usable) in [
            ("root.tar.gz", None, true),
            ("get?file=root.tgz", Some(Kind::Archive), true),
            ("root.squashfs?signature=1", Some(Kind::FileSystem), true),
            ("root.tar.gz?signature=1", None, false),
            ("root.tar.zst", None, false),
            ("root.TAR", None, false),
            ("root.qcow2", None, false),
            ("root", Some(Kind::Archive), false),
            ("root.img", Some(Kind::Disk), false),
            ("root.tar", Some(Kind::FileSystem), false),
        ] {
            assert_eq!(check(&format!("http://a/{name}"), content).is_ok(), is_usable, "{name}");
        }
    }
}
