"""The part of Neutron's API that binds ports. A bound port connects its switch port to its network."""

import json
import threading
import uuid
from contextlib import ExitStack
from urllib.parse import parse_qsl, urlsplit

from tests.testbed.redfish import Json
from tests.testbed.web import Response

from ...model.server import serve

UNBOUND_MAC = "fa:16:3e:00:00:01"


class Neutron:
    def __init__(self, owner: ExitStack) -> None:
        self._lock = threading.RLock()
        self._networks: dict[str, Json] = {}
        self._ports: dict[str, Json] = {}
        self.url = serve(owner, self._respond)

    def network(self, name: str, project: str) -> str:
        """Creates the network unless it exists, and returns its id."""
        key = str(uuid.uuid5(uuid.NAMESPACE_DNS, name))
        with self._lock:
            self._networks.setdefault(key, {"id": key, "name": name, "project_id": project})
        return key

    def create_port(self, fields: Json) -> str:
        key = str(uuid.uuid4())
        with self._lock:
            self._ports[key] = {"id": key, "name": "", "project_id": "service", "admin_state_up": True} | fields
        return key

    def delete_port(self, key: str) -> None:
        with self._lock:
            del self._ports[key]

    def networks_on(self, switch_port: str) -> set[str]:
        with self._lock:
            return {
                self._networks[port["network_id"]]["name"]
                for port in self._ports.values()
                if port.get("binding:host_id")
                for link in port["binding:profile"]["local_link_information"]
                if link["port_id"] == switch_port
            }

    def _show(self, key: str) -> Json:
        port = self._ports[key]
        status, kind = ("ACTIVE", "other") if port.get("binding:host_id") else ("DOWN", "unbound")
        mac = port.get("mac_address") or UNBOUND_MAC
        return port | {"status": status, "binding:vif_type": kind, "mac_address": mac}

    def _respond(self, method: str, path: str, body: bytes) -> Response:
        url, fields = urlsplit(path), json.loads(body)["port"] if body else {}
        filters = parse_qsl(url.query)
        with self._lock:
            match method, url.path.removeprefix("/v2.0/").split("/"):
                case "GET", ["networks" | "ports" as kind]:
                    records = self._networks.values() if kind == "networks" else map(self._show, self._ports)
                    return _reply(200, {kind: [it for it in records if all(pair in it.items() for pair in filters)]})
                case "POST", ["ports"]:
                    return _reply(201, {"port": self._show(self.create_port(fields))})
                case "GET" | "PUT", ["ports", key] if key in self._ports:
                    self._ports[key] |= fields
                    return _reply(200, {"port": self._show(key)})
                case "DELETE", ["ports", key] if key in self._ports:
                    self.delete_port(key)
                    return Response(204, b"")
                case _, ["ports", key]:
                    return _reply(404, {"NeutronError": {"type": "PortNotFound", "message": f"no port {key}"}})
        return Response(404, b"")


def _reply(status: int, body: Json) -> Response:
    return Response(status, json.dumps(body).encode())
