"""Ways to boot a machine: by BIOS, by iPXE, without DHCP, and into a system in memory."""

import json
import sys
import uuid

import pytest

from tests.testbed import tools
from tests.testbed.processes import output
from tests.testbed.vm.ramdisks import PACKAGES, build
from tests.testbed.vm.server import GUEST, HOST, MAC, NODE

from .steps import HERE, NO_CLEANING, OWNERS_KEY, add_disk, config_drive, deploy, enroll, expect_system, start, undeploy

pytestmark = pytest.mark.full(shard=8)


def run_in_memory(server, *options):
    server.order("deploy", "--deploy-interface=ramdisk", *options)
    assert server.cluster.state(NODE) == "active"
    server.machine.expect("DEPLOYED-SYSTEM runs from memory")
    undeploy(server)


def test_bios(server, images):
    """A machine in UEFI mode gets an image that boots only by BIOS.

    Its node has no port and a wrong system UUID, so only the token in its ISO can identify it.
    """
    start(server, images)
    add_disk(server)
    enroll(server, NO_CLEANING, has_port=False, system_uuid=str(uuid.uuid4()))
    server.order("provide")
    deploy(server, images / "os-bios.raw", "legacy.example")
    assert server.status()["boot_mode"] == "bios"

    # Only a new boot can print the name again.
    (server.lab.dir / "console.log").write_bytes(b"")
    server.order("power reboot")
    expect_system(server, "legacy.example")


def test_ipxe(server, images):
    """The firmware gets iPXE from the shipped dnsmasq configuration, and iPXE gets its script from a conductor."""
    tools.packages("/usr/lib/ipxe/snponly.efi:ipxe")
    start(server, images, has_dhcp=False)
    # iPXE need not wait for a router that is advertised.
    server.lab.configure("lan", "fd00:7::1/64")
    server.lab.dhcp_as_shipped(server.http, "enable-ra", "dhcp-range=fd00:7::,ra-only")
    add_disk(server)
    enroll(server, NO_CLEANING, "--boot-interface=ipxe")
    server.order("provide")
    files = f"--kernel=file://{images}/os.vmlinuz", f"--ramdisk={server.lab.serve_files(images, HOST)}/os.initramfs"
    run_in_memory(server, *files, "--kernel-arguments=console=ttyS0 quiet")
    run_in_memory(server, f"--boot-iso=file://{images}/os.iso")
    deploy(server, images / "os.qcow2", "third.example")


def test_no_dhcp(server, images):
    """The machine runs from an ISO, and is then deployed from a deploy ISO that contains its address."""
    start(server, images, has_dhcp=False)
    add_disk(server)
    link = {"id": "card", "type": "phy", "ethernet_mac_address": MAC}
    network = {"id": "n", "type": "ipv4", "link": "card", "ip_address": "10.77.0.200/24"}
    data = json.dumps({"links": [link], "networks": [network]})
    # The node's own ISO lacks the address, so the conductor must serve another.
    own_iso = f"{server.lab.serve_files(server.ramdisk, HOST)}/bessemer-ramdisk.iso"
    enroll(server, NO_CLEANING, f"--network-data={data}", f"--driver-info=deploy_iso={own_iso}")
    server.order("provide")
    run_in_memory(server, f"--boot-iso={server.lab.serve_files(images, HOST)}/os.iso")
    deploy(server, images / "os.qcow2", "fifth.example")


def test_ephemeral(server, images):
    """A kernel and an initramfs boot from an ISO that a conductor builds, with a config drive in the second drive.

    The first order is from openstacksdk, with HTTP sources and UEFI. The second has local files and BIOS.
    """
    build(HERE / "os/build-live", PACKAGES, images)
    start(server, images)
    add_disk(server)
    enroll(server, NO_CLEANING)
    server.order("provide")

    cluster, url = server.cluster, server.lab.serve_files(images, HOST)
    (cluster.dir / ".ssh").mkdir()
    cluster.write(".ssh/id_ed25519.pub", f"{OWNERS_KEY}\n")
    env = {"OS_AUTH_TYPE": "admin_token", "OS_TOKEN": cluster.issue_token("openstack")}
    env |= {"OS_CACERT": str(cluster.ca_file), "OS_ENDPOINT": cluster.rest_url}
    arguments = NODE, f"{url}/live.vmlinuz", f"{url}/live.initramfs", GUEST
    output(cluster.run(sys.executable, HERE / "ephemeral.py", *arguments, env=env))
    # The program names no host, so the node's name is used.
    expect_system(server, NODE)

    undeploy(server)
    server.configure(capabilities="boot_mode:bios")
    files = f"--kernel=file://{images}/live.vmlinuz", f"--ramdisk=file://{images}/live.initramfs"
    server.order("deploy", *files, "--kernel-arguments=console=ttyS0 site=a;b", config_drive(server, "sixth.example"))
    assert server.status()["boot_mode"] == "bios"
    server.machine.expect("Command line:.*site=a;b")
    expect_system(server, "sixth.example")
