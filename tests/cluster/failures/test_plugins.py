"""Plug-ins that print a secret argument."""

import json

import pytest

pytestmark = [pytest.mark.full(shard=4), pytest.mark.parallel]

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


def begin_step(server):
    """Returns the file that ends the step, once the log has the plug-in's output."""
    directory = server.cluster.dir / f"steps-{server.name}"
    directory.mkdir()
    (directory / "leak").write_text(PLUGIN)
    (directory / "leak").chmod(0o755)
    server.agent_options["steps-dir"] = str(directory)
    server.enroll().cluster.cli("node", "clean", server.name, f"--plugin-steps={STEPS}")
    server.cluster.wait_until(lambda: "stdout has" in server.logs(), "the plug-in's output")
    return directory / ".stop"


def check_masked(text, expected, subject):
    leaks = [line for line in text.splitlines() if SECRET in line]
    assert not leaks, f"{subject} has the secret: {leaks[:3]}"
    assert f"{expected} ******" in text, subject


def test_plugin_error_masks_secret(server, cluster):
    begin_step(server).touch()
    server.wait_for_operation(status=1)
    check_masked(server.status()["last_error"], "stderr has", "last_error")
    check_masked(cluster.log(f"agent-{server.name}"), "stdout has", "the agent's own log")


def test_plugin_log_masks_secret_after_restart(server, cluster):
    """The agent sends its backlog before the resumed step has sent its task."""
    stop = begin_step(server)
    cluster.stop("conductor")
    cluster.start_again("conductor", cluster.programs)
    cluster.wait_until(lambda: "resumed" in server.logs(), "the step to resume")
    stop.touch()
    server.wait_for_operation(status=1)
    check_masked(server.logs("--source=agent"), "stdout has", "the agent's log")
