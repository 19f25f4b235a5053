//! Disks that are laid out as distributions do it, and the entry that is found on each.

mod fuzz;

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{FileExt, symlink};
use std::path::Path;
use std::process::Command;

use bessemer_image::partition::{Extent, Gpt, PartitionType};
use bessemer_runtime::chain;
use uuid::Uuid;

use super::default_entry;
use super::entry::Entry;
use crate::disk::OpenDisk;
use crate::filesystem::fat;
use crate::partition;
use crate::program::run_checked;

/// The smallest size that `mkfs.xfs` accepts. The files are sparse.
const PARTITION_BYTES: u64 = 300 << 20;

/// A path and its content. Content that starts with `->` is the target of a symbolic link.
type Files<'a> = &'a [(&'a str, &'a [u8])];

#[derive(Clone, Copy)]
enum Kind {
    Esp,
    Ext4,
    Xfs,
}

fn uuid_of(number: usize) -> Uuid {
    Uuid::from_u128(0xaaaa_0000_0000_4000_8000_0000_0000_0000 + number as u128)
}

fn find(partitions: &[(Kind, Files<'_>)], is_uefi: bool) -> Result<Entry, String> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("disk");
    let file = File::create(&path).unwrap();
    file.set_len(PARTITION_BYTES * (partitions.len() as u64 + 2)).unwrap();
    let disk = OpenDisk::open(&path).unwrap();
    let mut gpt = Gpt::new(disk.geometry(), Uuid::new_v4());
    for (index, (kind, files)) in partitions.iter().enumerate() {
        let offset_bytes = PARTITION_BYTES * (index as u64 + 1);
        let extent = Extent { offset_bytes, size_bytes: PARTITION_BYTES };
        let image = directory.path().join(format!("{index}.img"));
        make(*kind, files, &image, uuid_of(index));
        copy_data(&image, &file, offset_bytes);
        match kind {
            Kind::Esp => gpt.add_of_type(PartitionType::EfiSystem, "esp", extent).unwrap(),
            Kind::Ext4 | Kind::Xfs => gpt.add("linux", extent).unwrap(),
        }
    }
    partition::write_gpt(&gpt, &disk).unwrap();
    default_entry(&disk, is_uefi).map_err(|error| chain(&error))
}

fn make(kind: Kind, files: Files<'_>, image: &Path, uuid: Uuid) {
    let tree = image.with_extension("tree");
    fs::create_dir(&tree).unwrap();
    for (name, content) in files {
        let path = tree.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        match content.strip_prefix(b"->") {
            Some(target) => symlink(str::from_utf8(target).unwrap(), path).unwrap(),
            None => fs::write(path, content).unwrap(),
        }
    }
    File::create(image).unwrap().set_len(PARTITION_BYTES).unwrap();
    let mut command;
    match kind {
        Kind::Esp => {
            fat::make(&OpenDisk::open(image).unwrap(), "esp").unwrap();
            command = Command::new("mcopy");
            command.env("MTOOLS_SKIP_CHECK", "1").args(["-s", "-i"]).arg(image);
            command.args(fs::read_dir(&tree).unwrap().map(|it| it.unwrap().path())).arg("::/");
        }
        Kind::Ext4 => {
            command = Command::new("mke2fs");
            command.args(["-qFt", "ext4", "-U", &uuid.to_string(), "-d"]).arg(&tree).arg(image);
        }
        Kind::Xfs => {
            let prototype = image.with_extension("prototype");
            let mut text = File::create(&prototype).unwrap();
            writeln!(text, "none\n0 0\nd--755 0 0").unwrap();
            describe(&tree, &mut text);
            command = Command::new("mkfs.xfs");
            command.args(["-q", "-m", &format!("uuid={uuid}"), "-p"]).arg(prototype).arg(image);
        }
    }
    run_checked(&mut command).unwrap();
}

/// Writes a directory in the form of a prototype file of `mkfs.xfs`.
fn describe(directory: &Path, text: &mut File) {
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        if let Ok(target) = fs::read_link(entry.path()) {
            writeln!(text, "{name} l--777 0 0 {}", target.display()).unwrap();
        } else if entry.path().is_dir() {
            writeln!(text, "{name} d--755 0 0").unwrap();
            describe(&entry.path(), text);
        } else {
            writeln!(text, "{name} ---644 0 0 {}", entry.path().display()).unwrap();
        }
    }
    writeln!(text, "$").unwrap();
}

/// Copies all but the holes and the blocks of zeros.
fn copy_data(image: &Path, disk: &File, offset_bytes: u64) {
    let image = File::open(image).unwrap();
    let zeros = vec![0; 1 << 16];
    let mut block = zeros.clone();
    let mut next = 0;
    while let Ok(start) = rustix::fs::seek(&image, rustix::fs::SeekFrom::Data(next)) {
        let length = image.read_at(&mut block, start).unwrap();
        if block != zeros {
            disk.write_all_at(&block[..length], offset_bytes + start).unwrap();
        }
        next = start + length as u64;
    }
}

/// An EFI program with these sections (PE format, "Section Table").
fn program(sections: Files<'_>) -> Vec<u8> {
    let mut bytes = vec![0; 1024];
    let put = |bytes: &mut Vec<u8>, at: usize, value: &[u8]| {
        bytes[at..][..value.len()].copy_from_slice(value);
    };
    put(&mut bytes, 0, b"MZ");
    put(&mut bytes, 0x3c, &[64]);
    put(&mut bytes, 64, &[b'P', b'E', 0, 0, 0x64, 0x86, sections.len() as u8]);
    put(&mut bytes, 84, &[112, 0, 0, 0, 0x0b, 0x02]);
    for (index, (name, content)) in sections.iter().enumerate() {
        let padded = content.len().next_multiple_of(512);
        let fields = [content.len(), bytes.len(), padded, bytes.len()];
        put(&mut bytes, 200 + 40 * index, name.as_bytes());
        put(&mut bytes, 208 + 40 * index, &fields.map(|it| (it as u32).to_le_bytes()).concat());
        bytes.extend(*content);
        bytes.resize(bytes.len().next_multiple_of(512), 0);
    }
    bytes
}

/// A system that shim and GRUB boot. `stub` is the `grub.cfg` beside them.
fn find_with_grub(stub: &str, others: &[(Kind, Files<'_>)]) -> Result<Entry, String> {
    let esp: Files<'_> = &[
        ("EFI/vendor/shimx64.efi", &program(&[(".text", b"shim")])),
        ("EFI/vendor/grubx64.efi", &program(&[("mods", b"modules")])),
        ("EFI/vendor/grub.cfg", stub.as_bytes()),
    ];
    find(&[&[(Kind::Esp, esp)], others].concat(), true)
}

#[track_caller]
fn assert_entry(found: Result<Entry, String>, kernel: &str, initramfs: &str, command_line: &str) {
    let found = found.unwrap();
    let text = |bytes| str::from_utf8(bytes).unwrap();
    assert_eq!(
        (text(&found.kernel), text(&found.initramfs), found.command_line.as_str()),
        (kernel, initramfs, command_line)
    );
}

const HEADER: &str = r#"
if [ -s $prefix/grubenv ]; then
  load_env
fi
if [ "${next_entry}" ] ; then
   set default="${next_entry}"
   set next_entry=
else
   set default="DEFAULT"
fi
if [ "${prev_saved_entry}" ]; then
  set saved_entry="${prev_saved_entry}"
fi
function gfxmode {
	if [ "${1}" = "keep" ]; then
		set vt_handoff=vt.handoff=7
	else
		set vt_handoff=
	fi
}
"#;

const MENU: &str = r#"
menuentry 'Debian GNU/Linux' --class debian $menuentry_id_option 'simple' {
	if [ x$grub_platform = xxen ]; then insmod xzio; insmod lzopio; fi
	search --no-floppy --fs-uuid --set=root UUID
	linux	/boot/vmlinuz-2 root=UUID=1 ro  ARGUMENTS
	initrd	/boot/microcode /boot/initrd-2
}
submenu 'Advanced options' $menuentry_id_option 'advanced' {
	menuentry 'Linux 2' $menuentry_id_option 'new' {
		linux	/boot/vmlinuz-2 root=UUID=1
	}
	menuentry 'Linux 1' $menuentry_id_option 'old' {
		linux	/boot/vmlinuz root=UUID=1
	}
}
if [ "$grub_platform" = "efi" ]; then
	menuentry 'UEFI Firmware Settings' $menuentry_id_option 'uefi-firmware' {
		fwsetup
	}
fi
"#;

fn debian_config(default: &str, arguments: &str) -> String {
    let menu =
        MENU.replace("ARGUMENTS", arguments).replace("root UUID", &format!("root {}", uuid_of(1)));
    HEADER.replace("DEFAULT", default) + &menu
}

fn debian<'a>(config: &'a str, more: Files<'a>) -> Vec<(&'a str, &'a [u8])> {
    let own: [(&str, &[u8]); 6] = [
        ("boot/grub/grub.cfg", config.as_bytes()),
        ("boot/vmlinuz-1", b"one"),
        ("boot/vmlinuz", b"->../boot/vmlinuz-1"),
        ("boot/vmlinuz-2", b"two"),
        ("boot/microcode", b"ucode"),
        ("boot/initrd-2", b"initrd"),
    ];
    [&own, more].concat()
}

#[test]
fn finds_debians_entry_on_each_file_system_and_in_each_mode() {
    let config = debian_config("0", r#"ds=nocloud\;s=x "acpi_osi=Windows 2020" # comment"#);
    let line =
        r#"BOOT_IMAGE=/boot/vmlinuz-2 root=UUID=1 ro ds=nocloud;s=x "acpi_osi=Windows 2020""#;
    for kind in [Kind::Ext4, Kind::Xfs] {
        let root = [(kind, &debian(&config, &[])[..])];
        assert_entry(find_with_grub("configfile x", &root), "two", "ucode\0\0\0initrd", line);
        assert_entry(find(&root, false), "two", "ucode\0\0\0initrd", line);
    }
}

#[test]
fn follows_the_default_into_a_submenu_and_through_a_link() {
    let saved: Files<'_> = &[("boot/grub/grubenv", b"# GRUB\nsaved_entry=advanced>old\n####")];
    let cases = [
        ("1>1", Kind::Ext4),
        ("Advanced options>Linux 1", Kind::Ext4),
        ("${saved_entry}", Kind::Xfs),
    ];
    for (default, kind) in cases {
        let config = debian_config(default, "");
        let found = find(&[(kind, &debian(&config, saved))], false);
        assert_entry(found, "one", "", "BOOT_IMAGE=/boot/vmlinuz root=UUID=1");
    }
}

#[test]
fn uuids_choose_between_two_copies_of_a_system() {
    let config = debian_config("0", "");
    let other_config = debian_config("1>1", "");
    let own = debian(&config, &[]);
    let other = debian(&other_config, &[("boot/vmlinuz-2", b"other")]);
    let both = [(Kind::Ext4, &own[..]), (Kind::Ext4, &other[..])];
    let stub = format!("search.fs_uuid {} root\nconfigfile $prefix/grub.cfg", uuid_of(1));
    assert_eq!(find_with_grub(&stub, &both).unwrap().kernel, b"two");
    assert_eq!(find(&both, false).unwrap_err(), "several partitions have a grub.cfg with a menu");
}

#[test]
fn takes_ubuntus_attempt_with_the_initrd_from_a_separate_boot() {
    let config = HEADER.replace("DEFAULT", "0")
        + r#"
menuentry 'Ubuntu' $menuentry_id_option 'simple' {
	if [ "${initrdfail}" = 1 ]; then
		linux	/vmlinuz-6.8 root=PARTUUID=1 ro  console=tty1
		initrd	/initrd.img-6.8
	else
		linux	/vmlinuz-6.8 root=PARTUUID=1 ro  console=tty1 panic=-1
	fi
	initrdfail
}"#;
    let boot: Files<'_> =
        &[("grub/grub.cfg", config.as_bytes()), ("vmlinuz-6.8", b"k"), ("initrd.img-6.8", b"i")];
    let found = find_with_grub("", &[(Kind::Ext4, &[("etc/fstab", b"")]), (Kind::Ext4, boot)]);
    assert_entry(found, "k", "i", "BOOT_IMAGE=/vmlinuz-6.8 root=PARTUUID=1 ro console=tty1");
}

#[test]
fn finds_suses_entry_and_ignores_a_saved_one_that_is_gone() {
    let esp: Files<'_> = &[
        ("EFI/BOOT/bootx64.efi", &program(&[(".text", b"shim")])),
        ("EFI/BOOT/grub.efi", &program(&[("mods", b"modules")])),
    ];
    let config = "set default=${saved_entry}\nmenuentry a {\n$linux /k root=/dev/a ${extra_cmdline}\n$initrd /i\n}";
    let boot: Files<'_> = &[
        ("grub2/grub.cfg", config.as_bytes()),
        ("grub2/grubenv", b"saved_entry=gone"),
        ("k", b"k"),
        ("i", b"i"),
    ];
    let found = find(&[(Kind::Esp, esp), (Kind::Xfs, boot)], true);
    assert_entry(found, "k", "i", "BOOT_IMAGE=/k root=/dev/a");
}

