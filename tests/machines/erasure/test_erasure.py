"""Fills a virtual machine's media with a marker, cleans it, and searches the backing files.

QEMU has no ATA secure erase, NVMe Sanitize or cryptographic erase, so no medium reaches `purge`.
"""

import json
import os
import re

import pytest

from tests.testbed.checks import wait_until
from tests.testbed.redfish import Json
from tests.testbed.vm.qemu import BOOT_SECONDS, VIRTIO
from tests.testbed.vm.server import NODE, Server
from tests.testbed.vm.tpm import Tpm

from .media import MARKER, Media, Medium

pytestmark = pytest.mark.full(shard=9)

SCSI, SATA = "scsi-hd,bus=scsi.0", "ide-hd,bus=ide.0"
NV_INDEX = "0x1500016"


@pytest.fixture
def media(server):
    """The media of `server`, whose node is manageable."""
    media = Media(server.machine)
    # QEMU reports spurious errors with SATA queuing.
    server.kernel_arguments.append("libata.force=noncq")
    server.start()
    server.enroll("--boot-interface=ipxe")
    return media


class Report:
    """The node's last erase report, checked against the exported event history."""

    def __init__(self, server: Server) -> None:
        report = server.cluster.json("node", "erase-report", NODE)
        self.revision = int(report["revision"])
        self.media: list[Json] = report["media"]
        (server.lab.dir / f"report-{self.revision}.json").write_text(json.dumps(report, indent=2))
        assert report["step"] == "deploy.erase_devices", f"the report is of step {report['step']}"
        event = server.history()[self.revision - 1]
        assert event["hash"] == report["event_hash"], f"the report has hash {report['event_hash']}, unlike {event}"
        for entry in self.media:
            assert entry["device"] in json.dumps(event), f"the report's event lacks {entry['device']}: {event}"

    def entry(self, medium: Medium) -> Json:
        found = [it for it in self.media if int(it.get("size_bytes", 0)) == medium.size]
        assert len(found) == 1, f"{medium.path.name} has {len(found)} entries in the report: {self.media}"
        return found[0]

    def expect(self, outcome: str, *media: Medium) -> None:
        for medium in media:
            entry = self.entry(medium)
            assert entry["outcome"] == outcome, f"expected outcome {outcome}: {entry}"
            assert entry.get("serial", "") == medium.serial, f"expected serial `{medium.serial}`: {entry}"
            assert outcome == "erased" or entry.get("note"), f"expected a note: {entry}"
            # A medium that misses the minimum level reports the level that it did reach.
            level = "" if medium.search() else "clear"
            assert entry.get("level", "") == level, f"the backing file shows level `{level}`: {entry}"
            assert outcome != "skipped" or not level, f"a skipped medium was erased: {entry}"
            if level:
                assert entry.get("technique") and entry.get("verification"), f"a method is missing: {entry}"
                assert 0 < int(entry.get("verified_bytes", 0)) <= medium.size, f"wrong verified_bytes: {entry}"


def check_markers(media: Media, *kept: Medium) -> None:
    """Requires that the media in `kept` have all of their markers, and the others have none."""
    problems = []
    for medium in media:
        found, expected = medium.search(), medium.marked_bytes if medium in kept else 0
        if found != expected:
            problems.append(f"{medium.path.name} has {found} marked bytes instead of {expected}")
    assert not problems, "; ".join(problems)


def check_mentions(text: str, *names: str) -> None:
    for name in names:
        assert name in text, f"`{name}` is missing from: {text}"


def provision_state(server: Server) -> str:
    return server.cluster.rest("GET", f"/v1/nodes/{NODE}")["provision_state"]


def fail_to_clean(server: Server, step: str) -> str:
    """Runs a step that must fail, and returns the error. Leaves the node manageable and off."""
    error = server.fail("clean", f"--clean-step={step}")
    assert provision_state(server) == "clean failed"
    server.cluster.rest("DELETE", f"/v1/nodes/{NODE}/maintenance")
    server.order("manage")
    server.order("power off")
    return error


def list_arrays(server: Server) -> list[str]:
    """Returns the layout of the arrays and partitions as the kernel sees it. Powers off."""
    server.order("clean", '--plugin-steps=[{"step": "list_arrays", "priority": 50}]')
    server.machine.expect("ARRAYS END")
    lines = re.findall(r"(?:ARRAY|PARTITION) .*", server.machine.console())
    server.order("power off")
    return sorted(lines)


