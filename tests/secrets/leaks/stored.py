"""Searches a cluster's stored files for the content of config drives, before and after they are sealed."""

import base64
import gzip
import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from testbed.checks import check
from testbed.cluster import Cluster

from . import markers
from .origin import disk
from .policy import SEALED
from .report import Report

SECTION = "Stored files"
ZSTD_FRAME = re.compile(re.escape(b"\x28\xb5\x2f\xfd"))
#: The machines must have their drives, and the test's own input has them.
NOT_STORES = {"machines", "input"}
#: These keep the history, so they must have the drive that was not sealed.
CONTROLS = {"api", "stream", "export", "plain.backup", "compressed.backup"}


def check_config_drives(report: Report) -> None:
    with Cluster() as cluster:
        _start(cluster)
        unsealed, sealed = markers.Markers(), markers.Markers()
        _deploy(cluster, "node deploy control", unsealed)
        cluster.cli("cluster", "settings", "seal_config_drives=true")
        commands = ["node deploy one", "node rebuild one", "rollout apply two", "rollout apply two --rebuild"]
        for command in commands:
            _deploy(cluster, command, sealed)
        _deploy_by_rest(cluster, "three", sealed)
        cluster.cli("secrets", "rotate")
        _write_copies(cluster)
        found: dict[str, set[str]] = {}
        for path, content in _stored(cluster.dir):
            for text, excerpt in markers.find(content).items():
                found.setdefault(path.parts[0], set()).add(text)
                if text in sealed:
                    report.add(SECTION, f"{path.parts[0]} has a sealed config drive", sealed[text].place, excerpt)
        for store in CONTROLS:
            missed = unsealed.keys() - found.get(store, set())
            report.expect("Controls", not missed, f"the search misses an unsealed config drive in {store}", missed)


def _start(cluster: Cluster) -> None:
    (cluster.dir / "input").mkdir()
    (cluster.dir / "input/disk.raw").write_bytes(disk("stored"))
    nats = ["--addr", cluster.host, "--port", str(cluster.port("nats")), "--jetstream"]
    cluster.serve("nats", ["nats-server", *nats, "--store_dir", cluster.dir / "stream"])
    fake = {"machines_dir": str(cluster.dir / "machines"), "agent_program": str(cluster.programs / "bessemer-agent")}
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
    image = f"--image=file://{cluster.dir}/input/disk.raw"
    cluster.cli(*command.split(), image, f"--config-drive={drive}", "--wait")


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
    cluster.cli("cluster", "backup", "plain.backup")
    cluster.cli("cluster", "backup", "--compress", "compressed.backup")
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
