//! The choice of the disk for a system.

use bessemer_domain::disk::survey::{
    Access, ArrayLabel, Home, Location, Place, Relocation, RootVolume, Writer,
};

use super::*;

/// The name of the chosen disk, or the refusal.
fn chosen(disks: &[SurveyedDisk], request: RootRequest) -> String {
    chosen_after(&[], disks, request)
}

/// [`chosen`] on a machine that had the `earlier` disks.
fn chosen_after(
    earlier: &[SurveyedDisk],
    disks: &[SurveyedDisk],
    mut request: RootRequest,
) -> String {
    let known = seen_in_turn([survey(earlier.to_vec()), survey(disks.to_vec())]);
    request.missing = known.missing;
    let plan = deploying(&known.survey, &DiskRules::default(), request);
    match plan.root {
        Some(index) => disks[index].disk.name.replace("/dev/", ""),
        None => outcome(plan),
    }
}

/// A request with the hints by which the system was written to this disk.
fn keeping(kept: &SurveyedDisk, pairs: &[(&str, &str)]) -> RootRequest {
    with(hinted(pairs), |it| it.home = Some(Home::new(Place::on(kept.disk.clone()), hints(pairs))))
}

/// A request with the hints with which the system was adopted.
fn adopted(pairs: &[(&str, &str)]) -> RootRequest {
    with(hinted(pairs), |it| {
        it.home = Some(Home::new(Place::Unknown(Writer::Adoption), hints(pairs)))
    })
}

fn changed(request: RootRequest, pairs: &[(&str, &str)]) -> RootRequest {
    with(request, |it| it.hints = hints(pairs))
}

#[test]
fn hints_choose_and_the_default_is_the_smallest_disk_of_4_gib() {
    let disks = [blank("sda", 100, "A"), blank("sdb", 50, "B"), blank("sdc", 2, "C")];
    assert_eq!(chosen(&disks, hinted(&[])), "sdb");
    assert_eq!(chosen(&disks[2..], hinted(&[])), "sdc");
    assert_eq!(chosen(&[array("md0", &[]), blank("sda", 50, "A")], hinted(&[])), "md0");
    assert_eq!(chosen(&disks, hinted(&[("serial", "a")])), "sda");
    assert_eq!(chosen(&disks, hinted(&[("size", ">= 10")])), "sda");
    assert_eq!(chosen(&disks, hinted(&[("size", ">= 10"), ("serial", "b")])), "sdb");
}

#[test]
fn choice_among_matching_disks_survives_a_reordering() {
    let request = || hinted(&[("rotational", "false")]);
    for (serials, same) in [(["A", "B"], "nvme0n1"), (["B", "A"], "nvme1n1")] {
        let disks = [blank("nvme0n1", 50, serials[0]), blank("nvme1n1", 50, serials[1])];
        assert_eq!(chosen(&disks, request()), same);
    }
    assert_eq!(chosen(&[blank("sda", 32, ""), blank("sdb", 50, "B")], request()), "sdb");
    assert_eq!(chosen(&[blank("sda", 50, "A"), array("md0", &[])], request()), "md0");
}

#[test]
fn stick_or_card_is_chosen_only_by_a_hint_or_as_the_only_disk() {
    for bus in [Bus::Usb, Bus::Mmc, Bus::Pmem] {
        let disks =
            [on(bus, blank("sda", 14, "STICK")), blank("sdb", 447, "B"), blank("sdc", 447, "C")];
        assert_eq!(chosen(&disks[..1], hinted(&[])), "sda");
        assert_eq!(chosen(&disks[..2], hinted(&[])), "sdb");
        assert_eq!(chosen(&disks[..2], hinted(&[("rotational", "false")])), "sdb");
        assert_eq!(chosen(&disks, hinted(&[("serial", "STICK")])), "sda");
        assert_eq!(chosen(&disks, hinted(&[])), "sdb");
    }
}

#[test]
fn hot_plug_bay_is_an_ordinary_disk() {
    let bay = with(on(Bus::Ata, blank("sda", 50, "A")), |it| it.removable = true);
    assert_eq!(chosen(&[bay, blank("sdb", 100, "B")], hinted(&[])), "sda");
}

#[test]
fn remote_volume_is_chosen_only_by_its_id() {
    let disks = [with(blank("sda", 50, "SAN"), |it| it.location = Location::Remote)];
    assert_has(&chosen(&disks, hinted(&[])), &["NO_ROOT_DEVICE", "left out: /dev/sda"]);
    assert_eq!(chosen(&disks, hinted(&[("serial", "SAN")])), "sda");
}

