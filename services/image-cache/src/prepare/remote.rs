//! Prepares HTTP sources during their download.
//!
//! A raw image of known length is streamed straight into its pack. Other sources are spooled to
//! disk, because formats such as qcow2 need random access, and are converted as data arrives. A
//! partial download survives a restart and is resumed if the ETag is unchanged. Nothing is
//! published before the source's digest is verified.

use std::fs::File;
use std::io::Read;
use std::sync::Arc;

use bessemer_image::compression::Compression;
use bessemer_image::digest::{Digest, Hasher};
use bessemer_image::format::{DiskFormat, PROBE_BYTES};
use bessemer_image::pack::SequentialSource;
use bessemer_image::{SequentialReader, SourceFile};
use bessemer_runtime::private_file;
use bytes::{Bytes, BytesMut};
use url::Url;

use super::{Converted, Phase, Preparation, Staged};
use crate::error::PrepareError;
use crate::fetch::{Body, Download, Spool};
use crate::{durable, space};

pub(super) async fn convert(
    preparation: &Arc<Preparation>,
    url: &Url,
) -> Result<Converted, PrepareError> {
    let mut resume = preparation.blocking(|preparation| Ok(resumable(preparation))).await?;
    let Preparation { shared, origins, .. } = &**preparation;
    loop {
        let limit_bytes = shared.config.max_image_bytes;
        let abandoned = preparation.progress.abandoned();
        let start = Download::start(origins, url, limit_bytes, resume.take());
        let download = abandoned.run_until_cancelled(start).await.ok_or(PrepareError::Lost)??;
        let download = download.until(abandoned.clone());
        let is_resumed = download.position_bytes() > 0;
        match convert_download(preparation, download).await {
            // After a power failure the stored part may be corrupt, and may even look like another
            // format. It has been discarded, so retry.
            Err(
                PrepareError::ChecksumMismatch { .. }
                | PrepareError::Decoding { may_be_damage: false, .. },
            ) if is_resumed => {}
            converted => return converted,
        }
    }
}

async fn convert_download(
    preparation: &Arc<Preparation>,
    mut download: Download,
) -> Result<Converted, PrepareError> {
    let resumed_bytes = download.position_bytes();
    let mut start = Bytes::new();
    if resumed_bytes == 0 {
        start = first_bytes(&mut download).await?;
        let is_raw = preparation.is_raw(&start)?;
        if let (true, Some(total_bytes)) =
            (is_raw && preparation.needs_one_digest(), download.total_bytes())
        {
            return stream_raw(preparation, download, start, total_bytes).await;
        }
    }
    spool_and_convert(preparation, download, start, resumed_bytes).await
}

/// The length and ETag of a stored partial download.
fn resumable(preparation: &Preparation) -> Option<(u64, String)> {
    let (layout, key) = (&preparation.shared.layout, &preparation.key);
    let etag = std::fs::read_to_string(layout.etag(key)).ok()?;
    let stored = std::fs::metadata(layout.part(key)).ok()?.len();
    (stored >= PROBE_BYTES as u64).then_some((stored, etag))
}

pub(super) fn forget_part(preparation: &Preparation) {
    let (layout, key) = (&preparation.shared.layout, &preparation.key);
    for path in [layout.etag(key), layout.part(key)] {
        if let Err(error) = durable::remove(&path) {
            tracing::warn!(path = %path.display(), %error, "cannot remove a finished download");
        }
    }
}

/// Reads enough for format detection, or all of a shorter source.
async fn first_bytes(download: &mut Download) -> Result<Bytes, PrepareError> {
    let mut start = BytesMut::new();
    while start.len() < PROBE_BYTES {
        match download.next().await? {
            Some(piece) => start.extend_from_slice(&piece),
            None => break,
        }
    }
    Ok(start.freeze())
}

async fn stream_raw(
    preparation: &Arc<Preparation>,
    download: Download,
    start: Bytes,
    total_bytes: u64,
) -> Result<Converted, PrepareError> {
    let (body, feed) = Body::of(start, download);
    let conversion = preparation.blocking(move |preparation| {
        let source = SequentialSource::new(body, Some(total_bytes));
        preparation.pack_raw(&source, |error| preparation.cut_short(&error))
    });
    let (fed, staged) = tokio::join!(feed, conversion);
    fed?;
    let staged = staged?;
    preparation.check_raw_digest(&staged)?;
    Ok(Converted { staged, format: DiskFormat::Raw, source_bytes: total_bytes })
}

