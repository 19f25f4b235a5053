"""Two racks under a real Ironic, with a cluster beside it. The BMCs and the switch service log their requests."""

import base64
import hashlib
import json
import os
import secrets
import shlex
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from email.message import Message
from pathlib import Path

from tests.cluster.model.server import serve
from tests.testbed import web
from tests.testbed.checks import wait_until
from tests.testbed.cluster import Cluster
from tests.testbed.redfish import ROOT, SESSIONS, SYSTEM, Bmc, Json, Reply, Request, Service, collection, link

from .bmc_requests import IRONIC_OVERRIDES, serve_iso
from .ironic_server import ACTOR, BMC_USER, PASSWORD, USER, Api, Ironic, Item, Report, Server, change

# Ironic's account is BMC_USER. ADMIN has the same rights, so that a log tells the two systems apart.
ADMIN, READER = "admin", "reader"

# The initial provision states. n1 and n2 deploy an ISO; n4 has an image and a managed switch port.
LAYOUT = {"n1": "available", "n2": "active", "n3": "manageable", "n4": "active"}
DEAD, NO_MEDIA = "r2-n5", "r2-n6"
RACK_1 = {f"r1-{slot}": state for slot, state in LAYOUT.items()}
RACK_2 = {f"r2-{slot}": state for slot, state in LAYOUT.items()} | {DEAD: "available", NO_MEDIA: "available"}
STATES = RACK_1 | RACK_2

SWITCH_ID = "02:00:00:00:00:01"
TENANT_VLAN = 100
IMAGE = bytes(510) + b"\x55\xaa" + bytes((1 << 20) - 512)
CHECKSUM = hashlib.sha256(IMAGE).hexdigest()
CHASSIS = f"{ROOT}/Chassis/1"
SUBSCRIPTIONS = f"{ROOT}/EventService/Subscriptions"
SECONDS = 30

# At each access to a BMC, Ironic derives the same cache key with 600,000 rounds, which adds up to minutes.
CACHE_HASHES = "import functools, hashlib; hashlib.pbkdf2_hmac = functools.cache(hashlib.pbkdf2_hmac)"

NETWORKING = """
[DEFAULT]
enabled_network_interfaces = noop,ironic-networking
default_network_interface = noop

[ironic_networking]
rpc_transport = json-rpc

[ironic_networking_json_rpc]
auth_strategy = noauth
host_ip = 127.0.0.1
port = {port}
"""


class RackServer(Server):
    """Adds an identity, an inventory and a chassis."""

    def __init__(self, name: str) -> None:
        super().__init__("UEFI", is_on=name.endswith("n4"))
        self.name = name

    def properties(self) -> Json:
        return super().properties() | {
            "UUID": str(uuid.uuid5(uuid.NAMESPACE_DNS, self.name)),
            "SerialNumber": f"SN-{self.name}",
            "IndicatorLED": "Off",
            "MemorySummary": {"TotalSystemMemoryGiB": 64},
            "ProcessorSummary": {"Count": 2},
            "EthernetInterfaces": link(f"{SYSTEM}/EthernetInterfaces"),
            "Links": {"Chassis": [link(CHASSIS)]},
        }


class AuditedBmc(Bmc[RackServer]):
    """Logs each request with its account, and responds to a change by READER with 403."""

    def __init__(self, owner: ExitStack, name: str, passwords: Mapping[str, str]) -> None:
        super().__init__(owner, RackServer(name))
        self.log: list[tuple[str, Request]] = []
        self._sessions: dict[str, str] = {}
        self._accounts = {it[0]: Service(self.systems, login=it, has_managers=True) for it in passwords.items()}
        healthy = {"Status": {"State": "Enabled", "Health": "OK"}}
        self.extra = {
            ROOT: {"EventService": link(f"{ROOT}/EventService")},
            f"{ROOT}/EventService": {"ServiceEnabled": True, "Subscriptions": link(SUBSCRIPTIONS)},
            SUBSCRIPTIONS: collection(f"{SUBSCRIPTIONS}/1"),
            f"{SUBSCRIPTIONS}/1": {"Destination": f"{self.url}/events", "Protocol": "Redfish"},
            CHASSIS: {"ChassisType": "RackMount", "Thermal": link(f"{CHASSIS}/Thermal")},
            f"{CHASSIS}/Thermal": {"Temperatures": [{"Name": "Inlet", "ReadingCelsius": 23, **healthy}]},
            f"{SYSTEM}/EthernetInterfaces": collection(f"{SYSTEM}/EthernetInterfaces/1"),
            f"{SYSTEM}/EthernetInterfaces/1": {"MACAddress": mac(name), **healthy},
        }
        for service in self._accounts.values():
            service.extra = self.extra

    def respond(self, method: str, target: str, headers: Message, body: bytes) -> Reply:
        path = target.partition("?")[0].rstrip("/")
        account = json.loads(body)["UserName"] if (method, path) == ("POST", SESSIONS) else self._account_in(headers)
        if account == READER and not Request(method, path, 0).is_harmless:
            reply = Reply(403)
        else:
            # Any account's service serves the root to an unknown client, and refuses the rest.
            reply = self._accounts.get(account, self._accounts[READER]).respond(method, target, headers, body)
        if token := reply.headers.get("X-Auth-Token"):
            self._sessions[token] = account
        self.log.append((account, Request(method, path, reply.status)))
        return reply

    def _account_in(self, headers: Message) -> str:
        basic = base64.b64decode(headers.get("Authorization", "").removeprefix("Basic ")).decode()
        return self._sessions.get(headers.get("X-Auth-Token", ""), basic.partition(":")[0])

    def changes(self) -> list[tuple[str, Request]]:
        """Returns the attempted changes, including the refused ones."""
        return [it for it in self.log if not it[1].is_harmless]

    def reads(self, account: str) -> int:
        return self.log.count((account, Request("GET", SYSTEM, 200)))


