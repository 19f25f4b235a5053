//! Image names and pins.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Site;
use crate::model::Timestamp;

/// The image that a name refers to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ImageName {
    /// The image's id.
    pub image: String,
    /// The time of the request that gave the name.
    pub at: Timestamp,
}

impl Site {
    /// Whether the image with this id is pinned.
    #[must_use]
    pub fn is_pinned(&self, image: &str) -> bool {
        self.image_pins.get(image) == Some(&true)
    }

    /// The names of an image, the newest first.
    #[must_use]
    pub fn names_of(&self, image: &str) -> Vec<&str> {
        let mut names: Vec<_> =
            self.image_names.iter().filter(|(_, it)| it.image == image).collect();
        names.sort_by_key(|(_, named)| std::cmp::Reverse(named.at));
        names.into_iter().map(|(name, _)| name.as_str()).collect()
    }

    pub(super) fn name_image(&mut self, name: String, image: String, at: Timestamp) {
        if self.image_names.get(&name).is_none_or(|named| named.at < at) {
            self.pending_evictions.remove(&image);
            self.image_names.insert(name, ImageName { image, at });
        }
    }

    /// A report never overrides a command.
    pub(super) fn report_pin(&mut self, image: String, pinned: bool) {
        if pinned {
            self.image_pins.entry(image).or_insert(true);
        } else if !self.is_pinned(&image) {
            self.image_pins.remove(&image);
        }
    }

    pub(super) fn evict_image(&mut self, image: String, missed: BTreeSet<String>) {
        if !missed.is_empty() {
            self.pending_evictions.insert(image, missed);
        }
    }

    pub(super) fn finish_eviction(&mut self, image: &str, cache: &str) {
        if let Some(caches) = self.pending_evictions.get_mut(image) {
            caches.remove(cache);
        }
        self.pending_evictions.retain(|_, caches| !caches.is_empty());
    }
}