/// Spools the download and converts it concurrently.
async fn spool_and_convert(
    preparation: &Arc<Preparation>,
    download: Download,
    start: Bytes,
    resumed_bytes: u64,
) -> Result<Converted, PrepareError> {
    let total_bytes = download.total_bytes();
    let etag = download.etag().map(str::to_owned);
    let is_resumable = etag.is_some();
    let opened = preparation.blocking(move |preparation| {
        open_part(preparation, resumed_bytes, total_bytes, etag.as_deref())
    });
    let (file, source) = opened.await?;
    let stored = source.try_clone().map_err(|error| preparation.cut_short(&error))?;
    let encoded = encoded(preparation, &download, &source)?;
    let (spool, growth) = Spool::new(file, resumed_bytes, total_bytes);
    // Read a corrupt source to its end, because a checksum mismatch is the better diagnosis.
    let mut wanted = Some(growth.clone());
    let (body, feed) = Body::of(start, download);
    let spool = preparation.blocking(move |preparation| {
        let digest = store(preparation, body, &spool, resumed_bytes);
        spool.end();
        Ok((
            digest?.map(|digest| or_decoded(preparation, digest, encoded)),
            spool.available_bytes(),
        ))
    });
    let conversion = async {
        // A file of unknown length is packed once it is complete. The decoder would unpack it.
        if preparation.request.is_verbatim {
            return Ok(None);
        }
        let converted = preparation.decode(source, growth).await;
        if converted.as_ref().is_err_and(|error| !error.may_be_damage()) {
            wanted = None;
        }
        converted.map(Some)
    };
    let (fed, spooled, converted) = tokio::join!(feed, spool, conversion);
    drop(wanted);
    // Keep an interrupted download if the next attempt can check that the source is unchanged.
    let is_cut =
        matches!(fed, Err(PrepareError::SourceUnreachable { .. } | PrepareError::Truncated { .. }));
    if !(is_cut && is_resumable) {
        let forget = |preparation: &Preparation| {
            forget_part(preparation);
            Ok(())
        };
        preparation.blocking(forget).await?;
    }
    fed?;
    let (digest, source_bytes) = spooled?;
    if let Some(digest) = digest {
        preparation.check_digest(digest)?;
    }
    let (staged, format) = match converted? {
        Some(decoded) => {
            // Closing the last handle frees the file, which takes a fraction of a second per GiB.
            drop(tokio::task::spawn_blocking(move || drop(stored)));
            decoded
        }
        None => (preparation.blocking(move |it| pack_stored(it, stored)).await?, DiskFormat::Raw),
    };
    Ok(Converted { staged, format, source_bytes })
}

/// The stored download, if its checksum may be that of the decoded bytes. The decoder unpacks an image, but no verbatim file.
fn encoded(
    preparation: &Preparation,
    download: &Download,
    file: &File,
) -> Result<Option<File>, PrepareError> {
    let applies = download.is_gzip_encoded() && !preparation.request.is_verbatim;
    applies.then(|| file.try_clone()).transpose().map_err(|error| preparation.cut_short(&error))
}

/// `digest` if it is the expected one, else that of the decoded file. Publishers give either.
fn or_decoded(preparation: &Preparation, digest: Digest, encoded: Option<File>) -> Digest {
    let decoded = |file| -> std::io::Result<Digest> {
        let decoded =
            Compression::Gzip.decompress(SequentialReader::new(SourceFile::new(file)?))?;
        let mut hasher = Hasher::new(digest.algorithm());
        hash(decoded.take(preparation.shared.config.max_image_bytes + 1), &mut hasher)?;
        Ok(hasher.finish())
    };
    encoded
        .filter(|_| preparation.expected != Some(digest))
        .and_then(|file| decoded(file).ok())
        .unwrap_or(digest)
}

fn pack_stored(preparation: &Preparation, file: File) -> Result<Staged, PrepareError> {
    let total_bytes = file.metadata().map_err(|error| preparation.cut_short(&error))?.len();
    preparation.pack_raw(&SequentialSource::new(file, Some(total_bytes)), |error| {
        preparation.cut_short(&error)
    })
}

