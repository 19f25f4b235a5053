//! The process that decodes one image.
//!
//! Its stdin is the source and its stdout is the socket to the cache. If it dies, the cache reports
//! its stderr. It exits when the cache does.

use std::fs::File;
use std::io::{self, BufReader};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bessemer_image::boot::has_cloud_init;
use bessemer_image::digest::Algorithm;
use bessemer_image::disk::{Disk, DiskError};
use bessemer_image::file_system::SharedImage;
use bessemer_image::format::{self, DiskFormat, PROBE_BYTES};
use bessemer_image::pack::RawSource;
use parking_lot::Mutex;

use super::confine::{DecoderError, bound_cpu_time, confine};
use super::growing::GrowingFile;
use super::job::{self, DecoderMessage, Failure, Growth, Job};
use super::repair::{Pack, Repaired, read_manifest};
use super::{Work, process};
use crate::boot::RawImage;
use crate::durable;
use crate::error::PrepareError;
use crate::prepare::{Output, Packed, Packing};

/// The interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Whether this process was started as a decoder. If so, it must only call [`decode`], and must not
/// spawn a thread before.
pub fn is_decoder() -> bool {
    std::env::args_os().next().is_some_and(|name| name == process::DECODER_NAME)
}

/// Decodes the image on stdin, as instructed by the cache over the socket on stdout.
pub fn decode() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<(), DecoderError> {
    let socket = std::io::stdout().as_fd().try_clone_to_owned();
    let socket = UnixStream::from(socket.map_err(|error| DecoderError::Socket { error })?);
    let from_cache = socket.try_clone().map_err(|error| DecoderError::Socket { error })?;
    let mut from_cache = BufReader::new(from_cache);
    let parent = ParentChannel { socket, reported_at: Mutex::new(Instant::now()) };
    let job: Job =
        job::receive(&mut from_cache).map_err(|error| DecoderError::Receive { error })?;
    let said = match Decoding::open(&job, &parent) {
        Ok(decoding) => {
            let unconfined = confine(&job)?;
            parent.report(&DecoderMessage::Begun { unconfined })?;
            let source = Arc::clone(&decoding.source);
            thread::spawn(move || follow(from_cache, &source));
            decoding.run()
        }
        Err(error) => Err(error),
    };
    parent.report(&said.unwrap_or_else(|error| DecoderMessage::Failed(Failure::from(&error))))
}

/// Applies the cache's updates of the source's length. Exits the process when the socket closes.
fn follow(mut from_cache: BufReader<UnixStream>, source: &GrowingFile) {
    while let Ok(growth) = job::receive::<Growth>(&mut from_cache) {
        source.grow(growth);
    }
    std::process::exit(1);
}

/// Sends messages to the cache.
pub(super) struct ParentChannel {
    socket: UnixStream,
    /// The time of the last progress message.
    reported_at: Mutex<Instant>,
}

impl ParentChannel {
    fn report(&self, said: &DecoderMessage) -> Result<(), DecoderError> {
        job::send(&self.socket, said).map_err(|error| DecoderError::Send { error })
    }

    /// Reports progress, rate-limited.
    fn progress(&self, done_bytes: u64, total_bytes: u64) {
        let mut reported_at = self.reported_at.lock();
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            *reported_at = Instant::now();
            // `follow` detects a closed socket.
            let _ = self.report(&DecoderMessage::Progress { done_bytes, total_bytes });
        }
    }
}

/// A running job and its open files.
pub(super) struct Decoding<'a> {
    pub(super) job: &'a Job,
    pub(super) source: Arc<GrowingFile>,
    /// An unlinked file for the decompressed source.
    pub(super) expanded: File,
    target: Target,
    parent: &'a ParentChannel,
}

/// The output of a job.
enum Target {
    /// A pack and its manifest; `given` is the algorithm of the source's digest.
    Output { output: Output, given: Option<Algorithm> },
    /// Damaged frames of a pack.
    Pack { pack: Pack, format: DiskFormat },
    /// Facts about the image whose pack is the source.
    Facts(SharedImage),
}

impl<'a> Decoding<'a> {
    fn open(job: &'a Job, parent: &'a ParentChannel) -> Result<Self, PrepareError> {
        let source = std::io::stdin().as_fd().try_clone_to_owned();
        let source = source.map_err(|error| unreadable(job, &error))?;
        let source = Arc::new(GrowingFile::new(File::from(source), None));
        let target = match &job.work {
            Work::Convert { pack, reserved_bytes, manifest, given } => {
                let output = Output::create(pack, *reserved_bytes, manifest)?;
                Target::Output { output, given: *given }
            }
            Work::Repair { pack, manifest, format } => {
                Target::Pack { pack: Pack::open(pack, manifest)?, format: *format }
            }
            Work::Examine { manifest } => {
                let image =
                    read_manifest(manifest).and_then(|it| RawImage::new(it, Arc::clone(&source)));
                Target::Facts(Arc::new(image.map_err(|error| unreadable(job, &error))?))
            }
        };
        Ok(Self { job, source, expanded: expanded_file(job)?, target, parent })
    }