#[test]
fn reads_rhels_bls_entries_with_their_variables() {
    let config = HEADER.replace("DEFAULT", "${saved_entry}")
        + r#"
set tuned_params="isolcpus=1 nohz=on"
if [ -n "${boot_counter}" -a "${boot_success}" = "0" ]; then
  set default=1
  set boot_counter=-1
fi
if [ -z "${kernelopts}" ]; then
  set kernelopts="root=/dev/default ro "
fi
insmod blscfg
blscfg
"#;
    let entry = |version| {
        format!(
            "title RHEL {version}\nlinux /vmlinuz-{version}\ninitrd /initramfs $tuned_initrd\n\
             options $kernelopts $tuned_params\n"
        )
    };
    let cases = [
        ("", "10", "root=/dev/default ro"),
        ("saved_entry=gone\nkernelopts=root=UUID=2 quiet", "10", "root=UUID=2 quiet"),
        ("saved_entry=id-5.14.0-9.el9", "9", "root=/dev/default ro"),
    ];
    for (grubenv, version, options) in cases {
        let entries = ["9", "10", "rescue"].map(entry);
        let boot: Files<'_> = &[
            ("grub2/grub.cfg", config.as_bytes()),
            ("grub2/grubenv", grubenv.as_bytes()),
            ("loader/entries/id-5.14.0-9.el9.conf", entries[0].as_bytes()),
            ("loader/entries/id-5.14.0-10.el9.conf", entries[1].as_bytes()),
            ("loader/entries/id-0-rescue.conf", entries[2].as_bytes()),
            ("boot", b"->."),
            ("vmlinuz-9", b"9"),
            ("vmlinuz-10", b"10"),
            ("initramfs", b"i"),
        ];
        let line = format!("BOOT_IMAGE=/vmlinuz-{version} {options} isolcpus=1 nohz=on");
        assert_entry(find_with_grub("", &[(Kind::Xfs, boot)]), version, "i", &line);
    }
}

