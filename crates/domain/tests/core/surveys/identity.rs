//! Recognition of a disk in the listing of another boot.

use bessemer_domain::disk::survey::identity::{Recognized, id_hint, missing, recognize};

use super::*;

fn with_wwn(disk: Disk, wwn: &str) -> Disk {
    Disk { wwn: wwn.to_owned(), ..disk }
}

#[test]
fn placeholders_and_shared_values_are_no_ids() {
    for wwn in ["0x0000000000000000", "0x5000000000000000", "0xffffffffffffffff"] {
        let disk = with_wwn(disk("sda", 8, "0123456789ABCDEF"), wwn);
        assert_eq!(id_hint(&disk, std::slice::from_ref(&disk)), None, "{wwn}");
    }
    let twins = ["A", "B"].map(|it| with_wwn(disk(it, 8, it), "0x5000c500a1b2c3d4"));
    assert_eq!(id_hint(&twins[1], &twins), Some(("serial".to_owned(), "B".to_owned())));
}

#[test]
fn any_contradiction_means_another_disk() {
    let known = with_wwn(disk("sda", 8, "SERIAL-A"), "0x5000c500a1b2c3d4");
    for other in [
        Disk { serial: "SERIAL-B".to_owned(), ..known.clone() },
        Disk { wwn: "0x5000c500a1b2c3ff".to_owned(), ..known.clone() },
        Disk { size_bytes: 4 << 30, ..known.clone() },
    ] {
        assert_eq!(recognize(&known, &[], &[other]), Recognized::Missing);
    }
}

#[test]
fn other_spellings_and_growth_are_no_contradiction() {
    let known = with_wwn(disk("sda", 8, "SERIAL-A"), "0x5000c500a1b2c3d4");
    for same in [
        Disk { name: "/dev/sdq".to_owned(), ..known.clone() },
        Disk { wwn: "naa.5000C500A1B2C3D4".to_owned(), ..known.clone() },
        Disk { serial: "35000c500a1b2c3d4".to_owned(), ..known.clone() },
        Disk { size_bytes: 16 << 30, ..known.clone() },
    ] {
        assert_eq!(recognize(&known, &[], &[disk("sda", 8, "B"), same]), Recognized::At(1));
    }
}

#[test]
fn disks_without_ids_go_by_position_and_never_by_name() {
    let at = |name, path: &str| Disk { by_path: path.to_owned(), ..disk(name, 8, "") };
    let earlier = [at("sda", "ata-1"), at("sdb", "ata-2")];
    let now = [at("sda", "ata-2"), at("sdb", "ata-1")];
    assert_eq!(recognize(&earlier[0], &earlier, &now), Recognized::At(1));
    assert_eq!(recognize(&earlier[0], &earlier, &now[..1]), Recognized::Missing);
    let unplaced = [at("sda", ""), at("sdb", "")];
    assert_eq!(recognize(&unplaced[0], &unplaced, &unplaced), Recognized::AnyOf(vec![0, 1]));
}

#[test]
fn new_disk_does_not_stand_in_for_a_missing_one() {
    let earlier =
        [disk("sda", 8, "A"), disk("sdb", 8, "B"), disk("sdc", 8, ""), disk("sdd", 8, "")];
    let now = [disk("sda", 8, "B"), disk("sdb", 8, ""), disk("sdc", 16, "NEW")];
    assert_eq!(missing(&earlier, &now).len(), 2);
    assert_eq!(
        missing(&earlier[..2], &[disk("sda", 8, "A"), disk("sdb", 8, "NEW")]),
        earlier[1..2]
    );
}

#[test]
fn disk_of_the_same_size_does_not_stand_in_if_it_has_another_model_or_lacks_the_id() {
    let of = |model: &str, serial| Disk { model: model.to_owned(), ..disk("sda", 8, serial) };
    for (earlier, now, is_missing) in [
        (of("Seagate", "A"), of("Backup", ""), true),
        (of("Cheap", ""), of("Other", "NEW"), true),
        (of("", "A"), of("", ""), true),
        // Only one of two agents reads this id, or they spell the model differently.
        (of("Stick", ""), of("Stick", "A"), false),
        (of("Stick", "A"), of("Stick", ""), false),
        (of("ATA Samsung SSD", "A"), of("Samsung SSD 860", "A"), false),
    ] {
        let context = format!("{earlier} and {now}");
        assert_eq!(missing(&[earlier], &[now]).len(), usize::from(is_missing), "{context}");
    }
}