def test_media(server, media):
    """Every kind of disk and namespace is erased unless protected. None satisfies `purge`."""
    scsi = media.add_disk(f"{SCSI},vendor=ACME,product=Spinner,ver=S1.0,rotation_rate=7200", "SCSI")
    sata = media.add_disk(f"{SATA},model=Flash,ver=A2.0,rotation_rate=1", "SATA")
    nvme = media.add_disk("nvme", "NVME")
    # A partial last page must be verified on the drive too, not in the page cache.
    nvme.size += 512
    os.truncate(nvme.path, nvme.size)
    media.add_disk(f"{VIRTIO},logical_block_size=4096,physical_block_size=4096", "SECTOR4K")
    for serial in "MIXED", "HIDDEN", "DUAL", "KEPTNVME":
        media.add_nvme_drive(serial)
    media.add_namespace("MIXED", 1)
    media.add_namespace("MIXED", 2, detached=True)
    # This drive has no block device at all.
    media.add_namespace("HIDDEN", 3, detached=True)
    media.add_namespace("DUAL", 1)
    media.add_second_port("DUAL", 2, address="1a.0")
    # An empty CD drive is not a medium.
    server.machine.add("scsi-cd,bus=scsi.0")
    erased = list(media)
    protected = [
        media.add_disk(SCSI, "KEPT"),
        media.add_namespace("KEPTNVME", 1),
        media.add_namespace("KEPTNVME", 2, detached=True),
    ]
    server.configure(skip_block_devices=[{"serial": "KEPT"}, {"serial": "KEPTNVME"}], erase_minimum_level="clear")
    media.fill()
    server.clean("erase_devices")
    check_markers(media, *protected)

    report = Report(server)
    report.expect("erased", *erased)
    report.expect("skipped", *protected)
    assert len(report.media) == len(media), f"expected {len(media)} media: {report.media}"
    for medium, fields in (
        (scsi, {"manufacturer": "ACME", "model": "Spinner", "firmware_version": "S1.0"}),
        (sata, {"model": "Flash", "firmware_version": "A2.0"}),
        (nvme, {"model": "QEMU NVMe Ctrl"}),
    ):
        entry = report.entry(medium)
        assert fields.items() <= entry.items(), f"expected {fields}: {entry}"
        assert entry.get("media_type") and entry.get("firmware_version"), f"a field is empty: {entry}"
    assert report.entry(scsi)["media_type"] != report.entry(sata)["media_type"], "HDD and SSD have one media type"
    assert "format" in report.entry(nvme)["technique"], f"expected NVMe Format: {report.entry(nvme)}"
    assert report.entry(sata).get("note"), "the report has no reason for overwriting the SATA disk"
    check_mentions(server.cluster.cli("node", "erase-report", NODE), *(it.serial for it in media))

    server.configure(erase_minimum_level="purge")
    media.fill()
    error = fail_to_clean(server, "erase_devices")
    report = Report(server)
    report.expect("failed", *erased)
    report.expect("skipped", *protected)
    check_mentions(error, "purge", *(report.entry(it)["device"] for it in erased))
    assert all(it.search() == it.marked_bytes for it in protected), "a protected medium has lost data"


def test_unerasable(server, media):
    """Write-protected disks and an unattachable namespace fail by name; the rest is erased."""
    media.add_nvme_drive("SHARED")
    erased = [media[0], media.add_namespace("SHARED", 1)]
    read_only = [media.add_disk(SCSI, "WORN", read_only=True), media.add_disk(VIRTIO, "LOCKED", read_only=True)]
    # Linux does not scan a PCI slot without function 0, so this port acts as that of another host.
    foreign = media.add_second_port("SHARED", 7, address="1a.1")
    media.fill()
    error = fail_to_clean(server, "erase_devices")
    check_markers(media, *read_only, foreign)
    report = Report(server)
    report.expect("erased", *erased)
    report.expect("failed", *read_only)
    failed = [it["device"] for it in report.media if it["outcome"] == "failed"]
    assert len(failed) == 3, f"expected two disks and a namespace to fail: {report.media}"
    check_mentions(error, "namespace 7", *failed)

    del server.machine.disks["SHARED-7"]
    server.configure(erase_skip_read_only=True)
    media.fill()
    server.clean("erase_devices")
    check_markers(media, *read_only, foreign)
    report = Report(server)
    report.expect("erased", *erased)
    report.expect("skipped", *read_only)


