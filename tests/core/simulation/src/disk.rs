//! A machine's disk: a few chunks, and a volatile write cache.

use crate::executor::Executor;

/// Chunks of a disk; the largest image leaves one free.
pub(crate) const DISK_CHUNKS: usize = 10;

/// The content of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Content {
    #[default]
    Zero,
    /// A chunk of an image.
    Image {
        image: Image,
        /// The chunk's index in the image.
        chunk: usize,
    },
}

/// An image. Its first and last chunks hold partition tables, and it boots from the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Image {
    pub(crate) number: usize,
    pub(crate) chunks: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Disk {
    durable: [Content; DISK_CHUNKS],
    /// Unflushed writes, in order.
    cached: Vec<(usize, Content)>,
    /// Set during cleaning, which erases the table last so that a retry can find the partitions.
    pub(crate) is_being_erased: bool,
}

impl Disk {
    pub(crate) fn write(&mut self, chunk: usize, content: Content) {
        self.cached.push((chunk, content));
    }

    pub(crate) fn flush(&mut self) {
        self.durable = self.content();
        self.cached.clear();
    }

    /// The content that a read returns, including unflushed writes.
    pub(crate) fn content(&self) -> [Content; DISK_CHUNKS] {
        let mut content = self.durable;
        for (chunk, written) in &self.cached {
            content[*chunk] = *written;
        }
        content
    }

    /// Keeps a random subset of the unflushed writes.
    pub(crate) fn lose_power(&mut self, exec: &Executor) {
        self.cached.retain(|_| exec.chance(50));
        self.flush();
    }

    /// The image whose table is at the start.
    pub(crate) fn table(&self) -> Option<Image> {
        match self.content()[0] {
            Content::Image { image, chunk: 0 } => Some(image),
            Content::Image { .. } | Content::Zero => None,
        }
    }

    /// Whether it holds all of an image.
    pub(crate) fn holds(&self, image: Image) -> bool {
        let is_right =
            |(chunk, content): (usize, &Content)| *content == Content::Image { image, chunk };
        self.content()[..image.chunks].iter().enumerate().all(is_right)
    }
}
