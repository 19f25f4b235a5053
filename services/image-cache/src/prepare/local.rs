//! Prepares local files without copying them.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use bessemer_image::digest::{Digest, Hasher};
use bessemer_image::disk::Disk;
use bessemer_image::format::{DiskFormat, PROBE_BYTES};
use bessemer_image::{ReadAt as _, SourceFile};

use super::{Converted, Preparation};
use crate::error::PrepareError;
use crate::fetch::{open_source, whole};
use crate::resolve::file_version;

/// The size of a read for hashing. It fits into the processor's cache.
const HASH_BYTES: usize = 64 << 10;

pub(super) async fn convert(
    preparation: &Arc<Preparation>,
    path: &Path,
) -> Result<Converted, PrepareError> {
    let path = path.to_owned();
    let opened = preparation.blocking(move |preparation| {
        let file = open_source(&preparation.shared, &path)?;
        let failed = |error| unreadable(preparation, &error);
        let version = file_version(&file).map_err(failed)?;
        // The file may have been replaced while the preparation was queued.
        if preparation.expected.is_none() && preparation.request.key(&version) != preparation.key {
            return Err(changed(preparation));
        }
        Ok((file.try_clone().map_err(failed)?, version, file))
    });
    let (file, before, same) = opened.await?;
    let converted = convert_file(preparation, file).await;
    let after = preparation.blocking(move |preparation| {
        file_version(&same).map_err(|error| unreadable(preparation, &error))
    });
    if after.await? == before {
        return converted;
    }
    // The result may mix several versions of the file.
    Err(changed(preparation))
}

fn changed(preparation: &Preparation) -> PrepareError {
    PrepareError::SourceChanged { source_url: preparation.source_url().to_owned() }
}

async fn convert_file(
    preparation: &Arc<Preparation>,
    file: File,
) -> Result<Converted, PrepareError> {
    let opened = preparation.blocking(move |preparation| {
        let failed = |error| unreadable(preparation, &error);
        let again = file.try_clone().map_err(failed)?;
        let source = SourceFile::new(file.try_clone().map_err(failed)?).map_err(failed)?;
        let mut start = vec![0; source.source_bytes().min(PROBE_BYTES as u64) as usize];
        source.read_exact_at(0, &mut start).map_err(failed)?;
        Ok((file, again, source, preparation.is_raw(&start)?))
    });
    let (file, again, source, is_raw) = opened.await?;
    let source_bytes = source.source_bytes();
    if is_raw && preparation.needs_one_digest() {
        let packed = preparation.blocking(move |preparation| {
            let failed = |error| PrepareError::Disk {
                source_url: preparation.source_url().to_owned(),
                error,
            };
            let limit_bytes = preparation.shared.config.max_image_bytes;
            let disk = Disk::open(DiskFormat::Raw, &source, limit_bytes).map_err(failed)?;
            preparation.pack_raw(&disk, failed)
        });
        let staged = packed.await?;
        preparation.check_raw_digest(&staged)?;
        return Ok(Converted { staged, format: DiskFormat::Raw, source_bytes });
    }
    let growth = whole(&file).map_err(|error| unreadable(preparation, &error))?;
    let (digest, converted) =
        tokio::join!(digest_of(preparation, again), preparation.decode(file, growth));
    // Report a checksum mismatch in place of an error that it explains.
    if let Some(digest) = digest?
        && converted.as_ref().err().is_none_or(PrepareError::may_be_damage)
    {
        preparation.check_digest(digest)?;
    }
    let (staged, format) = converted?;
    Ok(Converted { staged, format, source_bytes })
}

/// Hashes the source with the expected digest's algorithm. `None` if no digest is expected.
async fn digest_of(
    preparation: &Arc<Preparation>,
    file: File,
) -> Result<Option<Digest>, PrepareError> {
    let Some(given) = preparation.given() else { return Ok(None) };
    let hash = move |preparation: &Preparation| {
        hash_file(&file, Hasher::new(given)).map_err(|error| unreadable(preparation, &error))
    };
    preparation.blocking(hash).await.map(Some)
}

pub(crate) fn hash_file(mut file: &File, mut hasher: Hasher) -> io::Result<Digest> {
    let mut buffer = vec![0; HASH_BYTES];
    // The file is read by position elsewhere; only this thread moves its cursor.
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hasher.finish()),
            length => hasher.update(&buffer[..length]),
        }
    }
}

fn unreadable(preparation: &Preparation, error: &io::Error) -> PrepareError {
    PrepareError::SourceUnreachable {
        source_url: preparation.source_url().to_owned(),
        message: error.to_string(),
    }
}