def test_arrays(server, media):
    """Whole member disks are erased, and the next boot finds the same arrays."""

    def array(level: str, size_gb: int | str, members: list[Medium]) -> Json:
        hints = [{"serial": it.serial} for it in members]
        return {"controller": "software", "raid_level": level, "size_gb": size_gb, "physical_disks": hints}

    # Half of the second disk is outside the mirror.
    mirror = [media.add_disk(VIRTIO, "MIRROR1"), media.add_disk(VIRTIO, "MIRROR2", mib=32)]
    parity = [media.add_disk(VIRTIO, f"PARITY{it}") for it in (1, 2, 3)]
    # Two arrays that share disks need this much, with the boot partition.
    shared = [media.add_disk(VIRTIO, f"SHARED{it}", mib=2060) for it in (1, 2)]
    protected = [media.add_disk(VIRTIO, f"KEPT{it}") for it in (1, 2)]
    wanted = [
        array("1", "MAX", mirror),
        array("1", "MAX", protected),
        array("5", "MAX", parity),
        array("0", 1, shared),
        array("1", "MAX", shared),
    ]
    server.configure(f"--target-raid-config={json.dumps({'logical_disks': wanted})}")
    server.clean("create_configuration")
    before = list_arrays(server)
    assert sum(it.startswith("ARRAY") for it in before) == len(wanted), f"arrays are missing: {before}"

    # Protecting one member protects the whole array.
    server.configure(skip_block_devices=[{"serial": "KEPT1"}])
    media.fill()
    server.clean("erase_devices")
    server.order("power off")
    check_markers(media, *protected)
    after = list_arrays(server)
    assert after == before, "\n".join(["the layout changed from", *before, "to", *after])
    report = Report(server)
    report.expect("erased", media[0], *mirror, *parity, *shared)
    report.expect("skipped", *protected)


def test_missing_driver(server, media):
    """Devices without a driver show on the node. A storage controller fails the erasure."""
    controller, card = "0000:00:1a.0", "0000:00:1b.0"
    server.machine.add("megasas,id=raid,addr=1a.0")
    server.machine.add("e1000,addr=1b.0,romfile=")
    server.kernel_arguments.append("module_blacklist=megaraid_sas,e1000")
    unreachable = media.add_disk("scsi-hd,bus=raid.0", "UNREACHABLE")
    media.fill()
    server.order("inspect")
    shown = server.cluster.cli("node", "show", NODE)
    addresses = set(re.findall(r"0000:\w\w:\w\w\.\d", "\n".join(re.findall(r".*driver.*", shown))))
    assert addresses == {controller, card}, f"expected warnings about {controller} and {card}:\n{shown}"

    # This is another model from the same vendor.
    server.configure(ignore_storage_controllers=["1000:0079"])
    error = fail_to_clean(server, "erase_devices")
    check_mentions(error, controller)
    assert card not in error, f"a network card fails the erasure: {error}"
    check_markers(media, unreachable)
    Report(server).expect("erased", media[0])

    server.configure(ignore_storage_controllers=["1000:0060"])
    media.fill()
    server.clean("erase_devices")
    check_markers(media, unreachable)
    skipped = [it["device"] for it in Report(server).media if it["outcome"] == "skipped"]
    check_mentions(" ".join(skipped), controller)


def test_tpm(server, media):
    """Only `clear_tpm` clears the TPM, also from a runbook. A lockout password fails it."""
    server.machine.tpm = chip = Tpm(server.lab)

    def write_index() -> None:
        chip.tool("nvdefine", NV_INDEX, f"--size={len(MARKER)}", "--attributes=ownerread|ownerwrite")
        chip.tool("nvwrite", NV_INDEX, "--hierarchy=o", "--input=-", stdin=MARKER.decode())

    def has_index() -> bool:
        server.order("power off")
        return NV_INDEX in chip.tool("getcap", "handles-nv-index")

    write_index()
    server.configure("--erase-devices=true")
    media.fill()
    server.order("provide")
    check_markers(media)
    assert has_index(), "ordinary cleaning cleared the TPM"

    server.order("manage")
    server.clean("clear_tpm")
    assert not has_index(), "clear_tpm left the NV index"

    write_index()
    media.fill()
    server.cluster.cli("runbook", "create", "CUSTOM_RESET", '--steps=[{"step": "hold"}, {"step": "clear_tpm"}]')
    server.configure("--trait=CUSTOM_RESET", "--driver-info=cleaning_runbook=CUSTOM_RESET")
    server.cluster.cli("node", "provide", NODE)
    wait_until(lambda: provision_state(server) not in ("cleaning", "clean wait"), "the hold", BOOT_SECONDS)
    assert provision_state(server) == "clean hold", f"the runbook did not start: {server.status()}"
    # The disk is already erased at the runbook's first step.
    check_markers(media)
    server.order("unhold")
    assert not has_index(), "the cleaning runbook left the NV index"
    Report(server).expect("erased", media[0])

    write_index()
    chip.tool("changeauth", "--object-context=lockout", "tenant-password")
    server.order("manage")
    check_mentions(fail_to_clean(server, "clear_tpm"), "lockout")
    assert has_index(), "the NV index is gone although clear_tpm failed"
