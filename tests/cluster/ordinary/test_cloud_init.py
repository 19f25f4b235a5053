"""Debian's cloud-init applies the host name and the address of a group's member.

It reads the files of the config drive from its seed directory, because the system has no block device.
Not covered: a bond, and a resolver.
"""

import json
import shutil
from pathlib import Path

import pytest

from tests.testbed import tools
from tests.testbed.processes import run

from .gpu_cloud.jobs import DNS, GATEWAY
from .gpu_cloud.scene import Rack
from .rounds import Points
from .shared_site.facility import Facility
from .workload import Workload

pytestmark = pytest.mark.full(shard=6)

MODULES = """blinker certifi chardet charset-normalizer configobj idna jinja2 json-pointer jsonpatch markupsafe
netifaces oauthlib requests serial six urllib3 yaml""".split()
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


@pytest.fixture
def packages():
    """The packages are only unpacked. Installed, they would reconfigure this host at its next boot."""
    tools.packages("ip:iproute2", "isoinfo:genisoimage", "/usr/bin/python3:python3")
    return tools.unpacked("cloud-init", "ifupdown", *(f"python3-{module}" for module in MODULES))


def test_member_gets_its_name_and_address(packages, cluster):
    r = cluster.enter_context(Rack(Facility(Workload(cluster)), Points()))
    (server,) = r.offer(1)
    r.allocate(
        1, "--name=train", f"--owner={r.red}", "--addresses=10.1.0.10-99/23", f"--gateway={GATEWAY}", f"--dns={DNS}"
    )
    r.red.order("deploy", "--select=group=train", *r.red.system.image_options)
    (name,) = r.members(r.red)

    root = cluster.dir / "system"
    shutil.copytree(packages / "etc", root / "etc")
    seed = {f"var/lib/cloud/seed/config_drive/{path}": text for path, text in server.config_drive().items()}
    for path, text in (SYSTEM | seed).items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    script = Path(__file__).with_name("gpu_cloud") / "first-boot"
    host_name, cards, routes = map(json.loads, run(script, root, packages, OTHER_CARD, server.mac).splitlines())

    assert host_name == name
    addresses = [(card["address"], it["local"], it["prefixlen"]) for card in cards for it in card["addr_info"]]
    addresses = [address for address in addresses if not address[1].startswith(("127.", "::1", "fe80:"))]
    assert addresses == [(server.mac, "10.1.0.10", 23)]
    assert [route["gateway"] for route in routes] == [GATEWAY]
    assert f"dns-nameservers {DNS}" in (root / "etc/network/interfaces.d/50-cloud-init").read_text()
    cluster.check_servers()
