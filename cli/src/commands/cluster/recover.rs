//! `cluster recover`: continues a cluster with the data of its last member.

use std::net::{TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_api::backup::{Restored, Survivor};
use bessemer_domain::site::SiteCommand;
use bessemer_runtime::chain;

use super::backup;
use crate::failure::Failure;
use crate::output::print;
use crate::session::Session;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, clap::Args)]
pub(crate) struct Recover {
    /// The data directory of the surviving API service, which must be stopped.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
}

impl Recover {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let (restored, file) = recover(&self.data_dir, None, &session.actor, Vec::new()).await?;
        if session.format.is_data() {
            return session.format.data(&serde_json::json!({
                "file": file,
                "backup": restored.backup,
                "revision": restored.revision,
            }));
        }
        print(&backup::told(&restored, &self.data_dir, restored.backup.member_id.0))?;
        print(&format!("\nThe data from before is in {}.\n", file.display()))
    }
}

/// Also returns the backup that it has made on the way.
pub(crate) async fn recover(
    data_dir: &Path,
    address: Option<String>,
    actor: &str,
    changes: Vec<SiteCommand>,
) -> Result<(Restored, PathBuf), Failure> {
    let mut survivor = Survivor::open(data_dir).await.map_err(|error| {
        Failure::refused(chain(&error))
            .hint("the API service must be stopped (end `bessemer serve`), and have its data")
    })?;
    if let Err(failure) = check_down(survivor.others().map(|(id, it)| (id.0, it.address.clone()))) {
        survivor.close().await.map_err(|error| Failure::failed(error.to_string()))?;
        return Err(failure);
    }
    address.into_iter().for_each(|address| survivor.move_to(address));
    let file = data_dir.join(format!("before-recovery-{}.backup", backup::timestamp()));
    let restored = survivor.recover(&file, actor, changes).await;
    Ok((restored.map_err(|error| backup::refusal(&error))?, file))
}

/// Two clusters must never drive the same machines.
pub(crate) fn check_down(mut members: impl Iterator<Item = (u64, String)>) -> Result<(), Failure> {
    members.find(|(_, address)| accepts_connections(address)).map_or(Ok(()), |(id, address)| {
        Err(Failure::refused(format!("API service {id} at {address} is still running"))
            .hint("check that the backup, the keys and that host belong to the same site")
            .hint("a site that has a quorum needs no recovery; otherwise stop that host first"))
    })
}

pub(crate) fn accepts_connections(address: impl ToSocketAddrs) -> bool {
    let mut addresses = address.to_socket_addrs().into_iter().flatten();
    addresses.any(|address| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok())
}
