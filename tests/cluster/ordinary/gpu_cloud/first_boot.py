"""Debian's cloud-init applies a member's host name and address. `../run-cloud-init` downloads it, and runs this file.

It reads the files of the config drive from its seed directory, because the system has no block device.
Not covered: a bond, and a resolver.
"""

import json
import os
import shutil
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

from tests.testbed.checks import check, check_contains
from tests.testbed.processes import run

from .jobs import DNS, GATEWAY
from .scene import Cloud, Rack

# The first card, which cloud-init would choose without network data.
OTHER_CARD = "52:54:00:ff:ff:01"
SYSTEM = {
    # No other source is probed, and no module that looks for disks runs.
    "etc/cloud/cloud.cfg.d/90-test.cfg": "datasource_list: [ConfigDrive]\n"
    "cloud_init_modules: [set_hostname, update_hostname]\n",
    "etc/network/interfaces": "source /etc/network/interfaces.d/*\n",
    "etc/hostname": "debian\n",
    "etc/passwd": "root:x:0:0::/root:/bin/sh\n",
    "etc/group": "root:x:0:\n",
}


def first_boot(r: Rack) -> None:
    (server,) = r.offer(1)
    r.allocate(
        1, "--name=train", f"--owner={r.red}", "--addresses=10.1.0.10-99/23", f"--gateway={GATEWAY}", f"--dns={DNS}"
    )
    r.red.order("deploy", "--select=group=train", *r.red.system.image_options)
    (name,) = r.members(r.red)

    root, packages = r.site.dir / "system", Path(os.environ["CLOUD_INIT_ROOT"])
    shutil.copytree(packages / "etc", root / "etc")
    seed = {f"var/lib/cloud/seed/config_drive/{path}": text for path, text in server.config_drive().items()}
    for path, text in (SYSTEM | seed).items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    script = Path(__file__).with_name("first-boot")
    host_name, cards, routes = map(json.loads, run(script, root, packages, OTHER_CARD, server.mac).splitlines())

    check(host_name == name, f"the host name is {host_name}, not {name}")
    addresses = [(card["address"], it["local"], it["prefixlen"]) for card in cards for it in card["addr_info"]]
    addresses = [address for address in addresses if not address[1].startswith(("127.", "::1", "fe80:"))]
    check(addresses == [(server.mac, "10.1.0.10", 23)], f"the cards have the addresses {addresses}")
    check([route["gateway"] for route in routes] == [GATEWAY], f"the default routes are {routes}")
    interfaces = (root / "etc/network/interfaces.d/50-cloud-init").read_text()
    check_contains(interfaces, f"dns-nameservers {DNS}", "the configuration that cloud-init has written")


def test_member_gets_its_name_and_address(launch: Callable[[type[Cloud]], AbstractContextManager[Cloud]]) -> None:
    with launch(Cloud) as cloud:
        cloud.run_job(first_boot)
