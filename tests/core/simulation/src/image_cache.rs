//! A model of the image cache: a request succeeds, fails permanently, or finds the cache
//! unreachable.

use std::cell::Cell;

use bessemer_conductor::embedded::PrepareError;
use bessemer_domain::deployment::{ImageInput, ImageSpec, ResolvedImage};
use bessemer_proto::v1;

use crate::disk::Image;
use crate::world::World;

/// The size of a chunk in a pack.
const CHUNK_BYTES: u64 = 1 << 20;

/// The number of images. Each is one chunk larger than the previous one.
pub(crate) const IMAGES: usize = 6;

/// The number of chunks in the smallest image.
const CHUNKS_MIN: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct ImageCache {
    pub(crate) is_down: Cell<bool>,
}

impl Image {
    pub(crate) const fn numbered(number: usize) -> Self {
        Self { number, chunks: CHUNKS_MIN + number }
    }

    pub(crate) const fn of_size(bytes: u64) -> Self {
        Self::numbered((bytes / CHUNK_BYTES) as usize - CHUNKS_MIN)
    }

    pub(crate) fn resolved(self) -> ResolvedImage {
        ResolvedImage {
            id: format!("{:064x}", self.number),
            source_format: "qcow2".to_owned(),
            raw_size_bytes: self.chunks as u64 * CHUNK_BYTES,
            raw_hash_algo: "sha256".to_owned(),
            raw_hash_value: "cd".repeat(32),
            pack_size_bytes: CHUNK_BYTES,
        }
    }
}

/// The spec that requests an image. `None` requests a corrupt one.
pub(crate) fn image_spec(image: Option<Image>) -> ImageSpec {
    let name = image.map_or_else(|| "corrupt".to_owned(), |image| image.number.to_string());
    let input = ImageInput {
        source: &*format!("http://images/{name}"),
        checksum: &"ab".repeat(32),
        ..ImageInput::default()
    };
    ImageSpec::try_new(&input).expect("the image spec is valid")
}

/// The image at a URL; `None` if it is corrupt.
pub(crate) fn image_of(source: &str) -> Option<Image> {
    source.rsplit('/').next()?.parse().ok().map(Image::numbered)
}

impl World {
    pub(crate) async fn prepare_image(
        &self,
        source: &str,
    ) -> Result<v1::ResolvedImage, PrepareError> {
        self.exec.pause(20..=1_500).await;
        if self.image_cache.is_down.get() {
            return Err(PrepareError::Transient { message: "the cache is down".to_owned() });
        }
        let image = image_of(source).ok_or_else(|| PrepareError::Refused {
            reason: "IMAGE_CHECKSUM_MISMATCH".to_owned(),
            message: "the image does not match its checksum".to_owned(),
        })?;
        Ok(bessemer_wire::deployment::resolved_image_to_proto(&image.resolved()))
    }
}
