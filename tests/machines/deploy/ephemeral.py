"""Boots a kernel and an initramfs by virtual media with openstacksdk, with a key and an address in the config drive.

    ephemeral.py NODE KERNEL_URL INITRAMFS_URL ADDRESS

The connection comes from the OS_* variables, and the key from ~/.ssh/id_ed25519.pub.
"""

import sys
from pathlib import Path

import openstack

name, kernel, initramfs, address = sys.argv[1:]
baremetal = openstack.connect().baremetal
machine = baremetal.get_node(name)
card = next(baremetal.ports(node=name))

link = {"id": f"port-{card.id}", "type": "phy", "ethernet_mac_address": card.address}
network = {
    "id": "network0",
    "network_id": "network0",
    "link": link["id"],
    "type": "ipv4",
    "ip_address": address,
    "netmask": "255.255.255.0",
    "routes": [],
}
drive = {
    "meta_data": {"public_keys": {"0": Path("~/.ssh/id_ed25519.pub").expanduser().read_text()}},
    "network_data": {"links": [link], "networks": [network], "services": []},
}
sources = {"kernel": kernel, "ramdisk": initramfs, "image_source": initramfs}
baremetal.update_node(
    machine, boot_interface="redfish-virtual-media", deploy_interface="ramdisk", instance_info=sources
)
baremetal.set_node_provision_state(machine, "active", config_drive=drive, wait=True, timeout=300)
