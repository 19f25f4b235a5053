//! Fuzzes the small parsers of what the network, the firmware, the kernel and the disks give to the
//! agent. The first byte of an input chooses the parser.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::{MemfdFlags, memfd_create};

use crate::boot_loader::{entry, loader};
use crate::inject_files::request::Request;
use crate::inventory::lldp;
use crate::session::log;
use crate::survey::contents;

const DISK_BYTES: usize = 128 << 10;

/// The places of partition tables and signatures, of md superblocks 0.90 and 1.0, and of the
/// metadata of firmware RAID.
const PLACES: [usize; 4] = [0, DISK_BYTES - 65_536, DISK_BYTES - 8192, DISK_BYTES - 1024];

const FRAME: &[u8] = b"\x02\x07\x04\x00\x1c\x73\x00\x00\x99\x04\x0b\x05Ethernet12\x06\x02\x00\x78\
                       \x0a\x05leaf1\xfe\x06\x00\x80\xc2\x01\x01\xe8\x00\x00";

const REQUEST: &str = r#"{"args": {"verify_ca": false, "files": [
    {"path": "/etc/motd", "content": "https://files.example/motd", "mode": 384, "owner": 1},
    {"path": "/loader.conf", "partition": 1, "deleted": true}]},
    "node": {"properties": {"inject_files": [{"path": "etc/rack", "content": "cjE="}]}}}"#;

#[test]
fn fuzz_machine_data() {
    // The survey opens a disk by its path, so this is a file, but one in memory.
    let disk = File::from(memfd_create("disk", MemfdFlags::CLOEXEC).unwrap());
    bessemer_fuzz::check(&seeds(), |input| {
        let Some((choice, bytes)) = input.split_first() else { return };
        match choice % 8 {
            0 => {
                let Some(neighbour) = lldp::parse(bytes) else { return };
                let texts = [neighbour.chassis_id, neighbour.port_id, neighbour.system_name];
                assert!(!texts.concat().contains(char::is_control));
            }
            1 => {
                let _ = (entry::label_of_partition(bytes), entry::partition_of(bytes));
                let _ = loader::first_entry(bytes);
            }
            2 => {
                let _ = log::parse(&String::from_utf8_lossy(bytes));
            }
            3 => {
                let _ = Request::read(&String::from_utf8_lossy(bytes));
            }
            place => survey(&disk, PLACES[usize::from(place - 4)], bytes),
        }
    });
}

/// Whatever a disk holds, the survey reads only within it.
fn survey(disk: &File, place: usize, bytes: &[u8]) {
    disk.set_len(0).unwrap();
    disk.write_all_at(bytes, place as u64).unwrap();
    disk.set_len(DISK_BYTES as u64).unwrap();
    let path = format!("/proc/self/fd/{}", disk.as_raw_fd());
    assert!(!contents::read(Path::new(&path)).is_unreadable);
}

fn seeds() -> Vec<Vec<u8>> {
    // A controller and a partition follow the label.
    let mut load_option = b"\x01\0\0\0\x34\0o\0s\0\0\0\x01\x01\x06\0\0\x03\x04\x01\x2a\0".to_vec();
    load_option.extend([2; 38]);
    load_option.extend([0x7f, 0xff, 4, 0]);
    let list = "\u{feff}shimx64.efi,Fedora,,A comment\n".encode_utf16().flat_map(u16::to_le_bytes);
    let seeds: [(u8, Vec<u8>); 10] = [
        (0, FRAME.to_vec()),
        (1, load_option),
        (1, list.collect()),
        (2, b"3,512,7000123,-;I/O error, dev sdb\n SUBSYSTEM=block\n".to_vec()),
        (3, REQUEST.as_bytes().to_vec()),
        (4, logical_partition()),
        (4, superblock(1, 0)),
        (5, superblock(0, 0)),
        (6, superblock(1, PLACES[2])),
        (7, b"Intel Raid ISM Cfg Sig. 1.1.00".to_vec()),
    ];
    seeds.into_iter().map(|(choice, bytes)| [vec![choice], bytes].concat()).collect()
}

/// An MBR, the record of its extended partition, and a logical partition with LUKS.
fn logical_partition() -> Vec<u8> {
    let record = |kind: u8, sectors: u8| {
        let mut sector = vec![0; 512];
        (sector[450], sector[454], sector[458]) = (kind, 1, sectors);
        sector[510..].copy_from_slice(&[0x55, 0xaa]);
        sector
    };
    [record(5, 200), record(0x83, 100), b"LUKS\xba\xbe".to_vec()].concat()
}

fn superblock(version: u8, place: usize) -> Vec<u8> {
    let mut block = vec![0; 152];
    block[..5].copy_from_slice(&[0xfc, 0x4e, 0x2b, 0xa9, version]);
    block[20] = 7;
    block[32..41].copy_from_slice(b"web1:data");
    block[144..].copy_from_slice(&(place as u64 / 512).to_le_bytes());
    block
}
