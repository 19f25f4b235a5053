//! The files of a system image, generated from fixed seeds so that they are the same on every host.

use std::fs;
use std::path::{Path, PathBuf};

const FILES_PER_DIRECTORY: usize = 200;

/// SplitMix64.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

/// Writes `bytes` of files below `root`, of 256 bytes to 2 MiB each. Returns their paths relative to it, in order.
pub(super) fn generate(root: &Path, bytes: u64) -> anyhow::Result<Vec<PathBuf>> {
    let (mut random, mut paths, mut left) = (Random(1), Vec::new(), bytes);
    while left > 0 {
        let least = 256 << (random.next() % 13);
        let size = (least + random.next() % least).min(left);
        let directory = PathBuf::from(format!("{:04}", paths.len() / FILES_PER_DIRECTORY));
        fs::create_dir_all(root.join(&directory))?;
        let path = directory.join(format!("{:06}", paths.len()));
        fs::write(root.join(&path), content(&mut random, usize::try_from(size)?))?;
        paths.push(path);
        left -= size;
    }
    Ok(paths)
}

/// Words of eight bytes, of which most repeat a recent one: compresses about as programs do.
fn content(random: &mut Random, size: usize) -> Vec<u8> {
    let mut recent: [u64; 64] = std::array::from_fn(|_| random.next());
    let words = std::iter::repeat_with(|| {
        let draw = random.next();
        let word = &mut recent[(draw % 64) as usize];
        if (draw >> 8).is_multiple_of(6) {
            *word = random.next();
        }
        word.to_le_bytes()
    });
    words.flatten().take(size).collect()
}

/// Changes the first files as a new version of a package does: a little everywhere, and their length. Files that would exceed
/// `bytes` are skipped. Returns the changed files and their size.
pub(super) fn change_package(
    root: &Path,
    paths: &[PathBuf],
    bytes: u64,
) -> anyhow::Result<(Vec<PathBuf>, u64)> {
    const GROWTH: [u8; 1000] = [7; 1000];
    let (mut changed, mut changed_bytes) = (Vec::new(), 0);
    for path in paths {
        let file = root.join(path);
        let size = fs::metadata(&file)?.len() + GROWTH.len() as u64;
        if changed_bytes + size > bytes {
            continue;
        }
        let mut content = fs::read(&file)?;
        content.iter_mut().step_by(64).for_each(|byte| *byte = byte.wrapping_add(1));
        content.extend_from_slice(&GROWTH);
        fs::write(file, content)?;
        changed.push(path.clone());
        changed_bytes += size;
    }
    Ok((changed, changed_bytes))
}
