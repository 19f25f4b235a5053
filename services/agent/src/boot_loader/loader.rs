//! Selects the boot loader among the files of an EFI system partition.

use std::io;

/// The architecture suffixes of EFI program names.
const ARCHITECTURES: [&str; 3] = ["x64", "aa64", "riscv64"];

/// Loaders that systems install, the preferred one first. Secure boot needs the shim.
pub(super) const LOADERS: [&str; 3] = ["shim", "grub", "systemd-boot"];

/// The programs that shim loads from its own directory.
const BESIDE_SHIM: [&str; 2] = ["grub", "mm"];

/// The firmware's fallback path, used without a boot entry.
const REMOVABLE: &str = "EFI/BOOT/";

/// The Windows boot manager, and the label under which Windows and firmware expect its entry.
const WINDOWS_LOADER: &str = "EFI/Microsoft/Boot/bootmgfw.efi";
const WINDOWS_LABEL: &str = "Windows Boot Manager";

const FALLBACK_LABEL: &str = "Bessemer deployment";

/// A loader that a system has installed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Loader {
    /// Relative to the root of the partition.
    pub(super) path: String,
    /// The operating system's name.
    pub(super) label: String,
    /// Whether the fallback path also has a loader.
    pub(super) has_substitute: bool,
}

/// Finds the installed loader among `paths`: the one in `BOOT*.CSV`, as read by shim's fallback
/// program, or else one with a known name. `None` if only the fallback path has a loader.
pub(super) fn installed(
    paths: &[String],
    read: impl Fn(&str) -> io::Result<Vec<u8>>,
) -> io::Result<Option<Loader>> {
    for architecture in ARCHITECTURES {
        let has_substitute = find(paths, &format!("{REMOVABLE}BOOT{architecture}.EFI")).is_some();
        let list = format!("BOOT{architecture}.CSV");
        let lists = paths.iter().filter(|path| {
            let (_, name) = split(path);
            name.eq_ignore_ascii_case(&list) || name.eq_ignore_ascii_case("BOOT.CSV")
        });
        for list in lists {
            let Some((file, label)) = first_entry(&read(list)?) else { continue };
            let (directory, _) = split(list);
            if let Some(path) = find(paths, &format!("{directory}{file}")) {
                return Ok(Some(Loader { path: path.clone(), label, has_substitute }));
            }
        }
        let own = paths.iter().filter(|path| !starts_with(path, REMOVABLE));
        if let Some((_, path)) = known(own, architecture) {
            let (directory, _) = split(path);
            let label = directory.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
            let (path, label) = (path.clone(), label.to_owned());
            return Ok(Some(Loader { path, label, has_substitute }));
        }
    }
    // Last, because a Linux loader beside it can start Windows, but not the reverse.
    Ok(find(paths, WINDOWS_LOADER).map(|path| Loader {
        path: path.clone(),
        label: WINDOWS_LABEL.to_owned(),
        has_substitute: ARCHITECTURES
            .iter()
            .any(|it| find(paths, &format!("{REMOVABLE}BOOT{it}.EFI")).is_some()),
    }))
}

/// The loader that firmware finds by itself. Without an entry, it might find another disk's first.
pub(super) fn fallback(paths: &[String]) -> Option<Loader> {
    let path =
        ARCHITECTURES.iter().find_map(|it| find(paths, &format!("{REMOVABLE}BOOT{it}.EFI")))?;
    Some(Loader { path: path.clone(), label: FALLBACK_LABEL.to_owned(), has_substitute: true })
}

/// Splits a path into its directory, with the trailing slash, and its name.
fn split(path: &str) -> (&str, &str) {
    path.split_at(path.rfind('/').map_or(0, |slash| slash + 1))
}

fn starts_with(path: &str, directory: &str) -> bool {
    path.get(..directory.len()).is_some_and(|start| start.eq_ignore_ascii_case(directory))
}

/// FAT is case-insensitive.
fn find<'a>(paths: &'a [String], wanted: &str) -> Option<&'a String> {
    paths.iter().find(|path| path.eq_ignore_ascii_case(wanted))
}

/// File and label of the first line: `file,label,arguments,comment` in UTF-16, with or without a byte order mark.
pub(crate) fn first_entry(list: &[u8]) -> Option<(String, String)> {
    let (units, _) = list.as_chunks();
    let units = units.iter().map(|unit| u16::from_le_bytes(*unit)).skip_while(|it| *it == 0xfeff);
    let text: String = char::decode_utf16(units).map_while(Result::ok).collect();
    let mut fields = text.lines().next()?.split(',');
    let (file, label) = (fields.next()?.trim(), fields.next()?.trim());
    (!file.is_empty() && !label.is_empty()).then(|| (file.to_owned(), label.to_owned()))
}

/// The name and path of the preferred loader for an architecture.
fn known<'a>(
    paths: impl Iterator<Item = &'a String> + Clone,
    architecture: &str,
) -> Option<(&'static str, &'a String)> {
    LOADERS.into_iter().find_map(|loader| {
        let wanted = format!("{loader}{architecture}.efi");
        let path = paths.clone().find(|path| split(path).1.eq_ignore_ascii_case(&wanted))?;
        Some((loader, path))
    })
}

