"""The requests of each client, for one node. No client repeats a request."""

import base64
import json
import time
import uuid
from contextlib import ExitStack
from typing import Any

from tests.testbed.checks import TIMEOUT, Failure, check
from tests.testbed.redfish import SYSTEM, Json

from .images import Images
from .server import Server
from .workload import Workload

LOGIN = {"username": "admin", "password": "password"}
POLL_SECONDS_MIN, POLL_SECONDS_MAX = 0.15, 1.0
REST_TARGETS = {"deploy": "active", "undeploy": "deleted"}


class Refused(Failure):
    """The cluster has rejected an order, or the order has failed."""


class Client:
    """Plain requests to Ironic's REST API."""

    has_fast_track = True

    def __init__(self, owner: ExitStack, workload: Workload, images: Images, server: Server) -> None:
        self.cluster, self.images, self.server = workload.cluster, images, server
        self.path = f"/v1/nodes/{server.name}"
        self.hints: Json = {}
        # If false, an order returns as soon as it is accepted.
        self.waits = True
        self._send = owner.enter_context(workload.connect())

    def request(self, method: str, path: str, body: object = None) -> Any:
        status, text = self._send(method, path, body)
        if status >= 300:
            raise (Refused if status < 500 else Failure)(f"{method} {path}: {status}: {text}")
        return json.loads(text or "null")

    def patch(self, fields: Json) -> None:
        self.request("PATCH", self.path, [{"op": "add", "path": f"/{key}", "value": it} for key, it in fields.items()])

    def states(self) -> Json:
        return dict(self.request("GET", f"{self.path}/states"))

    def settle(self) -> Json:
        """Waits until the node is at rest, and returns its states."""
        deadline, pause = time.monotonic() + TIMEOUT, POLL_SECONDS_MIN
        while True:
            time.sleep(pause)
            states = self.states()
            state = states["provision_state"]
            if not (state.endswith("ing") or "wait" in state or states["target_power_state"]):
                return states
            self.cluster.check_servers()
            check(time.monotonic() < deadline, f"the node stays in `{state}`")
            pause = min(1.5 * pause, POLL_SECONDS_MAX)

    def enroll(self) -> None:
        bmc = LOGIN | {"address": self.server.bmc.url, "system_id": SYSTEM}
        fields = {
            "name": self.server.name,
            "driver_info": {f"redfish_{key}": it for key, it in bmc.items()} | {"fast_track": self.has_fast_track},
            "properties": {"capabilities": "boot_mode:bios", "disk_wait_seconds": 1},
        }
        node = self.request("POST", "/v1/nodes", fields | self._driver())
        self.request("POST", "/v1/ports", {"node_uuid": node["uuid"], "address": self.server.mac})

    def order(self, verb: str, **fields: Any) -> None:
        """`fields` have the names of the REST API."""
        self.request("PUT", f"{self.path}/states/provision", {"target": REST_TARGETS.get(verb, verb), **fields})
        if self.waits:
            states = self.settle()
            if verb != "abort" and states["provision_state"].endswith(("failed", "error")):
                raise Refused(f"{states['provision_state']}: {states['last_error']}")

    def install(self, verb: str, image: str, **fields: Any) -> None:
        """Deploys, rebuilds or adopts."""
        url, checksum = self.images.source(image)
        info = {"image_source": url, "image_os_hash_algo": "sha256", "image_os_hash_value": checksum}
        self.patch({f"instance_info/{key}": value for key, value in (info | self._instance_info(verb)).items()})
        if verb == "deploy":
            self.patch({"instance_uuid": str(uuid.uuid5(uuid.NAMESPACE_DNS, self.server.name))})
            if not (result := self.request("GET", f"{self.path}/validate")["deploy"])["result"]:
                raise Refused(f"validation: {result}")
        if verb != "adopt":
            fields["configdrive"] = {"meta_data": {"hostname": self.server.name}}
        self.order(verb, **fields)

    def set_hints(self, hints: Json) -> None:
        self.patch({"properties/root_device": hints})

    def update_port(self) -> None:
        (port,) = self.request("GET", f"{self.path}/ports")["ports"]
        change = {"op": "replace", "path": "/address", "value": self.server.mac}
        self.request("PATCH", f"/v1/ports/{port['uuid']}", [change])

    def accept_machine(self) -> None:
        body = {"port_addresses": [self.server.mac]}
        self.request("POST", f"{self.path}/vendor_passthru?method=accept_machine", body)

    def _driver(self) -> Json:
        return {"driver": "redfish", "raid_interface": "redfish"}

    def _instance_info(self, verb: str) -> Json:
        return {}


