//! Which images are kept: the limits of size and age, and what is kept whatever they say.

use std::time::Duration;

use bessemer_image::pack::ManifestDigest;

use crate::config::Config;

/// How an image is used.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) id: ManifestDigest,
    /// Since it was last prepared, asked for or read.
    pub(crate) idle: Duration,
    pub(crate) stored_bytes: u64,
    pub(crate) pinned: bool,
}

/// An image that has no room beside those that cannot be dropped.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
#[error(
    "it takes {needed_bytes} bytes, cache_limit_bytes is {limit_bytes}, and {kept_bytes} are taken by images that are \
     pinned or were used within keep_used_seconds; raise the limit, or unpin or evict images"
)]
pub struct NoRoom {
    needed_bytes: u64,
    limit_bytes: u64,
    kept_bytes: u64,
}

/// The limits of a cache.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retention {
    limit_bytes: u64,
    keep_used: Duration,
    ttl: Duration,
}

impl Retention {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            limit_bytes: config.cache_limit_bytes,
            keep_used: Duration::from_secs(config.keep_used_seconds),
            ttl: match config.cache_ttl_seconds {
                0 => Duration::MAX,
                seconds => Duration::from_secs(seconds),
            },
        }
    }

    /// How often to look for images that are too old: none stays a minute longer than it should, nor twice as long.
    pub(crate) fn sweep_interval(&self) -> Duration {
        self.ttl.min(Duration::from_secs(60))
    }

    /// Whether a deployment may be reading the image.
    pub(crate) fn is_in_use(&self, image: &Usage) -> bool {
        image.idle < self.keep_used
    }

    /// The images that are beyond the limits. What is kept may be more than a limit that was lowered.
    pub(crate) fn beyond_limits(&self, images: &[Usage]) -> Vec<Usage> {
        self.surplus(images, self.limit_bytes)
    }

    /// The images that have to go for a new one of `needed_bytes`.
    pub(crate) fn in_the_way(
        &self,
        images: &[Usage],
        needed_bytes: u64,
    ) -> Result<Vec<Usage>, NoRoom> {
        let limit_bytes = self.limit_bytes;
        let kept = images.iter().filter(|image| self.is_kept(image));
        let kept_bytes = kept.map(|image| image.stored_bytes).sum();
        match limit_bytes.checked_sub(needed_bytes) {
            Some(room_bytes) if kept_bytes <= room_bytes => Ok(self.surplus(images, room_bytes)),
            Some(_) | None => Err(NoRoom { needed_bytes, limit_bytes, kept_bytes }),
        }
    }

    fn is_kept(&self, image: &Usage) -> bool {
        image.pinned || self.is_in_use(image)
    }

    /// Those that are too old, and as many more as it takes for the rest to fit in `room_bytes`; the least recently used first.
    fn surplus(&self, images: &[Usage], room_bytes: u64) -> Vec<Usage> {
        let mut left_bytes: u64 = images.iter().map(|image| image.stored_bytes).sum();
        let mut idle: Vec<_> = images.iter().filter(|image| !self.is_kept(image)).collect();
        idle.sort_by_key(|image| std::cmp::Reverse(image.idle));
        let goes = |image: &&Usage| {
            let goes = image.idle >= self.ttl || left_bytes > room_bytes;
            left_bytes -= image.stored_bytes;
            goes
        };
        idle.into_iter().take_while(goes).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Images of 10 bytes that are idle for so many seconds.
    fn images(idle_seconds: &[u8], pinned_ones: &[u8]) -> Vec<Usage> {
        let image = |seconds: &u8| Usage {
            id: [*seconds; 32].into(),
            idle: Duration::from_secs((*seconds).into()),
            stored_bytes: 10,
            pinned: pinned_ones.contains(seconds),
        };
        idle_seconds.iter().map(image).collect()
    }

    fn retention(cache_limit_bytes: u64, cache_ttl_seconds: u64) -> Retention {
        let config = Config { cache_limit_bytes, cache_ttl_seconds, ..Config::default() };
        Retention::new(&Config { keep_used_seconds: 5, ..config })
    }

    fn idle_seconds(images: &[Usage]) -> Vec<u64> {
        images.iter().map(|image| image.idle.as_secs()).collect()
    }

    #[test]
    fn what_is_too_old_goes_and_then_what_was_used_longest_ago() {
        let images = images(&[20, 1, 40, 30, 50], &[50]);
        for (limit_bytes, ttl_seconds, dropped) in [
            (50, 0, &[][..]),
            (50, 41, &[]),
            (50, 30, &[40, 30]),
            (49, 0, &[40]),
            (30, 40, &[40, 30]),
            (0, 1, &[40, 30, 20]),
        ] {
            let found = retention(limit_bytes, ttl_seconds).beyond_limits(&images);
            assert_eq!(idle_seconds(&found), dropped, "{limit_bytes} bytes, {ttl_seconds} s");
        }
    }

    #[test]
    fn nothing_goes_for_an_image_that_would_not_fit_even_then() {
        let (retention, images) = (retention(45, 0), images(&[20, 1, 30, 50], &[50]));
        let in_the_way = |bytes| retention.in_the_way(&images, bytes).map(|it| idle_seconds(&it));
        assert_eq!(in_the_way(5), Ok(vec![]));
        assert_eq!(in_the_way(6), Ok(vec![30]));
        assert_eq!(in_the_way(25), Ok(vec![30, 20]));
        for needed_bytes in [26, 46] {
            let no_room = NoRoom { needed_bytes, limit_bytes: 45, kept_bytes: 20 };
            assert_eq!(in_the_way(needed_bytes), Err(no_room));
        }
    }
}
