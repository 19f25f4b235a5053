"""Grows a site to three hosts on separate networks, and checks it. Each test builds on the earlier ones."""

import os
import re
import time
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.testbed import tools
from tests.testbed.cluster import Cluster
from tests.testbed.processes import output

from .layout import MAX_DRAWS, WAIT, Host, Machine, SegmentedSite
from .network import BMCS, MACHINES, Namespace
from .outside import AUDIENCE, BACKUP_KEY_ID, IMAGE_KEY_ID, ISSUER, ORIGIN, PROXY_LOGIN

pytestmark = pytest.mark.full(shard=13)

BUCKET = "s3://images"
S3_SECRET, BACKUP_SECRET, CLIENT_SECRET = "marker-s3-secret", "marker-backup-secret", "marker-client-secret"
# These keep leaders and conductors in office on a busy host.
TIMING = "conductor_lease_milliseconds=15000", "raft.election_timeout_milliseconds=4000"
# Several rounds of retirement notices, which a restored site sends every two seconds.
DRILL_SECONDS = 10


def settings(site: SegmentedSite) -> dict[str, str]:
    credentials = f"aws_access_key_id = {BACKUP_KEY_ID}\naws_secret_access_key = {BACKUP_SECRET}\n"
    return {
        "proxy": f"http://{PROXY_LOGIN}@{site.outside.address}",
        "no_proxy": f"{MACHINES}.0/24",
        "fast_track.enabled": "false",
        "s3.endpoint": f"http://{site.outside.address}",
        "s3.access_key_id": IMAGE_KEY_ID,
        "s3.secret_access_key": "@" + site.cluster.write("s3-secret", f"{S3_SECRET}\n"),
        "backup.s3_url": f"http://{site.outside.address}/backups/site",
        "backup.s3_credentials": "@" + site.cluster.write("backup-credentials", credentials),
        "oidc.issuer": ISSUER,
        "oidc.audience": AUDIENCE,
        "oidc.roles": "metal:operator,staff:reader",
        "oidc.client_secret": CLIENT_SECRET,
        "oidc.ca": f"@{site.cluster.ca_file}",
    }


def secrets(site: SegmentedSite) -> list[str]:
    authority = site.cluster.ca_file.read_text().splitlines()[1]
    return [*PROXY_LOGIN.split(":"), S3_SECRET, BACKUP_KEY_ID, BACKUP_SECRET, CLIENT_SECRET, authority]


@pytest.fixture(scope="module")
def site():
    assert os.geteuid() == 0, "this test must run as root, to create network namespaces"
    tools.packages("ip:iproute2", "nft:nftables", "openssl:openssl")
    with Cluster() as cluster:
        site = SegmentedSite(cluster)
        first, second, third = site.hosts
        site.add(first)
        cluster.cli("cluster", "settings", *TIMING)
        site.add(second)
        cluster.cli("cluster", "settings", *(f"{key}={value}" for key, value in settings(site).items()))
        site.add(third)
        site.enroll()
        yield site


def test_networks_are_separate(site):
    for host in site.hosts:
        for name, client, own, other in (
            ("a BMC", site.bmcs, host.bmc_address, host.address),
            ("an agent", site.agents, host.address, host.bmc_address),
        ):
            found = client.connect(own, 6387), client.connect(other, 6387)
            assert found == ("open", "ENETUNREACH"), f"{name} connects to {own} and {other}: {found}"
        assert host.listeners(BMCS) == {6387, 6388}, f"{host.bmc_address} has the ports {host.listeners(BMCS)}"


def test_settings_apply_on_every_host(site):
    for base in ORIGIN, BUCKET:
        missing = {it.address for it in site.hosts}
        for _ in range(MAX_DRAWS):
            result, clients = site.prepare(base)
            output(result)
            if not (missing := missing - clients):
                break
        assert not missing, f"{missing} downloaded nothing from {base}"
    for host in site.hosts:
        assert site.accepts(host, site.outside.token("staff")), f"{host.name} refuses the provider's token"
        assert not site.accepts(host, site.outside.token("guests")), f"{host.name} accepts a user without a role"
    assert _inspect(site) == [False] * 3, "an agent still runs, although fast track is off"
    site.cluster.wait_until(lambda: site.outside.backups, "a backup in the store")


def test_settings_survive_restart(site):
    site.cluster.stop(*(it.name for it in site.hosts))
    site.start_hosts(*site.hosts)
    test_settings_apply_on_every_host(site)


def test_secrets_are_not_in_the_ledger(site):
    site.cluster.cli("cluster", "backup", "--compress=false", "plain.backup")
    site.cluster.cli("event", "export", "events.jsonl")
    texts = {name: (site.cluster.dir / name).read_text() for name in ("plain.backup", "events.jsonl")}
    texts |= {f"the listing as {it}": site.cluster.cli("cluster", "settings", "-o", it) for it in ("table", "json")}
    for name, text in texts.items():
        assert IMAGE_KEY_ID in text, name
    texts |= {f"the log of {it.name}": (site.cluster.dir / f"{it.name}.log").read_text() for it in site.hosts}
    for name, text in texts.items():
        assert not (found := [it for it in secrets(site) if it in text]), f"{name} has {found}"
    for key in "s3.secret_access_key", "backup.s3_credentials", "oidc.client_secret", "oidc.ca":
        assert re.search(rf"(?m)^{key} +set\b", texts["the listing as table"]), f"{key} is not listed as set"


