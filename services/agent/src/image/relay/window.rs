//! The latest verified frames, in the order in which they arrived.

use std::collections::VecDeque;

use bessemer_image::pack::ChunkIndex;
use bytes::Bytes;
use tokio::sync::watch;

use crate::memory;

/// With the agent's own 64 MiB, the frames in transit and the allocator's waste, this stays within
/// 256 MiB.
const CAPACITY_BYTES: usize = 160 << 20;

/// The memory that a frame takes beyond its bytes.
const OVERHEAD_BYTES: usize = 128;

#[derive(Debug, Default)]
struct Frames {
    kept: VecDeque<(ChunkIndex, Bytes)>,
    /// The number of frames that were dropped from the front.
    dropped: usize,
    bytes: usize,
    is_closed: bool,
}

/// It drops its oldest frames and never waits for a reader, so a slow child delays only itself.
#[derive(Debug, Clone)]
pub(super) struct Window {
    frames: watch::Sender<Frames>,
    capacity_bytes: usize,
}

/// A reader of a window.
pub(super) struct Cursor {
    frames: watch::Receiver<Frames>,
    position: usize,
}

impl Window {
    /// A window that takes at most a quarter of the available memory.
    pub(super) fn for_this_machine() -> Self {
        let quarter = memory::available_bytes().and_then(|bytes| usize::try_from(bytes / 4).ok());
        Self::new(quarter.unwrap_or(usize::MAX).min(CAPACITY_BYTES))
    }

    fn new(capacity_bytes: usize) -> Self {
        Self { frames: watch::Sender::default(), capacity_bytes }
    }

    pub(super) fn push(&self, index: ChunkIndex, frame: &[u8]) {
        let frame = Bytes::copy_from_slice(frame);
        self.frames.send_modify(|frames| {
            frames.bytes += frame.len() + OVERHEAD_BYTES;
            frames.kept.push_back((index, frame));
            while frames.bytes > self.capacity_bytes
                && let Some((_, oldest)) = frames.kept.pop_front()
            {
                frames.bytes -= oldest.len() + OVERHEAD_BYTES;
                frames.dropped += 1;
            }
        });
    }

    /// Tells readers that no more frames follow.
    pub(super) fn close(&self) {
        self.frames.send_modify(|frames| frames.is_closed = true);
    }

    pub(super) fn cursor(&self) -> Cursor {
        Cursor { frames: self.frames.subscribe(), position: 0 }
    }
}

impl Cursor {
    /// The oldest unread frame that is still kept; `None` at the end. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<(ChunkIndex, Bytes)> {
        let position = self.position;
        let offset = |frames: &Frames| position.saturating_sub(frames.dropped);
        let ready = self.frames.wait_for(|it| it.is_closed || offset(it) < it.kept.len());
        let frames = ready.await.ok()?;
        let frame = frames.kept.get(offset(&frames))?.clone();
        self.position = frames.dropped + offset(&frames) + 1;
        Some(frame)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn window_keeps_its_capacity_and_a_late_reader_skips_what_was_dropped() {
        let window = Window::new(3 * (1000 + OVERHEAD_BYTES));
        let mut cursor = window.cursor();
        let mut read = || cursor.next().now_or_never().map(|it| it.map(|(index, _)| index.0));
        assert_eq!(read(), None);
        window.push(ChunkIndex(7), &[0; 1000]);
        assert_eq!([read(), read()], [Some(Some(7)), None]);
        (0..10).for_each(|index| window.push(ChunkIndex(index), &[0; 1000]));
        assert_eq!(window.frames.borrow().kept.len(), 3);
        window.close();
        assert_eq!([read(), read(), read(), read()], [Some(7), Some(8), Some(9), None].map(Some));
    }
}
