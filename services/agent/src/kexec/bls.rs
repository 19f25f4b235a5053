//! Entries of the Boot Loader Specification (BLS), and the one that systemd-boot starts.

use std::cmp::Ordering;

use uapi_version::strverscmp;

use super::entry::{Entry, KERNEL_BYTES_MAX};
use super::volume::Volume;
use super::{KexecError, uki};

pub(super) const ENTRIES: &str = "/loader/entries";
const UKIS: &str = "/EFI/Linux";

/// No system has more, and each one is read.
const ENTRIES_MAX: usize = 100;

/// The file of an entry.
pub(super) struct EntryFile<'a> {
    pub(super) volume: &'a Volume,
    pub(super) path: String,
    /// The file's name without `.conf`.
    pub(super) id: String,
    text: String,
}

impl EntryFile<'_> {
    pub(super) fn values(&self, key: &str) -> Vec<&str> {
        values(&self.text, key)
    }

    pub(super) fn value(&self, key: &str) -> Option<&str> {
        self.values(key).pop()
    }
}

fn values<'a>(text: &'a str, key: &str) -> Vec<&'a str> {
    let pairs = text.lines().filter_map(|line| line.trim().split_once(char::is_whitespace));
    pairs.filter(|it| it.0 == key).map(|it| it.1.trim()).collect()
}

/// The entries in a directory.
pub(super) fn files<'a>(
    volume: &'a Volume,
    directory: &str,
) -> Result<Vec<EntryFile<'a>>, KexecError> {
    let names = volume.list(directory);
    if names.len() > ENTRIES_MAX {
        return Err(KexecError::unclear(directory, format!("has more than {ENTRIES_MAX} entries")));
    }
    let mut files = Vec::new();
    for id in names.iter().filter_map(|name| name.strip_suffix(".conf")) {
        let path = format!("{directory}/{id}.conf");
        let text = volume.text(&path)?;
        files.extend(text.map(|text| EntryFile { volume, path, id: id.to_owned(), text }));
    }
    Ok(files)
}

/// The default entry. systemd-boot reads only what the firmware can, which is FAT.
pub(super) fn of_systemd_boot(volumes: &[Volume], esp: &Volume) -> Result<Entry, KexecError> {
    let mut entries = Vec::new();
    let mut ukis = Vec::new();
    for volume in volumes.iter().filter(|it| it.is_fat()) {
        entries.extend(files(volume, ENTRIES)?);
        let names = volume.list(UKIS).into_iter();
        ukis.extend(names.filter(|it| matches("*.efi", it)).map(|name| (volume, name)));
    }
    let config = esp.text("/loader/loader.conf")?.unwrap_or_default();
    let pattern = values(&config, "default").pop().unwrap_or("*");
    let is_default = |it: &EntryFile<'_>| {
        matches(pattern, &it.id) || matches(pattern, &format!("{}.conf", it.id))
    };
    // A pattern that matches nothing selects the first entry.
    if entries.iter().any(is_default) || ukis.iter().any(|it| matches(pattern, &it.1)) {
        entries.retain(is_default);
        ukis.retain(|it| matches(pattern, &it.1));
    }
    let uki = ukis.into_iter().max_by(|a, b| strverscmp(&a.1, &b.1));
    match (entries.into_iter().min_by(menu_order), uki) {
        (Some(file), None) => entry(&file),
        (None, Some((volume, name))) => {
            let path = format!("{UKIS}/{name}");
            uki::entry(volume, &path, &volume.read(&path, KERNEL_BYTES_MAX)?)
        }
        (None, None) => Err(KexecError::NotFound("an entry for systemd-boot".to_owned())),
        (Some(_), Some(_)) => Err(KexecError::unclear(
            "/loader/loader.conf",
            "names no default among entries and unified kernel images",
        )),
    }
}

/// The order of the specification: entries with a `sort-key` first, and the newest version first.
fn menu_order(a: &EntryFile<'_>, b: &EntryFile<'_>) -> Ordering {
    let by_keys = match (a.value("sort-key"), b.value("sort-key")) {
        (Some(first), Some(second)) => {
            let versions = [b, a].map(|it| it.value("version").unwrap_or_default());
            let order = (first, a.value("machine-id")).cmp(&(second, b.value("machine-id")));
            order.then_with(|| strverscmp(versions[0], versions[1]))
        }
        (first, second) => second.is_some().cmp(&first.is_some()),
    };
    by_keys.then_with(|| strverscmp(&b.id, &a.id))
}

fn entry(file: &EntryFile<'_>) -> Result<Entry, KexecError> {
    let absolute = |path: &str| format!("/{}", path.replace('\\', "/").trim_start_matches('/'));
    let Some(kernel) = file.value("linux") else {
        return Err(KexecError::unclear(&file.path, "names no Linux kernel"));
    };
    let initrds: Vec<_> = file.values("initrd").into_iter().map(absolute).collect();
    // systemd-boot puts these before the options.
    let named = initrds.iter().map(|path| format!("initrd={}", path.replace('/', "\\")));
    let arguments: Vec<_> =
        named.chain(file.values("options").into_iter().map(Into::into)).collect();
    Entry::read(file.volume, &absolute(kernel), &initrds, arguments.join(" "))
}

/// Whether a name matches a pattern with `*`, in any case.
fn matches(pattern: &str, name: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    let name = name.to_ascii_lowercase();
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = name.strip_prefix(start).and_then(|it| it.strip_suffix(end));
    let after = |text: &'_ str, part: &str| text.find(part).map(|at| at + part.len());
    between.is_some_and(|text| {
        middle.split('*').try_fold(0, |at, part| Some(at + after(&text[at..], part)?)).is_some()
    })
}