#[test]
fn protected_disk_is_never_the_root_disk() {
    let survey = survey([blank("a", 10, "A"), blank("b", 900, "B")]);
    let plan = |request| outcome(deploying(&survey, &protecting("serial", "A"), request));
    assert_eq!(plan(hinted(&[])), "protected, written");
    assert_has(&plan(hinted(&[("serial", "A")])), &["left out: /dev/a (by properties.skip_block"]);
    let own = keeping(&survey.disks[0], &[("size", "10")]);
    assert_has(&plan(own), &["ROOT_DISK_CHANGED", "protects it"]);
}

#[test]
fn path_is_refused_where_none_is_known() {
    let mut disks = [blank("sda", 50, "A"), blank("sdb", 50, "B")];
    let path = "/dev/disk/by-path/pci-0000:00:1f.2-ata-2";
    assert_has(&chosen(&disks, hinted(&[("by_path", path)])), &["INVALID_TASK", "udev"]);
    disks[1].disk.by_path = path.to_owned();
    assert_eq!(chosen(&disks, hinted(&[("by_path", path)])), "sdb");
}

#[test]
fn refusal_lists_the_disks() {
    let disks = [blank("sda", 100, "A"), blank("sdb", 50, "")];
    assert_eq!(
        chosen(&disks, hinted(&[("serial", "X")])),
        "NO_ROOT_DEVICE: no disk matches root device hints serial: X; \
         found: /dev/sda (107374182400 bytes, serial A), /dev/sdb (53687091200 bytes)"
    );
    assert_has(&chosen(&[], hinted(&[])), &["NO_ROOT_DEVICE"]);
    let small = [blank("sda", 2, "A"), blank("sdb", 3, "B")];
    assert_has(&chosen(&small, hinted(&[])), &["NO_ROOT_DEVICE", "4 GiB"]);

    let disks = [data("sda", 50, "A"), data("sdb", 50, "B"), blank("sdc", 100, "C")];
    let refusal = chosen(&disks, hinted(&[]));
    assert_has(&refusal, &["AMBIGUOUS_ROOT_DEVICE", "sda", "sdb"]);
    assert!(!refusal.contains("sdc"), "{refusal}");
}

#[test]
fn system_keeps_its_disk_or_gets_its_blank_replacement() {
    let zeros = |it| with(it, |it: &mut SurveyedDisk| it.disk.wwn = "0x0000000000000000".into());
    let earlier = [system("sda", 8, "SYS"), data("sdb", 16, "DATA")].map(zeros);
    let beside = |root| {
        chosen_after(
            &earlier,
            &[data("sda", 16, "DATA"), root].map(zeros),
            keeping(&earlier[0], &[]),
        )
    };
    assert_eq!(beside(system("sdb", 8, "SYS")), "sdb");
    assert_eq!(beside(blank("sdb", 8, "NEW")), "sdb");
    assert_eq!(beside(blank("sdb", 32, "NEW")), "sdb");
    assert_has(&beside(data("sdb", 8, "USED")), &["ROOT_DISK_CHANGED", "serial SYS", "holds xfs"]);
}

#[test]
fn blank_disk_replaces_no_disk_that_may_be_loose_unless_the_request_drops_that() {
    let earlier = [system("sda", 8, "SYS"), blank("sdb", 8, "FREE")];
    let request = keeping(&earlier[0], &[]);
    assert_has(&chosen_after(&earlier, &earlier[1..], request.clone()), &["a disk is missing"]);
    let reset = with(request, |it| it.relocation = Relocation::Reset);
    assert_eq!(chosen_after(&earlier, &earlier[1..], reset), "sdb");
}

#[test]
fn changed_hints_of_the_node_do_not_move_a_rebuild_onto_data() {
    let disks = [system("sda", 8, "SYS"), data("sdb", 16, "DATA")];
    for pairs in [[("serial", "DATA")], [("size", "16")]] {
        let request = changed(keeping(&disks[0], &[]), &pairs);
        assert_eq!(chosen(&disks, request.clone()), "sdb");
        let of_node = with(request, |it| it.relocation = Relocation::ToBlank);
        assert_has(&chosen(&disks, of_node), &["AMBIGUOUS_ROOT_DEVICE", "in the request"]);
    }
}

