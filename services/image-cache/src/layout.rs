//! The layout of the data directory.
//!
//! ```text
//! images/ID.pack, images/ID.manifest   prepared images, immutable except for healing
//! catalogue/KEY.json                   a request and its resulting image
//! downloads/KEY.part, KEY.etag         an unfinished download, kept for resumption
//! uploads/ID                           a source that a caller uploaded, kept for a day at most
//! uploads/ID.part                      an upload that has not reached its stated size
//! source-settings                      the site's last settings for sources, as protobuf
//! staging/                             work in progress, emptied at start
//! ```

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use bessemer_image::pack::ManifestDigest;

use crate::catalogue::Key;
use crate::durable;

/// How long an unfinished download is kept for resumption.
const KEEP_DOWNLOAD: Duration = Duration::from_secs(24 * 3600);

/// The paths below a data directory.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    root: PathBuf,
}

impl Layout {
    /// Makes the directories and clears what an earlier process left unfinished.
    pub(crate) fn open(root: &Path) -> io::Result<Self> {
        let layout = Self { root: root.to_owned() };
        if layout.staging_dir().exists() {
            fs::remove_dir_all(layout.staging_dir())?;
        }
        for name in ["images", "catalogue", "downloads", "staging", "uploads"] {
            fs::create_dir_all(root.join(name))?;
        }
        // Without an ETag none of them can be resumed.
        layout.drop_downloads(|part| !part.with_extension("etag").exists())?;
        layout.drop_old_downloads()?;
        Ok(layout)
    }

    /// Removes expired partial downloads.
    pub(crate) fn drop_old_downloads(&self) -> io::Result<()> {
        // An active download keeps updating its data file, but not its ETag file.
        let is_old = |file: &Path| {
            let written = fs::metadata(file).and_then(|file| file.modified());
            !written.is_ok_and(|at| at.elapsed().unwrap_or_default() < KEEP_DOWNLOAD)
        };
        for upload in fs::read_dir(self.uploads_dir())? {
            Some(upload?.path())
                .filter(|path| is_old(path))
                .map_or(Ok(()), |path| durable::remove(&path))?;
        }
        self.drop_downloads(is_old)
    }

    pub(crate) fn uploads_dir(&self) -> PathBuf {
        self.root.join("uploads")
    }

    fn drop_downloads(&self, is_useless: impl Fn(&Path) -> bool) -> io::Result<()> {
        for file in fs::read_dir(self.downloads_dir())? {
            let file = file?.path();
            let part = file.with_extension("part");
            if is_useless(&part) {
                // It may be neither of the two, but an ETag that a crash has left unfinished.
                durable::remove(&file)?;
                durable::remove(&part.with_extension("etag"))?;
                durable::remove(&part)?;
            }
        }
        Ok(())
    }

    pub(crate) fn images_dir(&self) -> PathBuf {
        self.root.join("images")
    }

    pub(crate) fn catalogue_dir(&self) -> PathBuf {
        self.root.join("catalogue")
    }

    pub(crate) fn downloads_dir(&self) -> PathBuf {
        self.root.join("downloads")
    }

    fn staging_dir(&self) -> PathBuf {
        self.root.join("staging")
    }

    pub(crate) fn pack(&self, id: ManifestDigest) -> PathBuf {
        self.images_dir().join(format!("{id}.pack"))
    }

    pub(crate) fn manifest(&self, id: ManifestDigest) -> PathBuf {
        self.images_dir().join(format!("{id}.manifest"))
    }

    pub(crate) fn entry(&self, key: &Key) -> PathBuf {
        self.catalogue_dir().join(format!("{key}.json"))
    }

    pub(crate) fn part(&self, key: &Key) -> PathBuf {
        self.downloads_dir().join(format!("{key}.part"))
    }

    pub(crate) fn etag(&self, key: &Key) -> PathBuf {
        self.downloads_dir().join(format!("{key}.etag"))
    }

    /// A file of one preparation (or healing) in progress; at most one runs for a key.
    pub(crate) fn staged(&self, key: &Key, what: &str) -> PathBuf {
        self.staging_dir().join(format!("{key}.{what}"))
    }
}
