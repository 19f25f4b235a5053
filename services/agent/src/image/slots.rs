//! Frame buffers that bound the agent's memory. Fetching a frame or submitting a job requires a
//! slot.

use std::sync::Arc;

use bessemer_image::pack::MAX_FRAME_BYTES;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Frames that are fetched, queued or being decoded. Twelve of at most 1 MiB keep the threads busy while the network
/// pauses, and keep the agent well below its 64 MiB.
pub(super) const SLOTS: usize = 12;

/// All slots. Clones share them.
#[derive(Debug, Clone)]
pub(super) struct Slots {
    free: Arc<Semaphore>,
    frames: Arc<Mutex<Vec<Vec<u8>>>>,
}

/// Room for one frame; free again when it is dropped.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) frame: Vec<u8>,
    frames: Arc<Mutex<Vec<Vec<u8>>>>,
    _permit: OwnedSemaphorePermit,
}

impl Slots {
    pub(super) fn new() -> Self {
        Self { free: Arc::new(Semaphore::new(SLOTS)), frames: Arc::default() }
    }

    /// Waits for a free slot.
    pub(super) async fn take(&self) -> Slot {
        let permit = Arc::clone(&self.free).acquire_owned().await;
        self.slot(permit.expect("the semaphore is never closed"))
    }

    /// A slot, if one is free.
    pub(super) fn try_take(&self) -> Option<Slot> {
        Some(self.slot(Arc::clone(&self.free).try_acquire_owned().ok()?))
    }

    fn slot(&self, permit: OwnedSemaphorePermit) -> Slot {
        let used = self.frames.lock().pop();
        let frame = used.unwrap_or_else(|| Vec::with_capacity(MAX_FRAME_BYTES));
        Slot { frame, frames: Arc::clone(&self.frames), _permit: permit }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let frame = std::mem::take(&mut self.frame);
        self.frames.lock().push(frame);
    }
}
