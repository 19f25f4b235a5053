"""The IPMI side of a BMC: power, boot flags and identity, for the stand-in `ipmitool`."""

import threading
import uuid
from collections.abc import Callable
from contextlib import ExitStack, suppress
from socketserver import StreamRequestHandler, ThreadingTCPServer

from tests.testbed.web import LOOPBACK

from .machine import Machine

CHASSIS_SERIAL = "CHASSIS7"
# Bits of the boot flags (IPMI 2.0, table 28-14). The firmware boots only in legacy mode.
VALID, PERSISTENT = 0x80, 0x40
DEVICES = {"None": 0x00, "Pxe": 0x04, "Hdd": 0x08}


def serve(owner: ExitStack, machine: Callable[[], Machine]) -> int:
    """Serves the machine that `machine` returns until `owner` closes, and returns the port."""

    class Handler(StreamRequestHandler):
        def handle(self) -> None:
            # The test kills conductors.
            with suppress(ConnectionError):
                words, target = self.rfile.readline().decode().split(), machine()
                with target.lock:
                    output = _run(target, words)
                self.wfile.write(("1\nInvalid command\n" if output is None else f"0\n{output}\n").encode())

    server = owner.enter_context(ThreadingTCPServer((LOOPBACK, 0), Handler))
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
    owner.callback(server.shutdown)
    return server.server_address[1]


def _run(machine: Machine, words: list[str]) -> str | None:
    """Returns the output of a command, or None if the BMC lacks the command."""
    is_sled = machine.equipment.bmc == "sled"
    match words:
        case ["chassis", "power", "status"]:
            return f"Chassis Power is {'on' if machine.is_on() else 'off'}"
        case ["chassis", "power", "on"]:
            machine.power_on()
        case ["chassis", "power", "off" | "soft"]:
            machine.cut_power()
        case ["chassis", "power", "reset"] if machine.is_on():
            machine.cut_power()
            machine.power_on()
        case ["raw", "0x00", "0x08", "0x03", _]:
            pass
        case ["raw", "0x00", "0x08", "0x05", flags, device, *_]:
            machine.boot["Target"] = next(name for name, bits in DEVICES.items() if bits == int(device, 16))
            machine.boot["Enabled"] = "Continuous" if int(flags, 16) & PERSISTENT else "Once"
        case ["raw", "0x00", "0x09", "0x05", *_]:
            bits = {"Disabled": 0, "Once": VALID, "Continuous": VALID | PERSISTENT}[machine.boot["Enabled"]]
            return f" 01 05 {bits:02x} {DEVICES[machine.boot['Target']]:02x} 00 00 00"
        case ["raw", "0x06", "0x37"]:
            guid = bytes(16) if is_sled or machine.is_anonymous else uuid.UUID(machine.board.uuid).bytes_le
            return f" {guid.hex(' ')}"
        case ["fru", "print", "0"] if not machine.is_anonymous:
            product = CHASSIS_SERIAL if is_sled else machine.board.serial
            return f" Board Serial : {machine.board.serial}\n Product Serial : {product}"
        case ["mc", "info"]:
            return "Firmware Revision : 1.0"
        case _:
            return None
    return ""
