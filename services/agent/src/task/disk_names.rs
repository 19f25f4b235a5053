//! Adds the model and serial number to the disks that an error names. A kernel name changes
//! between boots, and is not printed on the drive.

use crate::machine::FoundDisk;

pub(super) fn identified(message: &str, disks: &[FoundDisk]) -> String {
    let mut message = message.to_owned();
    for FoundDisk { path, disk } in disks {
        let labels = [("model", &disk.model), ("serial", &disk.serial)];
        let labels = labels.iter().filter(|(_, value)| !value.is_empty());
        let labels: Vec<_> = labels.map(|(name, value)| format!("{name} {value}")).collect();
        let is_named = labels.last().is_none_or(|label| message.contains(label));
        if let Some(end) = end_of_name(&message, &path.to_string_lossy()).filter(|_| !is_named) {
            message.insert_str(end, &format!(" ({})", labels.join(", ")));
        }
    }
    message
}

/// The end of the first mention of the device, or of one of its partitions.
fn end_of_name(message: &str, device: &str) -> Option<usize> {
    let has_number = device.ends_with(|it: char| it.is_ascii_digit());
    message.match_indices(device).find_map(|(start, _)| {
        let rest = &message[start + device.len()..];
        let suffix = rest.split(|it: char| !it.is_ascii_alphanumeric()).next()?;
        let number =
            if has_number && !suffix.is_empty() { suffix.strip_prefix('p')? } else { suffix };
        number.bytes().all(|it| it.is_ascii_digit()).then_some(start + device.len() + suffix.len())
    })
}

#[cfg(test)]
mod tests {
    use bessemer_proto::v1::Disk;

    use super::*;

    #[test]
    fn each_named_disk_is_identified_once() {
        let disks =
            [("/dev/sda", "A"), ("/dev/sdaa", "B"), ("/dev/nvme0n1", "C")].map(|(path, serial)| {
                let disk =
                    Disk { model: "M".to_owned(), serial: serial.to_owned(), ..Disk::default() };
                FoundDisk { path: path.into(), disk }
            });
        for (message, expected) in [
            ("cannot write /dev/sdaa at 0", "cannot write /dev/sdaa (model M, serial B) at 0"),
            ("/dev/sda2: full; /dev/sda", "/dev/sda2 (model M, serial A): full; /dev/sda"),
            ("/dev/nvme0n12 /dev/nvme0n1p2", "/dev/nvme0n12 /dev/nvme0n1p2 (model M, serial C)"),
            ("/dev/sda (9 bytes, serial A)", "/dev/sda (9 bytes, serial A)"),
        ] {
            assert_eq!(identified(message, &disks), expected);
        }
    }
}
