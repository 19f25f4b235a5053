//! Periodic backups. Every host makes its own, so that any one of them is enough for a restore.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_domain::model::site::settings;
use bessemer_runtime::disk::Space;

use super::{INTERVAL, Manager};
use crate::Error;
use crate::files::{Access, Draft};
use crate::plan::View;

const RETRY_DELAY: Duration = Duration::from_secs(30);

pub(super) async fn run(manager: std::sync::Arc<Manager>) -> Result<(), Error> {
    let mut newest_host = None;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(view) = manager.view() else { continue };
        // A restore retires the hosts that its backup knows, so a new host needs a new backup.
        let highest = view.own.all().into_keys().max();
        let has_grown = newest_host.is_some() && highest > newest_host;
        newest_host = newest_host.max(highest);
        let result = back_up_if_due(&manager, &view, has_grown).await;
        let has_failed = result.is_err();
        manager.report("backup", result);
        if has_failed {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

async fn back_up_if_due(manager: &Manager, view: &View, has_grown: bool) -> Result<(), Error> {
    let directory = manager.dirs.var().join("backups");
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&directory)
        .map_err(Error::file("create", &directory))?;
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
    let spare_bytes =
        Space::of(&directory).map_err(Error::file("examine", &directory))?.spare_bytes();
    let file = directory.join(format!("{}{suffix}", timestamp()));
    save(manager, &file, spare_bytes).await?;
    // So that a file server's clock does not decide when the next one is due.
    fs::File::open(&file)
        .and_then(|it| it.set_modified(std::time::SystemTime::now()))
        .map_err(Error::file("touch", &file))?;
    tracing::info!(file = %file.display(), "backup written");
    let keep: usize = view.site.setting(settings::BACKUP_KEEP).unwrap_or(1);
    for old in earlier.iter().rev().skip(keep.saturating_sub(1)).filter(|old| **old != file) {
        fs::remove_file(old).map_err(Error::file("remove", old))?;
    }
    Ok(())
}

/// The files with this suffix, the oldest first.
fn list(directory: &Path, suffix: &str) -> Result<Vec<PathBuf>, Error> {
    let entries = fs::read_dir(directory).map_err(Error::file("read", directory))?;
    let mut files: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    files.retain(|path| path.to_string_lossy().ends_with(suffix));
    files.sort();
    Ok(files)
}

fn timestamp() -> String {
    let now = time::OffsetDateTime::now_utc();
    format!("{}T{:02}{:02}{:02}Z", now.date(), now.hour(), now.minute(), now.second())
}

async fn save(manager: &Manager, path: &Path, mut spare_bytes: u64) -> Result<(), Error> {
    let failed = Error::file("write", path);
    let mut slices = manager.client().backup(bessemer_proto::v1::BackupRequest {}).await?;
    let mut draft = Draft::create(path.with_extension("tmp"), Access::Secret).map_err(&failed)?;
    while let Some(it) = slices.message().await.map_err(|it| Error::Backup(it.message().into()))? {
        let full = || failed(std::io::ErrorKind::StorageFull.into());
        spare_bytes = spare_bytes.checked_sub(it.slice.len() as u64).ok_or_else(full)?;
        std::io::Write::write_all(&mut draft.file, &it.slice).map_err(&failed)?;
    }
    manager.checks.backup(&draft.path).await.map_err(Error::Backup)?;
    draft.commit(path).map_err(failed)
}