    fn run(self) -> Result<DecoderMessage, PrepareError> {
        let start = self.source.start(PROBE_BYTES).map_err(|error| unreadable(self.job, &error))?;
        let wrapper = Some(format::probe(&start)).filter(|content| content.is_wrapper());
        match &self.target {
            Target::Output { output, given } => {
                let (packed, format) = match wrapper {
                    Some(wrapper) => self.convert_compressed(output, *given, wrapper)?,
                    None => self.convert(output, *given, &start)?,
                };
                Ok(DecoderMessage::Converted {
                    format,
                    raw_algorithm: packed.raw_digest.algorithm(),
                    raw_digest: packed.raw_digest.value(),
                })
            }
            Target::Facts(image) => {
                Ok(DecoderMessage::Examined { cloud_init: has_cloud_init(image) })
            }
            Target::Pack { pack, format } => {
                let repaired = match wrapper {
                    Some(wrapper) => {
                        let image = self.expand_whole(wrapper)?;
                        self.repair(pack, *format, &image)?
                    }
                    None => self.repair(pack, *format, &self.source)?,
                };
                Ok(match repaired {
                    Repaired::Frames(frames) => DecoderMessage::Repaired { frames },
                    Repaired::Different { index } => DecoderMessage::Different { index },
                })
            }
        }
    }

    /// Converts the source, which is the image itself and begins with `start`.
    fn convert(
        &self,
        output: &Output,
        given: Option<Algorithm>,
        start: &[u8],
    ) -> Result<(Packed, DiskFormat), PrepareError> {
        let format = self.format(start)?;
        let raw_algorithm = Algorithm::for_raw(given, format == DiskFormat::Raw);
        Ok((self.convert_disk(output, raw_algorithm, format, &self.source)?, format))
    }

    /// The format of an image that begins with `start`, if it is the declared one.
    pub(super) fn format(&self, start: &[u8]) -> Result<DiskFormat, PrepareError> {
        format::probe(start).check(self.job.declared).map_err(|refused| PrepareError::Format {
            source_url: self.job.source_url.clone(),
            refused,
        })
    }

    /// Packs an image that needs random access.
    pub(super) fn convert_disk(
        &self,
        output: &Output,
        raw_algorithm: Algorithm,
        format: DiskFormat,
        image: &GrowingFile,
    ) -> Result<Packed, PrepareError> {
        let disk = self.disk(format, image)?;
        self.pack(output, raw_algorithm, &disk, |error| self.undecodable(error))
    }

    /// Opens the image, and lowers the CPU time limit to suit its virtual size.
    pub(super) fn disk<'i>(
        &self,
        format: DiskFormat,
        image: &'i GrowingFile,
    ) -> Result<Disk<&'i GrowingFile>, PrepareError> {
        let disk = Disk::open(format, image, self.job.max_image_bytes)
            .map_err(|error| self.undecodable(error))?;
        bound_cpu_time(disk.virtual_bytes()).map_err(|message| {
            PrepareError::storage("begin", &self.job.expanded, io::Error::other(message))
        })?;
        Ok(disk)
    }

    /// Makes the pack of a raw image.
    pub(super) fn pack<R: RawSource>(
        &self,
        output: &Output,
        raw_algorithm: Algorithm,
        raw: &R,
        read_failed: impl FnOnce(R::Error) -> PrepareError,
    ) -> Result<Packed, PrepareError> {
        let packing = Packing {
            source_url: &self.job.source_url,
            raw_algorithm,
            may_defer_digest: self.job.may_defer_digest,
            level: self.job.level,
            workers: self.job.workers,
            progress: &|done_bytes, total_bytes| self.parent.progress(done_bytes, total_bytes),
            // The cache cancels a job by killing this process.
            is_cancelled: &|| false,
        };
        packing.pack(output, raw, read_failed)
    }

    pub(super) fn undecodable(&self, error: DiskError) -> PrepareError {
        PrepareError::Disk { source_url: self.job.source_url.clone(), error }
    }
}

fn unreadable(job: &Job, error: &io::Error) -> PrepareError {
    PrepareError::SourceUnreachable {
        source_url: job.source_url.clone(),
        message: error.to_string(),
    }
}

/// A file whose space is free as soon as it is closed.
fn expanded_file(job: &Job) -> Result<File, PrepareError> {
    let open = || {
        let path = &job.expanded;
        let file = File::options().read(true).write(true).create(true).truncate(true).open(path)?;
        durable::remove(path)?;
        Ok(file)
    };
    open().map_err(|source| PrepareError::storage("write", &job.expanded, source))
}
