"""The interpreter of the tables.

A step is a public method of `Hardware`, `Orders` or `Checks`: `plug stick 2 bus=usb` calls
`plug("stick", "2", bus="usb")`. In a step, `{root.serial}` is the serial number of the medium
`root`, and `{dev}` is the machine's /dev. Sizes are in GiB.
"""

import json
import re
import shlex
import threading
from contextlib import ExitStack, suppress
from typing import Any

from tests.testbed.checks import TIMEOUT, Failure, check, check_contains
from tests.testbed.redfish import Json

from ..model.disks import GIB
from ..model.machine import PYTHON_AGENT_ISO
from .clients import CLIENTS, Client, Refused
from .images import Images
from .jobs import Job
from .rounds import Points
from .server import Server
from .storage import VENDORS
from .workload import Workload


def run(workload: Workload, images: Images, job: Job, client: str, points: Points) -> None:
    with ExitStack() as owner:
        server = Server(owner, workload.cluster, next(workload.numbers), points)
        interpreter = Checks(CLIENTS[client](owner, workload, images, server))
        steps = f"{job.machine}; {job.steps}; holds {job.result}".split("; ")
        for index, step in enumerate(steps):
            try:
                text = step.format(dev=server.run_dir, **server.storage.devices(), **server.storage.drives)
                interpreter.call(*shlex.split(text))
                check(not server.boot_error, "a boot has failed")
                # The cluster knows nothing of a machine that is still being assembled.
                if len(job.machine.split("; ")) <= index < len(steps) - 1:
                    points.after(step)
            except Failure as failure:
                context = f"after: {'; '.join(steps[:index])}\ndisks of {server.name}: {interpreter.contents()}"
                raise Failure(f"`{step}`: {failure}\n{context}") from server.boot_error


class Steps:
    def __init__(self, client: Client) -> None:
        self.client, self.cluster = client, client.cluster
        self.server, self.storage = client.server, client.server.storage
        self.points = client.server.points
        self.is_rescued = False

    def call(self, name: str, *words: str, **options: str) -> None:
        options |= dict(word.split("=", 1) for word in words if "=" in word)
        getattr(self, name.replace("-", "_"))(*(word for word in words if "=" not in word), **options)

    def contents(self) -> dict[str, str]:
        return {name: medium.content() for name, medium in self.storage.devices().items()}


class Hardware(Steps):
    """Changes to the machine, of which the cluster is not informed."""

    def plug(self, name: str, size: str, content: str = "blank", bus: str = "", wwn: str = "") -> None:
        self._stop_idle_agent()
        disk = self.storage.disks[name] = self.storage.new_drive(_bytes(size), bus)
        disk.wwn = wwn or disk.wwn
        disk.fill(content)

    def pull(self, name: str) -> None:
        self._stop_idle_agent()
        self.storage.remove(name)

    def replace(self, name: str, content: str = "blank", size: str = "") -> None:
        """Puts another drive into the bay of a disk, or of a controller's drive."""
        self._stop_idle_agent()
        bays = self.storage.drives if name in self.storage.drives else self.storage.disks
        old = self.storage.removed[name] = bays[name]
        old.detach()
        bays[name] = self.storage.new_drive(_bytes(size) if size else old.size)
        bays[name].fill(content)
        self.storage.failed.discard(name)
        self.server.hidden.discard(name)

    def hide(self, name: str) -> None:
        """The kernel no longer finds a device, which the BMC lists as healthy."""
        self._stop_idle_agent()
        self.server.hidden.add(name)

    def reseat(self, name: str) -> None:
        self._stop_idle_agent()
        self.server.hidden.remove(name)

    def kill(self, name: str) -> None:
        """A drive fails, and stays in its bay."""
        self.hide(name)
        self.storage.failed.add(name)

    def resize(self, name: str, size: str) -> None:
        self._stop_idle_agent()
        self.storage.devices()[name].resize(_bytes(size))

    def reorder(self) -> None:
        """Reverses the order of the kernel names."""
        self._stop_idle_agent()
        self.server.is_reordered ^= True

    def use(self) -> None:
        """Stores data on each blank device."""
        for medium in self.storage.devices().values():
            if medium.content() == "blank":
                medium.fill("data")

    def power_on(self) -> None:
        self.server.power_on()

    def replace_card(self) -> None:
        self.server.power_off()
        self.server.install_card()

    def replace_board(self) -> None:
        self.server.power_off()
        self.server.install_board()

    def controller(self, vendor: str, *sizes: str) -> None:
        """Adds a RAID controller with the drives d0, d1 and so on."""
        self.storage.vendor = VENDORS[vendor]
        self.storage.drives = {f"d{bay}": self.storage.new_drive(_bytes(size)) for bay, size in enumerate(sizes)}

    def defer_changes(self) -> None:
        self.storage.is_deferred = True

    def reject_volumes(self, *names: str) -> None:
        self.storage.rejected = set(names)

    def volume(self, name: str, *drives: str, content: str = "blank") -> None:
        self._stop_idle_agent()
        self.storage.create_volume(name, "RAID1" if len(drives) == 2 else "RAID0", list(drives))
        self.storage.volumes[name].medium.fill(content)

    def delete_volume(self, name: str) -> None:
        """Deletes a volume at the BMC. A running kernel keeps its stale device."""
        del self.storage.volumes[name]

    def spare(self, drive: str) -> None:
        self.storage.spares.add(drive)

    def fail_over(self, drive: str) -> None:
        """Pulls a volume's drive, whose place the hot spare takes."""
        self.storage.removed[drive], spare = self.storage.drives[drive], self.storage.spares.pop()
        for volume in self.storage.volumes.values():
            volume.drives = [spare if member == drive else member for member in volume.drives]

    def _stop_idle_agent(self) -> None:
        # An agent on files has no hot plug, so the technician powers its machine off.
        if self.server.agent and not self.is_rescued:
            self.server.power_off()


