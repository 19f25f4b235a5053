"""A stand-in for ironic-python-agent: inspection, lookup, heartbeats, and its commands."""

import base64
import gzip
import hashlib
import json
import ssl
import threading
from contextlib import ExitStack, suppress
from http.client import HTTPException
from typing import Any
from urllib.parse import parse_qs, urlsplit

from tests.testbed import web
from tests.testbed.redfish import Json

from .disks import GIB, Disk
from .server import serve

BOOT_SECONDS = 0.2
HEARTBEAT_SECONDS = 0.5
ROOT_BYTES_MIN = 4 * GIB
HASHES = {"sha256": hashlib.sha256, "sha512": hashlib.sha512}
# With a later version, the response to an inventory would replace the lookup.
HEADERS = {"X-OpenStack-Ironic-API-Version": "1.68"}


class CommandError(Exception):
    pass


class PythonAgent:
    """One boot of the agent. `disks` has the disks by their kernel names."""

    def __init__(self, api_url: str, trust: ssl.SSLContext, mac: str, system: Json, disks: dict[str, Disk]) -> None:
        self._api_url, self._mac, self._system, self._disks = api_url, mac, system, disks
        self._trust = trust
        self._node: Json = {}
        self._token = ""
        self._is_stopped, self._is_connected = threading.Event(), threading.Event()
        self._is_connected.set()
        # Held during a write, so that none follows `stop`.
        self._writing = threading.Lock()
        threading.Thread(target=self._run, daemon=True).start()

    def stop(self) -> None:
        with self._writing:
            self._is_stopped.set()
        self._is_connected.set()

    def connect(self, is_connected: bool) -> None:
        (self._is_connected.set if is_connected else self._is_connected.clear)()

    def _run(self) -> None:
        with ExitStack() as stack:
            url, pause, is_inspected = serve(stack, self._respond), BOOT_SECONDS, False
            while not self._is_stopped.wait(pause):
                # The member may be down.
                with suppress(OSError, HTTPException):
                    if not self._token:
                        is_inspected = is_inspected or self._send_inventory()
                        self._look_up()
                    if self._token:
                        heartbeat = {"callback_url": url, "agent_token": self._token}
                        self._call("POST", f"/v1/heartbeat/{self._node['uuid']}", heartbeat)
                        pause = HEARTBEAT_SECONDS

    def _await_network(self) -> None:
        self._is_connected.wait()
        if self._is_stopped.is_set():
            raise ConnectionError("the machine is off")

    def _call(self, method: str, path: str, body: object = None) -> web.Response:
        self._await_network()
        return web.request(method, self._api_url + path, body, HEADERS, self._trust)

    def _send_inventory(self) -> bool:
        inventory = {
            "interfaces": [{"name": "eth0", "mac_address": self._mac}],
            "disks": [self._describe(name) for name in self._disks],
            "cpu": {"count": 2, "architecture": "x86_64"},
            "memory": {"physical_mb": 4096, "total": 4 * GIB},
            "system_vendor": self._system,
        }
        return self._call("POST", "/v1/continue_inspection", {"inventory": inventory}).status < 300

    def _look_up(self) -> None:
        if (response := self._call("GET", f"/v1/lookup?addresses={self._mac}")).status == 200:
            self._node, self._token = response.json()["node"], response.json()["config"]["agent_token"]

    def _respond(self, method: str, path: str, body: bytes) -> web.Response:
        self._await_network()
        if method == "GET":
            return web.Response(200, b"{}")
        if parse_qs(urlsplit(path).query).get("agent_token") != [self._token]:
            return web.Response(401, b'{"faultstring": "Token invalid."}')
        command = json.loads(body)
        try:
            result = {"command_status": "SUCCEEDED", "command_result": self._execute(**command)}
        except CommandError as error:
            result = {"command_status": "FAILED", "command_error": {"details": str(error)}}
        return web.Response(200, json.dumps({"id": "1", **result}).encode())

    def _execute(self, name: str, params: Json) -> Json:
        # The agent takes its hints from the last node that it has received.
        self._node = params.get("node") or self._node
        match name:
            case "clean.get_clean_steps" | "deploy.get_deploy_steps" | "standby.sync":
                return {}
            case "clean.execute_clean_step" if params["step"]["step"] in ("erase_devices", "erase_devices_metadata"):
                erase = Disk.erase if params["step"]["step"] == "erase_devices" else Disk.erase_metadata
                with self._writing:
                    for device in [] if self._is_stopped.is_set() else self._usable():
                        erase(self._disks[device])
                return {}
            case "image.install_bootloader" if params["root_uuid"] is None:
                # The machines have no boot entries, but the agent needs its root disk for one.
                self._choose_root()
                return {}
            case "standby.prepare_image":
                return self._write(params["image_info"], params["configdrive"])
        raise CommandError(f"Unknown command: {name}")

    def _write(self, image: Json, drive: str | None) -> Json:
        device = self._choose_root()
        try:
            data = web.request("GET", image["urls"][0], tls=self._trust).body
        except (OSError, HTTPException) as error:
            raise CommandError(f"Download of image {image['id']} failed: {error}") from None
        with self._writing:
            if not self._is_stopped.is_set():
                self._disks[device].write(0, data)
                if HASHES[image["os_hash_algo"]](data).hexdigest() != image["os_hash_value"]:
                    raise CommandError(f"Image {image['id']} failed to verify against its checksum")
                if drive:
                    self._disks[device].add_partition(gzip.decompress(base64.b64decode(drive)))
        return {"result": f"prepare_image: image ({image['id']}) written to device {device} root_uuid=None"}

    def _choose_root(self) -> str:
        """Returns the first disk that matches the hints or, without hints, the smallest."""
        hints = self._node["properties"].get("root_device")
        if hints:
            devices = [device for device in self._usable() if self._matches(device, hints)]
        else:
            devices = [device for device in self._usable() if self._disks[device].size >= ROOT_BYTES_MIN]
            devices.sort(key=lambda device: self._disks[device].size)
        if not devices:
            raise CommandError(f"No suitable device was found for deployment using these hints {hints}")
        return devices[0]

    def _usable(self) -> list[str]:
        skipped = self._node["properties"].get("skip_block_devices") or []
        return [device for device in self._disks if not any(self._matches(device, hints) for hints in skipped)]

    def _matches(self, device: str, hints: dict[str, Any]) -> bool:
        facts = self._describe(device) | {"size": self._disks[device].size // GIB}
        return all(
            str(facts.get(key)).lower() == str(value).removeprefix("s== ").lower() for key, value in hints.items()
        )

    def _describe(self, device: str) -> Json:
        disk = self._disks[device]
        return {"name": device, "size": disk.size, "serial": disk.serial, "wwn": disk.wwn, "model": "Simulated"}