#[test]
fn twins_without_ids_are_told_apart_by_their_contents() {
    let request = || keeping(&blank("vda", 8, ""), &[]);
    assert_eq!(chosen(&[data("vda", 8, ""), system("vdb", 8, "")], request()), "vdb");
    let two_systems = [system("vda", 8, ""), system("vdb", 8, "")];
    assert_has(&chosen(&two_systems, request()), &["ROOT_DISK_CHANGED"]);
    assert_eq!(chosen(&[data("vda", 8, ""), blank("vdb", 8, "")], request()), "vdb");
    assert_has(
        &chosen_after(&two_systems, &[data("vda", 8, "")], request()),
        &["ROOT_DISK_CHANGED"],
    );
}

#[test]
fn data_disk_is_not_preferred_to_a_smaller_card() {
    let disks = [on(Bus::Mmc, blank("mmcblk0", 8, "CARD")), data("sda", 16, "DATA")];
    assert_has(&chosen(&disks, hinted(&[])), &["AMBIGUOUS_ROOT_DEVICE", "holds xfs"]);
}

#[test]
fn loose_hints_prefer_an_unknown_system_to_a_data_disk() {
    let disks = [system("sda", 8, "Z"), data("sdb", 16, "A")];
    assert_eq!(chosen(&disks, hinted(&[("size", ">= 6")])), "sda");
}

#[test]
fn adopted_system_is_recognized_if_it_is_the_only_one() {
    let disks = [data("sda", 8, "DATA"), system("sdb", 16, "SYS"), system("sdc", 32, "OTHER")];
    assert_eq!(chosen(&disks[..2], adopted(&[])), "sdb");
    assert_has(&chosen(&disks, adopted(&[])), &["AMBIGUOUS_ROOT_DEVICE"]);
}

#[test]
fn adopted_system_on_a_stick_stays_there_unless_a_disk_is_blank() {
    let stick = on(Bus::Usb, system("sda", 8, "STICK"));
    let unrecognized = holding(disk("sdb", 16, "DATA"), |_| {});
    assert_eq!(chosen(&[stick.clone(), unrecognized], adopted(&[])), "sda");
    assert_eq!(chosen(&[stick, blank("sdb", 16, "NEW")], adopted(&[])), "sdb");
}

#[test]
fn remaining_disk_is_not_taken_for_an_adopted_system_whose_disk_may_be_gone() {
    let earlier = [system("sda", 8, "SYS"), system("sdb", 16, "DATA")];
    let chosen = |pairs| chosen_after(&earlier, &[system("sda", 16, "DATA")], adopted(pairs));
    for pairs in [&[][..], &[("rotational", "false")]] {
        assert_has(&chosen(pairs), &["AMBIGUOUS_ROOT_DEVICE", "a disk that is missing"]);
    }
    assert_eq!(chosen(&[("serial", "DATA")]), "sda");
    assert_eq!(chosen(&[("size", "16")]), "sda");
    let replaced = [blank("sda", 8, "NEW"), earlier[1].clone()];
    assert_eq!(chosen_after(&earlier, &replaced, adopted(&[])), "sda");
}

#[test]
fn link_of_an_nvme_namespace_is_understood() {
    let disks = [blank("nvme0n1", 8, "A"), blank("nvme0n2", 8, "A")];
    assert_eq!(chosen(&disks, hinted(&[("name", "/dev/disk/by-id/nvme-SSD_A_2")])), "nvme0n2");
}

#[test]
fn adopted_system_is_not_left_for_the_replacement_of_a_data_disk() {
    for gib in [8, 16] {
        let earlier = [system("sda", 8, "SYS"), data("sdb", gib, "DATA")];
        let disks = [system("sda", 8, "SYS"), blank("sdb", gib, "NEW")];
        assert_eq!(chosen_after(&earlier, &disks, adopted(&[])), "sda");
        assert_has(&chosen_after(&earlier, &disks[1..], adopted(&[])), &["a disk that is missing"]);
    }
}

#[test]
fn adopted_system_was_not_on_a_protected_disk_that_is_gone() {
    let own = system("sda", 16, "SYS");
    let rules = protecting("serial", "DATA");
    let earlier = survey(vec![own.clone(), data("sdb", 8, "DATA")]);
    for now in [vec![own.clone()], vec![own.clone(), blank("sdb", 8, "NEW")]] {
        let known = seen_in_turn([earlier.clone(), survey(now)]);
        let request = with(adopted(&[]), |it| it.missing = known.missing);
        let plan = deploying(&known.survey, &rules, request);
        assert_eq!((plan.root, plan.refusal), (Some(0), None));
    }
    let failed = [with(drive("DATA", 8), |it| it.kind = MediumKind::FailedDrive)];
    let plan = deploying(&listing(&failed, [own]), &rules, adopted(&[]));
    assert_eq!((plan.root, plan.refusal), (Some(0), None));
}

