"""Generates level-7/: tenants, disk surveys and operations, in a sealed cluster with TLS.

These are the features that level 7 added. They are stored at the level of the release.

The archive has one history in three forms:

    log              the log and its events; no snapshot. Before 2ab018ff, only the log
    snapshot         a snapshot after the last command
    cluster.backup   a backup after the last command

It also has the keys, logins, image cache, operation logs and simulated machines, so that every
node can continue. A machine's disk NAME.img has the serial number NODE-NAME.
"""

import json
import shlex
import shutil
import time
from pathlib import Path

from ..harness import outputs, web
from ..harness.cluster import ORIGIN, FrozenCluster, url
from ..harness.releases import write_json
from ..harness.sealed import PROJECTS, create_keys, views
from . import devices
from .common import (
    IMAGE,
    IMAGE_SHA256,
    IMAGE_URL,
    MIB,
    await_state,
    kill_member,
    origin,
    require_no_snapshot,
    stop_conductor,
)
from .stored_data import AVAILABLE, WRONG_IMAGE, Inventory

# Projects cannot use the names of images.
BY_URL = f"--image {IMAGE_URL} --checksum {IMAGE_SHA256}"
INSTANCE_IMAGE = {"image_source": IMAGE_URL, "image_checksum": IMAGE_SHA256}
USER_DATA = b"a user's data..\n" * 4096

SEALED = {
    "bootc_authorized_keys": "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB anna\n",
    # A file in the cluster's directory, which is the conductor's working directory.
    "ansible_key_file": "/proc/self/cwd/ansible-key",
}

SETTINGS = (
    "allocations.exclude_critical_health=true",
    "boot_seconds=7200",
    "conductor_lease_milliseconds=60000",
    "projects.deploy_interfaces=red:bootc,*:anaconda,green:deploy_ramdisk",
    "projects.steps=red:firmware.update",
    f"projects.sources=red:{url(ORIGIN, '/')}",
    f"ironic_networking.url={devices.URL}{devices.SWITCH_PATH}",
    "ironic_networking.idle_network=access/native_vlan=999",
    "ironic_networking.provisioning_network=access/native_vlan=10",
)

# The contents of the archive.
KEYS = ("pki", "logins", "tokens", "secret-keys", "url-key")
DATA = ("log", "snapshot", "cluster.backup", "cache", "machines", "operation-logs")

# The nodes whose operation logs are expected outputs.
LOGGED = ("hinted", "rebuild-failed", "disk-replaced")


def _steps(*steps: object) -> str:
    return f"--deploy-steps {shlex.quote(json.dumps(steps))}"


# The image is written at priority 80.
HOLD_BEFORE_WRITE = _steps({"step": "hold", "priority": 90})
HOLD_AFTER_WRITE = _steps({"step": "hold", "priority": 70})


