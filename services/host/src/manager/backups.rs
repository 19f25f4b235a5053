//! Periodic backups. Every host makes its own, so that any one of them is enough for a restore.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{BufRead, BufReader, ErrorKind, Read};
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bessemer_domain::site::settings;
use bessemer_proto::v1;
use bessemer_runtime::clock;
use bessemer_runtime::disk::Space;
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

use super::{INTERVAL, Manager};
use crate::Error;
use crate::backup_writer::BackupWriter;
use crate::files::{Access, Draft, hosts_among};
use crate::plan::View;
use crate::plan::backups::{self, Backup, Cleanup, timestamp};

const RETRY_DELAY: Duration = Duration::from_secs(30);
const SILENCE_TIMEOUT: Duration = Duration::from_secs(120);
const REPORTED_MAX: usize = 5;
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// In place of a revision. Such a file sorts last, and so is verified and replaced.
const NO_HEADER: u64 = u64::MAX;

pub(super) async fn run(manager: Arc<Manager>) -> Result<(), Error> {
    let directory = manager.dirs.var().join("backups");
    let mut verified = None;
    let mut covered = None;
    loop {
        let view = manager.view();
        let mut present = match &view {
            Some(view) => block_in_place(|| list(&directory, &suffix(view))),
            None => list_without_quorum(&manager, &directory).await,
        };
        present.sort();
        let mut damaged = None;
        if let Some(newest) = present.last().filter(|it| verified != Some(it.written_at)) {
            match manager
                .checks
                .backup(&directory.join(&newest.name))
                .await
                .map_err(|it| it.to_string())
            {
                Ok(()) => verified = Some(newest.written_at),
                Err(reason) => damaged = present.pop().map(|it| (directory.join(it.name), reason)),
            }
        }
        present.retain(|it| it.revision != NO_HEADER);
        let paths = present.iter().rev().map(|it| directory.join(&it.name).display().to_string());
        manager.status.send_modify(|status| {
            status.backups = paths.take(REPORTED_MAX).collect();
            status.last_backup_at = present.iter().map(|it| it.written_at).max().map(Into::into);
        });
        let mut result = damaged.clone().map_or(Ok(()), |(_, reason)| Err(Error::Backup(reason)));
        if let Some(view) = view {
            // A restore retires the hosts that its backup knows, so a join or move needs a new one.
            let hosts = view.own.all();
            let known = covered.as_ref().or_else(|| Some(&present.last()?.hosts));
            let is_outdated =
                known.is_some_and(|it| hosts.iter().any(|(id, at)| it.get(id) != Some(at)));
            let interval =
                Duration::from_mins(view.site.setting(settings::BACKUP_INTERVAL).unwrap_or(0));
            if !interval.is_zero()
                && (is_outdated
                    || damaged.is_some()
                    || backups::is_due(&present, interval, clock::now()))
            {
                let written = back_up(&manager, &view, &directory, present, damaged).await;
                result = written.map(|at| {
                    verified = Some(at);
                    covered = Some(hosts);
                });
            }
        }
        let delay = if result.is_ok() { INTERVAL } else { RETRY_DELAY };
        manager.report("backup", result);
        sleep(delay).await;
    }
}

/// Backups of another cluster, or from before a restore, are never deleted. The host's id keeps
/// hosts apart that share the directory.
pub(super) fn suffix(view: &View) -> String {
    format!("-{}-{}.backup", view.history, view.own.id)
}

/// Lists the backups since the latest restore, or all backups if there are none since.
async fn list_without_quorum(manager: &Manager, directory: &Path) -> Vec<Backup> {
    let history = format!("-{:.8}-", manager.record.lock().await.retirements.restoration);
    let mut all = block_in_place(|| list(directory, ".backup"));
    if all.iter().any(|it| it.name.contains(&history)) {
        all.retain(|it| it.name.contains(&history));
    }
    all
}

