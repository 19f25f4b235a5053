"""The options with which nodes are created."""

import json

from .address import Address
from .machine import PYTHON_AGENT_ISO
from .origin import Origin

# The class that a BareMetalHost gives its node.
RESOURCE_CLASS = "baremetal"


def options(address: Address, origin: Origin, mac: str) -> list[str]:
    equipment = address.system.equipment
    words = [f"--driver={address.driver}", *address.options(), "--inspect-interface=agent", f"--port={mac}"]
    words += ["--property=disk_wait_seconds=1", f"--resource-class={RESOURCE_CLASS}"]
    if equipment.has_ipmi:
        words.append("--property=capabilities=boot_mode:bios")
    if equipment.has_python_agent:
        files = (
            {"kernel": "ipa.kernel", "ramdisk": "ipa.initramfs"} if equipment.has_ipmi else {"iso": PYTHON_AGENT_ISO}
        )
        words += [f"--driver-info=deploy_{key}={origin.url}/{name}" for key, name in files.items()]
    return words


def protection(serial: str) -> str:
    return f"--property=skip_block_devices={json.dumps([{'serial': serial}])}"