class Sample:
    def __init__(self, cluster: FrozenCluster) -> None:
        self.cluster, self.inventory = cluster, Inventory(cluster)
        self.run, self.verbs = cluster.command, cluster.verbs

    def nodes(self, names: str, *verbs: str, options: str = "", disks: tuple[str, ...] = ("disk",)) -> None:
        for name in names.split():
            self.inventory.node(name, options=f"--property disk_wait_seconds=4 {options}")
            for disk in disks:
                self.insert_disk(name, disk)
        self.verbs(names, *verbs)

    def insert_disk(self, node: str, bay: str, content: bytes = b"", serial: str = "") -> None:
        machine = self.cluster.machine_of(node)
        machine.mkdir(parents=True, exist_ok=True)
        with open(machine / f"{bay}.img", "wb") as disk:
            disk.write(content)
            # Without hints, the root disk is the smallest of at least 4 GiB. The files are sparse.
            disk.truncate((4096 if bay == "disk" else 5120) * MIB)
        record = f"E:ID_SERIAL_SHORT={node}-{serial or bay}\nE:ID_MODEL=Simulated\n"
        (machine / f"{bay}.img.udev").write_text(record)

    def set_instance_info(self, node: str, **info: object) -> None:
        patch = [{"op": "add", "path": f"/instance_info/{key}", "value": value} for key, value in info.items()]
        self.cluster.request("PATCH", f"/v1/nodes/{node}", patch)

    def deploy_as(self, caller: str, nodes: str, options: str = "") -> None:
        with self.cluster.caller(caller):
            self.verbs(nodes, f"deploy {BY_URL} --meta-data user=of-{caller} {options}")

    def add_callers(self) -> None:
        roles = {project: f"operator --project {project}" for project in PROJECTS}
        for name, role in (roles | {"otto": "operator", "audrey": "auditor"}).items():
            issued = self.cluster.json("token", "issue", name, "--role", *role.split())
            self.cluster.write(f"logins/{name}", issued["token"])

    def add_site(self) -> None:
        self.add_callers()
        self.cluster.cli("cluster", "settings", *SETTINGS)
        self.run(f"image prepare {IMAGE_URL} --checksum {IMAGE_SHA256} --name tiny")

    def add_disks(self) -> None:
        """Adds machines with two disks. The deployed ones have their system on `disk`."""
        deployed = "hinted unhinted storage rebuild-failed rebuild-broken disk-replaced disk-removed root-replaced"
        self.nodes(f"{deployed} spare adopted adopted-unseen", "manage", disks=("disk", "data"))
        self.insert_disk("storage", "kept", USER_DATA)
        self.run("""node set storage --property 'skip_block_devices=[{"serial": "storage-kept"}]'""")
        self.run("""node set spare --property 'root_device={"serial": "spare-disk"}' --property expected_disks=2""")
        for node in ("adopted", "adopted-unseen"):
            self.insert_disk(node, "disk", IMAGE)
            self.insert_disk(node, "data", USER_DATA)
        self.verbs("storage adopted", "inspect")
        self.verbs("adopted adopted-unseen", f"adopt {BY_URL}")

        self.verbs(f"{deployed} spare", "provide")
        for node in deployed.split():
            order = "deploy --image tiny" + ("" if node == "unhinted" else f" --root-device serial={node}-disk")
            if node == "storage":
                (previewed,) = self.cluster.json("node", *order.split(), node, "--dry-run")
                order += f" --expect {previewed['preview']['facts']}"
            self.verbs(node, order)
            self.insert_disk(node, "data", USER_DATA)

    def add_failures(self) -> None:
        # One rebuild fails before it writes, one while it writes, and one for its new root disk.
        self.verbs("rebuild-failed", f"rebuild {shlex.join(WRONG_IMAGE)}", status=1)
        self.verbs("rebuild-broken", f"rebuild {shlex.join(WRONG_IMAGE)} --image-download-source http", status=1)
        self.insert_disk("root-replaced", "disk", serial="new")
        self.verbs("root-replaced", "rebuild", status=1)

        self.insert_disk("disk-replaced", "data", serial="new")
        for file in self.cluster.machine_of("disk-removed").glob("data.img*"):
            file.unlink()
        # The result depends on the release.
        self.run("node undeploy disk-replaced disk-removed")
        for node in ("disk-replaced", "disk-removed"):
            await_state(self.cluster, node, "clean failed", "available")

    def add_tenants(self) -> None:
        """`green` owns nodes, `red` is their first lessee, and `blue` the next owner or lessee."""
        by_red = "leased lease-ended re-leased handed-over hand-over-failed returned"
        self.nodes(f"{by_red} for-lessee by-rest prepared", *AVAILABLE, options="--owner green --lessee red")
        self.nodes("owned sold leased-later", *AVAILABLE, options="--owner green")
        self.deploy_as("red", by_red)
        self.deploy_as("green", "owned sold leased-later")
        self.deploy_as("otto", "for-lessee")
        with self.cluster.caller("otto"):
            for node in ("by-rest", "prepared"):
                self.set_instance_info(node, **INSTANCE_IMAGE, operator_note="of-otto")
        with self.cluster.caller("red"):
            for node in ("by-rest", "prepared", "lease-ended", "re-leased", "handed-over"):
                self.set_instance_info(node, project_note="of-red")
            order = {"target": "active", "configdrive": {"meta_data": {"user": "of-red"}}}
            self.cluster.request("PUT", "/v1/nodes/by-rest/states/provision", order)
            self.verbs("returned", "undeploy")
        await_state(self.cluster, "by-rest", "active")
        with self.cluster.caller("green"):
            self.run("node set leased-later --lessee red")
            self.run("node set owned --driver-info kernel_append_params=quiet")

        self.run("node set lease-ended --unset lessee")
        self.run("node set re-leased handed-over hand-over-failed returned --lessee blue")
        self.run("node set sold --owner blue")
        self.set_instance_info("re-leased", operator_note="for-blue")
        hand_over = "rebuild --reset config-drive --meta-data user=for-blue"
        self.verbs("handed-over", f"{hand_over} {BY_URL}")
        self.verbs("hand-over-failed", f"{hand_over} {shlex.join(WRONG_IMAGE)}", status=1)

    def add_tenant_resources(self) -> None:
        """Adds a tenant's VLAN, and a tenant's virtual medium that closes a node to the next."""
        self.nodes("switched", options="--network-interface ironic-networking --lessee red")
        (port,) = self.cluster.json("port", "list", "--node", "switched")
        link = f"--local-link-connection switch_id={devices.SWITCH_ID} --local-link-connection port_id=Eth1"
        self.run(f"port set {port['metadata']['id']} {link} --switchport access/native_vlan=100")
        self.nodes("uncleaned", options="--lessee red")
        self.verbs("switched uncleaned", *AVAILABLE)
        self.deploy_as("red", "switched")
        with self.cluster.caller("red"):
            medium = {"device_type": "cdrom", "image_url": IMAGE_URL}
            self.cluster.request("POST", "/v1/nodes/uncleaned/vmedia", medium)
        self.await_operations("uncleaned")
        self.run("node set uncleaned --lessee blue")
        self.await_operations("uncleaned")

    def await_operations(self, node: str) -> None:
        running = ("operation", "list", "--state=running", "--node", node)
        self.cluster.wait_until(lambda: not self.cluster.json(*running), f"the operations of {node} to end")

    def add_allocations(self) -> None:
        self.nodes("pool-1 pool-2 pool-3", *AVAILABLE, options="--lessee red --trait CUSTOM_POOL")
        create = "allocation create --resource-class gold --trait CUSTOM_POOL"
        with self.cluster.caller("red"):
            self.run(f"{create} --name deleted --count 2")
            self.run("allocation delete --group deleted")
            self.run(f"{create} --name expired --ttl 10s")
            self.cluster.wait_until(lambda: not self.cluster.json("allocation", "list"), "the allocation to expire")
            self.run(f"{create} --name single --candidate-node pool-3")
            self.run(f"{create} --name pool --count 2 --ttl 1h")
            self.run("allocation renew --group pool --ttl 12h")
            self.run(f"{create} --name unfilled", status=1)
        self.deploy_as("red", "pool-3", "--allocation single")
        self.deploy_as("red", "pool-1")

    def add_special_keys(self) -> None:
        self.nodes("bootc", options="--deploy-interface bootc")
        key_file = f"--driver-info ansible_key_file={SEALED['ansible_key_file']}"
        self.nodes("ansible", options=f"--deploy-interface ansible {key_file}")
        self.verbs("bootc ansible", *AVAILABLE)
        container = f"oci://{web.HOST}:{ORIGIN}/os:latest"
        self.set_instance_info("bootc", image_source=container, bootc_authorized_keys=SEALED["bootc_authorized_keys"])
        self.nodes("observed", "manage", options="--driver-info observe_only=true")

    def add_unfinished(self) -> None:
        """Leaves a deployment at each stage, and an idle agent. Stops the conductor."""
        names = "booting surveyed writing written rebuilding ordered"
        self.nodes(names, options="--lessee red", disks=("disk", "data"))
        self.nodes("idle", options="--driver-info fast_track=true")
        self.verbs(f"{names} idle", *AVAILABLE)
        hint = "--root-device 'serial=<in> -disk'"
        self.deploy_as("red", "rebuilding", hint)
        self.insert_disk("rebuilding", "data", USER_DATA)
        slow_boot = self.cluster.machine_of("booting") / "boots-slowly"
        slow_boot.touch()
        with self.cluster.caller("red"):
            self.run(f"node deploy booting {BY_URL} {hint}")
            self.run(f"node deploy surveyed writing {BY_URL} {hint} {HOLD_BEFORE_WRITE}")
            self.run(f"node deploy written {BY_URL} {hint} {HOLD_AFTER_WRITE}")
            self.run(f"node rebuild rebuilding {BY_URL} {HOLD_BEFORE_WRITE}")
        await_state(self.cluster, "booting", "wait call-back")
        for node in ("surveyed", "writing", "written", "rebuilding"):
            await_state(self.cluster, node, "deploy hold")

        # The agent retries its download.
        self.cluster.stop("image-cache")
        self.run("node unhold writing")
        await_state(self.cluster, "writing", "wait call-back")
        stop_conductor(self.cluster)
        slow_boot.unlink()
        with self.cluster.caller("red"):
            self.run(f"node deploy ordered {BY_URL} {hint}")

    def save(self, target: Path) -> str:
        """Records the outputs, saves the history in its three forms, and returns the chain tip."""
        cluster = self.cluster
        tip = outputs.chain_tip(cluster)
        kill_member(cluster)
        require_no_snapshot(cluster.dir / "member")
        shutil.copytree(cluster.dir / "member", cluster.dir / "log")
        cluster.start("api")
        # The restart has dropped what is not stored, such as the progress of a boot.
        write_json(target / "expected.json", views(cluster))
        self.run("cluster snapshot")
        self.run("cluster backup cluster.backup")
        if outputs.chain_tip(cluster) != tip:
            raise RuntimeError("the snapshot has events that the log lacks")
        cluster.stop("api")
        (cluster.dir / "member").rename(cluster.dir / "snapshot")
        return tip


def generate(plain: FrozenCluster, output: Path) -> None:
    target = output / "level-7"
    with FrozenCluster(plain.programs, is_sealed=True) as cluster, origin(), devices.serve():
        create_keys(cluster)
        for service in ("api", "image-cache", "conductor"):
            cluster.start(service)
        sample = Sample(cluster)
        sample.add_site()
        sample.add_disks()
        sample.add_failures()
        sample.add_tenants()
        sample.add_tenant_resources()
        sample.add_allocations()
        sample.add_special_keys()
        write_json(target / "logs.json", {node: cluster.json("node", "logs", node)["lines"] for node in LOGGED})
        sample.add_unfinished()
        tip = sample.save(target)
        facts = {"tip": tip, "time": time.time(), "image_bytes": len(IMAGE), "image_sha256": IMAGE_SHA256}
        write_json(target / "facts.json", facts | {"sealed": SEALED})
        cluster.pack(target / "data.tar.zst", *KEYS, *DATA)
