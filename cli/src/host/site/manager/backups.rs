//! Periodic backups. Every host makes its own, so that any one of them is enough for a restore.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_domain::model::site::settings;
use bessemer_runtime::disk::Space;

use super::{INTERVAL, Manager, View};
use crate::commands::cluster::backup;
use crate::failure::Failure;
use crate::host::site::place::cannot;

const RETRY_DELAY: Duration = Duration::from_secs(30);

pub(super) async fn run(manager: &Manager) {
    let mut newest_host = None;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(view) = manager.view() else { continue };
        // A restore retires the hosts that its backup knows, so a new host needs a new backup.
        let highest = view.own.all().into_keys().max();
        let has_grown = newest_host.is_some() && highest > newest_host;
        newest_host = newest_host.max(highest);
        let result = back_up_if_due(manager, &view, has_grown).await;
        let has_failed = result.is_err();
        manager.report("backup", result);
        if has_failed {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

async fn back_up_if_due(manager: &Manager, view: &View, has_grown: bool) -> Result<(), Failure> {
    let directory = manager.place.var().join("backups");
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&directory)
        .map_err(cannot("create", &directory))?;
    // Backups of another cluster, or from before a restore, are never deleted. The host's id keeps
    // hosts apart that share the directory.
    let suffix = format!("-{}-{}.backup", view.history, view.own.id);
    let earlier = list(&directory, &suffix)?;
    let files = earlier.iter().filter_map(|path| path.metadata().ok());
    // A file from the future must not stop backups.
    let newest = files.filter_map(|it| it.modified().ok().filter(|at| at.elapsed().is_ok())).max();
    manager.status.send_modify(|status| status.last_backup_at = newest.map(Into::into));
    let interval = Duration::from_mins(view.site.setting(settings::BACKUP_INTERVAL).unwrap_or(0));
    if interval.is_zero()
        || newest.is_some_and(|at| at.elapsed().is_ok_and(|age| age < interval && !has_grown))
    {
        return Ok(());
    }
    let spare_bytes = Space::of(&directory).map_err(cannot("examine", &directory))?.spare_bytes();
    let file = directory.join(format!("{}{suffix}", backup::timestamp()));
    backup::save(&view.client, &file, spare_bytes).await?;
    // So that a file server's clock does not decide when the next one is due.
    fs::File::open(&file)
        .and_then(|it| it.set_modified(std::time::SystemTime::now()))
        .map_err(cannot("touch", &file))?;
    tracing::info!(file = %file.display(), "backup written");
    let keep: usize = view.site.setting(settings::BACKUP_KEEP).unwrap_or(1);
    for old in earlier.iter().rev().skip(keep.saturating_sub(1)).filter(|old| **old != file) {
        fs::remove_file(old).map_err(cannot("remove", old))?;
    }
    Ok(())
}

/// The files with this suffix, the oldest first.
fn list(directory: &Path, suffix: &str) -> Result<Vec<PathBuf>, Failure> {
    let entries = fs::read_dir(directory).map_err(cannot("read", directory))?;
    let mut files: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    files.retain(|path| path.to_string_lossy().ends_with(suffix));
    files.sort();
    Ok(files)
}
