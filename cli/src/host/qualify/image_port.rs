//! The port from which the machine downloads images.
//!
//! It forwards to the image cache, and can pause a transfer: on a fast network, the test image
//! would be written before the conductor has stopped. It also takes the test system's report, which
//! therefore needs no firewall rule of its own.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

const BUFFER_BYTES: usize = 256 << 10;
const REPORT_BYTES_MAX: u64 = 4096;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(super) struct ImagePort {
    /// The bytes that may be sent before the pause.
    budget: watch::Sender<u64>,
    report: watch::Sender<Option<SystemReport>>,
    /// Known only to this run's test system.
    report_path: String,
}

/// The findings of the test system.
#[derive(Debug, Clone)]
pub(super) struct SystemReport {
    /// The SHA-256 of its partition, as read from the disk.
    pub(super) digest: String,
    pub(super) has_removed_boot_entry: bool,
}

impl ImagePort {
    pub(super) fn serve(listener: TcpListener, cache: SocketAddr) -> Self {
        let port = Self {
            budget: watch::Sender::new(u64::MAX),
            report: watch::Sender::new(None),
            report_path: format!("/read-back/{}", bessemer_random::hex::<16>()),
        };
        let shared = port.clone();
        tokio::spawn(async move {
            loop {
                match listener.accept().await {
                    Ok((client, _)) => drop(tokio::spawn(shared.clone().handle(client, cache))),
                    Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
                }
            }
        });
        port
    }

    pub(super) fn pause_after(&self, bytes: u64) {
        self.budget.send_replace(bytes);
    }

    pub(super) async fn paused(&self) {
        // `self` has the sender.
        self.budget.subscribe().wait_for(|left| *left == 0).await.ok();
    }

    pub(super) fn resume(&self) {
        self.pause_after(u64::MAX);
    }

    /// The test system appends `/DIGEST/ENTRY`, where ENTRY is `removed` or `left`.
    pub(super) fn report_path(&self) -> &str {
        &self.report_path
    }

    pub(super) fn report(&self) -> Option<SystemReport> {
        self.report.borrow().clone()
    }

    async fn handle(self, mut client: TcpStream, cache: SocketAddr) -> io::Result<()> {
        let mut first = [0];
        client.peek(&mut first).await?;
        if first != [TLS_HANDSHAKE] {
            return self.take_report(client).await;
        }
        let mut server = TcpStream::connect(cache).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (mut from_client, mut to_client) = client.split();
        let (mut from_server, mut to_server) = server.split();
        let download = async {
            let mut buffer = vec![0; BUFFER_BYTES];
            while let count @ 1.. = from_server.read(&mut buffer).await? {
                self.budget.subscribe().wait_for(|left| *left > 0).await.ok();
                self.budget.send_modify(|left| *left = left.saturating_sub(count as u64));
                to_client.write_all(&buffer[..count]).await?;
            }
            Ok(())
        };
        tokio::select! {
            ended = download => ended,
            ended = tokio::io::copy(&mut from_client, &mut to_server) => ended.map(drop),
        }
    }

    async fn take_report(&self, mut client: TcpStream) -> io::Result<()> {
        let mut lines = BufReader::new((&mut client).take(REPORT_BYTES_MAX)).lines();
        let request = lines.next_line().await?.unwrap_or_default();
        while lines.next_line().await?.is_some_and(|it| !it.is_empty()) {}
        let rest = request.split(' ').nth(1).and_then(|it| it.strip_prefix(&self.report_path));
        let Some((digest, entry)) = rest.and_then(|it| it.strip_prefix('/')?.split_once('/'))
        else {
            return client.write_all(b"HTTP/1.0 404 Not Found\r\n\r\n").await;
        };
        let report =
            SystemReport { digest: digest.into(), has_removed_boot_entry: entry == "removed" };
        self.report.send_replace(Some(report));
        client.write_all(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n").await
    }
}
