//! The upkeep of the host's own files, which needs no quorum.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::block_in_place;
use tokio::time::sleep;

use super::Manager;
use crate::Error;
use crate::certificates::{self, Renew};
use crate::checks::CheckError;
use crate::files::{Service, Snapshot, secrets};
use crate::plan::{self, View};

const INTERVAL: Duration = Duration::from_secs(3);

/// A configuration also names files that are in no snapshot.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

pub(super) async fn maintain_keys(manager: Arc<Manager>) -> Result<(), Error> {
    loop {
        let record = manager.record.lock().await;
        let renewed =
            block_in_place(|| certificates::renew(&manager.dirs, &manager.own(), Renew::Due));
        let files = manager.dirs.snapshot();
        manager.report_keys(&files);
        drop(record);
        let authority = plan::certificates::check_authority(&files, bessemer_runtime::clock::now());
        manager.report("renewal", renewed.and(authority));
        sleep(INTERVAL).await;
    }
}

/// Reports a file with which its service would not start again.
pub(super) async fn check_configs(manager: Arc<Manager>) -> Result<(), Error> {
    loop {
        sleep(INTERVAL).await;
        let checked = manager.snapshot().await;
        let mut delay = RECHECK_INTERVAL;
        for service in Service::ALL {
            let result = manager.check_config(service).await;
            // A renewal or an editor was halfway.
            if manager.snapshot().await != checked {
                break;
            }
            delay = if result.is_ok() { delay } else { INTERVAL };
            manager.report(service.file(), result);
        }
        let until_changed = async {
            while manager.dirs.snapshot() == checked {
                sleep(super::INTERVAL).await;
            }
        };
        tokio::time::timeout(delay, until_changed).await.ok();
    }
}

impl Manager {
    /// Fails if the service would not start with its current file.
    pub(super) async fn check_config(&self, service: Service) -> Result<(), Error> {
        let result = self.checks.config(service, &self.dirs.file(service.file())).await;
        result
            .and_then(|()| self.check_identity(service))
            .map_err(|reason| Error::WouldNotStart { program: service.program(), reason })
    }

    /// A valid file can still be that of another cluster or member.
    fn check_identity(&self, service: Service) -> Result<(), CheckError> {
        let Some(View { own, .. }) = self.view() else { return Ok(()) };
        let config = self.dirs.config(service).map_err(|it| CheckError::Refused(it.into()))?;
        if let Some(id) = own.cluster_id.filter(|id| config.cluster_id.is_some_and(|it| it != *id))
        {
            return Err(CheckError::OtherCluster { id: id.to_string() });
        }
        if service != Service::Member {
            return Ok(());
        }
        if config.member_id != own.id {
            return Err(CheckError::OtherMember { id: own.id });
        }
        let Some(dir) = config.data_dir.filter(|it| it.is_absolute()) else { return Ok(()) };
        lost_data(&dir).map_or(Ok(()), |finding| Err(CheckError::DataLost { dir, finding }))
    }

    pub(super) fn report_keys(&self, files: &Snapshot) {
        self.report("keys", secrets::check_key_files(files));
        let keys = secrets::key_lines(files.text("secret-keys").unwrap_or_default());
        self.status.send_modify(|status| {
            status.sealing_keys = keys.map(|(name, _)| name.to_owned()).collect();
            status.authority_expires_at =
                plan::certificates::authority_validity(files).map(|it| it.end.into());
            status.certificates_expire_at = plan::certificates::expiry(files).map(Into::into);
        });
    }
}

/// A running member keeps writing to its deleted files, and notices the loss only at its start.
fn lost_data(data_dir: &Path) -> Option<&'static str> {
    if !data_dir.join("member").exists() {
        return Some("holds no data of an API service");
    }
    let lacks_log = match data_dir.join("log").read_dir() {
        Ok(mut files) => files.next().is_none(),
        Err(error) => error.kind() == ErrorKind::NotFound,
    };
    lacks_log.then_some("has lost its Raft log; take a backup before the API service stops")
}
