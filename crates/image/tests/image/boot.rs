//! Boot capabilities of images, with partition tables by `sfdisk` and file systems by `mkfs.fat`, `mke2fs` and mtools.

use std::process::Command;

use bessemer_image::boot::{Boot, examine};
use proptest::prelude::*;

/// Runs a script in an empty directory, and returns the `disk` that it makes.
fn disk(script: &str) -> Vec<u8> {
    const FUNCTIONS: &str = r#"
        PATH=$PATH:/usr/sbin:/sbin
        table() { truncate -s "$1" disk; printf "$2" | sfdisk -q disk; }
        boot_code() { printf '\353\143\220' | dd of=disk conv=notrunc status=none; }
        place() { dd if="$1" of=disk bs=1M seek="$2" conv=notrunc,sparse status=none; }
        loader() { { printf MZ; head -c 58 /dev/zero; printf '\100\0\0\0PE\0\0'"$1"; } > loader; }
        esp() { mkfs.fat -F "$1" -C esp $(($2 * 1024)) >/dev/null; mmd -i esp ::EFI ::EFI/debian; }
    "#;
    let directory = tempfile::tempdir().unwrap();
    let mut shell = Command::new("sh");
    let ran = shell.args(["-ec", &format!("{FUNCTIONS}{script}")]).current_dir(&directory).output();
    assert!(ran.as_ref().unwrap().status.success(), "{ran:?}");
    std::fs::read(directory.path().join("disk")).unwrap()
}

fn boot(script: &str) -> Boot {
    examine(disk(script).as_slice()).unwrap()
}

#[test]
fn loaders_are_found_in_every_kind_of_fat() {
    for (bits, mebibytes) in [(12, 2), (16, 16), (32, 40)] {
        // The loader comes after enough entries to fill more than one cluster of its directory.
        let found = boot(&format!(
            r"table 44M 'label: gpt\n,40M,U'; esp {bits} {mebibytes}; loader '\144\252'
              touch $(seq -f f%g 80); mcopy -i esp f* ::EFI/debian
              mcopy -i esp loader ::EFI/debian/shimaa64-long-name.efi; place esp 1"
        ));
        assert_eq!(
            found.summary,
            "GPT for 512-byte sectors, no BIOS boot code, EFI loaders for aarch64"
        );
        assert_eq!((found.bios, found.uefi, found.sector_bytes), (false, true, Some(512)));
        assert_eq!(found.architectures, ["aarch64"]);
    }
}

#[test]
fn uefi_is_ruled_out_only_when_there_is_certainly_no_loader() {
    let legacy = boot("table 8M 'label: dos\n,,L,*'; boot_code");
    assert_eq!((legacy.partition_table.as_str(), legacy.bios, legacy.uefi), ("mbr", true, false));
    assert!(!boot("table 8M 'label: gpt\n,2M,U'; esp 12 2; place esp 1").uefi);
    let unreadable = boot("table 8M 'label: gpt\n,2M,U'");
    assert!(unreadable.uefi && unreadable.architectures.is_empty());
    let in_logical_partition = boot(
        r"table 8M 'label: dos\n,,E\n,2M,c'; esp 12 2; loader '\144\206'
          mcopy -i esp loader ::EFI/debian/grubx64.efi; place esp 2",
    );
    assert_eq!(in_logical_partition.architectures, ["x86_64"]);
}

#[test]
fn sector_size_of_an_mbr_follows_from_its_content() {
    let with_file_system_at = |mebibyte| {
        boot(&format!(
            "table 64M 'label: dos\n2048,4096,L'; mke2fs -q fs 2M >/dev/null; place fs {mebibyte}"
        ))
    };
    assert_eq!(with_file_system_at(1).sector_bytes, Some(512));
    assert_eq!(with_file_system_at(8).sector_bytes, Some(4096));
    assert_eq!(boot("table 64M 'label: dos\n2048,4096,L'").sector_bytes, None);
    assert_eq!(boot("table 64M 'label: dos\n,,L'").sector_bytes, Some(512));
}

#[test]
fn boot_code_of_parted_counts_only_with_a_boot_sector_to_start() {
    let by_parted = "truncate -s 8M disk; parted -s disk mklabel msdos mkpart primary fat16 1MiB 7MiB set 1 boot on";
    assert!(!boot(&format!("{by_parted}; esp 12 2; place esp 1")).bios);
    assert!(boot(&format!(r"{by_parted}; printf '%510s\125\252' > sector; place sector 1")).bios);
}

#[test]
fn iso_boots_only_with_an_efi_entry() {
    let iso = |options: &str| {
        boot(&format!(
            "mkdir tree; esp 12 2; mv esp tree; genisoimage -quiet {options} -o disk tree"
        ))
    };
    assert!(!iso("").uefi && !iso("-b esp -no-emul-boot").uefi);
    let efi = iso("-e esp -no-emul-boot");
    assert!(efi.uefi && efi.iso);
    assert!(iso("-b esp -no-emul-boot -eltorito-alt-boot -e esp -no-emul-boot").uefi);
}

#[test]
fn truncated_disk_boots_in_no_mode() {
    for label in ["gpt", "dos"] {
        let whole = disk(&format!("table 8M 'label: {label}\n,,L'; boot_code"));
        assert!(examine(whole.as_slice()).unwrap().bios);
        let cut = examine(&whole[..4 << 20]).unwrap();
        assert!(!cut.bios && !cut.uefi && cut.summary.contains("truncated"), "{label}: {cut:?}");
    }
}

#[test]
fn images_without_a_table_are_described() {
    for (script, summary) in [
        ("mke2fs -q disk 2M", "a bare ext4 volume"),
        ("mkfs.fat -C disk 2048", "a bare FAT volume"),
        ("echo '<Error>AccessDenied</Error>' > disk", "text"),
        ("truncate -s 1M disk", "data of no known format"),
    ] {
        assert_eq!(boot(script), Boot { summary: summary.to_owned(), ..Boot::default() });
    }
}

#[test]
fn damaged_images_are_examined_without_an_error() {
    let whole = disk(
        r"table 4M 'label: dos\n,1M,ef\n,,E\n,,L'; esp 12 1; loader '\144\206'
          mcopy -i esp loader ::EFI/debian/grubx64.efi; place esp 1",
    );
    let used: Vec<_> = (0..whole.len()).filter(|at| whole[*at] != 0).collect();
    let damage =
        prop::collection::vec((prop::sample::select(used), 0..4_usize, any::<u8>()), 1..12);
    proptest!(|(damage in damage, cut in 0..2_usize << 20)| {
        let mut image = whole.clone();
        for (at, after, byte) in damage {
            image[at + after] = byte;
        }
        examine(image.as_slice()).unwrap();
        examine(&image[..cut]).unwrap();
    });
}