class SwitchLog:
    """A switch service that accepts every call, and records the changing ones."""

    def __init__(self, owner: ExitStack) -> None:
        self.changes: list[Item] = []
        self.url = serve(owner, self._respond)

    def _respond(self, _method: str, _path: str, body: bytes) -> web.Response:
        call = json.loads(body)
        if call["method"] != "get_switches":
            self.changes.append({"method": call["method"], **call["params"]})
        reply = {"jsonrpc": "2.0", "id": call.get("id"), "result": {SWITCH_ID: {}}}
        return web.Response(200, json.dumps(reply).encode())


class Pilot:
    def __init__(self, cluster: Cluster, transcript: Path | None) -> None:
        self.cluster, self._transcript = cluster, transcript
        self.passwords = {account: f"{account}-{secrets.token_hex(8)}" for account in (BMC_USER, ADMIN, READER)}
        self.bmcs = {name: AuditedBmc(cluster, name, self.passwords) for name in STATES}
        self.switch = SwitchLog(cluster)
        self.iso = serve_iso(cluster)
        self.image = serve(cluster, lambda *_: web.Response(200, IMAGE)) + "/os.raw"
        # Ironic has its own switch service, so all calls to `switch` are Bessemer's.
        networking = NETWORKING.format(port=SwitchLog(cluster).url.rpartition(":")[2])
        cluster.write("sitecustomize.py", CACHE_HASHES)
        cluster.env["PYTHONPATH"] = str(cluster.dir)
        ironic = Ironic(cluster, overrides=IRONIC_OVERRIDES + networking)
        cluster.write("ironic-password", PASSWORD)
        self.ironic, self.bessemer = ironic.api, Api.of_cluster(cluster)
        for name in STATES:
            self._enroll(name)
        concurrently(self._reach_state, STATES)
        self.bmcs[NO_MEDIA].system.media.clear()
        change(self.ironic, DEAD, **{"driver_info/redfish_address": "http://" + cluster.address("dead-bmc")})
        self._start_cluster()

    def _enroll(self, name: str) -> None:
        login = {"redfish_username": BMC_USER, "redfish_password": self.passwords[BMC_USER]}
        node: Item = {
            "name": name,
            "driver": "redfish",
            "driver_info": {"redfish_address": self.bmcs[name].url, "redfish_system_id": SYSTEM, **login},
            "deploy_interface": "ramdisk" if name.endswith(("n1", "n2")) else "direct",
            "resource_class": name[:2],
            "automated_clean": False,
            "properties": {"cpu_arch": "x86_64"},
            "extra": {"rack": name[:2]},
        }
        node["driver_info"]["deploy_iso"] = self.iso
        port = {
            "node_uuid": self.ironic.call("POST", "nodes", node)["uuid"],
            "address": mac(name),
            "local_link_connection": {"switch_id": SWITCH_ID, "port_id": name},
            "extra": {"switchport": {"mode": "access", "native_vlan": TENANT_VLAN}},
        }
        self.ironic.call("POST", "ports", port)

    def _reach_state(self, name: str) -> None:
        self.ironic.move(name, "manage", "manageable")
        if name.endswith("n4"):
            image = {"image_source": self.image, "image_checksum": CHECKSUM}
            change(self.ironic, name, instance_info=image, network_interface="ironic-networking")
            self.ironic.move(name, "adopt", "active")
        elif STATES[name] != "manageable":
            self.ironic.move(name, "provide", "available")
            if STATES[name] == "active":
                self.deploy_in_ironic(name)

    def _start_cluster(self) -> None:
        self.cluster.start_all(conductor={"power_sync": {"interval_seconds": 1, "force": True}})
        self.cli(
            f"cluster settings ironic_networking.url={self.switch.url}"
            " ironic_networking.idle_network=access/native_vlan=10"
            " ironic_networking.provisioning_network=access/native_vlan=20"
        )

    def attempt(self, command: str) -> Report:
        """Runs a `bessemer` command that may fail."""
        env = self.cluster.client_env | self.cluster.certificate_env(ACTOR)
        result = self.cluster.run("bessemer", *shlex.split(command), env=env)
        report = Report(result.returncode, result.stdout + result.stderr)
        with open(self._transcript or os.devnull, "a") as transcript:
            print(f"$ bessemer {command}\n{report.output}[exit {report.status}]\n", file=transcript)
        assert not any(it in report.output for it in self.passwords.values()), f"the output has a password: {report}"
        return report

    def cli(self, command: str, status: int = 0) -> Report:
        report = self.attempt(command)
        assert report.status == status, (command, report)
        return report

    def run_import(self, options: str, account: str = BMC_USER, password: str = "", status: int = 0) -> Report:
        return self.cli(self.import_command(options, account, password), status)

    def import_command(self, options: str, account: str, password: str = "") -> str:
        """Uses one BMC account for all nodes. For Ironic's own, the file has only the password."""
        password = password or self.passwords[account]
        login = password if account == BMC_USER else {"redfish_username": account, "redfish_password": password}
        file = self.cluster.write(f"{account}.json", json.dumps({"*": login}))
        source = f"--url {self.ironic.url} --username {USER} --password-file ironic-password"
        return f"import ironic {source} --passwords {file} {options}"

    def observed(self) -> set[str]:
        return set(self.cluster.cli("node", "list", "--select=observe_only=true", "-o", "name").split())

    def deploy_in_ironic(self, name: str) -> None:
        change(self.ironic, name, instance_info={"boot_iso": self.iso})
        self.ironic.move(name, "active", "active")
        assert self.runs_iso(name)

    def runs_iso(self, name: str) -> bool:
        system = self.bmcs[name].system
        return system.is_on() and system.media["CD"] == self.iso

    def toggle_power_in_ironic(self, name: str) -> None:
        """Checks that Bessemer records the new power state, and leaves it."""
        is_on = not self.bmcs[name].system.is_on()
        target = "power on" if is_on else "power off"
        self.ironic.call("PUT", f"nodes/{name}/states/power", {"target": target})
        self.ironic.wait_until_idle(name)
        wait_until(lambda: self.bessemer.node(name)["power_state"] == target, f"`{target}` of {name}", SECONDS)
        self.wait_for_polls(name)
        assert self.bmcs[name].system.is_on() == is_on, self.bmcs[name].changes()

    def wait_for_polls(self, name: str) -> None:
        """Gives the conductor the time to act on the node."""
        bmc, account = self.bmcs[name], self.bessemer.node(name)["driver_info"]["redfish_username"]
        goal = bmc.reads(account) + 3
        wait_until(lambda: bmc.reads(account) >= goal, f"power sync of {name}", SECONDS)

    @contextmanager
    def unchanged_bmcs(self) -> Iterator[None]:
        before = {name: len(bmc.changes()) for name, bmc in self.bmcs.items()}
        yield
        new = [(name, it) for name, bmc in self.bmcs.items() for it in bmc.changes()[before[name] :]]
        assert not new, new

    @contextmanager
    def unchanged_site(self) -> Iterator[None]:
        """Checks that the block changes nothing in Ironic, at a BMC or at the switch."""
        before, calls = self.ironic.contents(), len(self.switch.changes)
        with self.unchanged_bmcs():
            yield
        assert not self.switch.changes[calls:], self.switch.changes[calls:]
        assert self.ironic.contents() == before, "Ironic's records have changed"

    @contextmanager
    def unchanged_ledger(self) -> Iterator[None]:
        """Checks that the block's CLI commands record no event."""
        before = len(self.bessemer.events(ACTOR))
        yield
        new = self.bessemer.events(ACTOR)[before:]
        assert not new, new


def mac(name: str) -> str:
    return f"52:54:00:00:0{name[1]}:0{name[-1]}"


def states(api: Api) -> dict[str, str]:
    return {node["name"]: node["provision_state"] for node in api.items("nodes").values()}


def concurrently(action: Callable[[str], None], names: Iterable[str]) -> None:
    """Ironic waits for seconds after each power change."""
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(action, names))
