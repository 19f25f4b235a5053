"""Searches a cluster's stored files for private values, with default settings."""

import base64
import gzip
import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.testbed.checks import check
from tests.testbed.cluster import Cluster

from . import markers
from .origin import Origin, disk
from .policy import SEALED
from .report import Report
from .search import PASSWORD_HASH

SECTION = "Stored files"
ZSTD_FRAME = re.compile(re.escape(b"\x28\xb5\x2f\xfd"))
#: Machines and plug-ins must get their values, and a cache keeps each image's URL to fetch it again.
NOT_STORES = {"machines", "input", "step-inputs", "image-cache"}
#: These keep the history, so they must have the drive that was not sealed.
CONTROLS = {"api", "stream", "export", "plain.backup", "compressed.backup"}


def check_private_values(cluster: Cluster, report: Report) -> None:
    _start(cluster)
    unsealed, sealed = markers.Markers(), markers.Markers()
    origin = Origin(cluster)
    commands = ["node deploy one", "node rebuild one", "rollout apply two", "rollout apply two --rebuild"]
    for command in commands:
        _deploy(cluster, f"{command} {_request(cluster, origin, command, sealed)}", sealed)
    _plant_others(cluster, origin, sealed)
    _deploy_by_rest(cluster, "three", sealed)
    cluster.cli("secrets", "rotate")
    cluster.cli("cluster", "settings", "seal_config_drives=false")
    _deploy(cluster, f"node deploy control --image=file://{cluster.dir}/input/disk.raw", unsealed)
    _write_copies(cluster)
    found: dict[str, set[str]] = {}
    for path, content in _stored(cluster.dir):
        for text, excerpt in markers.find(content).items():
            found.setdefault(path.parts[0], set()).add(text)
            if text in sealed:
                report.add(SECTION, f"{path.parts[0]} has a private value", sealed[text].place, excerpt)
        report.expect(SECTION, not PASSWORD_HASH.search(content), f"{path.parts[0]} has a password's hash")
    for store in CONTROLS:
        missed = unsealed.keys() - found.get(store, set())
        report.expect("Controls", not missed, f"the search misses an unsealed config drive in {store}", missed)


def _start(cluster: Cluster) -> None:
    (cluster.dir / "input").mkdir()
    (cluster.dir / "input/disk.raw").write_bytes(disk("stored"))
    nats = ["--addr", cluster.host, "--port", str(cluster.port("nats")), "--jetstream"]
    cluster.serve("nats", ["nats-server", *nats, "--store_dir", cluster.dir / "stream"])
    fake = {"machines_dir": str(cluster.dir / "machines"), "agent_program": str(cluster.programs / "bessemer-agent")}
    (cluster.dir / "steps").mkdir()
    shutil.copy(Path(__file__).with_name("step-plugin"), cluster.dir / "steps")
    fake["steps_dir"] = str(cluster.dir / "steps")
    cluster.start_all(
        cache={"file_roots": [str(cluster.dir / "input")]},
        conductor={"fake": fake, "nats": {"url": f"nats://{cluster.address('nats')}"}},
    )
    for number, name in enumerate(["control", "one", "two", "three"]):
        options = ["--driver=fake", f"--driver-info=disk_bytes={128 << 20}", "--automated-clean=false"]
        cluster.cli("node", "create", f"--name={name}", f"--port=52:54:00:5e:a1:0{number}", *options)
        cluster.cli("node", "manage", name, "--wait")
        cluster.cli("node", "provide", name, "--wait")


def _documents(planted: markers.Markers, place: str) -> dict[str, object]:
    def marker(part: str) -> str:
        return planted.new(f"{place}: {part}", SEALED)

    return {
        "user_data": f"#cloud-config\npassword: {marker('user data')}\n",
        "meta_data": {"admin_pass": marker("meta data"), "meta": {"note": marker("nested meta data")}},
        "vendor_data": {"licence": marker("vendor data")},
        "network_data": {"links": [], "networks": [], "note": marker("network data")},
    }


def _deploy(cluster: Cluster, command: str, planted: markers.Markers) -> None:
    drive = cluster.dir / "input/drive"
    (drive / "openstack/latest").mkdir(parents=True, exist_ok=True)
    for name, document in _documents(planted, command).items():
        is_text = isinstance(document, str)
        path = drive / "openstack/latest" / (name if is_text else f"{name}.json")
        path.write_text(str(document) if is_text else json.dumps(document))
    (drive / "openstack/injected").write_text(planted.new(f"{command}: file", SEALED))
    cluster.cli(*command.split(), f"--config-drive={drive}", "--wait")


def _request(cluster: Cluster, origin: Origin, place: str, planted: markers.Markers) -> str:
    """Returns the options for an image at a signed URL, and a step with a secret."""
    image, sums = (origin.url(path, planted.new(f"{place}: {path}", SEALED)) for path in ("/files/a", "/sums/a"))
    args = {"password": planted.new(f"{place}: step's password", SEALED)}
    steps = [{"interface": "deploy", "step": "record", "priority": 65, "args": args}]
    return f"--image={image} --checksum={sums} --deploy-steps={cluster.write('input/steps.json', json.dumps(steps))}"


def _leaves(value: object) -> list[str]:
    if isinstance(value, dict | list):
        return [leaf for it in (value.values() if isinstance(value, dict) else value) for leaf in _leaves(it)]
    return [str(value)]


