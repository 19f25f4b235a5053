"""A process that serves the Redfish BMCs of all machines, the switch service and the boot ISO.

It has one thread, because a conductor keeps a connection to each of thousands of BMCs.
"""

import asyncio
import json
import re
import resource
import socket
import uuid
from collections import ChainMap
from contextlib import suppress
from email.message import Message
from functools import cache
from ipaddress import IPv4Address
from typing import cast

from tests.testbed.redfish import ROOT, SYSTEM, Json, Reply, Service, System, collection, link

from .machines import FIRST_BMC, MOCK_PORT, Machine

MANAGER = f"{ROOT}/Managers/1"
PROTOCOLS = f"{MANAGER}/NetworkProtocol"
UPDATES = f"{ROOT}/UpdateService"
ACCOUNTS = f"{ROOT}/AccountService"
BIOS_SETTINGS = 450
ISO = bytes(1 << 15) + b"\x01CD001\x01".ljust(1 << 15, b"\0")
JSON = {"Content-Type": "application/json"}


def members(path: str, items: dict[str, Json]) -> dict[str, Json]:
    resources = {f"{path}/{name}": item for name, item in items.items()}
    return resources | {path: collection(*resources)}


@cache
def model_resources(model: int) -> dict[str, Json]:
    versions = {"BIOS": f"2.{model}", "BMC": "1.0", "NIC": f"24.{model}", "RAID": "52.1", "CPLD": "1.7"}
    settings = {f"Option{n:03}": "Enabled" if (n + model) % 3 else "Disabled" for n in range(BIOS_SETTINGS)}
    drives = [{"Name": f"Bay {n}", "Model": "NVMe 3840", "CapacityBytes": 3840 * 10**9} for n in range(8)]
    processor = {"ProcessorType": "CPU", "Model": "Example 9000", "InstructionSet": "x86-64", "TotalThreads": 128}
    return {
        ROOT: {"UpdateService": link(UPDATES), "AccountService": link(ACCOUNTS)},
        MANAGER: {"NetworkProtocol": link(PROTOCOLS)},
        UPDATES: {"FirmwareInventory": link(f"{UPDATES}/FirmwareInventory")},
        ACCOUNTS: {"Accounts": link(f"{ACCOUNTS}/Accounts")},
        f"{SYSTEM}/Bios": {"Attributes": settings},
        **members(f"{ACCOUNTS}/Accounts", {"1": {"UserName": "root"}}),
        **members(f"{UPDATES}/FirmwareInventory", {name: {"Version": it} for name, it in versions.items()}),
        **members(f"{SYSTEM}/Processors", {"1": processor}),
        **members(f"{SYSTEM}/SimpleStorage", {"1": {"Devices": drives}}),
    }


class Server(System):
    def __init__(self, machine: Machine) -> None:
        super().__init__("UEFI")
        self.media["USBStick"] = None
        self._properties = {
            "Manufacturer": "Example",
            "Model": f"Server {machine.model}",
            "SerialNumber": machine.serial,
            "UUID": str(uuid.uuid5(uuid.NAMESPACE_OID, machine.serial)),
            "BiosVersion": f"2.{machine.model}",
            "Status": {"State": "Enabled", "Health": "OK"},
            "MemorySummary": {"TotalSystemMemoryGiB": 768},
            **{it: link(f"{SYSTEM}/{it}") for it in ("Bios", "Processors", "SimpleStorage", "EthernetInterfaces")},
        }

    def properties(self) -> Json:
        return self._properties


class Bmc(Service[Server]):
    """It accepts any login, and so any new password."""

    def __init__(self, machine: Machine) -> None:
        super().__init__({"1": Server(machine)}, has_managers=True)
        cards = {str(port): {"MACAddress": machine.mac(port), "LinkStatus": "LinkUp"} for port in range(2)}
        own = members(f"{SYSTEM}/EthernetInterfaces", cards)
        own[PROTOCOLS] = {"NTP": {"ProtocolEnabled": False, "NTPServers": []}, "IPMI": {"ProtocolEnabled": True}}
        own[ROOT] = model_resources(machine.model)[ROOT] | {"ServiceIdentification": machine.serial}
        self.extra = cast(dict[str, Json], ChainMap(own, model_resources(machine.model)))

    def _change(self, method: str, path: str, body: Json) -> bool:
        if (method, path) == ("PATCH", PROTOCOLS):
            for protocol, values in body.items():
                self.extra[PROTOCOLS][protocol] |= values
            return True
        return (method, path) == ("PATCH", f"{ACCOUNTS}/Accounts/1") or super()._change(method, path, body)


@cache
def bmc_at(address: str) -> Bmc:
    return Bmc(Machine(int(IPv4Address(address)) - int(FIRST_BMC)))


def iso_part(head: str) -> Reply:
    """A deployment gets a warning if the ISO's server ignores ranges."""
    if not (asked := re.search(r"(?im)^range: *bytes=(\d+)-(\d*)", head)):
        return Reply(200, ISO, {"Accept-Ranges": "bytes"})
    first, last = int(asked[1]), min(int(asked[2] or len(ISO)), len(ISO) - 1)
    return Reply(206, ISO[first : last + 1], {"Content-Range": f"bytes {first}-{last}/{len(ISO)}"})


def respond(address: str, method: str, target: str, head: str, body: bytes) -> Reply:
    if target == "/switches":
        return Reply(200, json.dumps({"result": {"switch": {}}}).encode(), JSON)
    if target == "/system.iso":
        return iso_part(head)
    bmc = bmc_at(address)
    bmc.requests.clear()
    return bmc.respond(method, target, Message(), body)


async def converse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    address = writer.get_extra_info("sockname")[0]
    with suppress(ConnectionError, asyncio.IncompleteReadError):
        while True:
            head = (await reader.readuntil(b"\r\n\r\n")).decode()
            method, target, _ = head.split(" ", 2)
            length = re.search(r"(?im)^content-length: *(\d+)", head)
            reply = respond(address, method, target, head, await reader.readexactly(int(length[1]) if length else 0))
            headers = reply.headers | {"Content-Length": str(len(reply.body))}
            lines = [f"HTTP/1.1 {reply.status} Reply", *(f"{key}: {it}" for key, it in headers.items()), "", ""]
            writer.write("\r\n".join(lines).encode() + (b"" if method == "HEAD" else reply.body))
    writer.close()


async def main() -> None:
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    # One socket serves every address of the loopback interface, and no other interface.
    listener = socket.socket(proto=socket.IPPROTO_TCP)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
    listener.bind(("", MOCK_PORT))
    server = await asyncio.start_server(converse, sock=listener, backlog=4096)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main())
