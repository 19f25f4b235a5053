//! Converts sources to prepared images.

mod convert;
mod copy;
mod decoding;
mod job;
mod local;
mod remote;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bessemer_image::boot::Boot;
use bessemer_image::digest::{Algorithm, Digest};
use bessemer_image::format::{self, DiskFormat};
use bessemer_image::pack::RawSource;
use bessemer_image::permit::masked;
use parking_lot::Mutex;
use url::Url;

pub(crate) use convert::{Output, Packed, Packing, RawDigest};
pub(crate) use job::{Begun, Job, JobState, Jobs, Joined, Outcome, Phase, Progress};
pub(crate) use local::hash_file;
pub(crate) use remote::download_whole;

use crate::cache::Shared;
use crate::catalogue::{Entry, Key, NotInserted};
use crate::error::PrepareError;
use crate::fetch::Origins;
use crate::head_start::HeadStart;
use crate::registry::Reference;
use crate::replicas::Found;
use crate::request::{Request, Source};
use crate::{digests, durable, uploads};
use convert::Staged;

const SIZE_CHECK_INTERVAL: std::time::Duration = std::time::Duration::from_millis(100);

const STAGED_PACK: &str = "pack";
const STAGED_MANIFEST: &str = "manifest";

/// A fully resolved request to prepare an image.
pub(crate) struct Preparation {
    pub(crate) shared: Arc<Shared>,
    pub(crate) request: Request,
    pub(crate) origins: Arc<Origins>,
    pub(crate) key: Key,
    /// The source's expected digest, if known.
    pub(crate) expected: Option<Digest>,
    /// zstd level of the chunks.
    pub(crate) level: i32,
    pub(crate) progress: Progress,
    /// The part of a deferred digest that is computed during the conversion.
    pub(crate) head_start: Mutex<Option<HeadStart>>,
}

/// A source that was converted, before it is published.
pub(crate) struct Converted {
    pub(crate) staged: Staged,
    pub(crate) format: DiskFormat,
    pub(crate) source_bytes: u64,
}

impl Preparation {
    /// Prepares the image and publishes it.
    pub(crate) async fn run(self) -> Result<Entry, PrepareError> {
        let this = Arc::new(self);
        this.shared.uploads.hold(this.source_url());
        let converted = match this.copy_of_peer().await {
            Some(copied) => Ok(copied),
            None => this.convert_within_limit().await,
        };
        let cloud_init = match &converted {
            Ok(converted) => this.has_cloud_init(&converted.staged).await,
            Err(_) => None,
        };
        this.blocking(move |this| {
            let published = converted.and_then(|converted| this.publish(converted, cloud_init));
            if published.is_err() {
                this.remove_staged();
            }
            this.shared.uploads.after_preparation(&this.shared, this.source_url(), &published);
            published
        })
        .await
    }

    /// Copies the image from a peer. `None` if no peer has it or the copy fails.
    async fn copy_of_peer(self: &Arc<Self>) -> Option<Converted> {
        let found = self.shared.replicas.find(&self.key).await?;
        match copy::convert(self, &found).await {
            Ok(copied) => {
                let peer_url = found.image.urls.into_iter().take(1).collect();
                self.shared.replicas.note_holders(&found.image.manifest_digest, peer_url);
                Some(copied)
            }
            Err(error) => {
                let (source, peer) = (masked(self.source_url()), found.peer);
                let error = masked(&error.to_string());
                tracing::warn!(source, peer, error, "image not copied, preparing it here");
                None
            }
        }
    }

