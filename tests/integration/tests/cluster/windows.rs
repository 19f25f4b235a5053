//! Whole-disk images with the partitions that Windows Setup creates.

use std::path::Path;
use std::process::Command;

use bessemer_testkit::run;

use crate::config_drive::drive_file;
use crate::images::{assert_valid_table, partitions};
use crate::redfish_site::{Site, mac_address};

/// `ntfs START SECTORS` makes a file system in `disk.img`.
const FUNCTIONS: &str = r#"
    set -e; export PATH="$PATH:/usr/sbin:/sbin"; truncate -s 128M disk.img
    ntfs() {
        rm -f part; truncate -s $(($2 * 512)) part
        mkntfs -q -F -Q -s 512 -p "$1" -H 255 -S 63 part
        dd if=part of=disk.img bs=1M seek=$(($1 / 2048)) conv=notrunc,sparse
    }
"#;

/// ESP, MSR, Windows, and the recovery partition last. The boot manager is a PE header for x86-64,
/// and has no fallback copy.
const GPT: &str = r#"
    sgdisk -n 1:2048:+40M -t 1:ef00 -n 2:0:+16M -t 2:0c01 -n 3:0:+40M -t 3:0700 -n 4:0:+20M -t 4:2700 -A 4:set:0 -A 4:set:63 disk.img
    mkfs.vfat -C esp 40960; mmd -i esp ::/EFI ::/EFI/Microsoft ::/EFI/Microsoft/Boot
    { printf MZ; head -c 58 /dev/zero; printf '\100\0\0\0PE\0\0\144\206'; head -c 1024 /dev/zero; } > manager
    mcopy -i esp manager ::/EFI/Microsoft/Boot/bootmgfw.efi
    dd if=esp of=disk.img bs=1M seek=1 conv=notrunc,sparse
    ntfs 116736 81920; ntfs 198656 40960
"#;

/// System Reserved, Windows and recovery, with boot code and a disk signature, by which the BCD
/// finds them.
const MBR: &str = r#"
    printf 'label-id: 0x5eed1234\n2048,40960,7,*\n43008,81920,7\n124928,40960,27\n' | sfdisk -q disk.img
    { printf '\063\300\216\320\274\000\174'; head -c 433 /dev/zero | tr '\0' '\220'; } | dd of=disk.img conv=notrunc
    ntfs 2048 40960; ntfs 43008 81920; ntfs 124928 40960
"#;

fn disk_id(disk: &Path) -> String {
    crate::images::tool("sfdisk", &["--disk-id"], disk)
}

#[tokio::test(flavor = "multi_thread")]
async fn windows_layouts_keep_their_partitions_and_get_a_config_drive() {
    let site = Site::start(2).await;
    for (machine, (layout, mode)) in [(GPT, "uefi"), (MBR, "bios")].into_iter().enumerate() {
        let directory = site.cluster.home().join(mode);
        std::fs::create_dir(&directory).unwrap();
        run(
            Command::new("bash")
                .args(["-c", &format!("{FUNCTIONS}{layout}")])
                .current_dir(&directory),
            "apt-get install ntfs-3g gdisk mtools",
        );
        let (image, disk) = (directory.join("disk.img"), site.file(machine, "a.img"));
        site.enroll(machine, mode, &format!("--port {}", mac_address(machine))).await;
        site.succeeds(&format!("node provide {mode} --wait")).await;
        site.succeeds(&format!(
            "node deploy {mode} --image {} --meta-data admin_pass=word --wait",
            image.display()
        ))
        .await;

        let (original, written) = (partitions(&image), partitions(&disk));
        assert_eq!(written[..written.len() - 1], original, "{mode}");
        assert_eq!(disk_id(&disk), disk_id(&image));
        assert!(
            String::from_utf8(drive_file(&disk, "openstack/latest/meta_data.json"))
                .unwrap()
                .contains("admin_pass")
        );
        assert_eq!(site.status(mode).await.boot_mode, mode);
    }
    assert_valid_table(&site.file(0, "a.img"));
}