#[test]
fn survivor_is_not_taken_for_a_dead_or_replaced_root_disk() {
    let dead = with(blank("sda", 0, "SYS"), |it| it.access = Access::NoCapacity);
    let disks = [dead, holding(disk("sdb", 16, "DATA"), |_| {})];
    for pairs in [&[][..], &[("rotational", "false")]] {
        assert_has(&chosen(&disks, adopted(pairs)), &["AMBIGUOUS_ROOT_DEVICE"]);
    }
    let earlier = [system("sda", 8, "A"), data("sdb", 8, "B")];
    let request = keeping(&earlier[0], &[("serial", "<or> A <or> B")]);
    let disks = [blank("sda", 8, "NEW"), data("sdb", 8, "B")];
    assert_has(&chosen_after(&earlier, &disks, request), &["ROOT_DISK_CHANGED", "holds xfs"]);
}

#[test]
fn data_disk_that_gets_the_name_of_a_failed_system_disk_is_not_chosen() {
    let earlier = [system("sda", 8, "SYS")];
    let chosen = |disk| chosen_after(&earlier, &[disk], adopted(&[("name", "/dev/sda")]));
    assert_has(&chosen(data("sda", 16, "DATA")), &["AMBIGUOUS_ROOT_DEVICE"]);
    assert_eq!(chosen(blank("sda", 16, "NEW")), "sda");
}

#[test]
fn adopted_system_may_be_on_a_card_beside_a_bootable_disk() {
    let mut disks = [on(Bus::Usb, system("sda", 8, "CARD")), system("sdb", 16, "DISK")];
    assert_has(&chosen(&disks, adopted(&[])), &["AMBIGUOUS_ROOT_DEVICE"]);
    disks[0].contents.as_mut().unwrap().signatures.push("ISO 9660".to_owned());
    assert_eq!(chosen(&disks, adopted(&[])), "sdb");
}

#[test]
fn size_of_a_failed_drive_tells_whether_it_may_have_had_an_adopted_system() {
    let dead = with(blank("sdb", 0, "DEAD"), |it| it.access = Access::NoCapacity);
    for (gib, expected) in [(8, "AMBIGUOUS_ROOT_DEVICE"), (32, "written")] {
        let failed = [with(drive("DEAD", gib), |it| it.kind = MediumKind::FailedDrive)];
        for seen in [None, Some(dead.clone())] {
            let survey = listing(&failed, [system("sda", 16, "ALIVE")].into_iter().chain(seen));
            let found = outcome(deploying(&survey, &DiskRules::default(), adopted(&[])));
            assert!(found.starts_with(expected), "{found}");
        }
    }
}

#[test]
fn blank_disk_is_no_replacement_beside_a_better_one_that_can_boot() {
    let disks = [system("sda", 8, "COPY"), blank("sdb", 32, "FREE"), system("sdc", 8, "TWIN")];
    assert_has(&chosen(&disks, adopted(&[])), &["AMBIGUOUS_ROOT_DEVICE"]);
    for pairs in [&[][..], &[("size", ">= 4")]] {
        let request = keeping(&system("sda", 8, "SYS"), pairs);
        assert_has(&chosen(&disks[..2], request), &["ROOT_DISK_CHANGED", "a boot loader"]);
    }
}

#[test]
fn replacement_is_taken_although_a_data_disk_has_its_kernel_name() {
    let request = keeping(&system("sda", 8, "SYS"), &[("name", "/dev/sda")]);
    assert_eq!(chosen(&[data("sda", 16, "DATA"), blank("sdb", 8, "NEW")], request), "sdb");
}

#[test]
fn unexamined_disk_is_a_replacement_only_in_the_same_bay() {
    let at = |path: &str, serial| {
        SurveyedDisk::unexamined(with(disk("sda", 8, serial), |it| {
            path.clone_into(&mut it.by_path)
        }))
    };
    let request = || keeping(&at("bay-1", "SYS"), &[]);
    assert_eq!(chosen(&[at("bay-1", "NEW")], request()), "sda");
    assert_has(&chosen(&[at("bay-2", "DATA")], request()), &["ROOT_DISK_CHANGED"]);
}

const VOLUME_WWN: &str = "0x600508b1001c123456789abcdef01234";

#[test]
fn volume_is_recognized_behind_another_controller() {
    let behind = |model: &str| {
        with(system("sda", 8, ""), |it| {
            VOLUME_WWN.clone_into(&mut it.disk.wwn);
            model.clone_into(&mut it.disk.model);
        })
    };
    assert_eq!(chosen(&[behind("H965i")], keeping(&behind("H755"), &[])), "sda");
}

