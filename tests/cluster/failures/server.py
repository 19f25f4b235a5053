"""A machine and its BMC, which can be given faults, and their node."""

import json
import uuid
from collections.abc import Callable, Mapping
from contextlib import closing
from email.message import Message
from http.client import HTTPConnection, HTTPSConnection
from typing import Any
from urllib.parse import urlsplit

from tests.testbed.processes import Command, Process, output
from tests.testbed.redfish import ROOT, Bmc, Json, Reply

from ..model.disks import GIB
from ..model.machine import Board, Machine, Running
from .firewall import Firewall
from .room import Result, Room

USERNAME, PASSWORD = "admin", "Tr0ub4dor-3"
MANAGER = f"{ROOT}/Managers/1"
# A root device hint that matches no disk.
MODEL = "M0815"
WAIT = "--wait", "--timeout=200"

# Takes a request's method, target and headers. With `None`, the BMC responds as usual.
Interceptor = Callable[[str, str, Message], Reply | None]


class FaultyBmc(Bmc["Server"]):
    def __init__(self, server: "Server") -> None:
        self.intercept: Interceptor = lambda *_: None
        super().__init__(server.cluster, server, host=server.address, login=(USERNAME, PASSWORD), has_managers=True)

    def respond(self, method: str, target: str, headers: Message, body: bytes) -> Reply:
        return self.intercept(method, target, headers) or super().respond(method, target, headers, body)

    def drop_sessions(self) -> None:
        self._tokens.clear()


class Server(Machine):
    """It has one disk, and its own loopback address, by which the conductor knows its requests."""

    def __init__(self, room: Room) -> None:
        self.room, self.cluster, self._number = room, room.cluster, next(room.numbers)
        # A name that described the fault could satisfy a check of the error.
        super().__init__(room.cluster, f"node{self._number:03}")
        self.address = f"127.0.0.{self._number + 1}"
        self.disks.clear()
        self.install_disk("root", 8 * GIB)
        # Further properties of the Redfish system.
        self.reported: Json = {}
        # Replaces each boot from the virtual CD or the network.
        self.faulty_boot: Callable[[Server], None] | None = None
        # Whether it turns off as soon as the BMC has reported it as on.
        self.loses_power = False
        # Options that replace the agent's, and a command that runs it.
        self.agent_options: dict[str, str] = {}
        self.agent_wrapper: list[str] = []
        self.firewall: Firewall | None = None
        self.deploy_options = dict(room.good_image)
        self.bmc = FaultyBmc(self)

    def enroll(self, *options: str) -> "Server":
        """Creates the node, and makes it manageable."""
        info = {"address": self.bmc.url, "username": USERNAME, "password": PASSWORD}
        words = [f"--driver-info=redfish_{key}={value}" for key, value in info.items()]
        words += [f"--port={self.board.mac}", "--automated-clean=false", "--property=disk_wait_seconds=1"]
        self.cluster.cli("node", "create", f"--name={self.name}", "--driver=redfish", *words, *options)
        output(self.order("manage"))
        return self

    def provide(self, *options: str) -> "Server":
        """Creates the node, and makes it available."""
        output(self.enroll(*options).order("provide"))
        return self

    def set(self, *options: str, **driver_info: object) -> None:
        words = [f"--driver-info={key}={value}" for key, value in driver_info.items()]
        self.cluster.cli("node", "set", self.name, *options, *words)

    def order(self, verb: str, *options: str) -> Result:
        return self.room.attempt("node", verb, self.name, *options, *WAIT)

    def deploy(self) -> Result:
        return self.order("deploy", *_options(self.deploy_options))

    def fail_deployment(self) -> None:
        """Creates the node, and has a deployment fail after its agent has connected."""
        output(self.provide().order("deploy", *_options(self.deploy_options), f"--root-device=model={MODEL}"), status=1)

    def begin_deployment(self) -> None:
        self.cluster.cli("node", "deploy", self.name, *_options(self.deploy_options))

    def begin_stalled_deployment(self) -> None:
        """Returns when the machine is in the boot loader, where it stays until `proceed`."""
        self.stalls = True
        self.begin_deployment()
        self.cluster.wait_until(lambda: self.running == Running.STALLED, f"{self.name} to boot")

    def wait_for_operation(self, status: int = 0) -> None:
        latest = self.cluster.json("operation", "list", f"--node={self.name}")[0]
        self.cluster.cli("operation", "show", latest["id"], *WAIT, status=status)

    def status(self) -> Any:
        return self.cluster.json("node", "show", self.name)["status"]

    def logs(self, *options: str) -> str:
        return self.cluster.cli("node", "logs", self.name, *options)

    def fetch(self, url: str, headers: Mapping[str, str] = {}, method: str = "GET") -> bytes:
        """Sends a request from this server's address. Trusts only the cluster's authority."""
        host, source = urlsplit(url).netloc, (self.address, 0)
        client = HTTPConnection(host, timeout=60, source_address=source)
        if url.startswith("https:"):
            client = HTTPSConnection(host, timeout=60, source_address=source, context=self.cluster.trust())
        with closing(client):
            client.request(method, url.partition(host)[2], headers=dict(headers))
            return client.getresponse().read()

    def boot_agent(self, token: bytes = b"") -> None:
        self._boot_ramdisk(token)

    def new_board(self) -> Board:
        number = next(self._numbers)
        mac = f"52:54:00:00:{self._number:02x}:{number:02x}"
        return Board(str(uuid.uuid4()), f"SN{self._number:03}{number:05}", mac)

    def install_board(self) -> None:
        self.board = self.new_board()

    def properties(self) -> Json:
        return super().properties() | self.reported

    def is_on(self) -> bool:
        was_on = super().is_on()
        if self.loses_power:
            self.power_off()
        return was_on

    def start(self) -> None:
        if self.faulty_boot and self.boot["Enabled"] != "Disabled" and self.boot["Target"] != "Hdd":
            self.running = Running.FIRMWARE
            self.faulty_boot(self)
        else:
            super().start()

    def _agent_command(self, options: list[str]) -> Command:
        kept = [it for it in options if it[2:].partition("=")[0] not in self.agent_options]
        return [*self.agent_wrapper, *super()._agent_command(kept + _options(self.agent_options))]

    def _spawn_agent(self) -> Process:
        spawn = super()._spawn_agent
        return self.firewall.spawn_blocked(spawn) if self.firewall else spawn()


def reply(status: int, body: Json, **headers: str) -> Reply:
    return Reply(status, json.dumps(body).encode(), {"Content-Type": "application/json", **headers})


def refusal(status: int, message_id: str, message: str) -> Reply:
    """Returns an error in the form of DSP0266."""
    details = [{"MessageId": message_id, "Message": message}]
    return reply(status, {"error": {"code": "Base.1.12.GeneralError", "@Message.ExtendedInfo": details}})


def _options(values: Mapping[str, str]) -> list[str]:
    return [f"--{key}={value}" for key, value in values.items()]