    /// Ends a project's download once its file or its pack is larger than the whole cache.
    async fn convert_within_limit(self: &Arc<Self>) -> Result<Converted, PrepareError> {
        let mut converting = Box::pin(self.convert_source());
        let outgrown = async {
            loop {
                tokio::time::sleep(SIZE_CHECK_INTERVAL).await;
                let mut bytes = 0;
                for path in [self.staged().0, self.shared.layout.part(&self.key)] {
                    bytes = bytes.max(tokio::fs::metadata(path).await.map_or(0, |it| it.len()));
                }
                if let Err(no_room) = self.shared.catalogue.check_size(bytes) {
                    return no_room;
                }
            }
        };
        let no_room = tokio::select! {
            converted = &mut converting => return converted,
            no_room = outgrown, if self.request.access.project().is_some() => no_room,
        };
        self.progress.abandoned().cancel();
        let converted = converting.await;
        self.blocking(|this| {
            remote::forget_part(this);
            Ok(())
        })
        .await?;
        let source_url = self.source_url().to_owned();
        converted.map_err(|_| PrepareError::CacheFull { source_url, no_room })
    }

    async fn convert_source(self: &Arc<Self>) -> Result<Converted, PrepareError> {
        match &self.request.source {
            Source::File(path) => local::convert(self, path).await,
            Source::Http(url) => remote::convert(self, url).await,
            Source::Oci(reference) => remote::convert(self, &self.blob_url(reference)).await,
        }
    }

    /// Removes what a failed preparation left; it may be as large as a pack.
    fn remove_staged(&self) {
        let (pack, manifest) = self.staged();
        for path in [pack, manifest] {
            if let Err(error) = durable::remove(&path) {
                tracing::warn!(path = %path.display(), %error, "cannot remove a failed preparation");
            }
        }
    }

