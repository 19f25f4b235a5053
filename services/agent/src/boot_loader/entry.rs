//! Encodes a UEFI boot entry: an `EFI_LOAD_OPTION` (UEFI 2.10, 3.1.3) that points to a file on a
//! partition (10.3.5).

use bytes::{Buf, BufMut};

use super::esp::{Esp, Signature};

/// `LOAD_OPTION_ACTIVE`.
const ACTIVE: u32 = 1;

/// Type, subtype and length of the path's parts: a partition by its GUID, a file, the end.
const PARTITION: [u8; 4] = [4, 1, 42, 0];
const FILE: [u8; 2] = [4, 4];
const END: [u8; 4] = [0x7f, 0xff, 4, 0];

/// Partition format GPT, signature type GUID.
const GPT_BY_GUID: [u8; 2] = [2, 2];

/// The table is an MBR, and it is known by its signature.
const MBR_BY_SIGNATURE: [u8; 2] = [1, 1];

/// Encodes the entry `label` for the file at `path` on `partition`.
pub(super) fn encode(label: &str, path: &str, partition: &Esp, sector_bytes: u64) -> Vec<u8> {
    let file = utf16(&format!("\\{}", path.replace('/', "\\")));
    let mut route = PARTITION.to_vec();
    route.put_u32_le(partition.number);
    route.put_u64_le(partition.extent.offset_bytes / sector_bytes);
    route.put_u64_le(partition.extent.size_bytes / sector_bytes);
    route.put_slice(&partition.signature);
    route.put_slice(if partition.is_gpt { &GPT_BY_GUID } else { &MBR_BY_SIGNATURE });
    route.put_slice(&FILE);
    route.put_u16_le(length(file.len() + FILE.len() + size_of::<u16>()));
    route.put_slice(&file);
    route.put_slice(&END);

    let mut entry = Vec::new();
    entry.put_u32_le(ACTIVE);
    entry.put_u16_le(length(route.len()));
    entry.put_slice(&utf16(label));
    entry.put_slice(&route);
    entry
}

fn length(bytes: usize) -> u16 {
    u16::try_from(bytes).expect("a path on a FAT has at most 255 characters")
}

/// Encodes `text` with a NUL terminator.
fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().chain([0]).flat_map(u16::to_le_bytes).collect()
}

/// The label in UTF-16, and the device path.
fn split(mut entry: &[u8]) -> Option<(&[[u8; 2]], &[u8])> {
    entry.try_get_u32_le().ok()?;
    entry.try_get_u16_le().ok()?;
    let (units, _) = entry.as_chunks();
    let end = units.iter().position(|unit| *unit == [0, 0])?;
    Some((&units[..end], entry.get(2 * (end + 1)..)?))
}

/// The label of an entry whose path starts at a partition, as those of operating systems do.
pub(crate) fn label_of_partition(entry: &[u8]) -> Option<&[[u8; 2]]> {
    split(entry).filter(|(_, route)| route.starts_with(&PARTITION)).map(|(label, _)| label)
}

/// The partition that an entry leads to, also by way of a controller.
pub(crate) fn partition_of(entry: &[u8]) -> Option<Signature> {
    let (_, mut route) = split(entry)?;
    while !route.starts_with(&PARTITION) {
        let [kind, _, low, high] = *route.first_chunk()?;
        let length = usize::from(u16::from_le_bytes([low, high]));
        route = route.get(length..).filter(|_| kind != END[0] && length >= END.len())?;
    }
    route.get(24..)?.first_chunk().copied()
}

#[cfg(test)]
mod tests {
    use bessemer_image::partition::{Extent, GptPartition};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn encode_matches_efibootmgr() {
        let partition = GptPartition {
            number: 1,
            guid: Uuid::from_u128(0x0ddb_a11c_0ffe_4e55_9a3f_8c0f_fee0_c0de),
            name: "ESP".to_owned(),
            extent: Extent { offset_bytes: 2048 * 512, size_bytes: 0x13_0000 * 512 },
        };
        let partition = Esp::from(partition);
        let entry = encode("os", "EFI/os/a.efi", &partition, 512);
        // From `efibootmgr --create --disk DISK --part 1 --label os --loader '\EFI\os\a.efi'`.
        let expected = "01000000" // active
            .to_owned()
            + "4e00" // length of the path
            + "6f0073000000"
            + "04012a00" + "01000000" + "0008000000000000" + "0000130000000000"
            + "1ca1db0dfe0f554e9a3f8c0ffee0c0de" + "0202"
            + "04042000" + "5c004500460049005c006f0073005c0061002e006500660069000000"
            + "7fff0400";
        assert_eq!(hex::encode(&entry), expected);
        assert_eq!(label_of_partition(&entry), Some(&[*b"o\0", *b"s\0"][..]));
        assert_eq!(partition_of(&entry), Some(partition.signature));
        // Firmware puts the path of the controller first.
        let full = [&entry[..12], &[1, 1, 6, 0, 0, 3], &entry[12..]].concat();
        assert_eq!(
            (label_of_partition(&full), partition_of(&full)),
            (None, Some(partition.signature))
        );
    }

    #[test]
    fn finds_no_partition_in_other_entries() {
        let network = [&[1, 0, 0, 0, 4, 0, b'n', 0, 0, 0][..], &END].concat();
        assert_eq!(label_of_partition(&network), None);
        assert_eq!(partition_of(&network), None);
        assert_eq!(label_of_partition(b""), None);
        assert_eq!(label_of_partition(&[1; 9]), None);
    }
}
