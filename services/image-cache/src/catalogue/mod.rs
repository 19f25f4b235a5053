//! The catalogue of prepared images: one small file per entry, all cached in memory.

mod entry;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bessemer_image::digest::Digest;
use bessemer_image::format::VERBATIM;
use bessemer_image::pack::{Manifest, ManifestDigest};
use bessemer_runtime::private_file;
use parking_lot::Mutex;

pub(crate) use self::entry::{Entry, Key};
use crate::error::PrepareError;
use crate::layout::Layout;
use crate::request::Request;
use crate::retention::{NoRoom, Retention, Usage};
use crate::{boot, durable, uploads};

/// The shortest id prefix. 32 bits distinguish a few thousand images.
const MIN_ID_DIGITS: usize = 8;
/// The minimum interval between updates of an entry's modification time. The LRU order after a
/// restart needs no more precision.
const TOUCH_INTERVAL: Duration = Duration::from_secs(60);

/// Why a reference names no image.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
pub(crate) enum NoImage {
    #[error("no prepared image has the id, id prefix (8 digits at least) or name `{reference}`")]
    Unknown { reference: String },
    #[error("`{reference}` is an id prefix of {count} images; give more digits")]
    Ambiguous { reference: String, count: usize },
}

struct Kept {
    entry: Entry,
    id: ManifestDigest,
    used_at: SystemTime,
    touched_at: SystemTime,
    /// Each response that is being sent holds a clone.
    readers: Arc<()>,
}

/// An error from an explicit eviction.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotEvicted {
    #[error("image `{name}` is pinned; unpin it first")]
    Pinned { name: String },
    #[error("image `{name}` was used {idle_seconds} s ago; evict it later, or by force")]
    InUse { name: String, idle_seconds: u64 },
    #[error("cannot remove it: {0}")]
    Storage(#[from] io::Error),
}

