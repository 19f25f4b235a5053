//! The eviction policy: size and age limits, and their exemptions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_image::pack::ManifestDigest;

use crate::config::Config;

/// How an image is used.
#[derive(Clone, Debug)]
pub(crate) struct Usage {
    pub(crate) id: ManifestDigest,
    /// The time since the image was last prepared, requested or read.
    pub(crate) idle: Duration,
    pub(crate) stored_bytes: u64,
    pub(crate) pinned: bool,
    /// Whether a node runs it. Its source may be gone when that node is rebuilt.
    pub(crate) is_deployed: bool,
    /// The project to which it counts, if no other caller has asked for it.
    pub(crate) project: Option<String>,
    /// Whether a response is being sent from it.
    pub(crate) is_read: bool,
    /// Whether it is a file such as a boot medium, and no disk image.
    pub(crate) is_verbatim: bool,
}

/// An image does not fit beside those that cannot be evicted.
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

    /// The interval between sweeps. An image outlives its TTL by at most a minute, or one TTL if
    /// that is shorter.
    pub(crate) fn sweep_interval(&self) -> Duration {
        self.ttl.min(Duration::from_secs(60))
    }

    /// Whether a deployment may be reading the image.
    pub(crate) fn is_in_use(&self, image: &Usage) -> bool {
        image.idle < self.keep_used
    }

    /// The images to evict. After a limit was lowered, the remaining ones may still exceed it.
    pub(crate) fn beyond_limits(&self, images: &[Usage]) -> Vec<Usage> {
        self.surplus(images, self.limit_bytes)
    }

    /// The images that have to go for a new one of `needed_bytes`, which `project` asks for.
    pub(crate) fn evictions_for(
        &self,
        images: &[Usage],
        needed_bytes: u64,
        project: Option<&str>,
    ) -> Result<Vec<Usage>, NoRoom> {
        let limit_bytes = self.limit_bytes;
        let kept_bytes = self.kept_bytes(images);
        let no_room = || NoRoom { needed_bytes, limit_bytes, kept_bytes };
        let room_bytes = limit_bytes.checked_sub(needed_bytes).ok_or_else(no_room)?;
        let users: BTreeSet<_> =
            images.iter().map(|it| it.project.as_deref()).chain([project]).collect();
        let share_bytes = limit_bytes / users.len() as u64;

        let mut rest = images.to_vec();
        let mut dropped = Vec::new();
        while rest.iter().map(|it| it.stored_bytes).sum::<u64>() > room_bytes {
            let is_blocked = self.kept_bytes(&rest) > room_bytes;
            // A sole user has no share to pay for, and keeps its recent images.
            let may_go = |image: &Usage| {
                !self.is_kept(image)
                    || (is_blocked && users.len() > 1 && !image.pinned && !image.is_read)
            };
            let Some(index) = above_share(&rest, (project, needed_bytes), share_bytes, may_go)
            else {
                break;
            };
            dropped.push(rest.remove(index));
        }
        if self.kept_bytes(&rest) > room_bytes {
            return Err(no_room());
        }
        dropped.extend(self.surplus(&rest, room_bytes));
        Ok(dropped)
    }

    fn kept_bytes(&self, images: &[Usage]) -> u64 {
        images.iter().filter(|image| self.is_kept(image)).map(|image| image.stored_bytes).sum()
    }

    fn is_kept(&self, image: &Usage) -> bool {
        image.pinned || self.is_in_use(image)
    }

    /// The expired images, plus enough others for the rest to fit in `room_bytes`, least recently
    /// used first. Deployed images do not expire, and go last.
    fn surplus(&self, images: &[Usage], room_bytes: u64) -> Vec<Usage> {
        let mut left_bytes: u64 = images.iter().map(|image| image.stored_bytes).sum();
        let mut idle: Vec<_> = images.iter().filter(|image| !self.is_kept(image)).collect();
        idle.sort_by_key(|image| (image.is_deployed, std::cmp::Reverse(image.idle)));
        let goes = |image: &&Usage| {
            let goes = (image.idle >= self.ttl && !image.is_deployed) || left_bytes > room_bytes;
            left_bytes -= image.stored_bytes;
            goes
        };
        idle.into_iter().take_while(goes).cloned().collect()
    }
}

