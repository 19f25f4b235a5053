"""Ironic's switch service, with the configuration in docs/guides/networks.md."""

import base64
import re
import secrets
import textwrap
from pathlib import Path
from typing import Any

from tests.peers.ironic.environments import IRONIC
from tests.testbed import tools, web
from tests.testbed.checks import check
from tests.testbed.cluster import REPOSITORY, Cluster, Settings
from tests.testbed.processes import run

from .backend import DRIVER, Backend
from .machine import WiredMachine
from .switch import PARKED, PROVISIONING, Network, Switch

HOST, PORT = "10.0.0.7", 8090
URL = f"http://{HOST}:{PORT}"
USER = "bessemer"


class SwitchService(Backend):
    name = "ironic-networking"

    def __init__(self, owner: Cluster, switch: Switch) -> None:
        super().__init__(owner, switch)
        self._dir = owner.dir / "switches"
        self._password = secrets.token_hex(16)
        (self._dir / "drivers").mkdir(parents=True)
        (self._dir / "key").symlink_to(switch.key_file)
        self.refuse_changes(False)
        owner.write("switches/service.conf", self._from_manual("[DEFAULT]"))
        # Only the driver and the user differ from the manual's switch.
        switches = self._from_manual("[switch:tor1]").replace("netmiko_arista_eos", "netmiko_ovs_linux")
        owner.write("switches/switches.conf", switches.replace("username = bessemer", "username = root"))
        run("ip", "address", "add", HOST, "dev", "lo")

    @staticmethod
    def install() -> Path:
        return tools.python(IRONIC, DRIVER)

    def launch(self) -> None:
        options = ["--config-file", f"{self._dir}/service.conf", "--config-dir", f"{self._dir}/drivers"]
        self.owner.serve(self.name, [self.install() / "ironic-networking", *options])

    def wait(self) -> None:
        # The service listens before it has loaded its switches.
        self.owner.wait_until(lambda: web.is_listening(PORT, HOST), "the switch service to listen")
        self.owner.wait_until(lambda: self.call("get_switches").get("result"), "the switch service to load")

    def conductor_settings(self) -> Settings:
        file = self.owner.dir / self.owner.write("switches-password", f"{self._password}\n")
        return {"ironic_networking": {"username": USER, "password_file": str(file)}}

    def prepare(self) -> list[str]:
        networks = [self.setting("idle_network", PARKED), self.setting("provisioning_network", PROVISIONING)]
        return [f"ironic_networking.url={URL}", *networks]

    def setting(self, key: str, network: Network) -> str:
        return f"ironic_networking.{key}=access/native_vlan={network.vlan}"

    def connection(self, machine: WiredMachine, network: Network) -> list[str]:
        return ["port", "set", machine.board.mac, f"--switchport=access/native_vlan={network.vlan}"]

    def refuse_changes(self, refuses: bool) -> None:
        run("htpasswd", "-ciB", self._dir / "htpasswd", USER, stdin="revoked" if refuses else self._password)

    def call(self, method: str, **parameters: object) -> Any:
        login = base64.b64encode(f"{USER}:{self._password}".encode()).decode()
        body = {"jsonrpc": "2.0", "id": 1, "method": method, "params": {"context": {}, **parameters}}
        response = web.request("POST", f"{URL}/", body, {"Authorization": f"Basic {login}"})
        check(response.status == 200, f"{method}: status {response.status}: {response.body!r}")
        return response.json()

    def _from_manual(self, first_line: str) -> str:
        manual = (REPOSITORY / "docs/guides/networks.md").read_text()
        blocks = re.findall(rf"^    {re.escape(first_line)}\n(?:    .*\n|\n)+", manual, re.MULTILINE)
        check(len(blocks) == 1, f"docs/guides/networks.md has {len(blocks)} examples that start with {first_line}")
        return textwrap.dedent(blocks[0]).replace("/etc/switches", str(self._dir))
