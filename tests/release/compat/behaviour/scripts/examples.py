"""Runs the examples of a release's README, manual and Python SDK, and records their results."""

import json
import signal
import socket
import subprocess
import uuid
from pathlib import Path
from typing import Any

from behaviour.lab import Lab
from behaviour.origin import URL

HERE = Path(__file__).parent
EXAMPLES = HERE / "examples"
API = "http://127.0.0.1:6385"
NATS_PORT = 4222

# Records each command that fails, and continues with the next one.
SHELL_PRELUDE = """set -uo pipefail; trap 'echo "exit $?: $BASH_COMMAND" >>"$HOME/failures"' ERR\n"""

# The names that a snippet takes from an earlier one.
PYTHON_PRELUDE = f"from bessemer import Client\nurls = ['{API}']\nclient = Client(urls)\n"


def manual(lab: Lab) -> None:
    add_manual_files(lab)
    lab.start_dev()
    # The conductor that the manual drains.
    lab.start("conductor", id="rack1", conductor_group="rack1", image_caches=[])
    run_blocks(lab, "manual.json")
    # The manual aborts a rollout of rack4 while it runs, so the state of those nodes varies.
    names = [name for name in lab.nodes() if not name.startswith("rack4-")]
    for name, node in lab.describe(sorted(names), at_rest=True).items():
        lab.record(f"{name} at the end", node)


def tour(lab: Lab) -> None:
    lab.start_dev()
    run_blocks(lab, "tour.json")
    lab.record("m1 at the end", lab.describe(["m1"])["m1"])


def add_manual_files(lab: Lab) -> None:
    script = """
        mkdir -p srv/images srv/backup etc/bessemer root/boot/efi/EFI/BOOT
        qemu-img convert -f raw -O qcow2 a.raw debian-12.qcow2
        cp debian-12.qcow2 srv/images
        echo loader >root/boot/efi/EFI/BOOT/BOOTX64.EFI
        mke2fs -q -t ext4 -d root root.ext4 16M
        echo '#cloud-config' >cloud.yaml
    """
    subprocess.run(["bash", "-ec", script], cwd=lab.dir, env=lab.env, check=True, stdout=subprocess.DEVNULL)
    for image in ("debian-12.qcow2", "root.ext4"):
        lab.name_digest(image)


def run_blocks(lab: Lab, file: str) -> None:
    for name, block in json.loads((EXAMPLES / file).read_text()).items():
        if "not run" in block:
            continue
        script = f"{block.get('first', '')}\n{block['script']}"
        for directory in ("/srv/", "/etc/bessemer/"):
            script = script.replace(directory, f"{lab.dir}{directory}")
        failures = lab.dir / lab.write("failures", "")
        finished = lab.run("/bin/bash", "-c", SHELL_PRELUDE + script, env=lab.client_env)
        result = {"exit": finished.returncode, "failures": failures.read_text().splitlines()}
        lab.record(name, result | {"log": finished.stderr[-1500:]})


def sdk_readme(lab: Lab) -> None:
    lab.start_all()
    lab.prepare("pki init --dir .")
    (lab.dir / "debian.qcow2").symlink_to("a.raw")
    for number, (name, snippet) in enumerate(json.loads((EXAMPLES / "sdk-readme.json").read_text()).items()):
        lab.add_nodes("rack1-n01", "enroll" if "ManageNode" in snippet else "available", "--resource-class gold")
        lab.record(name, run_snippet(lab, snippet) | {"log": lab.log("snippet")[-1500:]})
        lab.prepare(f"node set rack1-n01 --name used-{number}")


def run_snippet(lab: Lab, snippet: str) -> dict[str, Any]:
    """Runs a snippet until it exits or, if it follows changes forever, until it prints one."""
    call = "import asyncio; asyncio.run(follow())" if "async def follow" in snippet else ""
    # Fills in the placeholders for addresses and for the token.
    lab.write("snippet.py", PYTHON_PRELUDE + snippet.replace("10.0.0.", "127.0.0.").replace("…", "token") + call)
    process = lab.spawn("snippet", ["python", "snippet.py"])
    if "watch(" not in snippet and "wait_for_change" not in snippet:
        return {"exit": process.wait(lab.cli_seconds), "nodes": lab.describe(["rack1-n01"])}

    def has_printed() -> bool:
        # A node in `enroll` or `verifying` is still the snippet's to change.
        verb = {"manageable": "provide", "available": "manage"}.get(lab.state("rack1-n01"))
        if verb and "provision_state_changed" in snippet:
            lab.prepare(f"node {verb} rack1-n01 --wait")
        elif verb:
            lab.prepare(f"node set rack1-n01 --description {uuid.uuid4()}")
        # An event's type, or a node in protobuf's text format.
        return process.poll() is not None or any(it in lab.log("snippet") for it in ("node.", "metadata {"))

    lab.wait_until(has_printed, "the snippet to print a change")
    process.terminate()
    was_running = process.wait() == -signal.SIGTERM
    return {"failures": [] if was_running and "Traceback" not in lab.log("snippet") else ["stopped following"]}