class Orders(Hardware):
    """Requests of the job's client. Each order checks the node's state, and what the machine runs."""

    def enroll(self) -> None:
        self.client.enroll()
        Client.order(self.client, "manage")

    def manageable(self) -> None:
        self.enroll()
        self.points.after("enroll")
        Client.order(self.client, "inspect")

    def available(self) -> None:
        self.manageable()
        self.points.after("inspect")
        Client.order(self.client, "provide")

    def active(self) -> None:
        """A new node gets the image `old`, and its tenant stores data on all other disks."""
        self.available()
        self.points.after("provide")
        self.deploy("old")
        self.use()

    def set(self, **fields: str) -> None:
        self.client.patch(_values(fields))

    def hint(self, **hints: str) -> None:
        self.client.set_hints(_values(hints))

    def protect(self, key: str, *values: str) -> None:
        self.client.patch({"properties/skip_block_devices": [{key: value} for value in values]})

    def use_python_agent(self) -> None:
        iso = f"{self.client.images.url}/{PYTHON_AGENT_ISO}"
        self.client.patch({"driver_info/deploy_iso": iso, "driver_info/fast_track": False})

    def update_port(self) -> None:
        self.client.update_port()

    def accept_machine(self) -> None:
        self.client.accept_machine()

    def delete_node(self) -> None:
        self.client.request("DELETE", self.client.path)

    def manage(self) -> None:
        self._order("manage", "manageable")

    def inspect(self) -> None:
        self._order("inspect", "manageable")

    def provide(self) -> None:
        self._order("provide", "available")

    def undeploy(self) -> None:
        self._order("undeploy", "available")

    def clean(self, *names: str) -> None:
        steps = [{"interface": "deploy" if name.startswith("erase") else "raid", "step": name} for name in names]
        self._order("clean", "manageable", clean_steps=steps)

    def raid(self, *volumes: str) -> None:
        """Replaces all volumes, in a manual cleaning."""
        self.client.request("PUT", f"{self.client.path}/states/raid", _raid_config(*volumes))
        self.clean("delete_configuration", "create_configuration")

    def service_raid(self, *volumes: str) -> None:
        self._order("service", "active", service_steps=[_raid_step(*volumes, deletes=False)])

    def rescue(self) -> None:
        self._order("rescue", "rescue", rescue_password="rescue-password")
        check(self.server.agent, "the machine does not run the ramdisk")

    def unrescue(self) -> None:
        self._order("unrescue", "active")

    def deploy(self, image: str, raid: str = "") -> None:
        """`raid` names the volumes that a deploy step creates before the write."""
        fields = {"deploy_steps": [_raid_step(*raid.split(","), deletes=True) | {"priority": 95}]} if raid else {}
        self._install("deploy", image, **fields)

    def rebuild(self, image: str, **options: str) -> None:
        self._install("rebuild", image, **options)

    def adopt(self) -> None:
        starts = self.server.starts
        self._install("adopt", "old")
        check(self.server.starts == starts, "the adoption has restarted the machine")

    def adopt_again(self) -> None:
        """Keeps a system whose disk is back, with its image and config drive."""
        name = self.server.name
        intact = self.cluster.json("node", "show", name)["status"]["system"]
        self.cluster.json("node", "adopt", name, "--wait")
        spec = self.cluster.json("node", "show", name)["status"]["deployment"]["spec"]
        check("old" in spec["image"]["source"] and spec.get("config_drive"), f"{spec} does not describe {intact}")

    def abort(self) -> None:
        """Returns to the system that a failed rebuild has left intact."""
        self._order("abort", "active")

    def interrupt(self, *step: str) -> None:
        """Gives an order, and aborts it while the ramdisk boots."""
        self._stop_idle_agent()
        self.server.stall, self.client.waits = threading.Event(), False
        self.call(*step)
        check(self.server.stall.wait(TIMEOUT), "the machine does not boot the ramdisk")
        self.points.during_boot("a ramdisk that hangs")
        self.client.waits = True
        self.client.order("abort")
        self.server.stall = None
        check(self.client.states()["provision_state"].endswith("failed"), "the abort has not ended the order")

    def abort_after_write(self, image: str) -> None:
        self.client.waits = False
        hold = {"interface": "deploy", "step": "hold", "args": {}, "priority": 70}
        self.client.install("deploy", image, deploy_steps=[hold])
        self.client.waits = True
        self.client.settle()
        self.state("deploy hold")
        self.points.after("deploy hold")
        self.client.order("abort")
        self.state("deploy failed")

    def state(self, expected: str) -> None:
        states = self.client.states()
        check(states["provision_state"] == expected, f"the node is not `{expected}`: {states}")

    def _order(self, verb: str, state: str, **fields: Any) -> None:
        self.client.order(verb, **fields)
        self.is_rescued = verb == "rescue"
        if self.client.waits:
            self.state(state)
            booted = self.server.booted
            check(bool(booted) == (state == "active"), f"the node is `{state}`, and runs {booted or 'no system'}")

    def _install(self, verb: str, image: str, **fields: Any) -> None:
        self.client.install(verb, image, **fields)
        if self.client.waits:
            self.state("active")
            check(image in self.server.booted, f"the machine has not booted `{image}`")


