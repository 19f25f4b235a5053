"""Which hosts belong to the site, and what runs on them."""

import json
import re
import time

from tests.testbed.checks import check

from .. import guide
from ..host import Host
from ..rack import Rack, check_equal, eventually

ENABLED_SERVICES = ("host", "api", "conductor", "image-cache")
# The manager starts the others, once it knows that its host still belongs to the site.
SERVICES = (*ENABLED_SERVICES, "nats", "dnsmasq")


def states(host: Host) -> dict[int, str]:
    return {each["id"]: each["state"] for each in json.loads(host.shell(f"{guide.LIST_HOSTS.line()} -o json"))}


def cluster_id(host: Host) -> str:
    return str(host.query("cluster status")["status"]["cluster_id"])


def node_counts(rack: Rack) -> dict[Host, int]:
    """Returns the number of nodes that each host's conductor has."""
    counts = {each["id"]: int(each.get("node_count", 0)) for each in rack.hosts[0].query("conductor list")}
    return {host: counts[f"host-{host.id}"] for host in rack.hosts}


def check_installation_started_nothing(host: Host) -> None:
    # The package's preset affects nats-server only if it is unpacked before nats-server is configured.
    calls = re.findall(r"(?m)^Install:.*", host.path("/var/log/apt/history.log").read_text())
    check(any(" bessemer:" in it and " nats-server:" in it for it in calls), f"no apt call installed both: {calls}")
    for unit in "nats-server", *(f"bessemer-{service}" for service in SERVICES):
        show = f"systemctl show --value {unit} --property"
        enablement = host.shell(f"{show} UnitFileState").strip()
        check(enablement in ("disabled", "static"), f"after the installation, {unit} is `{enablement}`")
        check_equal(host.shell(f"{show} ActiveState").strip(), "inactive", f"{unit} after the installation")


def all_members_vote(rack: Rack) -> None:
    def sees_all(host: Host) -> None:
        status = host.query("cluster status")
        members = {each["id"]: each.get("up") and each.get("voter") for each in status["members"]}
        check_equal(members, {each.id: True for each in rack.hosts}, f"voting members on {host}")
        conductors = {each["id"]: each.get("online") for each in status["conductors"]}
        check_equal(conductors, {f"host-{each.id}": True for each in rack.hosts}, f"online conductors on {host}")

    for host in rack.hosts:
        eventually(sees_all, host)


def all_hosts_know_each_other(rack: Rack) -> None:
    def knows_all(host: Host) -> None:
        listed = {number: state for number, state in states(host).items() if state != "retired"}
        check_equal(listed, {each.id: "active" for each in rack.hosts}, f"hosts on {host}")
        groups = json.loads(host.etc("prometheus-targets.json").read_text())
        targets = {target.partition(":")[0] for group in groups for target in group["targets"]}
        check_equal(targets, set(map(str, rack.hosts)), f"Prometheus targets on {host}")

    all_members_vote(rack)
    for host in rack.hosts:
        eventually(knows_all, host)
    check_equal(len({cluster_id(host) for host in rack.hosts}), 1, "clusters")


def doctor_finds_nothing(rack: Rack) -> None:
    def finds_nothing(host: Host) -> None:
        findings = [each for each in host.query("doctor") if each["severity"] != "ok"]
        check_equal(findings, [], f"doctor's findings on {host}")

    for host in rack.hosts:
        eventually(finds_nothing, host)


def finding(host: Host, severity: str, pattern: str) -> dict[str, str]:
    """Returns the finding of doctor with this severity whose message matches."""
    result = host.attempt(f"{guide.DOCTOR.line()} -o json")
    findings: list[dict[str, str]] = [each for each in json.loads(result.stdout or "[]") if each["severity"] != "ok"]
    matches = [each for each in findings if each["severity"] == severity and re.search(pattern, each["message"], re.S)]
    check(matches, f"doctor on {host} has no {severity} `{pattern}`: {findings} {result.stderr}")
    check(severity != "problem" or result.returncode != 0, "doctor reports a problem, and exits with 0")
    return matches[0]


def check_running(host: Host) -> None:
    for service in SERVICES:
        found = host.unit(service), host.unit(service, "UnitFileState")
        expected = "active", "enabled" if service in ENABLED_SERVICES else "disabled"
        check_equal(found, expected, f"bessemer-{service} on {host}")


def check_shut_down(host: Host) -> None:
    """A member that has learnt of its removal exits with an error, so its unit may have failed."""
    for service in SERVICES:
        state = host.unit(service)
        check(state == "inactive" or (service, state) == ("api", "failed"), f"bessemer-{service} on {host} is {state}")
        check_equal(host.unit(service, "UnitFileState"), "disabled", f"bessemer-{service} on {host}")


def check_join_tokens_are_refused(rack: Rack, newcomer: Host, used: str) -> None:
    before = states(rack.hosts[0])
    expired = rack.hosts[0].follow(guide.SHORT_JOIN_TOKEN, time="1s")
    time.sleep(2)
    for token in used, expired:
        message = newcomer.refusal(guide.JOIN, token=token)
        check("token" in message, f"the refusal does not mention the token: {message}")
        check(not newcomer.etc("ca-key.pem").exists(), "a refused host has the authority's key")
    check_equal(states(rack.hosts[0]), before, "hosts after refused joins")
