"""Generates level-6/: the features that level 6 added, stored at the level of the release.

The archive has two histories, each in two data directories that must report the same outputs:

    original/log        the log and its events; no snapshot. Before 2ab018ff, only the log
    original/snapshot   a snapshot after the last command
    restored/log        a restore of the original's backup, and later commands in the log
    restored/snapshot   a snapshot after the last of those

The simulated machines are those of the original. Tokens and hosts need TLS and a site, so they are
in three-hosts/.
"""

import hashlib
import json
import shlex
import shutil
import subprocess
import time
from pathlib import Path
from typing import Any

from tests.testbed.checks import wait_until

from ..harness import outputs, web
from ..harness.cluster import API, ORIGIN, FrozenCluster, address, url
from ..harness.releases import write_json
from . import devices
from .common import IMAGE, IMAGE_SHA256, IMAGE_URL, MIB, await_state, kill_member, require_no_snapshot, stop_conductor
from .stored_data import ACTIVE, AVAILABLE, WRONG_IMAGE, Inventory

# The image cache defers the raw digest of an image of at least this size.
LARGE_BYTES = 1024 * MIB

# Gives a simulated machine's agent the further options in the machine's file `agent-options`.
AGENT = """#!/bin/sh
for word; do
    [ "$previous" != --state-dir ] || options=$(cat "$word/../agent-options" 2>/dev/null)
    previous=$word
done
exec {program} "$@" $options
"""

# Names its image, which needs the ledger's image names to be recognized as unchanged.
MANIFEST = """apiVersion: bessemer/v1
kind: Node
metadata: {name: applied}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
ports: ['52:54:00:00:02:01']
deployment:
  image: {source: tiny}
"""

SETTINGS = (
    "cleaning.runbook_by_resource_class=silver:CUSTOM_RESET",
    "conductor_lease_milliseconds=60000",
    "image_source_timeout_seconds=45",
    f"ironic_networking.url={devices.URL}{devices.SWITCH_PATH}",
    "ironic_networking.idle_network=access/native_vlan=999",
    "ironic_networking.provisioning_network=access/native_vlan=10",
    "ironic_networking.shared_vlans=200,201",
    f"neutron.url={devices.URL}",
    "neutron.provisioning_network=provisioning",
)


