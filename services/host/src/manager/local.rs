//! The upkeep of the host's own files, which needs no quorum.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::block_in_place;
use tokio::time::sleep;

use super::Manager;
use crate::certificates::{self, Renew};
use crate::files::{Snapshot, secrets};
use crate::{Error, plan};

const INTERVAL: Duration = Duration::from_secs(3);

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

impl Manager {
    pub(super) fn report_keys(&self, files: &Snapshot) {
        self.report("keys", secrets::check_key_files(files));
        let keys = secrets::key_lines(files.text("secret-keys").unwrap_or_default());
        self.status.send_modify(|status| {
            status.sealing_keys = keys.map(|(name, _)| name.to_owned()).collect();
            status.certificates_expire_at = plan::certificates::expiry(files).map(Into::into);
        });
    }
}
