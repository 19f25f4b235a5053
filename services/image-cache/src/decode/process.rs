//! Spawns and supervises a decoder.

use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::sync::Once;
use std::time::Duration;

use bessemer_image::format::DiskFormat;
use rustix::process::Signal;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, ChildStderr, Command};
use tokio::sync::watch;
use tokio::time::timeout;

use super::job::{self, DecoderMessage, Growth, Job, MESSAGE_BYTES_MAX};
use crate::error::PrepareError;
use crate::prepare::RawDigest;

/// The `argv[0]` that selects decoder mode.
pub(super) const DECODER_NAME: &str = "bessemer-decoder";

/// The length of the retained tail of a decoder's stderr.
const STDERR_TAIL_BYTES: usize = 400;

/// How long a decoder may take to exit after its messages end.
const END_LIMIT: Duration = Duration::from_secs(10);

/// A decoder's result.
pub(crate) enum Answer {
    Converted { format: DiskFormat, raw_digest: RawDigest },
    Repaired { frames: usize },
    Different { index: u64 },
    Examined { cloud_init: Option<bool> },
}

/// Decodes `source` in a child process. `growth` gives its available length, and `progress`
/// receives the done and total bytes. Dropping the future kills the process.
pub(crate) async fn run(
    program: &Path,
    job: &Job,
    source: File,
    growth: watch::Receiver<Growth>,
    progress: impl FnMut(u64, u64),
) -> Result<Answer, PrepareError> {
    let (mut child, socket) = start(program, source)
        .map_err(|source| PrepareError::storage("start the decoder", program, source))?;
    let (mut stderr, mut stderr_tail) = (child.stderr.take(), Vec::new());
    let (from_child, to_child) = socket.into_split();
    // Unsent updates do not matter once the decoder has responded or exited.
    let answer = tokio::select! {
        answer = receive_result(from_child, progress) => answer,
        never = send_updates(to_child, job, growth) => match never {},
        never = async {
            read_stderr_tail(&mut stderr, &mut stderr_tail).await;
            std::future::pending::<Infallible>().await
        } => match never {},
    };
    let error = match answer {
        Ok(answer) => {
            // Kill the decoder, so that it can no longer modify its output.
            let ended = child.kill().await;
            ended.map_err(|source| PrepareError::storage("end the decoder", program, source))?;
            return answer;
        }
        Err(error) => error,
    };
    let gone = async {
        read_stderr_tail(&mut stderr, &mut stderr_tail).await;
        child.wait().await
    };
    let status = timeout(END_LIMIT, gone).await;
    let status = status.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    Err(PrepareError::DecoderEnded {
        source_url: job.source_url.clone(),
        is_killed: status.as_ref().is_ok_and(|it| it.signal() == Some(Signal::KILL.as_raw())),
        how: how_it_ended(status, &error, String::from_utf8_lossy(&stderr_tail).trim()),
    })
}

fn start(program: &Path, source: File) -> io::Result<(Child, UnixStream)> {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    // Do not leak the cache's environment.
    let child = Command::new(program)
        .arg0(DECODER_NAME)
        .env_clear()
        .stdin(source)
        .stdout(OwnedFd::from(theirs))
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    Ok((child, UnixStream::from_std(ours)?))
}

/// Sends the job, then each change of the source's length, until dropped.
async fn send_updates(
    mut socket: OwnedWriteHalf,
    job: &Job,
    mut growth: watch::Receiver<Growth>,
) -> Infallible {
    let send_updates = async {
        socket.write_all(&job::encode(job)?).await?;
        loop {
            let now = *growth.borrow_and_update();
            socket.write_all(&job::encode(&now)?).await?;
            if now.ended {
                return Ok::<_, io::Error>(());
            }
            if growth.changed().await.is_err() {
                // The writer is gone, so the source ends here.
                let total_bytes = Some(now.available_bytes);
                let last = Growth { ended: true, total_bytes, ..now };
                return socket.write_all(&job::encode(&last)?).await;
            }
        }
    };
    if let Err(error) = send_updates.await {
        tracing::debug!(%error, "cannot send to the decoder");
    }
    // Keep the socket open: the decoder treats EOF as the cache's exit.
    std::future::pending().await
}

/// Reads messages until the result. The outer error means that no result arrived.
async fn receive_result(
    mut socket: OwnedReadHalf,
    mut progress: impl FnMut(u64, u64),
) -> io::Result<Result<Answer, PrepareError>> {
    loop {
        return Ok(Ok(match receive(&mut socket).await? {
            DecoderMessage::Begun { unconfined } => {
                warn_once(unconfined);
                continue;
            }
            DecoderMessage::Progress { done_bytes, total_bytes } => {
                progress(done_bytes, total_bytes);
                continue;
            }
            DecoderMessage::Converted { format, raw_algorithm, raw_digest } => {
                let raw_digest =
                    RawDigest::parse(raw_algorithm, &raw_digest).map_err(io::Error::other)?;
                Answer::Converted { format, raw_digest }
            }
            DecoderMessage::Repaired { frames } => Answer::Repaired { frames },
            DecoderMessage::Different { index } => Answer::Different { index },
            DecoderMessage::Examined { cloud_init } => Answer::Examined { cloud_init },
            DecoderMessage::Failed(failure) => return Ok(Err(failure.into())),
        }));
    }
}

async fn receive<T: DeserializeOwned>(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    let length = socket.read_u32().await?;
    if length > MESSAGE_BYTES_MAX {
        return Err(io::Error::other(format!("it sent a message of {length} bytes")));
    }
    let mut body = vec![0; length as usize];
    socket.read_exact(&mut body).await?;
    Ok(serde_json::from_slice(&body)?)
}

/// Drains the decoder's stderr and keeps its tail.
async fn read_stderr_tail(stderr: &mut Option<ChildStderr>, kept: &mut Vec<u8>) {
    let Some(stderr) = stderr else { return };
    let mut piece = [0; 1024];
    while let Ok(bytes @ 1..) = stderr.read(&mut piece).await {
        kept.extend_from_slice(&piece[..bytes]);
        kept.drain(..kept.len().saturating_sub(STDERR_TAIL_BYTES));
    }
}

fn how_it_ended(status: io::Result<ExitStatus>, error: &io::Error, stderr_tail: &str) -> String {
    let signal = status.as_ref().ok().and_then(|it| it.signal()).and_then(Signal::from_named_raw);
    let how = match (signal, status) {
        (Some(Signal::XCPU), _) => "it exceeded its processor time limit".to_owned(),
        (Some(Signal::XFSZ), _) => "it wrote more than max_image_bytes allows".to_owned(),
        (Some(Signal::ABORT), _) => "it aborted, probably because it ran out of memory".to_owned(),
        (_, Ok(status)) if !status.success() => format!("it ended with {status}"),
        _ => format!("its response is invalid: {error}"),
    };
    if stderr_tail.is_empty() { how } else { format!("{how} ({stderr_tail})") }
}

/// One warning suffices, because all decoders on a host have the same sandbox.
fn warn_once(unconfined: Option<String>) {
    static WARNED: Once = Once::new();
    if let Some(reason) = unconfined {
        WARNED.call_once(|| tracing::warn!(reason, "decoders run without a seccomp filter"));
    }
}