class Checks(Orders):
    def holds(self, **expected: str) -> None:
        """Names every device, with its content or with alternatives such as `blank|data`."""
        found = self.contents()
        is_right = found.keys() == expected.keys() and all(found[it] in expected[it].split("|") for it in found)
        check(is_right, "the disks have other contents")

    def zeroed(self, *names: str) -> None:
        """Each byte of these media is zero. They may have left the machine."""
        for name in names:
            check((self.storage.removed | self.storage.devices())[name].is_zeroed(), f"`{name}` still has data")

    def members(self, volume: str, *drives: str) -> None:
        found = sorted(self.storage.volumes[volume].drives)
        check(found == list(drives), f"the volume has the drives {found}")

    def fails(self, reason: str, *step: str, **options: str) -> None:
        """The order is rejected or fails, and its error matches the regular expression."""
        try:
            self.call(*step, **options)
        except Refused as refusal:
            self.client.settle()
            # The REST API has an error's message, but not its reason.
            latest = self.cluster.json("operation", "list", f"--node={self.server.name}")[0]
            error = f"{latest.get('reason', '')} {refusal}"
            check(re.search(reason, error), f"the order has failed for another reason: {error}")
        else:
            raise Failure("the order has succeeded")

    def reported(self, name: str) -> None:
        """The erase report and a warning name the disk that has left this bay unerased."""
        serial = self.storage.removed[name].serial
        media = self.cluster.json("node", "erase-report", self.server.name)["media"]
        outcomes = [medium["outcome"] for medium in media if medium.get("serial") == serial]
        check(outcomes == ["skipped"], f"the erase report has {outcomes} for {serial}")
        check_contains(str(self._status().get("warnings")), serial, "the list of warnings")

    def never_silent(self, name: str, *step: str) -> None:
        """The order erases the device, fails in its cleaning, or leaves a warning."""
        try:
            self.call(*step)
        except Refused:
            self.state("clean failed")
        else:
            check(self.contents()[name] == "blank" or self._status().get("warnings"), "data is left without a warning")

    def previews(self, verb: str, *expected: str) -> None:
        """A dry run shows these fates, in the kernel's order."""
        (result,) = self.cluster.json("node", verb, self.server.name, "--dry-run")
        fates = [disk["fate"] for disk in result["preview"]["disks"]]
        check(fates == list(expected), f"the preview has {fates}")

    def _status(self) -> Json:
        return dict(self.cluster.json("node", "show", self.server.name)["status"])


def _bytes(gib: str) -> int:
    return int(float(gib) * GIB)


def _values(options: dict[str, str]) -> Json:
    """Parses numbers and booleans."""
    values: Json = dict(options)
    for key, text in options.items():
        with suppress(ValueError):
            values[key] = json.loads(text)
    return values


def _raid_config(*volumes: str) -> Json:
    """A volume is NAME for a mirror, or NAME:LEVEL. The root volume is `os`."""
    disks = [
        {"volume_name": name, "raid_level": level or "1", "size_gb": "MAX", "is_root_volume": name == "os"}
        for name, _, level in (volume.partition(":") for volume in volumes)
    ]
    return {"logical_disks": disks}


def _raid_step(*volumes: str, deletes: bool) -> Json:
    arguments = {"raid_config": _raid_config(*volumes), "delete_existing": deletes}
    return {"interface": "raid", "step": "apply_configuration", "args": arguments}