class Nova(Client):
    """Nova's Ironic driver, and an operator who uses the REST API. A URL replaces the Glance image."""

    # Ironic's default.
    has_fast_track = False

    def _instance_info(self, verb: str) -> Json:
        flavor = {"root_gb": "4", "local_gb": "4", "swap_mb": "0", "vcpus": "2", "memory_mb": "4096"}
        instance = {"display_name": self.server.name, "nova_host_id": "compute-1"}
        return flavor | instance | ({"preserve_ephemeral": "False"} if verb == "rebuild" else {})


class Metal3(Client):
    """The Bare Metal Operator. It sends its hints with each deployment."""

    def set_hints(self, hints: Json) -> None:
        self.hints = {key: value if key == "size" else f"s== {value}" for key, value in hints.items()}

    def _driver(self) -> Json:
        is_dell = self.server.storage.vendor.manufacturer.startswith("Dell")
        driver, kind = ("idrac", "idrac-redfish") if is_dell else ("redfish", "redfish")
        interfaces = {"boot_interface": f"{kind}-virtual-media", "raid_interface": kind, "inspect_interface": "agent"}
        return {"driver": driver} | interfaces

    def _instance_info(self, verb: str) -> Json:
        check(verb != "rebuild", "Metal3 reinstalls by `undeploy` and `deploy`")
        # Without a hint on a host with RAID, the root volume decides.
        default = {} if self.server.storage.drives else {"name": f"s== {self.server.run_dir}/sda"}
        return {"image_disk_format": "raw", "capabilities": {}, "root_device": self.hints or default}


class Cli(Client):
    """Gives orders by `bessemer node`. Settings go by REST, which costs no process."""

    def order(self, verb: str, **fields: Any) -> None:
        options = [f"--clean-step={step['step']}" for step in fields.pop("clean_steps", [])]
        if password := fields.pop("rescue_password", None):
            fields["password_file"] = self.cluster.write(f"{self.server.name}/password", password)
        for key, value in fields.items():
            options.append(f"--{key.replace('_', '-')}={value if isinstance(value, str) else json.dumps(value)}")
        # `--wait` would report the state that an abort asks for as a failure.
        waits = self.waits and verb != "abort"
        self._run("node", verb, self.server.name, *options, *(["--wait"] if waits else []))
        if verb == "abort":
            self.settle()

    def install(self, verb: str, image: str, **fields: Any) -> None:
        url, checksum = self.images.source(image)
        self.order(verb, image=url, checksum=checksum, **fields)

    def accept_machine(self) -> None:
        self._run("node", "accept-machine", self.server.name, f"--port={self.server.mac}")

    def _run(self, *words: str) -> None:
        result = self.cluster.run("bessemer", *words, env=self.cluster.client_env)
        check(result.returncode in (0, 1, 2) and "Usage:" not in result.stderr, result.stderr)
        if result.returncode:
            # Progress lines precede the error.
            text = result.stdout + result.stderr
            raise Refused(text[max(text.find("error:"), 0) :].strip())


class Apply(Cli):
    """Deploys, rebuilds and adopts by `bessemer apply` of a BareMetalHost."""

    def set_hints(self, hints: Json) -> None:
        self.hints = {"serialNumber" if key == "serial" else key: value for key, value in hints.items()}

    def install(self, verb: str, image: str, **fields: Any) -> None:
        check(self.waits and not fields, "`apply` always waits, and has no options")
        name, (url, checksum) = self.server.name, self.images.source(image)
        spec = {
            "online": True,
            "bootMode": "legacy",
            "bootMACAddress": self.server.mac,
            "bmc": {"address": f"redfish-virtualmedia+{self.server.bmc.url}{SYSTEM}", "credentialsName": name},
            "image": {"url": url, "checksum": checksum, "checksumType": "sha256", "format": "raw"},
            "rootDeviceHints": self.hints or None,
            "externallyProvisioned": verb == "adopt",
        }
        login = {key: base64.b64encode(value.encode()).decode() for key, value in LOGIN.items()}
        documents = [
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": login},
            {"apiVersion": "metal3.io/v1alpha1", "kind": "BareMetalHost", "metadata": {"name": name}, "spec": spec},
        ]
        self._run("apply", "-f", self.cluster.write(f"{name}/host.yaml", "\n---\n".join(map(json.dumps, documents))))


CLIENTS: dict[str, type[Client]] = {"cli": Cli, "apply": Apply, "metal3": Metal3, "nova": Nova}