/// The copies that install the loader at the fallback path. Empty if that path has a loader
/// already; `None` if there is no loader at all. Paths are relative.
pub(super) fn removable_loader(paths: &[String]) -> Option<Vec<(String, String)>> {
    let removable = |architecture| format!("{REMOVABLE}BOOT{architecture}.EFI");
    if ARCHITECTURES.into_iter().any(|it| find(paths, &removable(it)).is_some()) {
        return Some(Vec::new());
    }
    let known = |architecture| Some((architecture, known(paths.iter(), architecture)?));
    let (architecture, (loader, path)) = ARCHITECTURES.into_iter().find_map(known)?;
    let mut copies = vec![(path.clone(), removable(&architecture.to_ascii_uppercase()))];
    if loader == "shim" {
        let (directory, _) = split(path);
        let beside = BESIDE_SHIM.map(|name| format!("{name}{architecture}.efi"));
        copies.extend(beside.into_iter().filter_map(|name| {
            let path = find(paths, &format!("{directory}{name}"))?;
            Some((path.clone(), format!("{REMOVABLE}{name}")))
        }));
    }
    Some(copies)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Paths on the image, and the copies to make.
    type Case = (&'static [&'static str], Option<&'static [(&'static str, &'static str)]>);

    #[test]
    fn plans_fallback_loader_copies() {
        let cases: [Case; 6] = [
            (&[], None),
            (&["EFI/debian/grub.cfg"], None),
            (&["efi/boot/bootx64.efi", "EFI/debian/shimx64.efi"], Some(&[])),
            (
                &["EFI/debian/grubx64.efi", "EFI/debian/shimx64.efi", "EFI/debian/mmx64.efi"],
                Some(&[
                    ("EFI/debian/shimx64.efi", "EFI/BOOT/BOOTX64.EFI"),
                    ("EFI/debian/grubx64.efi", "EFI/BOOT/grubx64.efi"),
                    ("EFI/debian/mmx64.efi", "EFI/BOOT/mmx64.efi"),
                ]),
            ),
            (&["EFI/a/grubaa64.efi"], Some(&[("EFI/a/grubaa64.efi", "EFI/BOOT/BOOTAA64.EFI")])),
            (
                &["EFI/systemd/systemd-bootx64.efi"],
                Some(&[("EFI/systemd/systemd-bootx64.efi", "EFI/BOOT/BOOTX64.EFI")]),
            ),
        ];
        for (paths, expected) in cases {
            let paths: Vec<String> = paths.iter().map(ToString::to_string).collect();
            let expected = expected.map(|copies| {
                copies.iter().map(|(from, to)| ((*from).to_owned(), (*to).to_owned())).collect()
            });
            assert_eq!(removable_loader(&paths), expected, "{paths:?}");
        }
    }

    fn csv(text: &str) -> Vec<u8> {
        "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
    }

    /// Path, label, and whether there is a fallback loader.
    type Installed = (&'static str, &'static str, bool);

    #[test]
    fn finds_installed_loader() {
        let cases: [(&[&str], &str, Option<Installed>); 7] = [
            (&["EFI/BOOT/BOOTX64.EFI"], "", None),
            (&["EFI/BOOT/BOOTX64.EFI", "EFI/BOOT/grubx64.efi"], "", None),
            (
                &["EFI/BOOT/BOOTX64.EFI", "EFI/fedora/BOOTX64.CSV", "EFI/fedora/shimx64.efi"],
                "shimx64.efi,Fedora,,This is the boot entry for Fedora\n",
                Some(("EFI/fedora/shimx64.efi", "Fedora", true)),
            ),
            (
                &["EFI/debian/grubx64.efi", "EFI/debian/shimx64.efi"],
                "",
                Some(("EFI/debian/shimx64.efi", "debian", false)),
            ),
            // The CSV names a missing file.
            (
                &["EFI/suse/boot.csv", "EFI/suse/grub.efi", "EFI/suse/grubx64.efi"],
                "shim.efi,suse",
                Some(("EFI/suse/grubx64.efi", "suse", false)),
            ),
            (&["EFI/a/BOOTX64.CSV"], "no comma", None),
            (&[], "", None),
        ];
        for (paths, list, expected) in cases {
            let paths: Vec<String> = paths.iter().map(ToString::to_string).collect();
            let found = installed(&paths, |_| Ok(csv(list))).unwrap();
            let expected = expected.map(|(path, label, has_substitute)| Loader {
                path: path.to_owned(),
                label: label.to_owned(),
                has_substitute,
            });
            assert_eq!(found, expected, "{paths:?}");
        }
    }

    #[test]
    fn installed_finds_the_windows_boot_manager() {
        let found = |paths: &[&str]| {
            let paths: Vec<_> = paths.iter().map(|path| (*path).to_owned()).collect();
            installed(&paths, |_| Ok(Vec::new())).unwrap().unwrap()
        };
        let windows = [
            "EFI/Boot/bootx64.efi",
            "EFI/Microsoft/Boot/bootmgr.efi",
            "EFI/Microsoft/Boot/bootmgfw.efi",
        ];
        let expected = Loader {
            path: windows[2].into(),
            label: "Windows Boot Manager".into(),
            has_substitute: true,
        };
        assert_eq!(found(&windows), expected);
        assert!(!found(&windows[1..]).has_substitute);
        assert_eq!(found(&[windows[2], "EFI/debian/shimx64.efi"]).label, "debian");
    }
}