/// The backups with this suffix.
pub(super) fn list(directory: &Path, suffix: &str) -> Vec<Backup> {
    let read = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().ok().filter(|it| it.ends_with(suffix))?;
        let file = File::open(entry.path()).ok()?;
        let written_at = file.metadata().ok()?.modified().ok()?;
        let (revision, hosts, is_of_other_version) =
            read_header(file).unwrap_or_else(|| (NO_HEADER, BTreeMap::new(), false));
        Some(Backup { revision, name, written_at, hosts, is_of_other_version })
    };
    fs::read_dir(directory).into_iter().flatten().flatten().filter_map(read).collect()
}

/// A backup's revision and hosts, and whether another version has made it.
fn read_header(file: File) -> Option<(u64, BTreeMap<u64, IpAddr>, bool)> {
    let header = BufReader::new(file.take(HEADER_BYTES_MAX)).lines().next()?.ok()?;
    let header: serde_json::Value = serde_json::from_str(header.trim_end()).ok()?;
    let members: Vec<(u64, BTreeMap<String, String>)> =
        serde_json::from_value(header["members"].clone()).ok()?;
    let hosts = hosts_among(members.iter().filter_map(|it| Some((it.0, it.1.get("address")?))));
    Some((header["revision"].as_u64()?, hosts, header["software"] != env!("CARGO_PKG_VERSION")))
}

/// Returns the time of the new backup.
async fn back_up(
    manager: &Manager,
    view: &View,
    directory: &Path,
    mut earlier: Vec<Backup>,
    damaged: Option<(PathBuf, String)>,
) -> Result<SystemTime, Error> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    created.map_err(Error::file("create", directory))?;
    // One name, so that crashes leave no more than one such file.
    let draft = receive(manager, view, &directory.join(format!(".{}.tmp", view.own.id))).await?;
    manager.checks.backup(&draft.path).await.map_err(|it| Error::Backup(it.to_string()))?;
    // Only now is it certain that the check itself works.
    if let Some((path, reason)) = damaged {
        tracing::warn!(reason, "replacing a damaged backup");
        fs::rename(&path, path.with_extension("damaged")).map_err(Error::file("rename", &path))?;
    }

    let path_at = |time| directory.join(timestamp(time) + &suffix(view));
    let now = clock::now();
    let path = path_at(now);
    // Neither this host's clock nor a file server's decides when the next one is due.
    block_in_place(|| draft.file.set_modified(now).and_then(|()| draft.commit(&path)))
        .map_err(Error::file("write", &path))?;
    tracing::info!(file = %path.display(), "backup written");
    earlier.retain(|it| !path.ends_with(&it.name));
    for step in
        backups::cleanup(earlier, now, view.site.setting(settings::BACKUP_KEEP).unwrap_or(1))
    {
        let result = match step {
            Cleanup::Remove(name) => fs::remove_file(directory.join(name)),
            Cleanup::Backdate(name, time) => fs::rename(directory.join(name), path_at(time))
                .and_then(|()| File::open(path_at(time))?.set_modified(time)),
        };
        result.map_err(Error::file("clean up", directory))?;
    }
    Ok(now)
}

async fn receive(manager: &Manager, view: &View, path: &Path) -> Result<Draft, Error> {
    let failed = Error::file("write", path);
    let compresses = view.site.setting(settings::BACKUP_COMPRESS) == Some(true);
    let mut slices = manager.client().backup(v1::BackupRequest {}).await?;
    let draft = Draft::create(path.to_owned(), Access::Secret).map_err(&failed)?;
    let mut writer = BackupWriter::new(&draft.file, compresses);
    loop {
        let next = timeout(SILENCE_TIMEOUT, slices.message()).await;
        let next =
            next.map_err(|_| Error::Backup("the API service has stopped sending".to_owned()))?;
        let Some(next) = next.map_err(|it| Error::Backup(it.message().to_owned()))? else { break };
        if Space::of(path).map_err(&failed)?.spare_bytes() < next.slice.len() as u64 {
            return Err(failed(ErrorKind::StorageFull.into()));
        }
        block_in_place(|| writer.write(&next.slice)).map_err(&failed)?;
    }
    writer.finish().map_err(failed)?;
    Ok(draft)
}