def programs(lab: Lab) -> None:
    lab.serve("nats", ["nats-server", "--addr=127.0.0.1", "--jetstream", f"--store_dir={lab.dir}/nats"])
    lab.wait_until(lambda: "Server is ready" in lab.log("nats"), "NATS to start")
    nats = lab.enter_context(socket.create_connection(("127.0.0.1", NATS_PORT), timeout=lab.cli_seconds))
    nats.sendall(b'CONNECT {"verbose": false}\r\nSUB bessemer.> 1\r\n')
    lab.start_all(conductor={"nats": {"url": f"nats://127.0.0.1:{NATS_PORT}", "replicas": 1}})

    # Nothing listens at the first address.
    run_program(lab, "deploy.py", f"http://127.0.0.1:1,{API}", "m1", f"file://{lab.dir}/a.raw", nodes="m1")
    record_subjects(lab, nats)
    image = f"{URL}/b.raw", lab.name_digest("b.raw")
    run_program(lab, "deploy_with_openstacksdk.py", "m2", "52:54:00:ff:00:02", *image, nodes="m2")
    run_streams(lab)
    run_subscriber(lab)
    run_controller(lab)
    run_program(lab, "verify_history.py", API, f"{lab.dir}/verified-tip", nodes="m1")

    known = {"deploy.py", "deploy_with_openstacksdk.py", "subscribe.py", "controller.py", "verify_history.py"}
    known.add("orchestrator.py")  # It has a part in baselines.py.
    if unknown := {program.name for program in EXAMPLES.glob("*.py")} - known:
        raise RuntimeError(f"run these examples too: {unknown}")


def run_program(lab: Lab, name: str, *arguments: str, nodes: str) -> None:
    env = {"OS_AUTH_TYPE": "none", "OS_ENDPOINT": lab.rest_url}
    finished = lab.run(lab.target.sdk / "python", EXAMPLES / name, *arguments, env=env)
    lab.record(
        name, {"exit": finished.returncode, "nodes": lab.describe(nodes.split()), "log": finished.stderr[-1500:]}
    )


def record_subjects(lab: Lab, nats: socket.socket) -> None:
    """Records what a subscriber to `bessemer.>` has received, up to the start of a deployment."""
    roots = set()
    for line in nats.makefile("rb"):
        if line.startswith(b"MSG "):
            roots.add(line.split()[1].decode().split(".")[1])
        elif b"node.deployment_requested" in line:
            break
    lab.record("subscription to bessemer.>", {"subjects": [f"bessemer.{root}.>" for root in sorted(roots)]})


def run_streams(lab: Lab) -> None:
    for check in ("unary_errors", "grpc_errors", "grpc_call", "sdk_errors", "sdk_stream"):
        finished = lab.run(lab.target.sdk / "python", HERE / "sdk_calls.py", check, API)
        result = {"exit": finished.returncode, "output": json.loads(finished.stdout or "null")}
        lab.record(f"sdk_calls.py {check}", result | {"log": finished.stderr[-1500:]})


def run_subscriber(lab: Lab) -> None:
    lab.add_nodes("m3", "manageable")
    lab.cli("node", "clean", "m3", "--plugin-steps", '[{"step": "fail"}]', "--wait", status=1)
    lab.serve("subscriber", ["python", EXAMPLES / "subscribe.py", f"nats://127.0.0.1:{NATS_PORT}"])
    lab.wait_until(lambda: lab.log("subscriber").endswith("\n"), "the subscriber to print a line")
    # The message follows the node and the reason.
    lab.record("subscribe.py", {"output": lab.log("subscriber").split(": ")[:2]})


def run_controller(lab: Lab) -> None:
    lab.add_nodes("m4 m5", options="--resource-class web")
    lab.serve("controller", ["python", EXAMPLES / "controller.py", API, "web", "web", "2", "a.raw"])
    lab.wait_until(lambda: lab.state("m4") == lab.state("m5") == "active", "the controller to deploy two machines")
    lab.record("controller.py", {"nodes": lab.describe(["m4", "m5"])})


PARTS = (manual, programs, sdk_readme, tour)
