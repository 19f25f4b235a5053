//! The programs that steps run on the conductor's host.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use bessemer_domain::node::Node;
use bessemer_process::{Cut, LastWords, Process};
use futures::future::BoxFuture;
use tokio::process::Command;
use tokio_util::sync::CancellationToken;

use crate::http::kickstart::{self, Additions, KickstartError};

pub(crate) type OnLine<'a> = &'a mut (dyn FnMut(&[u8]) + Send);

/// The outer error means that the program did not start.
pub(crate) type Exit = io::Result<Result<(ExitStatus, LastWords), Cut>>;

#[tonic::async_trait]
pub(crate) trait Programs: Send + Sync {
    /// Awaits `entitled`, and then runs `ansible-playbook`. Dropping the future kills it.
    async fn run_playbook(
        &self,
        command: Command,
        limit: Duration,
        entitled: BoxFuture<'_, ()>,
        on_line: OnLine<'_>,
    ) -> Exit;

    /// Renders a kickstart with a placeholder for the installer's token. The node's config drive
    /// must not be sealed.
    async fn try_kickstart(
        &self,
        node: &Node,
        template: &str,
        base_url: &str,
    ) -> Result<String, KickstartError>;
}

pub(crate) struct HostPrograms;

#[tonic::async_trait]
impl Programs for HostPrograms {
    async fn run_playbook(
        &self,
        command: Command,
        limit: Duration,
        entitled: BoxFuture<'_, ()>,
        on_line: OnLine<'_>,
    ) -> Exit {
        entitled.await;
        let process = Process::spawn_watched(command)?;
        Ok(process.finish(Vec::new(), limit, &CancellationToken::new(), on_line).await)
    }

    async fn try_kickstart(
        &self,
        node: &Node,
        template: &str,
        base_url: &str,
    ) -> Result<String, KickstartError> {
        let additions = Additions {
            conductors: &[base_url.to_owned()],
            report_urls: &[],
            token: "0000",
            keys: None,
            silence: Duration::ZERO,
        };
        kickstart::render(node, template, &additions).await
    }
}
