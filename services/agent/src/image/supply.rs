//! The source of a pack's frames: the image caches alone, or a relay.

use bessemer_image::pack::ChunkIndex;

use super::fetch::{Arrived, Fetch};
use super::relay::Relay;
use crate::task::TaskError;

pub(super) enum Supply {
    Direct(Box<Fetch>),
    Relayed(Box<Relay>),
}

impl Supply {
    /// The next frame. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Arrived, TaskError> {
        match self {
            Self::Direct(fetch) => fetch.next().await,
            Self::Relayed(relay) => relay.next().await,
        }
    }

    /// Fetches a damaged chunk again.
    pub(super) fn again(&mut self, index: ChunkIndex, server: usize) {
        match self {
            Self::Direct(fetch) => fetch.again(index, server),
            Self::Relayed(relay) => relay.again(index, server),
        }
    }

    pub(super) fn url(&self, server: usize) -> &str {
        match self {
            Self::Direct(fetch) => fetch.url(server),
            Self::Relayed(relay) => relay.url(server),
        }
    }

    pub(super) fn server_count(&self) -> usize {
        match self {
            Self::Direct(fetch) => fetch.server_count(),
            Self::Relayed(relay) => relay.server_count(),
        }
    }

    pub(super) fn into_relay(self) -> Option<Box<Relay>> {
        match self {
            Self::Direct(_) => None,
            Self::Relayed(relay) => Some(relay),
        }
    }
}