#[test]
fn leaves_an_unclear_grub_configuration_to_the_firmware() {
    let cases: [(&str, &str, Files<'_>, &str); 8] = [
        ("0", "$vt_handoff", &[], "uses the variable $vt_handoff"),
        ("0", "x=${unknown}", &[], "uses the variable $unknown"),
        ("0", "'open", &[], "open quote"),
        ("1>7", "", &[], "has no default entry `1>7`"),
        ("0", "\nset default=1", &[], "sets the default entry more than once"),
        ("uefi-firmware", "", &[], "is not one Linux kernel"),
        ("0", "", &[("boot/grub/grubenv", b"next_entry=1")], "an entry for one boot"),
        ("0", "", &[("boot/grub/custom.cfg", b"set default=1")], "may change the default entry"),
    ];
    for (default, arguments, more, expected) in cases {
        let config = debian_config(default, arguments);
        let error = find(&[(Kind::Ext4, &debian(&config, more))], false).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn link_cycle_and_oversized_configuration_are_errors() {
    let config = "menuentry a {\nlinux /loop root=/dev/a\n}";
    for kind in [Kind::Ext4, Kind::Xfs] {
        let files: Files<'_> = &[("grub/grub.cfg", config.as_bytes()), ("loop", b"->loop")];
        assert_eq!(
            find(&[(kind, files)], false).unwrap_err(),
            "no ext4, XFS or FAT partition has /loop"
        );
        let error = find(&[(kind, &[("grub/grub.cfg", &vec![b'#'; 2 << 20])])], false).unwrap_err();
        assert!(error.contains("is larger than 1048576 bytes"), "{error}");
    }
}

#[test]
fn systemd_boot_takes_its_default_or_the_newest_entry() {
    let loader = program(&[(".sdmagic", b"systemd-boot")]);
    let cases =
        [("", "new"), ("default os-2*", "old"), ("default os-2.conf", "old"), ("default x", "new")];
    for (config, kernel) in cases {
        let esp: Files<'_> = &[
            ("EFI/BOOT/BOOTX64.EFI", &loader),
            ("loader/loader.conf", config.as_bytes()),
            (
                "loader/entries/os-2.conf",
                b"linux /old\ninitrd /os/a\ninitrd os/B\noptions root=/dev/a ro",
            ),
            (
                "loader/entries/os-10.conf",
                b"linux /new\ninitrd /os/a\ninitrd os/B\noptions root=/dev/a\noptions ro",
            ),
            ("old", b"old"),
            ("new", b"new"),
            ("os/a", b"aaaa"),
            ("os/b", b"b"),
        ];
        let line = r"initrd=\os\a initrd=\os\B root=/dev/a ro";
        assert_entry(find(&[(Kind::Esp, esp)], true), kernel, "aaaab", line);
    }
}

#[test]
fn takes_a_uki_apart_unless_it_needs_its_stub() {
    let sections = |line: &'static [u8]| -> Vec<(&str, &[u8])> {
        vec![
            (".sdmagic", b"stub"),
            (".cmdline", line),
            (".initrd", b"i"),
            (".ucode", b"u"),
            (".linux", b"k"),
        ]
    };
    let uki = program(&sections(b"root=/dev/a ro\n\0"));
    let loader = program(&[(".sdmagic", b"systemd-boot")]);
    let direct = ("EFI/BOOT/BOOTX64.EFI", &uki[..]);
    let listed = [("EFI/BOOT/BOOTX64.EFI", &loader[..]), ("EFI/Linux/os-1.efi", &uki[..])];
    for files in [&[direct][..], &listed] {
        assert_entry(find(&[(Kind::Esp, files)], true), "k", "u\0\0\0i", "root=/dev/a ro");
    }

    let measured = program(&[&sections(b"root=/dev/a")[..], &[(".pcrsig", b"{}")]].concat());
    let cases: [(Files<'_>, &str); 4] = [
        (&[("EFI/BOOT/BOOTX64.EFI", &program(&sections(b"quiet")))], "has no argument root="),
        (&[("EFI/BOOT/BOOTX64.EFI", &measured)], "has a section .pcrsig"),
        (&[direct, ("loader/addons/a.addon.efi", b"x")], "the files in /loader/addons"),
        (&[("EFI/Microsoft/Boot/bootmgfw.efi", b"MZ")], "is not GRUB, systemd-boot or"),
    ];
    for (files, expected) in cases {
        let error = find(&[(Kind::Esp, files)], true).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
