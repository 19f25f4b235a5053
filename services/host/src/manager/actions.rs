//! Carries out the actions of a plan.

use std::fs;
use std::path::Path;

use tokio::task::block_in_place;

use super::Manager;
use crate::Error;
use crate::certificates::{self, Renew};
use crate::files::{Access, Draft, Service};
use crate::plan::{Action, nats};

impl Manager {
    pub(super) async fn execute(&self, action: Action) -> Result<(), Error> {
        match action {
            Action::Write { name, content, access } => {
                block_in_place(|| self.dirs.update(&name, &content, access)).map(drop)
            }
            Action::Edit { service, old, new } => self.edit(service, &old, &new).await,
            Action::RenewCertificates => {
                block_in_place(|| certificates::renew(&self.dirs, &self.own(), Renew::All))
            }
            Action::SetOtherStoresAside(store) => block_in_place(|| set_others_aside(&store)),
        }
    }

    async fn edit(&self, service: Service, old: &str, new: &str) -> Result<(), Error> {
        let file = service.file();
        let path = self.dirs.file(file);
        let draft = Draft::of(&path, new, Access::Public).map_err(Error::file("write", &path))?;
        self.checks.config(service, &draft.path).await.map_err(|reason| {
            let reason =
                reason.to_string().replace(&*draft.path.to_string_lossy(), &path.to_string_lossy());
            Error::NotUpdated { file, reason }
        })?;
        // The operator may have saved it during the check. The next plan starts from that text.
        if self.dirs.read(file)?.as_deref() != Some(old) {
            return Ok(());
        }
        block_in_place(|| draft.commit(&path)).map_err(Error::file("write", &path))
    }
}

fn set_others_aside(store: &Path) -> Result<(), Error> {
    let entries = store.parent().and_then(|it| it.read_dir().ok());
    for entry in entries.into_iter().flatten().flatten() {
        let path = entry.path();
        if path != store && entry.file_name().to_string_lossy().starts_with(nats::STORE_PREFIX) {
            let previous = path.with_file_name("previous");
            fs::remove_dir_all(&previous).ok();
            fs::rename(&path, previous).map_err(Error::file("move", &path))?;
        }
    }
    Ok(())
}