/// An error from adding a prepared image.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotInserted {
    #[error(transparent)]
    NoRoom(#[from] NoRoom),
    #[error(transparent)]
    Storage(#[from] io::Error),
}

impl NotInserted {
    pub(crate) fn of_source(self, source_url: &str, path: &Path) -> PrepareError {
        match self {
            Self::NoRoom(no_room) => {
                PrepareError::CacheFull { source_url: source_url.to_owned(), no_room }
            }
            Self::Storage(source) => PrepareError::storage("publish", path, source),
        }
    }
}

/// The total usage of all images.
#[derive(Debug, Default)]
pub(crate) struct Used {
    pub(crate) images: i64,
    pub(crate) stored_bytes: u64,
    /// The pinned part of `stored_bytes`.
    pub(crate) pinned_bytes: u64,
}

/// All entries, in memory and on disk.
pub(crate) struct Catalogue {
    layout: Layout,
    retention: Retention,
    kept: Mutex<BTreeMap<Key, Kept>>,
    foreign: Foreign,
}

/// The entries of unknown versions, which a newer cache wrote before a downgrade.
#[derive(Default)]
struct Foreign {
    /// The id of each entry's image, where it can be read.
    images: BTreeMap<Key, Option<String>>,
}

impl Foreign {
    /// Whether the file is an entry of an unknown version.
    fn add_if_unknown(&mut self, path: &Path, key: &Key) -> bool {
        let bytes = fs::read(path).unwrap_or_default();
        let entry: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let is_unknown =
            entry.get("entry_version").is_some_and(|version| *version != Entry::VERSION);
        if is_unknown {
            self.images.insert(key.clone(), entry["id"].as_str().map(str::to_owned));
        }
        is_unknown
    }

    /// Whether the files of an image may belong to such an entry.
    fn may_need(&self, id: &str) -> bool {
        self.images.values().any(|image| image.as_deref().is_none_or(|image| image == id))
    }
}

impl Catalogue {
    /// Reads the entries, drops those whose files are missing or of the wrong size, and removes the
    /// files that no entry needs. Entries of unknown versions are neither used nor touched.
    pub(crate) fn open(layout: Layout, retention: Retention) -> io::Result<Self> {
        let (mut kept, mut foreign) = (BTreeMap::new(), Foreign::default());
        // An entry has its source's URL, which may be signed.
        fs::set_permissions(
            layout.catalogue_dir(),
            std::os::unix::fs::PermissionsExt::from_mode(0o700),
        )?;
        for file in fs::read_dir(layout.catalogue_dir())? {
            let path = file?.path();
            let key = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
            let key = Key(key.to_owned());
            if foreign.add_if_unknown(&path, &key) {
                tracing::warn!(entry = %path.display(), "catalogue entry has an unknown version, left alone");
            } else if let Some(entry) = read_entry(&layout, &key) {
                kept.insert(key, entry);
            } else {
                tracing::warn!(entry = %path.display(), "catalogue entry is unusable, dropped");
                durable::remove(&path)?;
            }
        }
        let ids: BTreeSet<_> = kept.values().map(|kept| kept.entry.id.clone()).collect();
        for file in fs::read_dir(layout.images_dir())? {
            let path = file?.path();
            let id = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
            if !ids.contains(id) && !foreign.may_need(id) {
                durable::remove(&path)?;
            }
        }
        Ok(Self { layout, retention, kept: Mutex::new(kept), foreign })
    }

    /// The entry of a key; counts as a use.
    pub(crate) fn use_key(&self, key: &Key, project: Option<&str>) -> io::Result<Option<Entry>> {
        let mut all = self.kept.lock();
        let Some(kept) = all.get_mut(key) else { return Ok(None) };
        if kept.entry.project.take_if(|it| Some(it.as_str()) != project).is_some() {
            self.write(key, &kept.entry)?;
        }
        self.mark_used(key, kept)?;
        Ok(Some(kept.entry.clone()))
    }

    /// An entry with this raw digest or this id, if possible with both and of this source; counts
    /// as a use.
    pub(crate) fn use_content(
        &self,
        raw_hash_value: &str,
        id: &str,
        request: &Request,
    ) -> io::Result<Option<Entry>> {
        let mut all = self.kept.lock();
        let has_digest =
            |it: &Entry| !raw_hash_value.is_empty() && it.raw_hash_value == raw_hash_value;
        let same = all.iter_mut().filter(|(_, it)| has_digest(&it.entry) || it.entry.id == id);
        let same = same.filter(|(_, it)| it.entry.is_anonymous || !request.is_anonymous);
        let Some((key, kept)) = same.max_by_key(|(_, Kept { entry, .. })| {
            (has_digest(entry), entry.spec.source == request.spec.source, entry.boot.is_some())
        }) else {
            return Ok(None);
        };
        self.mark_used(key, kept)?;
        Ok(Some(kept.entry.clone()))
    }

    /// Makes the request's name mean its image, unless a later request has taken the name. No older
    /// image has it again when this one is evicted.
    pub(crate) fn name(&self, mut image: Entry, request: &Request) -> io::Result<Entry> {
        let Some(at) = request.named_at else { return Ok(image) };
        let name = &request.name;
        let mut all = self.kept.lock();
        if all.values().any(|kept| kept.entry.names.get(name).is_some_and(|other| *other > at)) {
            return Ok(image);
        }
        for (key, Kept { entry, .. }) in all.iter_mut() {
            if entry.id == image.id && entry.spec == image.spec {
                // Its earlier name may have moved to another image.
                if request.is_named || entry.rank(&entry.name).is_none() {
                    entry.name.clone_from(name);
                }
                entry.names.insert(name.clone(), at);
                image = entry.clone();
            } else if entry.rank(name).is_some() {
                entry.names.insert(name.clone(), 0);
            } else {
                continue;
            }
            self.write(key, entry)?;
        }
        Ok(image)
    }

    /// Looks up an entry without counting it as a use.
    pub(crate) fn get(&self, key: &str) -> Option<Entry> {
        self.kept.lock().get(&Key(key.to_owned())).map(|kept| kept.entry.clone())
    }

    /// The entry of an image that is read; counts as a use.
    pub(crate) fn use_id(&self, id: ManifestDigest) -> io::Result<Option<Entry>> {
        let mut all = self.kept.lock();
        let Some((key, kept)) = all.iter_mut().find(|(_, kept)| kept.id == id) else {
            return Ok(None);
        };
        self.mark_used(key, kept)?;
        Ok(Some(kept.entry.clone()))
    }

    /// Keeps another project from displacing the image, until the result is dropped.
    pub(crate) fn reading(&self, id: ManifestDigest) -> Option<Arc<()>> {
        self.kept.lock().values().find(|kept| kept.id == id).map(|kept| Arc::clone(&kept.readers))
    }

    fn mark_used(&self, key: &Key, kept: &mut Kept) -> io::Result<()> {
        kept.used_at = SystemTime::now();
        let since_touched = kept.used_at.duration_since(kept.touched_at).unwrap_or_default();
        if since_touched >= TOUCH_INTERVAL && !self.foreign.images.contains_key(key) {
            kept.touched_at = kept.used_at;
            File::open(self.layout.entry(key))?.set_modified(kept.used_at)?;
        }
        Ok(())
    }

    /// The image that a user refers to by id, beginning of an id, or name.
    pub(crate) fn find(&self, reference: &str) -> Result<Entry, NoImage> {
        let entries = self.list();
        // A name cannot hide an id.
        let is_id = entries.iter().any(|entry| entry.id == reference);
        let named = entries.iter().filter(|entry| !is_id && entry.rank(reference).is_some());
        if let Some(named) = named.max_by_key(|entry| entry.rank(reference)) {
            return Ok(Entry { name: reference.to_owned(), ..named.clone() });
        }
        let digits = reference.to_ascii_lowercase();
        let matching: Vec<_> = entries
            .iter()
            .filter(|entry| digits.len() >= MIN_ID_DIGITS && entry.id.starts_with(&digits))
            .collect();
        let ids: BTreeSet<_> = matching.iter().map(|entry| &entry.id).collect();
        let reference = reference.to_owned();
        match (matching.first(), ids.len()) {
            (None, _) => Err(NoImage::Unknown { reference }),
            (Some(entry), 1) => Ok((*entry).clone()),
            (Some(_), count) => Err(NoImage::Ambiguous { reference, count }),
        }
    }

    /// All entries, newest first.
    pub(crate) fn list(&self) -> Vec<Entry> {
        let mut entries: Vec<_> =
            self.kept.lock().values().map(|kept| kept.entry.clone()).collect();
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.prepared_at_unix_seconds));
        entries
    }

    /// All entries, each with its key and the time since its last use.
    pub(crate) fn entries(&self) -> Vec<(Key, Entry, Duration)> {
        let idle = |kept: &Kept| kept.used_at.elapsed().unwrap_or_default();
        self.kept
            .lock()
            .iter()
            .map(|(key, kept)| (key.clone(), kept.entry.clone(), idle(kept)))
            .collect()
    }

    /// Whether a file of the image has been deleted or truncated behind the cache's back.
    pub(crate) fn is_lost(&self, entry: &Entry) -> bool {
        let Ok(id) = entry.id.parse() else { return false };
        let size = |path| match std::fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Some(0),
            found => found.ok().map(|it| it.len()),
        };
        let sizes = size(self.layout.pack(id)).zip(size(self.layout.manifest(id)));
        sizes.is_some_and(|(pack, manifest)| pack + manifest < entry.stored_bytes())
    }

    /// Sets the time since an entry's last use.
    pub(crate) fn set_idle(&self, key: &Key, idle: Duration) -> io::Result<()> {
        let mut all = self.kept.lock();
        let Some(kept) = all.get_mut(key) else { return Ok(()) };
        kept.used_at = SystemTime::now().checked_sub(idle).unwrap_or(UNIX_EPOCH);
        kept.touched_at = kept.used_at;
        File::open(self.layout.entry(key))?.set_modified(kept.used_at)
    }

    /// Drops unused images until `bytes` fit within the limit. Uploaded images cannot be prepared
    /// again, so they give way only to a finished image, in [`Self::insert`].
    pub(crate) fn make_room(&self, bytes: u64, project: Option<&str>) -> Result<(), NotInserted> {
        let mut all = self.kept.lock();
        let mut images = self.retention.evictions_for(&usage(&all), bytes, project)?;
        let is_upload = |kept: &Kept| uploads::id_of(&kept.entry.spec.source).is_some();
        images.retain(|image| !all.values().any(|kept| kept.id == image.id && is_upload(kept)));
        Ok(self.give_up(&mut all, &images)?)
    }

    /// Refuses a size that even an empty cache has no room for.
    pub(crate) fn check_size(&self, bytes: u64) -> Result<(), NoRoom> {
        self.retention.evictions_for(&[], bytes, None).map(drop)
    }

    /// Moves a finished pack and manifest into place and adds their entry. Evicts first, so that
    /// the limit is never exceeded.
    pub(crate) fn insert(
        &self,
        key: Key,
        id: ManifestDigest,
        entry: Entry,
        pack: &Path,
        manifest: &Path,
    ) -> Result<(), NotInserted> {
        // Hold the lock, so that the image is not evicted under another key between publishing its
        // files and adding this entry.
        let mut all = self.kept.lock();
        if all.values().all(|kept| kept.id != id) {
            let images = self.retention.evictions_for(
                &usage(&all),
                entry.stored_bytes(),
                entry.project.as_deref(),
            )?;
            self.give_up(&mut all, &images)?;
        }
        durable::publish(pack, &self.layout.pack(id))?;
        durable::publish(manifest, &self.layout.manifest(id))?;
        self.write(&key, &entry)?;
        let now = SystemTime::now();
        all.insert(key, Kept { entry, id, used_at: now, touched_at: now, readers: Arc::default() });
        Ok(())
    }

    /// Removes an image's entries and files. Open readers are unaffected.
    pub(crate) fn drop_image(&self, id: ManifestDigest) -> io::Result<()> {
        self.remove(&mut self.kept.lock(), id)
    }

    fn remove(&self, all: &mut BTreeMap<Key, Kept>, id: ManifestDigest) -> io::Result<()> {
        let keys: Vec<_> =
            all.iter().filter(|(_, kept)| kept.id == id).map(|(key, _)| key.clone()).collect();
        // Remove the entries first, so that none refers to a missing image.
        for key in keys {
            if !self.foreign.images.contains_key(&key) {
                durable::remove(&self.layout.entry(&key))?;
            }
            all.remove(&key);
        }
        if self.foreign.may_need(&id.to_string()) {
            return Ok(());
        }
        durable::remove(&self.layout.pack(id))?;
        durable::remove(&self.layout.manifest(id))
    }

    /// Pins or unpins an image under all its keys.
    pub(crate) fn pin(&self, id: ManifestDigest, pinned: bool) -> io::Result<()> {
        for (key, kept) in self.kept.lock().iter_mut().filter(|(_, kept)| kept.id == id) {
            kept.entry.pinned = pinned;
            self.write(key, &kept.entry)?;
        }
        Ok(())
    }

    /// Records which images nodes run, so that a restart without a leader expires none of them.
    pub(crate) fn set_deployed(&self, ids: &BTreeSet<&str>) -> io::Result<()> {
        for (key, Kept { entry, .. }) in self.kept.lock().iter_mut() {
            if entry.is_deployed != ids.contains(&*entry.id) {
                entry.is_deployed = !entry.is_deployed;
                self.write(key, entry)?;
            }
        }
        Ok(())
    }

    /// Completes the entries of an image that wait for this digest.
    pub(crate) fn set_digest(&self, id: ManifestDigest, digest: Digest) -> io::Result<()> {
        for (key, Kept { entry, .. }) in
            self.kept.lock().iter_mut().filter(|(_, kept)| kept.id == id)
        {
            if entry.raw_hash_value.is_empty()
                && entry.raw_hash_algo == digest.algorithm().into_str()
            {
                let completed = Entry { raw_hash_value: digest.to_string(), ..entry.clone() };
                self.write(key, &completed)?;
                *entry = completed;
            }
        }
        Ok(())
    }

    /// Drops an image that is not pinned and, unless by force, not in use.
    pub(crate) fn evict(
        &self,
        entry: &Entry,
        id: ManifestDigest,
        force: bool,
    ) -> Result<(), NotEvicted> {
        let name = entry.name.clone();
        let mut all = self.kept.lock();
        let usage = usage(&all).into_iter().find(|image| image.id == id);
        let Some(usage) = usage else { return Ok(()) };
        if usage.pinned {
            return Err(NotEvicted::Pinned { name });
        }
        if self.retention.is_in_use(&usage) && !force {
            return Err(NotEvicted::InUse { name, idle_seconds: usage.idle.as_secs() });
        }
        Ok(self.remove(&mut all, id)?)
    }

    pub(crate) fn used(&self) -> Used {
        usage(&self.kept.lock()).iter().fold(Used::default(), |used, image| Used {
            images: used.images + 1,
            stored_bytes: used.stored_bytes + image.stored_bytes,
            pinned_bytes: used.pinned_bytes + if image.pinned { image.stored_bytes } else { 0 },
        })
    }

    /// Drops the images that are beyond the limits of size and age.
    pub(crate) fn sweep(&self) -> io::Result<()> {
        // Select and evict under one lock, so that no image is used or pinned in between.
        let mut all = self.kept.lock();
        let images = self.retention.beyond_limits(&usage(&all));
        self.give_up(&mut all, &images)
    }

    fn give_up(&self, all: &mut BTreeMap<Key, Kept>, images: &[Usage]) -> io::Result<()> {
        for &Usage { id, idle, stored_bytes, .. } in images {
            self.remove(all, id)?;
            tracing::info!(
                image.id = %id, stored_bytes, idle_seconds = idle.as_secs(),
                "image dropped to keep within cache_limit_bytes and cache_ttl_seconds"
            );
        }
        Ok(())
    }

    fn write(&self, key: &Key, entry: &Entry) -> io::Result<()> {
        // The image was prepared again under the key of a foreign entry. Ours lasts until the cache stops.
        if self.foreign.images.contains_key(key) {
            return Ok(());
        }
        let json = serde_json::to_vec_pretty(entry).map_err(io::Error::other)?;
        private_file::replace(&self.layout.entry(key), &json)
    }
}