def test_drill_runs_beside_the_site(site):
    drill, first = Namespace(site.cluster, 8, MACHINES, BMCS), site.hosts[0]
    drill.record_packets()
    site.cluster.cli("cluster", "backup", "drill.backup")
    temporary = site.cluster.dir / "drill"
    temporary.mkdir()
    options = [f"--address={drill.addresses[MACHINES]}", "--restore=drill.backup", f"--keys={first.dir}/etc/join.json"]
    with drill.entered():
        command = [str(site.cluster.programs / "bessemer"), "init", *options, "--drill"]
        site.cluster.serve("drill", command, {"TMPDIR": str(temporary), "HOME": str(temporary)})
    site.cluster.wait_until(lambda: "ready" in site.cluster.log("drill").splitlines(), "the drill to start")
    contexts = re.findall(r"BESSEMER_CONTEXTS_FILE=(\S+) bessemer node list", site.cluster.log("drill"))[0]
    assert Path(contexts).is_relative_to(temporary), f"the drill has written {contexts}"

    def drill_cli(*words: str) -> str:
        with drill.entered():
            return output(site.cluster.run("bessemer", *words, env={"BESSEMER_CONTEXTS_FILE": contexts}))

    nodes = site.cluster.cli("node", "list", "-o", "name")
    assert drill_cli("node", "list", "-o", "name") == nodes != "", "the drill has other nodes than the site"
    drill_cli("cluster", "release", "--all")
    drill_cli("node", "power", "on", site.machines[first].name)
    time.sleep(DRILL_SECONDS)
    site.cluster.stop("drill")
    assert not any(temporary.iterdir()), f"the drill has left {list(temporary.iterdir())}"
    assert not drill.destinations(), f"the drill has sent packets to {drill.destinations()}"
    assert site.online() == {it.name for it in site.hosts}, f"only {site.online()} are online"

    # The drill's namespace could have reached the site, and its packets would have been recorded.
    bmc = urlsplit(site.machines[first].bmc.url)
    targets = {first.address: 6384, str(bmc.hostname): bmc.port or 0}
    assert [drill.connect(*it) for it in targets.items()] == ["open"] * 2, f"no route to {targets}"
    assert drill.destinations() == set(targets), f"the record has {drill.destinations()}"


def test_deployment_works_through_every_host(site):
    site.cluster.cli("node", "provide", *(it.name for it in site.machines.values()), *WAIT)
    for host, machine in site.machines.items():
        _deploy(site, "deploy", machine, [host])


def test_deployment_works_after_a_host_stops(site):
    first, second, third = site.hosts
    site.cluster.stop(second.name)
    try:
        _deploy(site, "rebuild", site.machines[second], [first, third])
    finally:
        site.start_hosts(second)


def test_unset_ends_the_settings(site):
    names = [it.name for it in site.machines.values()]
    site.cluster.cli("node", "undeploy", *names, *WAIT)
    site.cluster.cli("node", "manage", *names, *WAIT)
    for host in site.hosts:
        assert _stored_secrets(site, host) == secrets(site), f"{host.name} has only {_stored_secrets(site, host)}"
    site.cluster.cli("cluster", "settings", *(f"--unset={key}" for key in settings(site)))
    for host in site.hosts:
        assert not _stored_secrets(site, host), f"{host.name} keeps {_stored_secrets(site, host)}"
    token = site.outside.token("staff")
    site.cluster.wait_until(lambda: not any(site.accepts(it, token) for it in site.hosts), "the token to be refused")
    assert _inspect(site) == [True] * 3, "an agent has stopped, although the files turn fast track on"
    for base, cause in (BUCKET, "s3"), (ORIGIN, "unreachable"):
        result, clients = site.prepare(base)
        assert result.returncode != 0 and not clients, f"{clients} downloaded from {base}"
        assert cause in result.stderr.replace(base, ""), f"the error for {base}"


def _stored_secrets(site: SegmentedSite, host: Host) -> list[str]:
    text = "".join(it.read_text() for it in (host.dir / "etc").iterdir() if it.is_file())
    return [it for it in secrets(site) if it in text]


def _inspect(site: SegmentedSite) -> list[bool]:
    """Returns whether each machine is on afterwards."""
    site.cluster.cli("node", "inspect", *(it.name for it in site.machines.values()), *WAIT)
    return [it.is_on() for it in site.machines.values()]


def _deploy(site: SegmentedSite, verb: str, machine: Machine, hosts: list[Host]) -> None:
    """The BMC must fetch the ISO from the one of `hosts` whose conductor has the node."""
    build, url, checksum = site.publish()
    machine.fetched.clear()
    site.cluster.cli("node", verb, machine.name, f"--image={url}", f"--checksum={checksum}", *WAIT)
    assert machine.disk.build() == build, f"the disk of {machine.name} differs from {url}"
    expected = [f"{it.bmc_address}:6387" for it in hosts if it.name == site.status(machine)["conductor"]]
    assert [urlsplit(it).netloc for it in machine.fetched] == expected != [], f"{machine.fetched}, not {expected}"
