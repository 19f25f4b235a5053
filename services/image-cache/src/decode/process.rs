//! The cache's end of a decoder.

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

use super::job::{self, Growth, Job, MESSAGE_BYTES_MAX, Said};
use crate::error::PrepareError;
use crate::prepare::RawDigest;

/// By this name a program knows that it is to decode.
pub(super) const DECODER_NAME: &str = "bessemer-decoder";

/// What is kept of a decoder's last words, in bytes.
const LAST_WORDS_BYTES: usize = 400;

/// How long a decoder that was heard to the end may take to be gone.
const END_LIMIT: Duration = Duration::from_secs(10);

/// What a decoder did.
pub(crate) enum Answer {
    Converted { format: DiskFormat, raw_digest: RawDigest },
    Repaired { frames: usize },
    Different { index: u64 },
}

/// Has a process decode `source`, of which there is as much as `growth` says. `progress` hears how many bytes are done, and
/// of how many. The process ends when this future is dropped.
pub(crate) async fn run(
    program: &Path,
    job: &Job,
    source: File,
    growth: watch::Receiver<Growth>,
    progress: impl FnMut(u64, u64),
) -> Result<Answer, PrepareError> {
    let (mut child, socket) = start(program, source)
        .map_err(|source| PrepareError::storage("start the decoder", program, source))?;
    let (mut stderr, mut last_words) = (child.stderr.take(), Vec::new());
    let (from_child, to_child) = socket.into_split();
    // Whether it was told all is of no interest once it has answered, or gone.
    let answer = tokio::select! {
        answer = hear(from_child, progress) => answer,
        never = tell(to_child, job, growth) => match never {},
        never = async {
            keep_last_words(&mut stderr, &mut last_words).await;
            std::future::pending::<Infallible>().await
        } => match never {},
    };
    let error = match answer {
        Ok(answer) => {
            // What it has made is not to change any more.
            let ended = child.kill().await;
            ended.map_err(|source| PrepareError::storage("end the decoder", program, source))?;
            return answer;
        }
        Err(error) => error,
    };
    let gone = async {
        keep_last_words(&mut stderr, &mut last_words).await;
        child.wait().await
    };
    let status = timeout(END_LIMIT, gone).await;
    let status = status.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    Err(PrepareError::DecoderEnded {
        source_url: job.source_url.clone(),
        is_killed: status.as_ref().is_ok_and(|it| it.signal() == Some(Signal::KILL.as_raw())),
        how: how_it_ended(status, &error, String::from_utf8_lossy(&last_words).trim()),
    })
}

fn start(program: &Path, source: File) -> io::Result<(Child, UnixStream)> {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    // Nothing of the cache's is in its environment.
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

/// Tells the decoder its job and then how the source grows, for as long as anybody wants it to know.
async fn tell(
    mut socket: OwnedWriteHalf,
    job: &Job,
    mut growth: watch::Receiver<Growth>,
) -> Infallible {
    let tell = async {
        socket.write_all(&job::encode(job)?).await?;
        loop {
            let now = *growth.borrow_and_update();
            socket.write_all(&job::encode(&now)?).await?;
            if now.ended {
                return Ok::<_, io::Error>(());
            }
            if growth.changed().await.is_err() {
                // Who wrote the source is gone: no more will come.
                let total_bytes = Some(now.available_bytes);
                let last = Growth { ended: true, total_bytes, ..now };
                return socket.write_all(&job::encode(&last)?).await;
            }
        }
    };
    if let Err(error) = tell.await {
        tracing::debug!(%error, "cannot send to the decoder");
    }
    // The socket stays open: the decoder would take its end for the cache's.
    std::future::pending().await
}

/// Hears a decoder until it has answered. The error is that it did not.
async fn hear(
    mut socket: OwnedReadHalf,
    mut progress: impl FnMut(u64, u64),
) -> io::Result<Result<Answer, PrepareError>> {
    loop {
        return Ok(Ok(match receive(&mut socket).await? {
            Said::Begun { unconfined } => {
                warn_once(unconfined);
                continue;
            }
            Said::Progress { done_bytes, total_bytes } => {
                progress(done_bytes, total_bytes);
                continue;
            }
            Said::Converted { format, raw_algorithm, raw_digest } => {
                let raw_digest =
                    RawDigest::parse(raw_algorithm, &raw_digest).map_err(io::Error::other)?;
                Answer::Converted { format, raw_digest }
            }
            Said::Repaired { frames } => Answer::Repaired { frames },
            Said::Different { index } => Answer::Different { index },
            Said::Failed(failure) => return Ok(Err(failure.into())),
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

/// Reads what a decoder says on standard error, to the end, and keeps the last of it.
async fn keep_last_words(stderr: &mut Option<ChildStderr>, kept: &mut Vec<u8>) {
    let Some(stderr) = stderr else { return };
    let mut piece = [0; 1024];
    while let Ok(bytes @ 1..) = stderr.read(&mut piece).await {
        kept.extend_from_slice(&piece[..bytes]);
        kept.drain(..kept.len().saturating_sub(LAST_WORDS_BYTES));
    }
}

fn how_it_ended(status: io::Result<ExitStatus>, error: &io::Error, last_words: &str) -> String {
    let signal = status.as_ref().ok().and_then(|it| it.signal()).and_then(Signal::from_named_raw);
    let how = match (signal, status) {
        (Some(Signal::XCPU), _) => "it took more processor time than an image may".to_owned(),
        (Some(Signal::XFSZ), _) => "it wrote more than max_image_bytes allows".to_owned(),
        (Some(Signal::ABORT), _) => "it aborted, probably because it ran out of memory".to_owned(),
        (_, Ok(status)) if !status.success() => format!("it ended with {status}"),
        _ => format!("it cannot be understood: {error}"),
    };
    if last_words.is_empty() { how } else { format!("{how} ({last_words})") }
}

/// Decoders of one system are all alike.
fn warn_once(unconfined: Option<String>) {
    static WARNED: Once = Once::new();
    if let Some(reason) = unconfined {
        WARNED.call_once(|| tracing::warn!(reason, "decoders are not confined by the system"));
    }
}