class Sample:
    def __init__(self, cluster: FrozenCluster) -> None:
        self.cluster, self.inventory = cluster, Inventory(cluster)
        agent = cluster.dir / cluster.write("agent", AGENT.format(program=cluster.programs / "bessemer-agent"))
        agent.chmod(0o700)
        self.fake = {"machines_dir": str(cluster.dir / "machines"), "agent_program": str(agent)}

    def run(self, command: str, status: int = 0) -> str:
        return self.cluster.cli(*shlex.split(command), status=status)

    def show(self, node: str) -> Any:
        return self.cluster.json("node", "show", node)

    def machine(self, node: str) -> Path:
        directory = self.cluster.machine(self.show(node)["metadata"]["id"])
        directory.mkdir(parents=True, exist_ok=True)
        return directory

    def node(self, name: str, *verbs: str, options: str = "") -> None:
        """Adds a node whose disk has a serial number, and so is recognized under another path."""
        self.inventory.node(name, options=options)
        (self.machine(name) / "disk.img.udev").write_text(f"E:ID_SERIAL_SHORT=disk-{name}\nE:ID_MODEL=Simulated\n")
        self.verbs(name, *verbs)

    def verbs(self, nodes: str, *verbs: str) -> None:
        for verb in verbs:
            self.run(f"node {verb} {nodes} --wait --timeout 240")

    def add_settings_and_images(self) -> None:
        self.run("""runbook create CUSTOM_RESET --steps '[{"step": "reboot"}]'""")
        self.cluster.cli("cluster", "settings", *SETTINGS, "image_copies=3")
        self.run("cluster settings --unset image_copies")
        for value in ("false", "true"):
            self.run(f"cluster settings --automated-clean {value}")
        self.run(f"image prepare {IMAGE_URL} --checksum {IMAGE_SHA256} --name tiny")
        self.run("image pin tiny")
        # The name moves from the first upload to the second, and the third is evicted.
        for number, name in enumerate(("moved", "moved", "evicted")):
            upload = self.cluster.dir / f"upload-{number}.raw"
            upload.write_bytes(IMAGE.replace(b"frozen", b"file-%d" % number))
            self.run(f"image prepare {upload} --name {name}")
        self.run("image evict evicted --force")

    def add_identities(self, bmc: devices.Devices) -> None:
        """Adds machines whose BMC or agent reports an identity, and replaces two boards."""
        for number, name in enumerate(("replaced", "accepted"), 1):
            bmc.boards[name] = number
            info = {"address": devices.URL, "system_id": f"{devices.SYSTEMS}/{name}"}
            options = " ".join(f"--driver-info redfish_{key}={value}" for key, value in info.items())
            self.run(f"node create --name {name} --driver redfish {options}")
            self.verbs(name, "manage", "power on")
            bmc.boards[name] += 100
            self.run(f"node power off {name} --wait", status=1)
        self.run("node accept-machine accepted --port 52:54:00:00:02:02")

        self.node("two-disks")
        machine = self.machine("two-disks")
        with open(machine / "data.img", "wb") as disk:
            disk.truncate(16 * MIB)
        options = f"--system-uuid 4c4c4544-0042-4810-8056-b4c04f39ffff --disk {machine}/data.img"
        (machine / "agent-options").write_text(options)
        protected = shlex.quote(json.dumps([{"name": f"{machine}/data.img"}]))
        self.run(f"node set two-disks --property skip_block_devices={protected}")
        self.verbs("two-disks", "manage", "inspect", "deploy --provide --image tiny")

    def add_orders(self) -> None:
        self.node("previewed", *AVAILABLE)
        order = "deploy --image tiny --meta-data hostname=previewed"
        (previewed,) = self.cluster.json("node", *order.split(), "previewed", "--dry-run")
        self.verbs("previewed", f"{order} --expect {previewed['preview']['facts']}")

        user_data = self.cluster.write("user-data", "no known first line\n")
        self.node("handed-over", *ACTIVE, options="--lessee team-a")
        self.run("node set handed-over --lessee team-b")
        self.verbs("handed-over", f"rebuild --reset config-drive --user-data {user_data}")

        # Both rebuilds fail before they write. One node keeps its previous deployment on record.
        for name in ("revertible", "reverted"):
            self.node(name, *ACTIVE)
            self.cluster.cli("node", "rebuild", name, *WRONG_IMAGE, "--wait", status=1)
        self.verbs("reverted", "abort")

        checksums = url(ORIGIN, "/SHA256SUMS")
        download = f"deploy --image {IMAGE_URL} --checksum {checksums} --image-download-source http"
        self.node("downloaded", *AVAILABLE, download)
        boot_iso = f"--deploy-interface ramdisk --boot-iso {url(ORIGIN, '/live.iso')}"
        self.node("ramdisk", *AVAILABLE, f"deploy {boot_iso} --meta-data hostname=ramdisk")

        self.node("idle", *AVAILABLE, options="--driver-info fast_track=true")
        self.run("node set idle --owner team-a")
        self.run(f"apply -f {self.cluster.write('fleet.yaml', MANIFEST)}")

    def add_rollout(self) -> None:
        """Leaves a paused rollout with a deployed, a skipped and a pending node."""
        for name in ("canary", "skipped", "pending"):
            self.node(f"rollout-{name}", *AVAILABLE)
        nodes = "rollout-canary rollout-skipped rollout-pending"
        # Without a conductor, the canary cannot finish before the pause.
        self.cluster.stop("conductor")
        self.run(f"rollout apply {nodes} --image tiny --name bound")
        self.run("rollout pause bound")
        self.cluster.start("conductor", fake=self.fake)
        self.run("node set rollout-skipped --lessee team-b")
        await_state(self.cluster, "rollout-canary", "active")

    def add_results(self) -> None:
        options = "--property erase_minimum_level=clear --trait CUSTOM_RESET"
        self.node("erased", "manage", "clean --clean-step erase_devices_metadata", options=options)
        self.run("node set erased --resource-class silver")
        self.verbs("erased", "provide")
        image = {"component": "BIOS", "url": url(ORIGIN, "/2.0"), "version": "2.0"}
        steps = shlex.quote(json.dumps([{"step": "firmware.update", "args": {"settings": [image]}}]))
        self.node("flashed", "manage", f"clean --plugin-steps {steps}")

    def add_networks(self) -> None:
        ports = {}
        for number, name in enumerate(("switched", "stuck", "forgotten"), 1):
            self.node(name, options="--network-interface ironic-networking --lessee team-a")
            (port,) = self.cluster.json("port", "list", "--node", name)
            ports[name] = port["metadata"]["id"]
            link = f"--local-link-connection switch_id={devices.SWITCH_ID} --local-link-connection port_id=Eth{number}"
            switchport = "--switchport trunk/native_vlan=100/allowed_vlans=200"
            self.run(f"port set {ports[name]} {link} {switchport}")
            self.verbs(name, *AVAILABLE)
        self.verbs("switched stuck", "deploy --image tiny")
        self.run(f"port set {ports['stuck']} --switchport access/native_vlan={devices.FAILING_VLAN}")
        wait_until(lambda: self.show("stuck")["status"]["network"].get("error"), "the move to fail")
        self.run("node set forgotten --network-interface noop")

        self.node("vifs", options="--network-interface flat")
        first, second = (f"22222222-0000-4000-8000-00000000000{number}" for number in (1, 2))
        for command in (f"attach vifs {first}", f"detach vifs {first}", f"attach vifs {second}"):
            self.run(f"node vif {command}")

    def add_nodes_to_hold(self) -> None:
        for name in ("spare", "vacant", "released", "kept", "rebuilt", "adopted", "resumed"):
            self.node(name)
        self.verbs("spare vacant released kept rebuilt adopted", *AVAILABLE)
        self.verbs("rebuilt adopted", "deploy --image tiny")
        self.verbs("resumed", "manage")
        self.run("""node clean resumed --plugin-steps '[{"step": "hold"}]'""")
        await_state(self.cluster, "resumed", "clean hold")

    def forget_conductor(self) -> None:
        self.cluster.start("conductor", id="rack2", fake=self.fake)
        stop_conductor(self.cluster)
        self.run("conductor forget rack2")

    def start_large_deployment(self, name: str, image: bytes) -> None:
        self.node(name, *AVAILABLE, options=f"--driver-info disk_bytes={LARGE_BYTES + 32 * MIB}")
        checksum = hashlib.sha256(image).hexdigest()
        self.run(f"node deploy {name} --image {url(ORIGIN, f'/{name}.qcow2')} --checksum {checksum}")

    def finish_large_deployment(self, name: str) -> None:
        await_state(self.cluster, name, "active")
        # The machine gets an empty disk at its next use.
        (self.machine(name) / "disk.img").unlink()

    def raw_digest(self, node: str) -> str:
        return str(self.show(node)["status"]["deployment"]["image"].get("raw_hash_value", ""))

    def deploy_with_deferred_digest(self, image: bytes) -> tuple[Path, bytes]:
        """Returns the image's cache entry, as it was before the digest was computed."""
        catalogue = self.cluster.dir / "cache/catalogue"
        known = set(catalogue.glob("*.json"))
        self.start_large_deployment("deferred", image)
        # The digest takes about a second, which is too short for the interval of `wait_until`.
        deadline = time.monotonic() + 240
        while not (added := set(catalogue.glob("*.json")) - known) and time.monotonic() < deadline:
            time.sleep(0.005)
        (file,) = added
        entry = file.read_bytes()
        self.finish_large_deployment("deferred")
        if json.loads(entry)["raw_hash_value"] or self.raw_digest("deferred"):
            raise RuntimeError("the raw digest was not deferred")
        return file, entry

    def act_after_restore(self) -> None:
        """Releases some nodes in each way. The others stay held."""
        self.verbs("vacant", "deploy --image tiny")
        self.verbs("adopted", f"adopt --image {IMAGE_URL} --checksum {IMAGE_SHA256}")
        self.run("cluster release released rebuilt")
        self.run("cluster release kept --keep-available")
        self.run("cluster release resumed --resume")

    def save(self, history: str, target: Path) -> None:
        """Records the member's outputs, stops it, and saves its directory in both forms."""
        cluster = self.cluster
        for name, value in outputs.collect_level_6(cluster).items():
            write_json(target / history / f"{name}.json", value)
        tip = outputs.chain_tip(cluster)
        write_json(target / history / "facts.json", {"tip": tip})
        kill_member(cluster)
        shutil.copytree(cluster.dir / "member", cluster.dir / history / "log")
        cluster.start("api", image_caches=[])
        self.run("cluster snapshot")
        self.run(f"cluster backup {history}/cluster.backup")
        if outputs.chain_tip(cluster) != tip:
            raise RuntimeError("the snapshot has events that the log lacks")
        cluster.stop("api")
        (cluster.dir / "member").rename(cluster.dir / history / "snapshot")


