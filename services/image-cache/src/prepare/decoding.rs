//! Runs a decoder for a preparation and validates its output.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bessemer_image::format::DiskFormat;
use bessemer_image::pack::{Manifest, manifest_bytes};
use tokio::sync::watch;
use tokio::time::timeout;

use super::{Preparation, Staged, workers};
use crate::decode::{self, Answer, Growth, Job, Work};
use crate::error::PrepareError;
use crate::fetch::whole;

/// A sound file system takes a few reads. A damaged one can keep the reader busy for ever.
const EXAMINATION_LIMIT: Duration = Duration::from_secs(10);

impl Preparation {
    /// Decodes the source into a pack. Also returns the image's format.
    pub(super) async fn decode(
        self: &Arc<Self>,
        source: File,
        growth: watch::Receiver<Growth>,
    ) -> Result<(Staged, DiskFormat), PrepareError> {
        let (pack, manifest) = self.staged();
        // A pack seldom takes more than an image that needs decoding.
        let reserved_bytes = growth.borrow().total_bytes.unwrap_or_default();
        let work = Work::Convert { pack, reserved_bytes, manifest, given: self.given() };
        match self.run_decoder(work, source, growth).await? {
            Answer::Converted { format, raw_digest } => {
                let staged = self.blocking(move |this| {
                    let (pack, manifest_file) = this.staged();
                    let limit_bytes = manifest_bytes(this.shared.config.max_image_bytes);
                    let manifest = checked_manifest(&pack, &manifest_file, limit_bytes)?;
                    Ok(Staged { manifest, raw_digest, level: this.level, pack, manifest_file })
                });
                Ok((staged.await?, format))
            }
            Answer::Repaired { .. } | Answer::Different { .. } | Answer::Examined { .. } => {
                Err(PrepareError::Lost)
            }
        }
    }

    /// Whether the packed image has cloud-init. An image whose file systems break the decoder can
    /// still be written, so a failure only leaves the answer unknown.
    pub(super) async fn has_cloud_init(&self, staged: &Staged) -> Option<bool> {
        let pack = File::open(&staged.pack).ok().filter(|_| !self.request.is_verbatim)?;
        let growth = whole(&pack).ok()?;
        let work = Work::Examine { manifest: staged.manifest_file.clone() };
        match timeout(EXAMINATION_LIMIT, self.run_decoder(work, pack, growth)).await.ok()? {
            Ok(Answer::Examined { cloud_init }) => cloud_init,
            Ok(_) => None,
            Err(error) => {
                tracing::warn!(%error, "the image's file systems were not examined");
                None
            }
        }
    }

    pub(crate) async fn run_decoder(
        &self,
        work: Work,
        source: File,
        growth: watch::Receiver<Growth>,
    ) -> Result<Answer, PrepareError> {
        let may_defer_digest = self.may_defer_digest() && matches!(work, Work::Convert { .. });
        let job = Job {
            source_url: self.source_url().to_owned(),
            declared: self.request.declared,
            max_image_bytes: self.shared.config.max_image_bytes,
            may_defer_digest,
            level: self.level,
            workers: workers()?,
            expanded: self.shared.layout.staged(&self.key, "expanded"),
            work,
        };
        let program = &self.shared.config.decoder_program;
        let progress = |done_bytes, total_bytes| {
            self.report_conversion(done_bytes, total_bytes, may_defer_digest);
        };
        decode::run(program, &job, source, growth, progress).await
    }
}

/// Validates the decoder's manifest: at most `limit_bytes`, well-formed, and consistent with the
/// pack's length. Frames are verified on every read.
fn checked_manifest(
    pack: &Path,
    manifest_file: &Path,
    limit_bytes: u64,
) -> Result<Manifest, PrepareError> {
    let failed = |path: &Path, source| PrepareError::storage("read", path, source);
    let length = |path: &Path| match std::fs::metadata(path) {
        Ok(file) => Ok(file.len()),
        Err(source) => Err(failed(path, source)),
    };
    let encoded_bytes = length(manifest_file)?;
    if encoded_bytes > limit_bytes {
        let message = format!("it has {encoded_bytes} bytes, the limit is {limit_bytes}");
        return Err(failed(manifest_file, io::Error::other(message)));
    }
    let encoded = std::fs::read(manifest_file).map_err(|source| failed(manifest_file, source))?;
    let manifest = Manifest::parse(encoded, None)
        .map_err(|error| failed(manifest_file, io::Error::other(error)))?;
    let pack_bytes = length(pack)?;
    if pack_bytes == manifest.pack_bytes() {
        return Ok(manifest);
    }
    let message = format!("it has {pack_bytes} bytes, not {}", manifest.pack_bytes());
    Err(failed(pack, io::Error::other(message)))
}
