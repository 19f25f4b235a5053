"""Stand-ins for a Redfish BMC, a switch service and Neutron, which share one loopback port."""

import contextlib
import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from ..harness import web
from ..harness.cluster import DEVICES, url

URL = url(DEVICES)
SWITCH_ID = "02:00:00:00:00:01"
SWITCH_PATH = "/switches"
# The switch service fails to put a port into this VLAN.
FAILING_VLAN = 113
NEUTRON_NETWORK = "11111111-0000-4000-8000-000000000000"
SYSTEMS = "/redfish/v1/Systems"


class Devices:
    def __init__(self) -> None:
        # The number of the board in each Redfish system. It determines the system's identity.
        self.boards: dict[str, int] = {}
        self._powered: set[str] = set()

    def respond(self, path: str, body: Any) -> object:
        """Returns the JSON response to a request, or None for status 404."""
        if path == SWITCH_PATH:
            if body["method"] == "update_port" and body["params"]["native_vlan"] == FAILING_VLAN:
                return None
            result: object = {SWITCH_ID: {}} if body["method"] == "get_switches" else {}
            return {"jsonrpc": "2.0", "id": body["id"], "result": result}
        if path.startswith("/v2.0/"):
            return _neutron(path)
        if path == "/redfish/v1":
            return {"RedfishVersion": "1.6.0", "Systems": {"@odata.id": SYSTEMS}}
        if path == SYSTEMS:
            return {"Members": [{"@odata.id": f"{SYSTEMS}/{name}"} for name in self.boards]}
        name, _, action = path.removeprefix(f"{SYSTEMS}/").partition("/")
        if name not in self.boards:
            return None
        if action == "Reset":
            (self._powered.discard if body["ResetType"] == "ForceOff" else self._powered.add)(name)
            return {}
        return None if action else self._system(name)

    def _system(self, name: str) -> object:
        return {
            "@odata.id": f"{SYSTEMS}/{name}",
            "Id": name,
            "UUID": f"4c4c4544-0042-4810-8056-b4c04f39{self.boards[name]:04x}",
            "SerialNumber": f"SN7Q{self.boards[name]:04}",
            "PowerState": "On" if name in self._powered else "Off",
            "Actions": {"#ComputerSystem.Reset": {"target": f"{SYSTEMS}/{name}/Reset"}},
        }


def _neutron(path: str) -> object:
    """Every port exists, is unbound, and is on the only network."""
    if path == "/v2.0/networks":
        return {"networks": [{"id": NEUTRON_NETWORK, "name": "tenant", "project_id": "team-a"}]}
    port = {
        "id": path.rpartition("/")[2],
        "name": "",
        "network_id": NEUTRON_NETWORK,
        "project_id": "team-a",
        "mac_address": "fa:16:3e:00:00:01",
        "status": "DOWN",
        "admin_state_up": True,
        "binding:vif_type": "unbound",
    }
    return {"port": port}


@contextlib.contextmanager
def serve() -> Iterator[Devices]:
    devices = Devices()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "null")
            response = devices.respond(self.path.partition("?")[0].rstrip("/"), body)
            content = json.dumps(response or {}).encode()
            self.send_response(404 if response is None else 200)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        do_POST = do_PUT = do_GET

        def log_message(self, format: str, *args: Any) -> None:
            pass

    with ThreadingHTTPServer((web.HOST, DEVICES), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield devices
        finally:
            server.shutdown()
