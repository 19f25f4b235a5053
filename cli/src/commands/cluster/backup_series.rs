//! The directory of `cluster backup --keep`, with files whose names sort by their time.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::backup::timestamp;
use crate::failure::Failure;

const PREFIX: &str = "scheduled-";
const SUFFIX: &str = ".backup";

/// A younger temporary file may belong to a command that still runs.
const ABANDONED_AFTER: Duration = Duration::from_mins(30);

#[derive(Debug)]
pub(super) struct Series {
    directory: PathBuf,
    keep: usize,
}

impl Series {
    /// Removes what a killed command has left.
    pub(super) fn new(directory: &Path, keep: usize) -> Result<Self, Failure> {
        if !directory.is_dir() {
            let message = format!("--keep needs a directory, and {} is none", directory.display());
            return Err(Failure::refused(message));
        }
        let series = Self { directory: directory.to_owned(), keep };
        let is_abandoned = |path: &&PathBuf| {
            let age = fs::metadata(path).and_then(|it| it.modified()).map(|it| it.elapsed());
            matches!(age, Ok(Ok(age)) if age > ABANDONED_AFTER)
        };
        let unfinished = series.files(is_unfinished)?;
        unfinished.iter().filter(is_abandoned).try_for_each(|it| remove(it))?;
        Ok(series)
    }

    pub(super) fn next_file(&self) -> PathBuf {
        self.directory.join(format!("{PREFIX}{}{SUFFIX}", timestamp().replace('-', "")))
    }

    /// Removes the oldest backup, unless it is the only one. Returns whether it has.
    pub(super) fn make_room(&self) -> Result<bool, Failure> {
        let [oldest, _, ..] = &self.files(is_backup)?[..] else { return Ok(false) };
        eprintln!("warning: the disk is full, so {} is deleted early", oldest.display());
        remove(oldest).map(|()| true)
    }

    /// Removes the oldest backups. The `new` one stays, even if the clock was set back.
    pub(super) fn prune(&self, new: &Path) -> Result<(), Failure> {
        let mut earlier = self.files(is_backup)?;
        earlier.retain(|it| it != new);
        let surplus = (earlier.len() + 1).saturating_sub(self.keep);
        earlier[..surplus].iter().try_for_each(|it| remove(it))
    }

    /// The oldest first.
    fn files(&self, is_own: fn(&str) -> bool) -> Result<Vec<PathBuf>, Failure> {
        let entries = fs::read_dir(&self.directory).map_err(|error| {
            Failure::failed(format!("cannot list {}: {error}", self.directory.display()))
        })?;
        let own = entries.flatten().filter(|it| it.file_name().to_str().is_some_and(is_own));
        let mut paths: Vec<_> = own.map(|it| it.path()).collect();
        paths.sort();
        Ok(paths)
    }
}

fn is_backup(name: &str) -> bool {
    name.starts_with(PREFIX) && name.ends_with(SUFFIX)
}

/// On file systems such as NFS, an unfinished file has the name `.NAME.RANDOM`.
fn is_unfinished(name: &str) -> bool {
    let stem = name.strip_prefix('.').and_then(|name| name.rsplit_once('.'));
    stem.is_some_and(|(name, _)| is_backup(name))
}

fn remove(path: &Path) -> Result<(), Failure> {
    fs::remove_file(path)
        .map_err(|error| Failure::failed(format!("cannot delete {}: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).unwrap();
        let mut names: Vec<_> =
            entries.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    fn directory(names: &[&str]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        names.iter().for_each(|name| fs::write(directory.path().join(name), "").unwrap());
        directory
    }

    #[test]
    fn pruning_keeps_the_new_backup_and_other_files() {
        let files =
            ["own.backup", "scheduled-1.backup", "scheduled-2.backup", "scheduled-3.backup"];
        let directory = directory(&[&files[..], &[".scheduled-4.backup.aB3xYz"]].concat());
        let killed = fs::File::open(directory.path().join(".scheduled-4.backup.aB3xYz")).unwrap();
        killed.set_modified(std::time::SystemTime::UNIX_EPOCH).unwrap();
        let series = Series::new(directory.path(), 2).unwrap();
        series.prune(&directory.path().join(files[1])).unwrap();
        assert_eq!(names(directory.path()), [files[0], files[1], files[3]]);
    }

    #[test]
    fn newest_backup_never_makes_room() {
        let directory = directory(&["scheduled-1.backup", "scheduled-2.backup"]);
        let series = Series::new(directory.path(), 14).unwrap();
        assert!(series.make_room().unwrap());
        assert!(!series.make_room().unwrap());
        assert_eq!(names(directory.path()), ["scheduled-2.backup"]);
    }
}
