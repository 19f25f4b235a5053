"""A caller with a token. It repeats no request, and each must succeed unless `refused` surrounds it."""

import json
import re
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from functools import cached_property
from typing import Any

from tests.testbed.checks import TIMEOUT, Failure, check, check_contains
from tests.testbed.redfish import Json

from ..clients import POLL_SECONDS_MAX, POLL_SECONDS_MIN, Refused
from ..rounds import Points
from .facility import Facility, System
from .machine import Machine

NODE_PAGES = ["states", "vifs", "vmedia", "allocation", "history", "validate", "volume/targets?detail=true"]
LISTS = ["/v1/nodes/detail", "/v1/ports/detail", "/v1/allocations", "/v1/volume/targets?detail=true"]


@contextmanager
def refused(pattern: str) -> Iterator[None]:
    try:
        yield
    except Refused as error:
        check(re.search(pattern, str(error)), f"refused, but not with `{pattern}`: {error}")
    else:
        raise Failure(f"succeeded, but should be refused with `{pattern}`")


class User:
    """Every value that it supplies starts with `NAME-`, or is listed in `marks`.

    Each command, each order with its wait, and each other request that changes something is a step of the job.
    """

    def __init__(
        self, owner: ExitStack, facility: Facility, points: Points, name: str, role: str, *, is_project: bool = True
    ) -> None:
        self.facility, self.cluster, self.name, self._points = facility, facility.cluster, name, points
        self.marks = [f"{name}-"]
        self.vlan, self.network = next(facility.vlans), f"{name}-net"
        scope = [f"--project={name}"] if is_project else []
        login = f"user-{next(facility.numbers)}"
        self._token = self.cluster.json("token", "issue", login, f"--role={role}", *scope)["token"]
        self._send = owner.enter_context(facility.workload.connect(self._token))

    def __str__(self) -> str:
        return self.name

    @cached_property
    def system(self) -> System:
        return self._publish("system")

    @cached_property
    def upgrade(self) -> System:
        return self._publish("upgrade")

    def create_vif(self, network: str = "") -> str:
        """Creates a Neutron port, by default on the project's own network."""
        network_id = self.facility.neutron.network(network or self.network, self.name)
        self.marks.append(self.facility.neutron.create_port({"network_id": network_id, "project_id": self.name}))
        return self.marks[-1]

    # The command line.

    def cli(self, command: str, *words: object) -> str:
        """Returns both output streams."""
        with self._step(command):
            return "".join(self._run(*command.split(), *words))

    def ask(self, command: str, *words: object) -> Any:
        """Returns the JSON output of a command that only reads. That is no step."""
        return json.loads(self._run(*command.split(), *words, "-o", "json")[0])

    def order(self, verb: str, *words: object) -> str:
        return self.cli(f"node {verb}", *words, "--wait")

    def deploy(self, *words: object) -> None:
        self.order("deploy", *words, *self.system.options)

    def lease(self, node: Machine, lessee: object, *options: str) -> str:
        return self.cli("node set", node, f"--lessee={lessee}" if lessee else "--unset=lessee", *options)

    def set_vlan(self, node: Machine, vlan: int) -> None:
        self.cli("port set", node.mac, f"--switchport=access/native_vlan={vlan}")

    def warnings(self, node: Machine) -> str:
        return str(self.ask("node show", node)["status"].get("warnings", []))

    # The REST API.

    def rest(self, method: str, path: str, body: object = None) -> Any:
        with nullcontext() if method == "GET" else self._step(f"{method} {path}"):
            return self._request(method, path, body)

    def get(self, node: Machine, page: str = "") -> Any:
        return self.rest("GET", f"{node.path}/{page}".removesuffix("/"))

    def patch(self, node: Machine, fields: Json) -> None:
        """The value None removes a field."""
        changes = [
            {"path": f"/{key}"} | ({"op": "remove"} if value is None else {"op": "add", "value": value})
            for key, value in fields.items()
        ]
        self.rest("PATCH", node.path, changes)

    def set_instance_info(self, node: Machine, info: Json) -> None:
        self.patch(node, {f"instance_info/{key}": value for key, value in info.items()})

    def provision(self, node: Machine, target: str, **fields: object) -> None:
        with self._step(f"{target} {node}"):
            self._request("PUT", f"{node.path}/states/provision", {"target": target, **fields})
            self.settle(node)

    def install(self, node: Machine, system: System, target: str = "active") -> None:
        self.set_instance_info(node, system.instance_info)
        self.provision(node, target, configdrive=system.config_drive)

    def attach(self, node: Machine, vif: str) -> None:
        self.rest("POST", f"{node.path}/vifs", {"id": vif})

    def settle(self, node: Machine) -> None:
        deadline, pause = time.monotonic() + TIMEOUT, POLL_SECONDS_MIN
        while True:
            time.sleep(pause)
            states = self.get(node, "states")
            state = states["provision_state"]
            if state.endswith(("failed", "error")):
                raise Refused(f"{self}: {node} is in `{state}`: {states['last_error']}")
            if not (state.endswith("ing") or "wait" in state or states["target_power_state"]):
                return
            self.cluster.check_servers()
            check(time.monotonic() < deadline, f"{node} stays in `{state}`")
            pause = min(1.5 * pause, POLL_SECONDS_MAX)

    # Checks.

    def rescues(self, node: Machine) -> None:
        """Gets a rescue login on the system's own networks, and then boots the system again."""
        networks = node.networks()
        self.provision(node, "rescue", rescue_password=f"{self}-password")
        check(node.read("memory/rescue-password-hash"), f"{node} has no rescue login")
        node.is_on(*networks)
        self.provision(node, "unrescue")

    def cannot_rescue(self, node: Machine) -> None:
        with refused("status 40[0349]"):
            self.provision(node, "rescue", rescue_password=f"{self}-password")

    def lists(self, *nodes: Machine, query: str = "") -> None:
        """Checks that its list has exactly these nodes."""
        names = {it["name"] for it in self.rest("GET", f"/v1/nodes?{query}")["nodes"]}
        check(names == set(map(str, nodes)), f"{self} lists {sorted(names)}, not {list(map(str, nodes))}")

    def has_no_access(self, node: Machine) -> None:
        with refused("status 404"):
            self.get(node)
        self.cannot_rescue(node)

    def reads(self, node: Machine, *values: str, page: str = "") -> None:
        text = json.dumps(self.get(node, page))
        for value in values:
            check_contains(text, value, f"what {self} reads at {node.path}/{page}")

    def reads_nothing_of(self, node: Machine, *others: "User | str") -> None:
        """Searches all that it can read about one of its nodes for these values, or those of these users."""
        pages = {path: json.dumps(self.rest("GET", path)) for path in [node.path, *LISTS]}
        for path in [f"/v1/events?after_revision=0&node={node}", *(f"{node.path}/{page}" for page in NODE_PAGES)]:
            try:
                pages[path] = json.dumps(self.rest("GET", path))
            except Refused as error:
                pages[path] = str(error)
        for command in f"node show {node}", f"node history {node}":
            pages[command] = "".join(self._run(*command.split(), "-o", "json"))
        with suppress(Refused):
            pages["operation list"] = "".join(self._run("operation", "list", "-o", "json"))
        for mark in (mark for other in others for mark in (other.marks if isinstance(other, User) else [other])):
            for place, text in pages.items():
                before, found, after = text.partition(mark)
                check(not found, f"{self} reads `{mark}` in `{place}`: {before[-150:]}{found}{after[:80]}")

    def _publish(self, kind: str) -> System:
        system = self.facility.publish(f"{self}-{kind}")
        self.marks += system.marks
        return system

    @contextmanager
    def _step(self, name: str) -> Iterator[None]:
        try:
            yield
        except Refused:
            self._points.after(f"{self}: {name}, refused")
            raise
        self._points.after(f"{self}: {name}")

    def _request(self, method: str, path: str, body: object) -> Any:
        status, text = self._send(method, path, body)
        if status >= 300:
            raise (Refused if status < 500 else Failure)(f"{self}: {method} {path}: status {status}: {text}")
        return json.loads(text or "null")

    def _run(self, *words: object) -> tuple[str, str]:
        env = {key: self.cluster.client_env[key] for key in ("BESSEMER_API", "BESSEMER_CA_FILE")}
        result = self.cluster.run("bessemer", *words, env=env | {"BESSEMER_TOKEN": self._token})
        if result.returncode:
            is_refusal = result.returncode in (1, 2) and "Usage:" not in result.stderr
            # Progress lines precede the error.
            text = result.stdout + result.stderr
            problem = f"{self}: {' '.join(map(str, words[:3]))}: {text[max(text.find('error:'), 0) :].strip()}"
            raise (Refused if is_refusal else Failure)(problem)
        return result.stdout, result.stderr