#[test]
fn wwn_of_the_root_volume_names_that_volume_or_none() {
    let first = with(volume("os", 8, &["LEFT"]), |it| VOLUME_WWN.clone_into(&mut it.disk.wwn));
    let mut request = hinted(&[("wwn_with_extension", VOLUME_WWN)]);
    request.volume = Some(RootVolume::new(first));
    let plan = |survey| outcome(deploying(&survey, &DiskRules::default(), request.clone()));
    let other = blank("sda", 6, "OTHER");
    assert_has(&plan(listing(&[drive("OTHER", 6)], [other.clone()])), &["NO_ROOT_DEVICE"]);
    let again = [volume("renamed", 8, &["LEFT"]), drive("LEFT", 8)];
    assert_eq!(plan(listing(&again, [other, blank("sdb", 8, "MIRROR")])), "kept, written");
}

#[test]
fn arrays_keep_their_is_root_volume() {
    let machine = |roles: [Option<bool>; 2], others: &[SurveyedDisk]| {
        let id = |number: usize| {
            let label = ArrayLabel::new(number as u32, roles[number]);
            with(ArrayId::default(), |it| it.uuid = label.to_uuid(7))
        };
        let member = |name| holding(disk(name, 100, name), |it| it.arrays = vec![id(0), id(1)]);
        let arrays = ["md0", "md1"].map(|name| array(name, &["sda", "sdb"]));
        [&[member("sda"), member("sdb")], &arrays, others].concat()
    };
    let boot = [blank("sdc", 200, "BOOT")];
    let card = [on(Bus::Mmc, blank("mmcblk0", 32, "CARD"))];
    let data = [Some(false); 2];
    assert_eq!(chosen(&machine([None, None], &boot), hinted(&[])), "md0");
    assert_eq!(chosen(&machine([None, Some(true)], &boot), hinted(&[])), "md1");
    assert_eq!(chosen(&machine([Some(true), None], &boot), hinted(&[("serial", "BOOT")])), "sdc");
    assert_eq!(chosen(&machine(data, &boot), hinted(&[])), "sdc");
    assert_eq!(chosen(&machine(data, &card), hinted(&[])), "mmcblk0");
    assert_eq!(chosen(&machine(data, &boot), hinted(&[("size", ">= 10")])), "sdc");
    // Metal3 marks every array so, and names the root by a hint.
    assert_eq!(chosen(&machine(data, &boot), hinted(&[("name", "/dev/md0")])), "md0");

    let only_data = survey(machine(data, &[]));
    let refusal = deploying(&only_data, &DiskRules::default(), hinted(&[])).refusal.unwrap();
    assert!(refusal.message.contains("is_root_volume: false"), "{refusal:?}");
}

fn in_bay(bay: u8, surveyed: SurveyedDisk) -> SurveyedDisk {
    with(surveyed, |it| it.disk.by_path = format!("/dev/disk/by-path/pci-0000:00:17.0-ata-{bay}"))
}

#[test]
fn first_deployment_on_an_incomplete_machine_spares_data() {
    let earlier = [system("sda", 8, "ROOT"), data("sdb", 16, "DATA")];
    let left = [data("sda", 16, "DATA")];
    for request in [hinted(&[]), hinted(&[("name", "/dev/sda")])] {
        assert_has(&chosen_after(&earlier, &left, request), &["a disk is missing"]);
    }
    assert_eq!(chosen_after(&earlier, &left, hinted(&[("serial", "DATA")])), "sda");
    assert_eq!(chosen_after(&earlier, &earlier[..1], hinted(&[])), "sda");
}

#[test]
fn adopted_system_is_not_on_a_partitioned_disk_that_cannot_boot() {
    let raw = holding(disk("sda", 16, "DATA"), |it| it.partition_table = "GPT".to_owned());
    assert_has(&chosen(&[raw], adopted(&[])), &["AMBIGUOUS_ROOT_DEVICE"]);
}

#[test]
fn used_spare_does_not_send_the_system_to_a_blank_data_disk() {
    let earlier = [in_bay(1, system("sda", 8, "ROOT")), in_bay(2, blank("sdb", 64, "DATA"))];
    let now = [in_bay(1, data("sda", 8, "SPARE")), earlier[1].clone()];
    assert_has(&chosen_after(&earlier, &now, keeping(&earlier[0], &[])), &["ROOT_DISK_CHANGED"]);
}
