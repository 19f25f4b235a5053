//! Tells EFI programs apart by their sections, and takes a unified kernel image (UKI) apart.

use object::read::pe::PeFile64;
use object::{Object, ObjectSection};

use super::KexecError;
use super::entry::Entry;
use super::volume::Volume;

/// The sections whose effect depends on the UKI's own stub.
const STUB_SECTIONS: [&str; 3] = [".profile", ".pcrsig", ".dtb"];

/// The directories from which the stub of every UKI takes more arguments and files.
const STUB_DIRECTORIES: [&str; 2] = ["/loader/addons", "/loader/credentials"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Program {
    Uki,
    SystemdBoot,
    Grub,
}

/// `None` for any other program, such as shim.
pub(super) fn identify(program: &[u8]) -> Option<Program> {
    let file = PeFile64::parse(program).ok()?;
    // The stub of a UKI has `.sdmagic` too.
    let marks =
        [(".linux", Program::Uki), (".sdmagic", Program::SystemdBoot), ("mods", Program::Grub)];
    marks.into_iter().find(|(name, _)| file.section_by_name(name).is_some()).map(|it| it.1)
}

/// The entry of the UKI at `path`.
pub(super) fn entry(volume: &Volume, path: &str, program: &[u8]) -> Result<Entry, KexecError> {
    let malformed = || KexecError::unclear(path, "is not a unified kernel image");
    let file = PeFile64::parse(program).map_err(|_| malformed())?;
    let section = |name: &str| file.section_by_name(name)?.data().ok();
    if let Some(name) = STUB_SECTIONS.into_iter().find(|name| section(name).is_some()) {
        return Err(KexecError::unclear(
            path,
            format!("has a section {name}, which needs its stub"),
        ));
    }
    let own = format!("{path}.extra.d");
    let mut directories = STUB_DIRECTORIES.into_iter().chain([own.as_str()]);
    if let Some(directory) = directories.find(|it| !volume.list(it).is_empty()) {
        return Err(KexecError::unclear(
            path,
            format!("needs its stub for the files in {directory}"),
        ));
    }
    let command_line = String::from_utf8_lossy(section(".cmdline").unwrap_or_default());
    let mut entry = Entry {
        name: path.to_owned(),
        kernel: section(".linux").ok_or_else(malformed)?.to_vec(),
        initramfs: Vec::new(),
        command_line: command_line.replace(|it: char| it.is_ascii_control(), " ").trim().to_owned(),
    };
    for initrd in [".ucode", ".initrd"].into_iter().filter_map(section) {
        entry.add_initrd(initrd.to_vec());
    }
    Ok(entry)
}
