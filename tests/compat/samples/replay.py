"""Generates replay/: a log with commands that a later build could decide differently.

These are rejected commands, which a relaxed rule would accept, and regular expressions that need
Unicode tables. Each request has its own actor, which identifies its command in the log.
"""

import json
import shlex
from pathlib import Path

from harness import outputs, raft_log
from harness.cluster import ORIGIN, Cluster, url
from harness.releases import write_json

from .common import IMAGE_SHA256, IMAGE_URL, pack_log, stop_conductor
from .stored_data import AVAILABLE, Fleet

RAMDISK = "--deploy-interface ramdisk"
BOOT_ISO = f"{RAMDISK} --boot-iso {url(ORIGIN, '/live.iso')}"
KERNEL = f"{RAMDISK} --kernel {url(ORIGIN, '/vmlinuz')} --ramdisk {url(ORIGIN, '/initrd')}"
ACTIVE = (*AVAILABLE, f"deploy {BOOT_ISO}")
RAID = {"raid_config": {"logical_disks": [{"size_gb": 100, "raid_level": "1"}]}}
ROOT_VOLUME = {"logical_disks": [{"size_gb": 100, "raid_level": "1", "is_root_volume": True}]}
FIRMWARE = {"settings": [{"component": "BIOS", "url": url(ORIGIN, "/2.0"), "version": "2.0"}]}
ANACONDA = f"--deploy-interface anaconda --image {url(ORIGIN, '/os/')}"
PARTITION = f"--image {IMAGE_URL} --checksum {IMAGE_SHA256} --image-type partition"


def _steps(step: str, **fields: object) -> str:
    return shlex.quote(json.dumps([{"step": step, **fields}]))


def _service(step: str, **fields: object) -> tuple[tuple[str, ...], str]:
    return ACTIVE, f"node service NODE --service-steps {_steps(step, **fields)}"


# By actor: the verbs that prepare a node, and the request for it.
REJECTED = {
    "duplicate-name": ((), "node create --name NODE --driver fake"),
    "duplicate-address": ((), "port create NODE 52:54:00:00:00:01"),
    "unknown-driver": ((), "node create --driver unknown"),
    "illegal-transition": ((), "node provide NODE"),
    "delete-active": (ACTIVE, "node delete NODE"),
    "unknown-step": _service("management.no_such_step"),
}

# Requests that only some releases accept. Add one for each rule that a release relaxes.
RELAXED = {
    "clear-job-queue": _service("management.clear_job_queue"),
    "known-good-state": _service("management.known_good_state"),
    "reset-idrac": _service("management.reset_idrac"),
    "apply-raid": _service("raid.apply_configuration", args=RAID),
    "clean-step": (("manage",), f"node clean NODE --plugin-steps {_steps('management.clear_job_queue')}"),
    "runbook-step": ((), f"runbook create CUSTOM_JOBS --steps {_steps('management.clear_job_queue')}"),
    "custom-agent": (AVAILABLE, "node deploy NODE --deploy-interface custom-agent"),
    "kernel-on-media": (AVAILABLE, f"node deploy NODE {KERNEL}"),
    "manual-management": ((), "node create --name manual --driver manual-management"),
    "become-manual": ((), "node set NODE --driver manual-management"),
    "firmware-version": _service("firmware.update", args=FIRMWARE),
    "clear-tpm": (("manage",), "node clean NODE --clean-step clear_tpm"),
    "ansible-partition": (AVAILABLE, f"node deploy NODE --deploy-interface ansible {PARTITION}"),
    "local-kickstart": (AVAILABLE, f"node deploy NODE {ANACONDA} --ks-template file:///srv/images/site.ks"),
    "local-boot-iso": (AVAILABLE, f"node deploy NODE {RAMDISK} --boot-iso file:///srv/images/live.iso"),
    "network-interface": ((), "node set NODE --network-interface flat"),
    "raid-without-controller": ((), f"node set NODE --target-raid-config {shlex.quote(json.dumps(ROOT_VOLUME))}"),
    "allocation-group": (AVAILABLE, "allocation create --resource-class gold --candidate-node NODE --count 1"),
    "observe-only": ((), "node set NODE --driver-info observe_only=true"),
}

# By the trait that its rule adds: a general category, a script, case folding and a word class.
PATTERNS = {
    "CUSTOM_CATEGORY": r"^\p{Lu}\p{Ll}+$",
    "CUSTOM_SCRIPT": r"^\p{Greek}+$",
    "CUSTOM_CASE": "(?i)^ωΜΈΓΑ$",
    "CUSTOM_WORD": r"^\w{5}$",
}
MATCHING = "Ωμέγα"


def generate(cluster: Cluster, output: Path) -> None:
    for service in ("api", "image-cache", "conductor"):
        cluster.start(service)
    fleet = Fleet(cluster)
    rejected = _send_requests(fleet)
    # Comes last, so that accepting a rejected command would move these events.
    _inspect(fleet)
    stop_conductor(cluster)
    facts = {"tip": outputs.chain_tip(cluster), "rejected": rejected, "label": MATCHING, "traits": sorted(PATTERNS)}
    write_json(output / "replay/facts.json", facts)
    pack_log(cluster, output / "replay/data.tar.zst")


def _send_requests(fleet: Fleet) -> list[str]:
    """Returns the actors whose requests were logged and rejected."""
    cluster, rejected = fleet.cluster, []
    for actor, (verbs, request) in (REJECTED | RELAXED).items():
        fleet.node(actor, *verbs, options="--automated-clean false")
        words = shlex.split(request.replace("NODE", actor))
        result = cluster.run("bessemer", *words, env=cluster.client_env | {"BESSEMER_ACTOR": actor})
        is_logged = actor in raft_log.commands_by_actor(cluster.dir / "member")
        if is_logged and result.returncode != 0:
            rejected.append(actor)
        elif actor in REJECTED:
            raise RuntimeError(f"request {actor} was not logged and rejected: {result.stderr or 'it succeeded'}")
        elif not is_logged:
            print(f"  request {actor} was refused before the log: {result.stderr.strip()}")
    return rejected


def _inspect(fleet: Fleet) -> None:
    for trait, pattern in PATTERNS.items():
        conditions = json.dumps([{"field": "node.extra.label", "op": "matches", "value": pattern}])
        actions = json.dumps([{"op": "add-trait", "value": trait}])
        fleet.cli("inspection-rule", "create", trait.lower(), "--conditions", conditions, "--actions", actions)
    for node, label, expected in (("matching", MATCHING, sorted(PATTERNS)), ("other", "lower-case", [])):
        fleet.node(node, "manage", "inspect", options=f"--extra label={label}")
        traits = sorted(fleet.cluster.json("node", "show", node)["spec"].get("traits", []))
        if traits != expected:
            raise RuntimeError(f"the rules gave node {node} the traits {traits}, not {expected}")
