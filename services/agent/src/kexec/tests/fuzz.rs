//! Fuzzes the way from the files of GRUB and systemd-boot, and from unified kernel images, to the
//! chosen entry.
//!
//! An input is a list of volumes, of which the first is the ESP. A volume is a list of files, and a
//! file is a line with its path, followed by its content.

use bessemer_image::partition::Extent;

use super::{Files, HEADER, debian, debian_config, program, uuid_of};
use crate::kexec::volume::Volume;
use crate::kexec::{bls, grub, of_loader};

/// ASCII's separators of groups and of files.
const NEXT_VOLUME: u8 = 0x1d;
const NEXT_FILE: u8 = 0x1c;

const VOLUMES_MAX: usize = 3;

const BLS_MENU: &str = r#"
set tuned_params="isolcpus=1 nohz=on"
set default=1
set boot_counter=-1
set kernelopts="root=/dev/default ro "
blscfg
"#;

const ENTRY: &str = "title OS 9\nversion 5.14.0-9\nsort-key os\nmachine-id 01\nlinux /k\n\
                     initrd /i\noptions root=/dev/a $kernelopts ${tuned_params}\n";

#[test]
fn fuzz_grub_and_bls() {
    bessemer_fuzz::check(&seeds(), |input| {
        let parts = input.split(|byte| *byte == NEXT_VOLUME).take(VOLUMES_MAX);
        let volumes: Vec<_> = parts.enumerate().map(|(at, part)| volume(at, part)).collect();
        let esp = &volumes[0];
        let entries = [
            grub::default_entry(&volumes, None),
            bls::of_systemd_boot(&volumes, esp),
            of_loader(&volumes, esp, "/EFI/os/shimx64.efi"),
        ];
        for entry in entries.into_iter().flatten().filter_map(|it| it.checked().ok()) {
            assert!(volumes.iter().any(|it| it.has(&entry.name)), "{entry:?}");
            assert!(!entry.command_line.contains('\n'), "{entry:?}");
        }
    });
}

fn volume(number: usize, bytes: &[u8]) -> Volume {
    let files = bytes.split(|byte| *byte == NEXT_FILE).filter_map(|file| {
        let end = file.iter().position(|byte| *byte == b'\n')?;
        Some((format!("/{}", String::from_utf8_lossy(&file[..end])), file[end + 1..].to_vec()))
    });
    let extent = Extent { offset_bytes: number as u64, size_bytes: 1 };
    Volume::in_memory(extent, uuid_of(number).to_string(), files.collect())
}

fn joined(files: Files<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (path, content) in files {
        bytes.extend_from_slice(format!("{path}\n").as_bytes());
        bytes.extend_from_slice(content);
        bytes.push(NEXT_FILE);
    }
    bytes
}

fn seeds() -> Vec<Vec<u8>> {
    let grub = program(&[("mods", b"modules")]);
    let stub = format!("search.fs_uuid {} root\nconfigfile $prefix/grub.cfg", uuid_of(1));
    let esp = joined(&[("EFI/os/grubx64.efi", &grub), ("EFI/os/grub.cfg", stub.as_bytes())]);
    let plain = debian_config("0", r#"ds=nocloud\;s=x "a=b c" ${extra_cmdline} # comment"#);
    let saved = debian_config("${saved_entry}", "");
    let environment: Files<'_> = &[("boot/grub/grubenv", b"# GRUB\nsaved_entry=advanced>old\n##")];
    let with_bls = HEADER.replace("DEFAULT", "${saved_entry}") + BLS_MENU;
    let entries: Files<'_> = &[
        ("grub2/grub.cfg", with_bls.as_bytes()),
        ("grub2/grubenv", b"saved_entry=os-9\nkernelopts=quiet"),
        ("loader/loader.conf", b"timeout 3\ndefault o*-*"),
        ("loader/entries/os-9.conf", ENTRY.as_bytes()),
        ("loader/entries/os-10.conf", ENTRY.as_bytes()),
        ("k", b"k"),
        ("i", b"i"),
    ];
    let uki = program(&[(".cmdline", b"root=/dev/a\n"), (".initrd", b"i"), (".linux", b"k")]);
    vec![
        [esp, joined(&debian(&plain, &[]))].join(&NEXT_VOLUME),
        joined(&debian(&saved, environment)),
        joined(entries),
        joined(&[("EFI/Linux/os-1.efi", &uki)]),
    ]
}
