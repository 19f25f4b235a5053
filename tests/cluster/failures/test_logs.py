"""The logs of operations."""

import tarfile
from collections import Counter

import pytest

from tests.testbed.checks import TIMEOUT
from tests.testbed.processes import output

from .server import MODEL

pytestmark = [pytest.mark.full(shard=4), pytest.mark.parallel]


def test_logs_have_each_source(server):
    server.fail_deployment()
    lines = server.logs().splitlines()
    for source in "conductor", "bmc", "agent":
        own = [line for line in lines if line.split()[1] == source]
        assert own, f"the log has no line of source `{source}`:\n" + "\n".join(lines)
        selected = server.logs(f"--source={source}").splitlines()
        assert set(own) <= set(selected), f"--source={source} omits lines of that source"
        assert {line.split()[1] for line in selected} == {source}, f"--source={source} has other sources"
    assert "InsertMedia" in server.logs("--source=bmc")


def test_logs_follow_operation(server, cluster):
    server.provide()
    server.begin_stalled_deployment()
    name = f"follow-{server.name}"
    command = [cluster.programs / "bessemer", "node", "logs", server.name, "--follow"]
    follower = cluster.spawn(name, command, cluster.client_env)
    cluster.wait_until(lambda: "ComputerSystem.Reset" in cluster.log(name), "the first lines")
    assert follower.poll() is None, "--follow has ended before the operation"
    server.proceed()
    assert follower.wait(TIMEOUT) == 0, f"--follow exited with {follower.returncode}:\n{cluster.log(name)}"
    assert cluster.state(server.name) == "active", "--follow has ended before the operation"
    followed, whole = Counter(cluster.log(name).splitlines()), Counter(server.logs().splitlines())
    assert followed == whole, f"--follow repeats {list(followed - whole)}, and omits {list(whole - followed)}"


def test_logs_select_earlier_operation(server, cluster):
    server.fail_deployment()
    failed = cluster.json("operation", "list", f"--node={server.name}")[0]["id"]
    server.deploy_options["root-device"] = f"serial={server.disks['root'].serial}"
    output(server.deploy())
    latest, earlier = server.logs(), server.logs(f"--operation={failed}")
    assert MODEL in earlier
    assert "write_image" in latest
    assert MODEL not in latest, f"the latest operation's log has the earlier failure:\n{latest}"
    shared = set(latest.splitlines()) & set(earlier.splitlines())
    assert not shared, f"both logs have the lines {shared}"


def test_support_bundle_has_log(server, cluster):
    server.fail_deployment()
    node = cluster.json("node", "show", server.name)["metadata"]["id"]
    cluster.cli("support-bundle", "bundle.tar.gz")
    with tarfile.open(cluster.dir / "bundle.tar.gz") as bundle:
        file = bundle.extractfile(f"logs/{node}.log")
        text = file.read().decode() if file else ""
    assert MODEL in text


def test_logs_survive_conductor_restart(server, cluster):
    server.fail_deployment()
    before = server.logs()
    assert MODEL in before
    cluster.stop("conductor")
    cluster.start_again("conductor", cluster.programs)
    after = server.logs()
    assert after.startswith(before), f"the log was:\n{before}\nand is now:\n{after}"


def test_logs_name_offline_conductor(server, cluster, room):
    server.fail_deployment()
    cluster.stop("conductor")
    try:
        cluster.wait_until(lambda: not cluster.is_online("conductor"), "the conductor to go offline")
        result = room.attempt("node", "logs", server.name)
    finally:
        cluster.start_again("conductor", cluster.programs)
    assert "conductor: it is offline" in result.stdout + result.stderr
