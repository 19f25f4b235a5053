"""The logs of operations."""

import tarfile
from collections import Counter

from tests.testbed.checks import TIMEOUT, check, check_contains
from tests.testbed.processes import output

from .lab import Lab
from .server import Server

# A hint that matches no disk. The table's row has another kind of hint, because `doctor` names
# only three nodes for each cause.
MODEL = "M0815"


def failed_server(lab: Lab) -> Server:
    """Returns a server whose deployment has failed after its agent connected."""
    server = Server(lab).provide()
    server.deploy_options["root-device"] = f"model={MODEL}"
    output(server.deploy(), status=1)
    del server.deploy_options["root-device"]
    return server


def logs_have_each_source(lab: Lab) -> None:
    server = failed_server(lab)
    lines = server.logs().splitlines()
    for source in "conductor", "bmc", "agent":
        own = [line for line in lines if line.split()[1] == source]
        check(own, f"the log has no line of source `{source}`:\n" + "\n".join(lines))
        selected = server.logs(f"--source={source}").splitlines()
        check(set(own) <= set(selected), f"--source={source} omits lines of that source")
        check({line.split()[1] for line in selected} == {source}, f"--source={source} has other sources")
    check_contains(server.logs("--source=bmc"), "InsertMedia", "the BMC's log")


def logs_follow_operation(lab: Lab) -> None:
    server = Server(lab).provide()
    server.begin_stalled_deployment()
    name = f"follow-{server.name}"
    follower = lab.spawn(name, [lab.programs / "bessemer", "node", "logs", server.name, "--follow"], lab.client_env)
    lab.wait_until(lambda: "ComputerSystem.Reset" in lab.log(name), "the first lines")
    check(follower.poll() is None, "--follow has ended before the operation")
    server.proceed()
    check(follower.wait(TIMEOUT) == 0, f"--follow exited with {follower.returncode}:\n{lab.log(name)}")
    check(lab.state(server.name) == "active", "--follow has ended before the operation")
    followed, whole = Counter(lab.log(name).splitlines()), Counter(server.logs().splitlines())
    check(followed == whole, f"--follow repeats {list(followed - whole)}, and omits {list(whole - followed)}")


def logs_select_earlier_operation(lab: Lab) -> None:
    server = failed_server(lab)
    failed = lab.json("operation", "list", f"--node={server.name}")[0]["id"]
    server.deploy_options["root-device"] = f"serial={server.disks['root'].serial}"
    output(server.deploy())
    latest, earlier = server.logs(), server.logs(f"--operation={failed}")
    check_contains(earlier, MODEL, "the earlier operation's log")
    check_contains(latest, "write_image", "the latest operation's log")
    check(MODEL not in latest, f"the latest operation's log has the earlier failure:\n{latest}")
    shared = set(latest.splitlines()) & set(earlier.splitlines())
    check(not shared, f"both logs have the lines {shared}")


def support_bundle_has_log(lab: Lab) -> None:
    server = failed_server(lab)
    node = lab.json("node", "show", server.name)["metadata"]["id"]
    lab.cli("support-bundle", "bundle.tar.gz")
    with tarfile.open(lab.dir / "bundle.tar.gz") as bundle:
        file = bundle.extractfile(f"logs/{node}.log")
        text = file.read().decode() if file else ""
    check_contains(text, MODEL, "the log in the bundle")


def logs_survive_conductor_restart(lab: Lab) -> None:
    server = failed_server(lab)
    before = server.logs()
    check_contains(before, MODEL, "the log")
    lab.stop("conductor")
    lab.start_again("conductor", lab.programs)
    after = server.logs()
    check(after.startswith(before), f"the log was:\n{before}\nand is now:\n{after}")


def logs_name_offline_conductor(lab: Lab) -> None:
    server = failed_server(lab)
    lab.stop("conductor")
    try:
        lab.wait_until(lambda: not lab.is_online("conductor"), "the conductor to go offline")
        result = lab.attempt("node", "logs", server.name)
    finally:
        lab.start_again("conductor", lab.programs)
    check_contains(result.stdout + result.stderr, "conductor: it is offline", "the output of `node logs`")


CASES = [logs_have_each_source, logs_follow_operation, logs_select_earlier_operation, support_bundle_has_log]