    /// Runs blocking work on a thread of its own.
    pub(crate) async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, PrepareError> + Send + 'static,
    ) -> Result<T, PrepareError> {
        let this = Arc::clone(self);
        tokio::task::spawn_blocking(move || work(&this)).await.map_err(|_| PrepareError::Lost)?
    }

    /// The URL of the resolved blob.
    pub(crate) fn blob_url(&self, reference: &Reference) -> Url {
        let digest = self.expected.map(|digest| digest.to_string()).unwrap_or_default();
        self.origins.registry_url(reference, "blobs", &format!("sha256:{digest}"))
    }

    pub(crate) fn source_url(&self) -> &str {
        &self.request.spec.source
    }

    /// Whether a source that begins with `start` is a raw image, which needs no decoder.
    fn is_raw(&self, start: &[u8]) -> Result<bool, PrepareError> {
        if self.request.is_verbatim {
            return self.check_file(start).map(|()| true);
        }
        let content = format::probe(start);
        tracing::info!(source = masked(self.source_url()), %content, "source probed");
        if content.is_wrapper() {
            return Ok(false);
        }
        let format = content.check(self.request.declared).map_err(|refused| {
            PrepareError::Format { source_url: self.source_url().to_owned(), refused }
        })?;
        Ok(format == DiskFormat::Raw)
    }

    /// Refuses a boot file that is empty or, if it is downloaded without a checksum, text. Such a file cannot boot, and the cache
    /// must not relay pages and documents that only it can reach.
    fn check_file(&self, start: &[u8]) -> Result<(), PrepareError> {
        let is_unverified =
            self.expected.is_none() && matches!(self.request.source, Source::Http(_));
        let message = match start {
            [] => "it is empty",
            _ if is_unverified
                && !start.contains(&0)
                && !is_text_firmware(self.source_url(), start) =>
            {
                "it is text, not a kernel or ramdisk; if it is firmware, give its checksum"
            }
            _ => return Ok(()),
        };
        Err(PrepareError::SourceRefused {
            source_url: self.source_url().to_owned(),
            message: message.to_owned(),
        })
    }

    /// Packs a raw source. No space is reserved, because most packs are far smaller than the image.
    fn pack_raw<R: RawSource>(
        &self,
        raw: &R,
        read_failed: impl FnOnce(R::Error) -> PrepareError,
    ) -> Result<Staged, PrepareError> {
        let (pack, manifest_file) = self.staged();
        let level = self.level;
        let may_defer_digest = self.may_defer_digest() && self.expected.is_none();
        let packing = Packing {
            source_url: self.source_url(),
            raw_algorithm: Algorithm::for_raw(self.given(), true),
            may_defer_digest,
            level,
            workers: workers()?,
            progress: &|done_bytes, total_bytes| {
                self.report_conversion(done_bytes, total_bytes, may_defer_digest);
            },
            is_cancelled: &|| self.shared.stopping().is_cancelled(),
        };
        let output = Output::create(&pack, 0, &manifest_file)?;
        let Packed { manifest, raw_digest } = packing.pack(&output, raw, read_failed)?;
        Ok(Staged { manifest, raw_digest, level, pack, manifest_file })
    }

    /// Reports the progress of packing. The first report tells whether the digest is deferred.
    fn report_conversion(&self, done_bytes: u64, total_bytes: u64, may_defer_digest: bool) {
        self.progress.report(Phase::Converting, done_bytes, total_bytes);
        let mut head_start = self.head_start.lock();
        if may_defer_digest && total_bytes >= convert::DEFERRED_BYTES_MIN && head_start.is_none() {
            *head_start =
                HeadStart::begin(self.staged().0, Algorithm::for_raw(self.given(), false));
        }
    }

    /// Where pack and manifest are until they are published.
    fn staged(&self) -> (PathBuf, PathBuf) {
        let staged = |what| self.shared.layout.staged(&self.key, what);
        (staged(STAGED_PACK), staged(STAGED_MANIFEST))
    }

    /// The algorithm of the expected digest, if any.
    fn given(&self) -> Option<Algorithm> {
        self.expected.map(|digest| digest.algorithm())
    }

    /// Whether the digest of a raw source can serve as the raw image's. An MD5 cannot.
    fn needs_one_digest(&self) -> bool {
        self.given().is_none_or(|given| Algorithm::for_raw(Some(given), true) == given)
    }

    /// Files such as kernels are served under their digest.
    const fn may_defer_digest(&self) -> bool {
        self.request.digest_optional && !self.request.is_verbatim
    }

    /// Checks a raw source by the digest of its raw image.
    fn check_raw_digest(&self, staged: &Staged) -> Result<(), PrepareError> {
        match staged.raw_digest {
            RawDigest::Known(digest) => self.check_digest(digest),
            RawDigest::Deferred(_) if self.expected.is_none() => Ok(()),
            RawDigest::Deferred(_) => Err(PrepareError::Lost),
        }
    }

    /// Checks `found` against the expected digest.
    pub(crate) fn check_digest(&self, found: Digest) -> Result<(), PrepareError> {
        match self.expected {
            Some(expected) if expected != found => Err(PrepareError::ChecksumMismatch {
                source_url: self.source_url().to_owned(),
                expected: Box::new(expected),
                found: Box::new(found),
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// Adds an image to the catalogue, within the limit that it shares with uploads.
    fn insert(&self, key: Key, entry: &Entry, staged: &Staged) -> Result<(), PrepareError> {
        let Shared { catalogue, uploads, layout, .. } = &*self.shared;
        let id = staged.manifest.digest();
        let refused = |error: NotInserted| error.of_source(self.source_url(), &layout.pack(id));
        // Its own upload gives way to it.
        let reserved_bytes = uploads.reserved_bytes(uploads::id_of(self.source_url()));
        if reserved_bytes > 0 {
            catalogue
                .make_room(reserved_bytes + entry.stored_bytes(), entry.project.as_deref())
                .map_err(refused)?;
        }
        catalogue
            .insert(key, id, entry.clone(), &staged.pack, &staged.manifest_file)
            .map_err(refused)?;
        digests::start(&self.shared, entry, self.head_start.lock().take());
        Ok(())
    }

    /// Copies a peer's image, with its entry, under `key`.
    pub(crate) async fn copy(
        self,
        key: Key,
        entry: Entry,
        found: Found,
    ) -> Result<(), PrepareError> {
        let this = Arc::new(self);
        let copied = copy::convert(&this, &found).await;
        this.blocking(move |this| {
            let inserted = copied.and_then(|copied| this.insert(key, &entry, &copied.staged));
            this.remove_staged();
            inserted
        })
        .await
    }

    /// Adds the verified image to the catalogue.
    fn publish(
        &self,
        converted: Converted,
        cloud_init: Option<bool>,
    ) -> Result<Entry, PrepareError> {
        let Converted { staged, format, source_bytes } = converted;
        let Staged { manifest, raw_digest, .. } = &staged;
        let id = manifest.digest();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let entry = Entry {
            entry_version: Entry::VERSION,
            name: self.request.name.clone(),
            spec: self.request.spec.clone(),
            id: id.to_string(),
            source_format: format.into_str().to_owned(),
            source_digest: self.expected.map(|digest| digest.to_string()),
            source_bytes,
            raw_bytes: manifest.raw_bytes(),
            raw_hash_algo: raw_digest.algorithm().into_str().to_owned(),
            raw_hash_value: raw_digest.value(),
            pack_bytes: manifest.pack_bytes(),
            manifest_bytes: manifest.encoded().len() as u64,
            chunk_count: manifest.chunk_count(),
            zero_chunk_count: manifest.zero_chunk_count(),
            compression_level: staged.level,
            prepared_at_unix_seconds: now.as_secs(),
            pinned: false,
            is_deployed: false,
            names: self
                .request
                .named_at
                .map(|at| (self.request.name.clone(), at))
                .into_iter()
                .collect(),
            needs_pull_secret: self.request.has_own_login(),
            is_anonymous: self.request.is_anonymous,
            project: self
                .request
                .access
                .project()
                .filter(|_| !self.progress.shared().is_cancelled())
                .map(str::to_owned),
            boot: if self.request.is_verbatim {
                None
            } else {
                crate::boot::examine(manifest, &staged.pack).map(|boot| Boot { cloud_init, ..boot })
            },
        };
        self.shared
            .jobs
            .close_with(&self.key, || self.insert(self.key.clone(), &entry, &staged))?;
        tracing::info!(
            image.id = %id, image.name = entry.name, raw_bytes = entry.raw_bytes,
            pack_bytes = entry.pack_bytes, "image prepared"
        );
        Ok(entry)
    }
}

/// Threads that decode and compress.
fn workers() -> Result<NonZeroUsize, PrepareError> {
    std::thread::available_parallelism()
        .map_err(|source| PrepareError::storage("count the processors of", "this host", source))
}

/// Whether a text is in one of the formats that program CPLDs and microcontrollers.
fn is_text_firmware(url: &str, start: &[u8]) -> bool {
    const EXTENSIONS: [&str; 10] =
        ["jed", "svf", "jam", "stapl", "stp", "hex", "mcs", "srec", "s19", "mot"];
    let path = url.split(['?', '#', ';']).next().unwrap_or_default().to_ascii_lowercase();
    let is_record =
        |line: &[u8]| line.get(..8).is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit));
    match start.trim_ascii_start() {
        // An error page, or an API's response.
        [b'<' | b'{', ..] => false,
        // JEDEC, then Intel HEX and S-records.
        [0x02, ..] => true,
        [b':' | b'S', rest @ ..] if is_record(rest) => true,
        _ => path.rsplit_once('.').is_some_and(|(_, extension)| EXTENSIONS.contains(&extension)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn firmware_may_be_text_but_a_page_is_not_firmware() {
        assert!(is_text_firmware("http://a/cpld.SVF?v=1", b"TRST OFF;"));
        assert!(is_text_firmware("http://a/cpld", b"\x02*\nQF343936*"));
        assert!(is_text_firmware("http://a/psu.bin", b":10010000214601"));
        assert!(!is_text_firmware("http://a/cpld.jed", b"\n<html>Sign in"));
        assert!(!is_text_firmware("http://a/notes?x=.jed", b"Some notes"));
    }
}
