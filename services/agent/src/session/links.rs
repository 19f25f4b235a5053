//! Finds the network card that leads to the cluster, where several have a lease and a router.

use std::path::Path;
use std::process::Command;

use crate::program::run_checked;

/// The ramdisk's program that changes the preferred link.
const PROGRAM: &str = "/etc/bessemer/choose-link";

/// The search for a link. It ends at the first answer: a later outage is the cluster's, and
/// another route would only cut the transfers that are running.
#[derive(Debug)]
pub(super) struct Links {
    is_searching: bool,
}

impl Links {
    pub(super) fn new(is_simulated: bool) -> Self {
        Self { is_searching: !is_simulated && Path::new(PROGRAM).exists() }
    }

    /// No member could be reached.
    pub(super) async fn try_next(&self) {
        if self.is_searching {
            run("next").await;
        }
    }

    /// A member has answered.
    pub(super) async fn keep(&mut self) {
        if std::mem::take(&mut self.is_searching) {
            run("keep").await;
        }
    }
}

async fn run(verb: &'static str) {
    let ended =
        tokio::task::spawn_blocking(move || run_checked(Command::new(PROGRAM).arg(verb))).await;
    if let Ok(Err(error)) = ended {
        tracing::warn!(%error, "cannot change the preferred link");
    }
}