def _large_image(directory: Path, name: str) -> tuple[bytes, str]:
    """Returns a qcow2 image that is mostly holes, and the SHA-256 of its raw bytes."""
    raw, qcow2 = directory / f"{name}.raw", directory / f"{name}.qcow2"
    with open(raw, "w+b") as file:
        file.write(IMAGE + name.encode())
        file.truncate(LARGE_BYTES)
        file.seek(0)
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    subprocess.run(["qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, qcow2], check=True)
    return qcow2.read_bytes(), digest


def generate(cluster: FrozenCluster, output: Path) -> None:
    target, sample = output / "level-6", Sample(cluster)
    digested, _ = _large_image(cluster.dir, "digested")
    deferred, deferred_digest = _large_image(cluster.dir, "deferred")
    files = {
        "/tiny.raw": IMAGE,
        "/SHA256SUMS": f"{IMAGE_SHA256}  tiny.raw\n".encode(),
        "/digested.qcow2": digested,
        "/deferred.qcow2": deferred,
    }
    cluster.write("secret-keys", cluster.cli("secrets", "key"))
    with web.serve(ORIGIN, files), devices.serve() as bmc:
        cluster.start("api")
        cluster.start("image-cache")
        sample.forget_conductor()
        cluster.start("conductor", fake=sample.fake)
        sample.add_settings_and_images()
        sample.add_identities(bmc)
        sample.add_orders()
        sample.add_rollout()
        sample.add_results()
        sample.add_networks()
        sample.add_nodes_to_hold()
        sample.start_large_deployment("digested", digested)
        sample.finish_large_deployment("digested")
        wait_until(lambda: sample.raw_digest("digested"), "the raw digest to be recorded")

        # A member without image caches does not learn of the next digest.
        cluster.stop("conductor")
        kill_member(cluster)
        cluster.start("api", image_caches=[])
        cluster.start("conductor", fake=sample.fake)
        entry_file, entry = sample.deploy_with_deferred_digest(deferred)
        stop_conductor(cluster)
        sample.save("original", target)
        subprocess.run(["cp", "-a", "--sparse=always", "machines", "original"], cwd=cluster.dir, check=True)

        sample.run(f"cluster restore original/cluster.backup --data-dir member --member-id 1 --address {address(API)}")
        cluster.start("api")
        cluster.start("conductor", fake=sample.fake)
        sample.act_after_restore()
        wait_until(lambda: sample.raw_digest("deferred"), "the raw digest to be recorded")
        stop_conductor(cluster)
        sample.save("restored", target)

    cluster.stop("image-cache")
    # As if the cache had stopped before it finished the digest.
    entry_file.write_bytes(entry)
    require_no_snapshot(cluster.dir / "original/log")
    shutil.rmtree(cluster.dir / "machines")
    (cluster.dir / "original/machines").rename(cluster.dir / "machines")
    facts = {"image_bytes": len(IMAGE), "image_sha256": IMAGE_SHA256, "deferred_sha256": deferred_digest}
    write_json(target / "facts.json", facts)
    cluster.pack(target / "data.tar.zst", "original", "restored", "cache", "machines", "secret-keys", "fleet.yaml")