def _plant_others(cluster: Cluster, origin: Origin, planted: markers.Markers) -> None:
    def marker(place: str) -> str:
        return planted.new(place, SEALED)

    files = [{"path": "/etc/key", "content": base64.b64encode(marker("injected file").encode()).decode()}]
    steps = {
        "inject_files": ("deploy", {"files": files}),
        "apply_configuration": ("bios", {"settings": [{"name": "AdminPassword", "value": marker("BIOS password")}]}),
    }
    for number, (step, (interface, args)) in enumerate(steps.items()):
        body = {"interface": interface, "step": step, "args": args}
        name = f"CUSTOM_{number}"
        cluster.rest("POST", "/v1/deploy_templates", {"name": name, "steps": [body | {"priority": 50}]})
        for path, value in ("/extra/rack", "r1"), ("/steps/0/priority", 51):
            cluster.rest("PATCH", f"/v1/deploy_templates/{name}", [{"op": "add", "path": path, "value": value}])
        kept = cluster.cli("deploy-template", "show", name, "--output=json")
        check(all(text in str(kept) for text in _leaves(args)), f"a patch has changed the arguments of {name}: {kept}")
        if interface != "deploy":
            cluster.rest("POST", "/v1/runbooks", {"name": name, "steps": [body | {"order": 1}]})
    ramdisk = origin.url("/files/ramdisk", marker("query in driver_info"), marker("login in driver_info"))
    cluster.cli("node", "create", "--name=spare", "--driver=fake", f"--driver-info=deploy_iso={ramdisk}")
    files = [{"path": "/etc/key", "content": base64.b64encode(marker("file in properties").encode()).decode()}]
    cluster.rest("PATCH", "/v1/nodes/spare", [{"op": "add", "path": "/properties/inject_files", "value": files}])
    cluster.rest("PATCH", "/v1/nodes/spare", [{"op": "add", "path": "/properties/inject_files/0/mode", "value": 384}])
    shown = cluster.rest("GET", "/v1/nodes/spare")["properties"]["inject_files"]
    check(shown == [files[0] | {"mode": 384}], f"an admin reads the injected file as {shown}")
    cluster.rest("PUT", "/v1/nodes/one/states/provision", {"target": "rescue", "rescue_password": marker("rescue")})
    cluster.wait_until(lambda: cluster.state("one") == "rescue", "the rescue")


def _deploy_by_rest(cluster: Cluster, node: str, planted: markers.Markers) -> None:
    """Sends a whole volume, as Nova does."""
    volume = cluster.dir / "input/volume/openstack/latest"
    volume.mkdir(parents=True)
    (volume / "meta_data.json").write_text(json.dumps({"uuid": "a", "admin_pass": planted.new("volume", SEALED)}))
    command = ["xorriso", "-as", "mkisofs", "-J", "-r", "-V", "config-2", str(volume.parents[1])]
    iso = subprocess.run(command, capture_output=True, check=True).stdout
    info = {"image_source": f"file://{cluster.dir}/input/disk.raw", "configdrive": _documents(planted, "instance_info")}
    cluster.rest("PATCH", f"/v1/nodes/{node}", [{"op": "add", "path": "/instance_info", "value": info}])
    body = {"target": "active", "configdrive": base64.b64encode(gzip.compress(iso)).decode()}
    cluster.rest("PUT", f"/v1/nodes/{node}/states/provision", body)
    cluster.wait_until(lambda: cluster.state(node) == "active", f"the deployment of {node}")
    # This one takes the drive of `instance_info`.
    cluster.rest("PUT", f"/v1/nodes/{node}/states/provision", {"target": "rebuild"})
    cluster.wait_until(lambda: cluster.state(node) == "active", f"the rebuild of {node}")
    written = (cluster.machine(cluster.json("node", "show", node)["metadata"]["id"])).glob("*.img")
    found = {text for path in written for text in markers.find(path.read_bytes())}
    wanted = {it.text for it in planted.values() if it.place.startswith("instance_info")}
    check(wanted <= found, f"the disk of {node} lacks the sealed drive of its instance_info")


def _write_copies(cluster: Cluster) -> None:
    # Each subject is published in order, so these are the last events of theirs.
    nodes = ["control", "one", "two", "three"]
    for node in nodes:
        cluster.cli("node", "set", node, f"--description=last-of-{node}")

    def is_published() -> bool:
        content = b"".join(content for _, content in _stored(cluster.dir / "stream"))
        return all(f"last-of-{node}".encode() in content for node in nodes)

    cluster.wait_until(is_published, "the events in the stream")
    cluster.cli("event", "export", "export")
    cluster.cli("cluster", "backup", "--compress=false", "plain.backup")
    cluster.cli("cluster", "backup", "compressed.backup")
    cluster.cli("cluster", "snapshot")


def _stored(directory: Path) -> Iterator[tuple[Path, bytes]]:
    """Yields the content of each file, and of each zstd frame in it."""
    for file in directory.rglob("*"):
        path = file.relative_to(directory)
        if path.parts[0] in NOT_STORES or not file.is_file():
            continue
        content = file.read_bytes()
        yield path, content
        for frame in ZSTD_FRAME.finditer(content):
            # zstd fails on what follows a frame, after it has written that frame.
            unpack = ["zstd", "--decompress", "--stdout", "--quiet"]
            yield path, subprocess.run(unpack, input=content[frame.start() :], capture_output=True, check=False).stdout
