//! Finds out whether the system of an image runs cloud-init, which applies the config drive and
//! reports the first boot.

use std::io;

use super::{PROBE_BYTES, layout, read, recognise};
use crate::file_system::{FileSystem, SharedImage};
use crate::partition::Extent;

/// The directories of programs, below a root.
const DIRECTORIES: [&str; 4] = ["/usr/bin", "/usr/local/bin", "/usr/sbin", "/bin"];

/// Other programs that read a config drive.
const OTHER_READERS: [&str; 4] = ["glean", "afterburn", "tiny-cloud", "coreos-cloudinit"];

/// The limit of the ostree deployments that are examined.
const DEPLOYMENTS_MAX: usize = 8;

/// Whether cloud-init is installed and enabled. `None` unless that is certain: the system may be on
/// a volume that cannot be read, or have another program for the config drive.
#[must_use]
pub fn has_cloud_init(image: &SharedImage) -> Option<bool> {
    let mut answers = Vec::new();
    for extent in volumes(image).ok()? {
        match FileSystem::open(image, extent) {
            Ok(Some(files)) => answers.extend(roots(&files).iter().map(|it| of_root(&files, it))),
            Ok(None) if !may_hold_system(image, extent) => {}
            Ok(None) | Err(_) => answers.push(None),
        }
    }
    if answers.contains(&Some(true)) {
        // Of several systems, any may be the one that boots.
        return (!answers.contains(&Some(false))).then_some(true);
    }
    (!answers.is_empty() && !answers.contains(&None)).then_some(false)
}

/// The partitions, or the whole image if it has no table.
fn volumes(image: &SharedImage) -> io::Result<Vec<Extent>> {
    let whole = Extent { offset_bytes: 0, size_bytes: image.source_bytes() };
    Ok(match layout(&**image, &read(&**image, 0, PROBE_BYTES)?)? {
        Some(layout) => {
            layout.partitions.iter().filter_map(|it| it.extent.clipped_to(whole)).collect()
        }
        None => vec![whole],
    })
}

fn may_hold_system(image: &SharedImage, extent: Extent) -> bool {
    !matches!(recognise(&**image, extent.offset_bytes), Ok(None | Some("FAT" | "swap")))
}

/// The directories that are the root of a system: the top, or the deployments of ostree.
fn roots(files: &FileSystem) -> Vec<String> {
    let systems = files.list("/ostree/deploy").into_iter().take(DEPLOYMENTS_MAX);
    let deployments = systems.flat_map(|system| {
        let directory = format!("/ostree/deploy/{system}/deploy");
        files.list(&directory).into_iter().map(move |name| format!("{directory}/{name}"))
    });
    let is_root = |root: &String| {
        ["etc", "usr/lib"].iter().any(|it| files.has(&format!("{root}/{it}/os-release")))
    };
    [String::new()].into_iter().chain(deployments).filter(is_root).take(DEPLOYMENTS_MAX).collect()
}

fn of_root(files: &FileSystem, root: &str) -> Option<bool> {
    let has_program =
        |name: &str| DIRECTORIES.iter().any(|it| files.has(&format!("{root}{it}/{name}")));
    if has_program("cloud-init") && !files.has(&format!("{root}/etc/cloud/cloud-init.disabled")) {
        return Some(true);
    }
    // Without a shell, the programs are on another partition.
    (has_program("sh") && !OTHER_READERS.into_iter().any(has_program)).then_some(false)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::process::Command;
    use std::sync::Arc;

    use super::*;
    use crate::SourceFile;

    /// The answer for an ext4 with these empty files.
    fn answer(paths: &[&str]) -> Option<bool> {
        let directory = tempfile::tempdir().unwrap();
        let (tree, image) = (directory.path().join("tree"), directory.path().join("image"));
        for path in paths.iter().map(|it| tree.join(it)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        let mut make = Command::new("/usr/sbin/mke2fs");
        make.args(["-q", "-t", "ext4", "-d"]).args([&tree, &image]).arg("4M");
        assert!(make.output().unwrap().status.success());
        let image: SharedImage = Arc::new(SourceFile::new(File::open(image).unwrap()).unwrap());
        has_cloud_init(&image)
    }

    #[test]
    fn only_a_certain_answer_is_given() {
        let with = |more: &[&str]| answer(&[&["etc/os-release", "usr/bin/sh"], more].concat());
        assert_eq!(with(&[]), Some(false));
        assert_eq!(with(&["usr/bin/cloud-init"]), Some(true));
        assert_eq!(with(&["usr/bin/cloud-init", "etc/cloud/cloud-init.disabled"]), Some(false));
        assert_eq!(with(&["usr/local/bin/glean"]), None);
        assert_eq!(answer(&["etc/os-release"]), None);
        assert_eq!(answer(&["data"]), None);
        let root = "ostree/deploy/default/deploy/ab.0";
        let paths = ["usr/lib/os-release", "usr/bin/cloud-init"].map(|it| format!("{root}/{it}"));
        assert_eq!(answer(&[&paths[0], &paths[1]]), Some(true));
    }
}