/// The usage of each image, aggregated over its keys.
fn usage(all: &BTreeMap<Key, Kept>) -> Vec<Usage> {
    let (now, mut images) = (SystemTime::now(), BTreeMap::new());
    for Kept { entry, id, used_at, readers, .. } in all.values() {
        let idle = now.duration_since(*used_at).unwrap_or_default();
        let image = images.entry(id).or_insert_with(|| Usage {
            id: *id,
            idle,
            stored_bytes: entry.stored_bytes(),
            pinned: false,
            is_deployed: false,
            project: entry.project.clone(),
            is_read: false,
            is_verbatim: entry.spec.disk_format == VERBATIM,
        });
        image.project.take_if(|it| Some(&*it) != entry.project.as_ref());
        image.is_read |= Arc::strong_count(readers) > 1;
        image.idle = image.idle.min(idle);
        image.pinned |= entry.pinned;
        image.is_deployed |= entry.is_deployed;
    }
    images.into_values().collect()
}

/// An entry that can be read and whose files are there with the right lengths.
fn read_entry(layout: &Layout, key: &Key) -> Option<Kept> {
    let path = layout.entry(key);
    let mut entry: Entry = serde_json::from_slice(&fs::read(&path).ok()?).ok()?;
    let id: ManifestDigest = entry.id.parse().ok()?;
    let has_length = |path, bytes| fs::metadata(path).is_ok_and(|found| found.len() == bytes);
    let is_whole = entry.entry_version == Entry::VERSION
        && has_length(layout.pack(id), entry.pack_bytes)
        && has_length(layout.manifest(id), entry.manifest_bytes);
    let used_at = fs::metadata(&path).and_then(|file| file.modified()).ok()?;
    if is_whole && entry.boot.is_none() {
        let manifest = fs::read(layout.manifest(id)).ok();
        let manifest = manifest.and_then(|bytes| Manifest::parse(bytes, Some(&id)).ok());
        entry.boot = manifest.and_then(|manifest| boot::examine(&manifest, &layout.pack(id)));
    }
    is_whole.then_some(Kept { entry, id, used_at, touched_at: used_at, readers: Arc::default() })
}
