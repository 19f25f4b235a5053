"""A machine whose BMC is sushy-tools, behind a proxy that records the conductors' requests.

Each machine has its own emulator. libvirt's `test:///default` driver keeps the domain in the
emulator's memory, and boots nothing. `SimpleUpdate` raises the minor BIOS version whatever the
image, so every update shows in the version.

The driver's own domain stays as a second system. sushy-tools requires a target for an update, and only
on a BMC with several systems does a conductor's first request have one.
"""

import base64
import sys
import threading
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.peers.ironic.counting_bmc import PASSWORD, PASSWORD_HASH, USER, Proxy, Request
from tests.testbed import tools, web
from tests.testbed.checks import check
from tests.testbed.processes import Processes

UPDATE, RESET = "UpdateService.SimpleUpdate", "ComputerSystem.Reset"
SETTING = "ProcTurboMode"

# The emulator executes this file as Python.
CONFIG = """\
import libvirt

# The driver forgets its domains when the last connection closes.
SUSHY_TEST_CONNECTION = connection = libvirt.open("test:///default")
domain = connection.defineXML('''
<domain type="test">
  <name>{name}</name><uuid>{id}</uuid><memory unit="GiB">4</memory>
  <os><type arch="i686">hvm</type><boot dev="hd"/></os>
  <metadata xmlns:sushy="http://openstack.org/xmlns/libvirt/sushy"><sushy:bios>
    <sushy:attributes><sushy:attribute name="{setting}" value="{value}"/></sushy:attributes>
    <sushy:versions><sushy:version name="BiosVersion" value="{version}"/></sushy:versions>
  </sushy:bios></metadata>
</domain>''')
if {is_on}:
    domain.create()
if {is_alone}:
    connection.lookupByName("test").destroy()
    connection.lookupByName("test").undefine()

SUSHY_EMULATOR_LIBVIRT_URI = "test:///default"
SUSHY_EMULATOR_STORAGE = {{"{id}": []}}
SUSHY_EMULATOR_LISTEN_IP = "{host}"
SUSHY_EMULATOR_LISTEN_PORT = {port}
SUSHY_EMULATOR_STATE_DIR = "{home}"
SUSHY_EMULATOR_AUTH_FILE = "{home}/users"
"""


def _emulator() -> Path:
    # Only Debian's Python has libvirt's bindings. They need no daemon.
    tools.packages("/usr/lib/python3/dist-packages/libvirt.py:python3-libvirt")
    return tools.python("sushy-tools==2.2.0", sees_debian=True) / "sushy-emulator"


class Machine(Proxy):
    """Its methods bypass the proxy, so their requests are not recorded."""

    def __init__(self, processes: Processes, name: str, journal: list[str], version: str, value: str, is_on: bool):
        """`journal` is shared by all machines, and gets the machine's name for each changing request."""
        super().__init__(processes)
        self.name, self._processes, self._journal = name, processes, journal
        self._id = str(uuid.uuid4())
        self.system = f"/redfish/v1/Systems/{self._id}"
        self.requests: list[Request] = []
        # Runs after the emulator has executed a request, and before the conductor gets the response.
        self.before_response: Callable[[Request], None] = lambda _: None
        self.emulator_port = self.start_emulator(version, value, is_on)

    def start_emulator(self, version: str, value: str, is_on: bool, is_alone: bool = False) -> int:
        """Starts an emulator of this machine, and returns its port. An empty `version` is not reported."""
        port = web.reserve_port(self._processes)
        home = self._processes.dir / f"{self.name}-{port}"
        home.mkdir()
        (home / "users").write_text(f"{USER}:{PASSWORD_HASH}\n")
        domain = dict(name=self.name, id=self._id, version=version, setting=SETTING, value=value, is_on=is_on)
        config = CONFIG.format(host=web.LOOPBACK, port=port, home=home, is_alone=is_alone, **domain)
        (home / "config").write_text(config)
        self._processes.serve(home.name, [_emulator(), "--config", home / "config"])
        return port

    def begin(self, request: Request) -> None:
        self.requests.append(request)
        if request.method != "GET":
            self._journal.append(self.name)

    def finish(self, request: Request, status: int) -> None:
        request.status = status
        self.before_response(request)

    def handle_error(self, request: Any, client_address: Any) -> None:
        # A killed conductor resets its connections, and `before_response` may abort one.
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)

    def hold(self, action: str) -> tuple[threading.Event, threading.Event]:
        """Withholds responses to `action`. The first event is set when that begins, and the second ends it."""
        held, released = threading.Event(), threading.Event()

        def wait(request: Request) -> None:
            if request.path.endswith(action):
                held.set()
                released.wait()

        self.before_response = wait
        self._processes.callback(released.set)
        return held, released

    def changes(self) -> list[str]:
        """The last path segment of each request other than GET."""
        return [request.path.rpartition("/")[2] for request in self.requests if request.method != "GET"]

    def reading_count(self) -> int:
        return sum(request.path == f"{self.system}/BIOS" for request in self.requests)

    def state(self) -> tuple[str | None, str, str]:
        """The BIOS version, the value of `SETTING`, and the power state."""
        system, bios = self._call("GET", self.system), self._call("GET", f"{self.system}/BIOS")
        return system.get("BiosVersion"), bios["Attributes"][SETTING], system["PowerState"]

    def update_by_hand(self) -> None:
        body = {"ImageURI": "unused", "Targets": [self.system]}
        self._call("POST", f"/redfish/v1/UpdateService/Actions/{UPDATE}", body)

    def _call(self, method: str, path: str, body: object = None) -> Any:
        login = {"Authorization": f"Basic {base64.b64encode(f'{USER}:{PASSWORD}'.encode()).decode()}"}
        response = web.request(method, f"http://{web.LOOPBACK}:{self.emulator_port}{path}", body, login)
        check(response.status < 300, f"{self.name} responded to {method} {path} with {response.status}")
        return response.json() if response.body else None
