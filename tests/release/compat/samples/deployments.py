"""Generates deployments/ and ambiguous-yaml/: manifests, and the data directory after `apply`.

Every deployment must succeed, because `bessemer apply` always plans to repeat one that has failed.
"""

import re
from pathlib import Path
from subprocess import Popen

from tests.testbed.checks import wait_until

from ..harness import outputs, web
from ..harness.cluster import API, BOOT, REST, FrozenCluster, url
from ..harness.releases import INPUTS, write_json
from .common import IMAGE_SHA256, MIB, origin, pack_log, stop_conductor

# Offers the plug-in step that the manifests name.
PLUGIN = """#!/bin/sh
args='{"label": {"type": "string"}, "options": {"type": "object"}}'
[ "$1" != describe ] || printf '{"steps": [{"name": "write_disk", "args": %s}]}' "$args"
"""


def generate(cluster: FrozenCluster, output: Path) -> None:
    target = output / "deployments"
    _deploy(cluster, INPUTS / "manifests", target)
    for name, value in outputs.collect(cluster).items():
        write_json(target / "expected" / f"{name}.json", value)
    write_json(target / "expected/facts.json", {"tip": outputs.chain_tip(cluster)})
    pack_log(cluster, target / "data.tar.zst", "secret-keys")


def generate_ambiguous(cluster: FrozenCluster, output: Path) -> None:
    target = output / "ambiguous-yaml"
    _deploy(cluster, INPUTS / "ambiguous-yaml", target)
    pack_log(cluster, target / "data.tar.zst", "secret-keys")


def _deploy(cluster: FrozenCluster, manifests: Path, target: Path) -> None:
    """Renders the manifests into `target` and applies them. The member keeps running."""
    target.mkdir()
    for manifest in manifests.iterdir():
        text = manifest.read_text(encoding="utf-8").replace("$IMAGE_SHA256", IMAGE_SHA256)
        # Log entries of 8 KiB or more are compressed.
        (target / manifest.name).write_text(text.replace("$PADDING", "x" * 9000), encoding="utf-8")
    (cluster.dir / "steps.d").mkdir()
    (cluster.dir / cluster.write("steps.d/plugin", PLUGIN)).chmod(0o700)
    cluster.write("secret-keys", cluster.cli("secrets", "key"))

    with origin():
        cluster.start("api")
        cluster.start("image-cache")
        fake = {
            "machines_dir": str(cluster.dir / "machines"),
            "agent_program": str(cluster.programs / "bessemer-agent"),
            "steps_dir": str(cluster.dir / "steps.d"),
        }
        cluster.start("conductor", fake=fake)
        for name in ("native.yaml", "metal3.yaml"):
            _apply(cluster, target / name)
        stop_conductor(cluster)


def _apply(cluster: FrozenCluster, manifest: Path) -> None:
    """Applies a manifest while acting as the machines behind IPMI, which have no simulation."""
    command = [str(cluster.programs / "bessemer"), "apply", "-f", str(manifest), "--timeout", "480s"]
    apply = cluster.spawn("apply", command, cluster.client_env)
    booted: dict[str, Popen[bytes] | None] = {}

    def is_done() -> bool:
        for node in web.request(REST, "GET", "/v1/nodes/detail?driver=ipmi").json()["nodes"]:
            power = cluster.dir / f"power-{node['driver_info']['ipmi_username']}"
            is_on = power.exists() and power.read_text() == "on\n"
            if is_on and node["provision_state"] == "wait call-back" and node["uuid"] not in booted:
                booted[node["uuid"]] = _boot(cluster, node["uuid"], power)
            elif not is_on and (agent := booted.get(node["uuid"])):
                agent.kill()
        _report_boot(cluster)
        return apply.poll() is not None

    wait_until(is_done, f"{manifest.name} to be applied", 600)
    if apply.returncode != 0:
        raise RuntimeError(f"cannot apply {manifest.name}:\n{cluster.log('apply')}")
    if pending := [item for item in cluster.json("apply", "--dry-run", "-f", manifest) if item["steps"]]:
        raise RuntimeError(f"{manifest.name} still plans changes after it was applied: {pending}")


def _report_boot(cluster: FrozenCluster) -> None:
    """Acts as cloud-init on the node whose deployment waits for the first boot."""
    node = web.request(REST, "GET", "/v1/nodes/boot-report").json()
    if (node.get("deploy_step") or {}).get("step") == "wait_for_boot":
        disk = (cluster.dir / "machines" / node["uuid"] / "disk.img").read_bytes()
        for path in re.findall(rb"/v1/booted/[0-9a-f-]+/[0-9a-f-]+", disk)[:1]:
            web.request(BOOT, "POST", path.decode())


def _boot(cluster: FrozenCluster, node: str, power: Path) -> Popen[bytes] | None:
    """Acts as the installer if the conductor expects one, and returns a new agent otherwise."""
    kickstart = web.request(BOOT, "GET", f"/v1/kickstart/{node}")
    if token := re.search(r'"agent_token": "(\w+)"', kickstart.body.decode()):
        for status in ("start", "end"):
            web.request(BOOT, "POST", f"/v1/heartbeat/{node}", {"agent_token": token[1], "agent_status": status})
        power.write_text("off\n")
        return None
    with open(cluster.dir / f"{node}.img", "wb") as disk:
        disk.truncate(2048 * MIB)
    mac = web.request(REST, "GET", f"/v1/nodes/{node}/ports").json()["ports"][0]["address"]
    options = ["--api-url", url(API), "--mac", mac, "--system-uuid", node, "--disk", disk.name]
    directories = ["--state-dir", str(cluster.dir / node), "--steps-dir", str(cluster.dir / "steps.d")]
    return cluster.spawn(node, [str(cluster.programs / "bessemer-agent"), *options, *directories])
