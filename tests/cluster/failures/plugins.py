"""Plug-ins that print a secret argument."""

import json
from pathlib import Path

from tests.testbed.checks import check, check_contains

from .lab import Lab
from .server import Server

SECRET = "Hunter-22"
STEPS = json.dumps([{"step": "leak", "priority": 50, "args": {"password": SECRET}}])

# Prints the password until the file `.stop` appears beside it, and then fails.
PLUGIN = f"""#!/bin/sh
if [ "$1" = describe ]; then
    echo '{{"steps": [{{"name": "leak", "args": {{"password": {{"type": "string"}}}}}}]}}'
    exit
fi
until [ -e "${{0%/*}}/.stop" ]; do
    echo "stdout has {SECRET}"
    sleep 0.2
done
echo "stderr has {SECRET}" >&2
exit 1
"""


def begin_step(server: Server) -> Path:
    """Returns the file that ends the step, once the log has the plug-in's output."""
    directory = server.lab.dir / f"steps-{server.name}"
    directory.mkdir()
    (directory / "leak").write_text(PLUGIN)
    (directory / "leak").chmod(0o755)
    server.agent_options["steps-dir"] = str(directory)
    server.enroll().lab.cli("node", "clean", server.name, f"--plugin-steps={STEPS}")
    server.lab.wait_until(lambda: "stdout has" in server.logs(), "the plug-in's output")
    return directory / ".stop"


def check_masked(text: str, expected: str, subject: str) -> None:
    leaks = [line for line in text.splitlines() if SECRET in line]
    check(not leaks, f"{subject} has the secret: {leaks[:3]}")
    check_contains(text, f"{expected} ******", subject)


def plugin_error_masks_secret(lab: Lab) -> None:
    server = Server(lab)
    begin_step(server).touch()
    server.wait_for_operation(status=1)
    check_masked(server.status()["last_error"], "stderr has", "last_error")
    check_masked(lab.log(f"agent-{server.name}"), "stdout has", "the agent's own log")


def plugin_log_masks_secret_after_restart(lab: Lab) -> None:
    """The agent sends its backlog before the resumed step has sent its task."""
    server = Server(lab)
    stop = begin_step(server)
    lab.stop("conductor")
    lab.start_again("conductor", lab.programs)
    lab.wait_until(lambda: "resumed" in server.logs(), "the step to resume")
    stop.touch()
    server.wait_for_operation(status=1)
    check_masked(server.logs("--source=agent"), "stdout has", "the agent's log")


CASES = [plugin_error_masks_secret]