/// The least recently used image that may go, of the project that is furthest above its share with
/// the `requested` bytes. Verbatim files go last, because a machine may run from one.
fn above_share(
    images: &[Usage],
    requested: (Option<&str>, u64),
    share_bytes: u64,
    may_go: impl Fn(&Usage) -> bool,
) -> Option<usize> {
    let mut used = BTreeMap::from([requested]);
    for image in images {
        *used.entry(image.project.as_deref()).or_default() += image.stored_bytes;
    }
    used.remove(&None);
    let ranked =
        images.iter().enumerate().filter(|it| may_go(it.1)).filter_map(|(index, image)| {
            let used_bytes =
                used.get(&image.project.as_deref()).filter(|bytes| **bytes > share_bytes)?;
            Some((used_bytes, !image.is_verbatim, !image.is_deployed, image.idle, index))
        });
    ranked.max().map(|(.., index)| index)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Images of 10 bytes with the given idle times.
    fn images(idle_seconds: &[u8], pinned_ones: &[u8]) -> Vec<Usage> {
        let image = |seconds: &u8| Usage {
            id: [*seconds; 32].into(),
            idle: Duration::from_secs((*seconds).into()),
            stored_bytes: 10,
            pinned: pinned_ones.contains(seconds),
            is_deployed: false,
            project: None,
            is_read: false,
            is_verbatim: false,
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
    fn deployed_image_does_not_expire_and_is_evicted_last() {
        let mut images = images(&[90, 20, 30], &[]);
        images[0].is_deployed = true;
        assert_eq!(idle_seconds(&retention(30, 25).beyond_limits(&images)), [30]);
        assert_eq!(idle_seconds(&retention(0, 0).beyond_limits(&images)), [30, 20, 90]);
    }

    #[test]
    fn evicts_expired_then_least_recently_used() {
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
    fn project_above_its_share_gives_way_except_with_an_image_that_is_read() {
        let mut images = images(&[1, 2, 3, 40], &[]);
        images[..3].iter_mut().for_each(|it| it.project = Some("red".to_owned()));
        images[2].is_read = true;
        let evictions_for = |bytes, project| {
            retention(45, 0).evictions_for(&images, bytes, project).ok().map(|it| idle_seconds(&it))
        };
        assert_eq!(evictions_for(15, Some("blue")), Some(vec![40]));
        assert_eq!(evictions_for(20, Some("blue")), Some(vec![2, 40]));
        assert_eq!(evictions_for(20, None), Some(vec![2, 40]));
        assert_eq!(evictions_for(20, Some("red")), Some(vec![2, 40]));
        assert_eq!(evictions_for(30, None), None, "red is within its share then");
        assert_eq!(evictions_for(40, Some("blue")), None);
    }

    #[test]
    fn boot_medium_goes_last_and_a_sole_project_keeps_its_recent_images() {
        let mut images = images(&[1, 2, 3], &[]);
        images.iter_mut().for_each(|it| it.project = Some("red".to_owned()));
        images[2].is_verbatim = true;
        let evictions_for = |project| {
            retention(35, 0)
                .evictions_for(&images, 10, Some(project))
                .ok()
                .map(|it| idle_seconds(&it))
        };
        assert_eq!(evictions_for("blue"), Some(vec![2]));
        assert_eq!(evictions_for("red"), None);
    }

    #[test]
    fn evicts_nothing_if_image_cannot_fit() {
        let (retention, images) = (retention(45, 0), images(&[20, 1, 30, 50], &[50]));
        let evictions_for =
            |bytes| retention.evictions_for(&images, bytes, None).map(|it| idle_seconds(&it));
        assert_eq!(evictions_for(5), Ok(vec![]));
        assert_eq!(evictions_for(6), Ok(vec![30]));
        assert_eq!(evictions_for(25), Ok(vec![30, 20]));
        for needed_bytes in [26, 46] {
            let no_room = NoRoom { needed_bytes, limit_bytes: 45, kept_bytes: 20 };
            assert_eq!(evictions_for(needed_bytes), Err(no_room));
        }
    }
}