/// Opens the spool file for writing and for reading. Its space is preallocated, so that a full disk
/// fails this preparation before the download, rather than another one later.
fn open_part(
    preparation: &Preparation,
    resumed_bytes: u64,
    total_bytes: Option<u64>,
    etag: Option<&str>,
) -> Result<(File, File), PrepareError> {
    let (layout, key) = (&preparation.shared.layout, &preparation.key);
    let (path, etag_path) = (layout.part(key), layout.etag(key));
    let open = || {
        if resumed_bytes == 0 {
            // The old ETag does not apply to the new data.
            durable::remove(&etag_path)?;
        }
        let file =
            File::options().read(true).write(true).create(true).truncate(false).open(&path)?;
        file.set_len(resumed_bytes)?;
        match etag {
            Some(etag) if resumed_bytes == 0 => {
                private_file::replace(&etag_path, etag.as_bytes())?;
            }
            Some(_) | None => {}
        }
        Ok((file, File::open(&path)?))
    };
    let (file, source) = open().map_err(|source| PrepareError::storage("write", &path, source))?;
    if let Some(total_bytes) = total_bytes {
        space::reserve(&file, &path, total_bytes).inspect_err(|_| {
            if resumed_bytes == 0 {
                forget_part(preparation);
            }
        })?;
    }
    Ok((file, source))
}

/// Spools and hashes a source. Returns its digest, or `None` if the conversion has failed
/// permanently.
fn store(
    preparation: &Preparation,
    mut body: Body,
    spool: &Spool,
    resumed_bytes: u64,
) -> Result<Option<Digest>, PrepareError> {
    let failed = |source| {
        let part = preparation.shared.layout.part(&preparation.key);
        PrepareError::storage("write", part, source)
    };
    let mut hasher = preparation.expected.map(|expected| Hasher::new(expected.algorithm()));
    if let Some(hasher) = hasher.as_mut().filter(|_| resumed_bytes > 0) {
        hash_stored(preparation, resumed_bytes, hasher).map_err(failed)?;
    }
    while let Some(piece) = body.next() {
        if let Some(hasher) = &mut hasher {
            hasher.update(&piece);
        }
        if !spool.append(&piece).map_err(failed)? {
            return Ok(None);
        }
        preparation.progress.report(Phase::Downloading, spool.available_bytes(), total(spool));
    }
    preparation.progress.report(Phase::Verifying, spool.available_bytes(), total(spool));
    Ok(hasher.map(Hasher::finish))
}

fn total(spool: &Spool) -> u64 {
    spool.known_total_bytes().unwrap_or_default()
}

fn hash_stored(
    preparation: &Preparation,
    stored_bytes: u64,
    hasher: &mut Hasher,
) -> std::io::Result<()> {
    let part = File::open(preparation.shared.layout.part(&preparation.key))?;
    hash(part.take(stored_bytes), hasher)
}

fn hash(mut stored: impl Read, hasher: &mut Hasher) -> std::io::Result<()> {
    let mut buffer = vec![0; 1 << 20];
    loop {
        match stored.read(&mut buffer)? {
            0 => return Ok(()),
            length => hasher.update(&buffer[..length]),
        }
    }
}

impl Preparation {
    /// The error for a source that ended early. The download reports the cause.
    fn cut_short(&self, error: &std::io::Error) -> PrepareError {
        PrepareError::Truncated {
            source_url: self.source_url().to_owned(),
            message: error.to_string(),
        }
    }
}

/// Downloads a source again, into `file`, and checks it. For healing.
pub(crate) async fn download_whole(
    preparation: &Arc<Preparation>,
    url: &Url,
    file: File,
) -> Result<(), PrepareError> {
    let Preparation { shared, origins, .. } = &**preparation;
    let download = Download::start(origins, url, shared.config.max_image_bytes, None).await?;
    let total_bytes = download.total_bytes();
    let encoded = encoded(preparation, &download, &file)?;
    let reserved = preparation.blocking(move |preparation| {
        // Fail before an oversized source fills the disk.
        if let Some(total_bytes) = total_bytes {
            let part = preparation.shared.layout.part(&preparation.key);
            space::reserve(&file, &part, total_bytes)?;
        }
        Ok(file)
    });
    let (spool, _wanted) = Spool::new(reserved.await?, 0, total_bytes);
    let (body, feed) = Body::of(Bytes::new(), download);
    let spool = preparation.blocking(move |preparation| {
        Ok(store(preparation, body, &spool, 0)?
            .map(|digest| or_decoded(preparation, digest, encoded)))
    });
    let (fed, spooled) = tokio::join!(feed, spool);
    fed?;
    spooled?.map_or(Ok(()), |digest| preparation.check_digest(digest))
}
