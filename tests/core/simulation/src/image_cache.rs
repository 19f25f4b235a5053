//! A model of the image cache: a request succeeds, fails permanently, or finds the cache
//! unreachable.

use std::cell::Cell;

use bessemer_domain::deployment::{ImageInput, ImageSpec, ResolvedImage};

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

#[derive(Debug)]
pub(crate) enum PrepareError {
    /// A permanent error.
    Refused,
    /// A transient error.
    Unreachable,
}

impl Image {
    pub(crate) const fn numbered(number: usize) -> Self {
        Self { number, chunks: CHUNKS_MIN + number }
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

/// The image that a spec names; `None` if it is corrupt.
pub(crate) fn image_of(spec: &ImageSpec) -> Option<Image> {
    spec.source.rsplit('/').next()?.parse().ok().map(Image::numbered)
}

impl World {
    pub(crate) async fn prepare_image(&self, spec: &ImageSpec) -> Result<Image, PrepareError> {
        self.exec.pause(20..=1_500).await;
        if self.image_cache.is_down.get() {
            return Err(PrepareError::Unreachable);
        }
        image_of(spec).ok_or(PrepareError::Refused)
    }
}
