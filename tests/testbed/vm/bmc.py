"""A minimal Redfish BMC for one machine: power, boot override, and a virtual CD."""

import json
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

SYSTEM = "/redfish/v1/Systems/1"
CD = f"{SYSTEM}/VirtualMedia/Cd"
RESET = f"{SYSTEM}/Actions/ComputerSystem.Reset"
INSERT = f"{CD}/Actions/VirtualMedia.InsertMedia"
EJECT = f"{CD}/Actions/VirtualMedia.EjectMedia"

Json = dict[str, Any]


def link(path: str) -> Json:
    return {"@odata.id": path}


class Bmc:
    """Calls `power_on` with the boot target and the URL of the ISO, which is empty if there is none."""

    def __init__(self, power_on: Callable[[str, str], None], power_off: Callable[[], None], mode: str) -> None:
        self._power_on, self._power_off = power_on, power_off
        self._is_on = False
        self._image = ""
        self._boot = {
            "BootSourceOverrideEnabled": "Disabled",
            "BootSourceOverrideTarget": "None",
            "BootSourceOverrideMode": mode,
            "HttpBootUri": "",
        }
        bmc = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                resource = bmc._resources().get(self.path.rstrip("/"))
                body = json.dumps(link(self.path) | (resource or {})).encode()
                self.send_response(200 if resource else 404)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def do_POST(self) -> None:
                body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or b"{}")
                self.send_response(204 if bmc._change(self.path, body) else 404)
                self.end_headers()

            do_PATCH = do_POST

            def log_message(self, format: str, *args: Any) -> None:
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()

    def _resources(self) -> dict[str, Json]:
        return {
            "/redfish/v1": {"RedfishVersion": "1.15.0", "Systems": link("/redfish/v1/Systems")},
            "/redfish/v1/Systems": {"Members": [link(SYSTEM)]},
            SYSTEM: {
                "Id": "1",
                "PowerState": "On" if self._is_on else "Off",
                "Boot": self._boot,
                "VirtualMedia": link(f"{SYSTEM}/VirtualMedia"),
                "Actions": {"#ComputerSystem.Reset": {"target": RESET}},
            },
            f"{SYSTEM}/VirtualMedia": {"Members": [link(CD)]},
            CD: {
                "Id": "Cd",
                "MediaTypes": ["CD", "DVD"],
                "Image": self._image or None,
                "Inserted": bool(self._image),
                "Actions": {
                    "#VirtualMedia.InsertMedia": {"target": INSERT},
                    "#VirtualMedia.EjectMedia": {"target": EJECT},
                },
            },
        }

    def _change(self, path: str, body: Json) -> bool:
        if path == SYSTEM:
            self._boot.update(body["Boot"])
        elif path in (INSERT, EJECT):
            self._image = body.get("Image", "")
        elif path == RESET:
            self._power_off()
            self._is_on = body["ResetType"] in ("On", "ForceOn", "ForceRestart", "GracefulRestart")
            if self._is_on:
                target = self._boot["BootSourceOverrideTarget"]
                self._power_on(target, self._boot["HttpBootUri"] if target == "UefiHttp" else self._image)
        else:
            return False
        return True
