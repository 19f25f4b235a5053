"""sushy-tools as the BMC of a machine, so that a deployment also meets a BMC that others have written.

Its fake driver controls nothing, but reports each change of a system to a URL before it responds.
It applies a power request after 1 to 11 seconds, and does not notice a machine that shuts itself down.
"""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from .. import tools, web
from ..redfish import SYSTEMS, Json, Reply
from .lab import Lab
from .qemu import NETWORK_FIRST, Machine, cd
from .server import MAC, driver_options

UUID = "6f1c2a9e-0b7d-4c35-9a41-5d2e8c7b3f10"


def start_sushy(lab: Lab, machine: Machine) -> list[str]:
    """Returns the options of `node create` for the BMC. The machine starts in UEFI mode."""

    class Handler(BaseHTTPRequestHandler):
        def do_PUT(self) -> None:
            _follow(machine, json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            Reply(204).send(self)

        def log_message(self, *_: object) -> None:
            pass

    listener = lab.enter_context(HTTPServer((web.LOOPBACK, 0), Handler))
    threading.Thread(target=listener.serve_forever, args=[0.05], daemon=True).start()
    lab.callback(listener.shutdown)

    machine.hardware += ["-uuid", UUID]
    port = web.reserve_port(lab)
    system = {"uuid": UUID, "name": "vm", "power_state": "Off", "external_notifier": True, "nics": [{"mac": MAC}]}
    settings = {
        "SUSHY_EMULATOR_LISTEN_IP": web.LOOPBACK,
        "SUSHY_EMULATOR_LISTEN_PORT": port,
        "SUSHY_EMULATOR_STATE_DIR": str(lab.dir / "sushy"),
        "SUSHY_EMULATOR_FAKE_SYSTEMS": [system],
        "EXTERNAL_NOTIFICATION_URL": f"http://{web.LOOPBACK}:{listener.server_port}",
    }
    lab.write("sushy.conf", "".join(f"{key} = {value!r}\n" for key, value in settings.items()))
    # It downloads virtual media to TMPDIR.
    lab.serve("sushy", [tools.sushy_emulator(), "--fake", "--config", lab.dir / "sushy.conf"], {"TMPDIR": str(lab.dir)})
    lab.wait_until(lambda: web.is_listening(port), "sushy-tools to listen")
    return driver_options("redfish", address=f"http://{web.LOOPBACK}:{port}", system_id=f"{SYSTEMS}/{UUID}")


def _follow(machine: Machine, system: Json) -> None:
    """Gives the machine the power state of the system. All other changes wait for the next power-on."""
    if system["power_state"] != "On":
        machine.power_off()
    elif not machine.is_running():
        machine.firmware = "bios" if system.get("boot_mode") == "Legacy" else "uefi"
        media = {drive: path for drive, (path, *_) in system.get("boot_image", {}).items() if path}
        target = system.get("boot_device")
        arguments = list(NETWORK_FIRST) if target == "Pxe" else []
        if target == "Cd" and "Cd" in media:
            arguments += cd(Path(media["Cd"]))
        if "Floppy" in media:
            arguments += ["-drive", f"if=none,id=floppy,format=raw,readonly=on,file={media['Floppy']}"]
            arguments += ["-device", "isa-fdc", "-device", "floppy,drive=floppy"]
        machine.power_on(*arguments)
