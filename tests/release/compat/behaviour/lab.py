"""The environment of a frozen script: a cluster, images, and a record of results.

The frozen scripts call this module, so its names and the recorded keys must stay.
"""

import hashlib
import json
import re
import shlex
import subprocess
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.testbed import redfish
from tests.testbed.cluster import Cluster

from . import observe, origin
from .images import DISKS, MIB

PORTS = {"api": 6385, "api/http": 6380}

# The step `fail` fails, and the others succeed.
PLUGIN = """#!/bin/sh
case "$1 $2" in
    describe*) echo '{"steps": [{"name": "NAME", "args": {"version": {"type": "string"}}}]}' ;;
    "run fail") exit 1 ;;
esac
"""
PLUGIN_STEPS = ("flash_nic", "burn_in", "fail")

VARIABLE_TEXT = {
    r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}": "<id>",
    r"\d{4}-\d\d-\d\dT[\d:.]+Z": "<time>",
    r"\b[0-9a-f]{64}\b": "<digest>",
}


@dataclass(frozen=True)
class Target:
    """What the scripts run against."""

    programs: Path
    # The directory of a Python installation with the SDK: see `sdk.install`.
    sdk: Path


class Lab(Cluster):
    """Needs a network namespace of its own, because its ports are fixed."""

    def __init__(self, target: Target, results: dict[str, Any], tls: bool = False) -> None:
        super().__init__(target.programs, ports=PORTS, tls=tls)
        self.target, self.results = target, results
        self.env["PATH"] = f"{target.programs}:{target.sdk}:{self.env['PATH']}"
        self.env["BESSEMER_CONTEXTS_FILE"] = str(self.dir / "contexts.toml")
        self.machines = self.dir / "machines"
        self.origin = self.enter_context(origin.Origin())
        self.callback(self.origin.shutdown)
        # Maps text that varies, or is unreadable, to its replacement in the results.
        self.names = {str(self.dir): "<dir>"}
        self._ports_created = 0
        for name, image in DISKS.items():
            (self.dir / name).write_bytes(image)
            self.origin.put(f"/{name}", image)
            self.name_digest(name)
        self.write("password", "secret\n")
        self.add_plugins(self.dir / "steps.d")

    def config(self, service: str) -> dict[str, object]:
        config = super().config(service)
        if service == "api":
            # A conductor that waits for a processor must not lose its nodes.
            return config | {"conductor_lease_milliseconds": 60_000}
        if service == "image-cache":
            return config | {"file_roots": [str(self.dir)], "http": {"insecure_registries": [origin.ADDRESS]}}
        fake = {"machines_dir": str(self.machines), "agent_program": str(self.programs / "bessemer-agent")}
        return config | {"fake": fake | {"steps_dir": str(self.dir / "steps.d")}}

    def start(self, service: str, env: Mapping[str, str] = {}, **settings: object) -> None:
        super().start(service, env, **settings)
        if service == "api":
            # On a busy host, the next case would give up before the member is ready.
            self.wait_until(lambda: self.json("node", "list") is not None, "the member to respond")

    def start_dev(self, *more_options: str) -> None:
        self.machines = self.dir / "dev/machines"
        self.add_plugins(self.dir / "dev/steps.d")
        super().start_dev(*more_options)

    def add_plugins(self, directory: Path) -> None:
        directory.mkdir(parents=True)
        for step in PLUGIN_STEPS:
            (directory / step).write_text(PLUGIN.replace("NAME", step))
            (directory / step).chmod(0o755)

    def add_bmc(self) -> str:
        """Returns the URL of a Redfish BMC. Its user is `root`, with the file `password`."""
        url = redfish.Bmc(self, redfish.System(), login=("root", "secret")).url
        self.names[url] = "<bmc>"
        return url

    def name_digest(self, file: str) -> str:
        """Returns the SHA-256 of a file. Results have the file's name in its place."""
        with open(self.dir / file, "rb") as content:
            digest = hashlib.file_digest(content, "sha256").hexdigest()
        self.names[digest] = f"<sha256 of {file}>"
        return digest

    def image(self, name: str) -> str:
        """Returns the options that deploy one of the origin's images."""
        return f"--image {origin.URL}/{name} --checksum {self.name_digest(name)}"

    def add_caller(self, name: str, options: str) -> None:
        """Issues a token, for the `caller` of a case."""
        self.write(f"{name}.token", self.json("token", "issue", name, *shlex.split(options))["token"])

    def name_nodes(self) -> None:
        """Makes results show the name of each existing node in place of its id."""
        self.names |= {node["metadata"]["id"]: f"<id of {name}>" for name, node in self.nodes().items()}

    def prepare(self, command: str) -> str:
        """Runs a `bessemer` command that must succeed, and records nothing."""
        return self.cli(*shlex.split(command))

    def add_nodes(self, names: str, state: str = "available", options: str = "", disk_mib: int = 128) -> None:
        """Creates simulated machines. They are not cleaned, unless `options` sets that."""
        if "--automated-clean" not in options:
            options += " --automated-clean false"
        for name in names.split():
            self._ports_created += 1
            machine = f"--port 52:54:00:aa:00:{self._ports_created:02x} --driver-info disk_bytes={disk_mib * MIB}"
            self.prepare(f"node create --name {name} --driver fake {machine} {options}")
        for verb in ("manage", "provide")[: ("enroll", "manageable", "available").index(state)]:
            self.prepare(f"node {verb} {names} --wait")

    def case(
        self,
        command: str,
        nodes: str = "",
        *,
        output: Iterable[str] = (),
        fields: Iterable[str] = (),
        env: Mapping[str, str] = {},
        note: str = "",
        caller: str = "",
        is_sorted: bool = False,
    ) -> subprocess.CompletedProcess[str]:
        """Runs a `bessemer` command, and records its exit code.

        Also records the `output` paths of its JSON output, and the `nodes` with their `fields`:
        at once if the command has `--wait`, and otherwise when they are at rest.
        The output is what the `caller` sees, and the nodes are what an administrator sees.
        `is_sorted` sorts a printed list by name.
        """
        words = shlex.split(command) + (["-o", "json"] if output else [])
        env = {**self.client_env, **env}
        if caller:
            # The client would present the administrator's certificate too.
            del env["BESSEMER_CERTIFICATE_FILE"], env["BESSEMER_KEY_FILE"]
            words += ["--token-file", f"{caller}.token"]
            note = f"as {caller}, {note}" if note else f"as {caller}"
        finished = self.run("bessemer", *words, env=env)
        result: dict[str, Any] = {"exit": finished.returncode}
        if output:
            printed = json.loads(finished.stdout or "null")
            if is_sorted and isinstance(printed, list):
                printed.sort(key=lambda item: item["metadata"]["name"])
            result["output"] = {path: _select(printed, path.split(".")) for path in output}
        if nodes:
            result["nodes"] = self.describe(nodes.split(), fields, at_rest="--wait" not in words)
        # Shown if the result differs, but not frozen.
        result["log"] = finished.stderr[-1500:]
        self.record(f"{command} ({note})" if note else command, result)
        return finished

    def record(self, name: str, result: dict[str, Any]) -> None:
        name = self._normalize(name)
        if name in self.results:
            raise ValueError(f"two cases are named `{name}`: give one a note")
        self.results[name] = json.loads(self._normalize(json.dumps(result)))

    def nodes(self) -> dict[str, Any]:
        return {node["metadata"]["name"]: node for node in self.json("node", "list")}

    def settle(self, names: Collection[str]) -> dict[str, Any]:
        """Waits until no operation on these nodes is in progress, and returns all nodes."""
        nodes: dict[str, Any] = {}

        def is_settled() -> bool:
            nonlocal nodes
            nodes = self.nodes()
            return all(_is_at_rest(nodes[name]["status"]) for name in names if name in nodes)

        self.wait_until(is_settled, f"{', '.join(names)} to be at rest")
        return nodes

    def describe(self, names: Collection[str], fields: Iterable[str] = (), at_rest: bool = False) -> dict[str, Any]:
        """Maps each name to its node's description, or to None if there is no such node."""
        nodes = self.settle(names) if at_rest else self.nodes()
        descriptions: dict[str, Any] = dict.fromkeys(names)
        for name in descriptions.keys() & nodes.keys():
            selected = {path: _select(nodes[name], path.split(".")) for path in fields}
            descriptions[name] = observe.describe(nodes[name], self.disk(nodes[name])) | selected
        return descriptions

    def disk(self, node: dict[str, Any]) -> Path:
        return self.machines / str(node["metadata"]["id"]) / "disk.img"

    def _normalize(self, text: str) -> str:
        for known, name in self.names.items():
            text = text.replace(known, name)
        for pattern, name in VARIABLE_TEXT.items():
            text = re.sub(pattern, name, text)
        return text


def _is_at_rest(status: dict[str, Any]) -> bool:
    has_stopped = status["provision_state"].endswith(("hold", "failed", "error"))
    return (has_stopped or not status.get("target_provision_state")) and not status.get("target_power_state")


def _select(value: Any, path: list[str]) -> Any:
    """Follows a path of keys, in each item of any list on the way."""
    if not path or value is None:
        return value
    if isinstance(value, list):
        return [_select(item, path) for item in value]
    return _select(value.get(path[0]), path[1:])
