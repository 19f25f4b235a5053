"""The upgrades. Each gets a running site of the old release."""

import random
import shutil
import time
import uuid
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.cluster.sdk import load
from tests.cluster.sdk.load import Deployer
from tests.testbed.checks import Failure, check_contains
from tests.testbed.cluster import BIN, CACHE, Cluster

from ..compat.harness import raft_log
from ..compat.harness.history import Backup
from ..compat.harness.releases import NEWEST
from .build import build_commit, require_programs
from .upgraded_site import CONDUCTOR, UpgradedSite

# The first test may have to build the release.
pytestmark = [pytest.mark.full(shard=2), pytest.mark.timeout(func_only=True)]

CRASH_ATTEMPTS = 20
CONVERSIONS = 5
# From the status of a member that has the new version before the majority.
FIRST_ADVICE = "then converts the data; run `bessemer cluster upgrade`"


@pytest.fixture(scope="module")
def old_programs(pytestconfig):
    programs = pytestconfig.getoption("old_bin") or build_commit(pytestconfig.getoption("old_commit") or NEWEST)
    require_programs(programs)
    return programs.resolve()


@pytest.fixture
def cluster(old_programs, tmp_path):
    with Cluster(old_programs, tmp_path, members=3) as cluster:
        yield cluster
        cluster.check_servers()


@pytest.fixture
def site(cluster):
    site = UpgradedSite(cluster, BIN)
    site.start_old()
    return site


def test_together(site, cluster):
    """`cluster upgrade` under load."""
    lingering = [Deployer(cluster, "linger") for _ in range(2)]
    site.enroll_with_password("sealed")
    with site.under_load(*lingering, Deployer(cluster), Deployer(cluster)) as clients:
        clients.await_progress(steps=1)
        # One member then has a snapshot and a log, and the others only a log.
        cluster.cli("cluster", "snapshot", members=cluster.members[:1])
        site.gate.mkdir()
        cluster.wait_until(lambda: len(list(site.gate.iterdir())) == len(lingering), "two deployments to linger")
        site.note_tip()
        site.install()
        backup = site.upgrade(site.services)
        shutil.rmtree(site.gate)
        clients.await_progress()
    cluster.cli("node", "manage", "sealed", "--wait")
    site.verify()
    site.verify_stream()
    assert "already runs" in cluster.cli("cluster", "upgrade"), "the output of a second upgrade"
    _restore(site, backup)


def _restore(site: UpgradedSite, backup: Path) -> None:
    """Both versions restore the backup: the old one is the way back."""
    cluster = site.cluster
    content = Backup.read(backup)
    tip = content.tip(max(content.events))
    site.tip("--against", tip)
    cluster.stop(CONDUCTOR, *cluster.members)
    member = cluster.members[0]
    for programs in site.old, site.new:
        cluster.programs = programs
        shutil.rmtree(cluster.dir / member)
        options = "--data-dir", member, "--member-id=1", "--address", cluster.address(member)
        cluster.cli("cluster", "restore", backup, *options)
        site.launch(programs, member)
        site.await_service(member)
        site.tip("--against", tip, members=[member])
        assert cluster.json("node", "show", "sealed", members=[member]), "the restored site lacks a node"
        cluster.stop(member)


@pytest.mark.parametrize("leader_first", [True, False], ids=["leader-first", "leader-last"])
def test_host_by_host(site, cluster, leader_first):
    """Each host restarts in turn, under load. The old leader's host also has the conductor and the cache."""
    deployers = [Deployer(cluster), Deployer(cluster)]
    with site.under_load(*deployers) as clients:
        clients.await_progress(steps=1)
        leader = cluster.leader()
        first, second, last = [leader, *site.others(leader)] if leader_first else [*site.others(leader), leader]
        hosts = {member: [member] for member in cluster.members} | {leader: [leader, CACHE, CONDUCTOR]}
        site.install()

        site.restart(site.new, *hosts[first])
        site.await_status(first, FIRST_ADVICE)
        # Deployments need a conductor of the members' version.
        clients.await_progress(site.writers if leader_first else [])
        site.note_tip([second, last])

        site.restart(site.new, *hosts[second])
        # The conversion needs the last member only if commands follow the last stored event.
        cluster.wait_until(lambda: _names_last_step(site, [first, second], last), "the status to name the last step")

        site.restart(site.new, *hosts[last])
        clients.await_progress()
    site.verify()
    site.verify_stream()


def _names_last_step(site: UpgradedSite, upgraded: Sequence[str], last: str) -> bool:
    status = "".join(site.cluster.cli("cluster", "status", members=[it]) for it in upgraded)
    waiting = f"API service {site.cluster.member_id(last)} to run version"
    check_contains(status, waiting if "Waits for" in status else "bessemer cluster upgrade", "the status")
    return True


def test_finished_by_command(site, cluster):
    """`cluster upgrade` completes what a restart of one host has begun."""
    first = cluster.members[0]
    with site.under_load() as clients:
        clients.await_progress()
        site.note_tip()
        site.install()
        site.restart(site.new, first)
        site.await_status(first, FIRST_ADVICE)
        assert site.upgrade([it for it in site.services if it != first]).exists(), "no backup was taken"
        clients.await_progress()
    site.verify()
    site.verify_stream()


def test_late_member(site, cluster):
    """A member misses the conversion, and returns first with the old version and then with the new one."""
    *majority, late = cluster.members
    _write(site)
    cluster.stop(late)
    site.stop_conductor()
    # The last command has an event, so the conversion needs no other member.
    _write(site)
    site.note_tip()
    cluster.stop(*majority)
    site.install()
    site.launch(site.new, *majority, CONDUCTOR)
    site.restart(site.new, CACHE)
    site.await_service(*majority)
    _write(site)

    cluster.start_again(late, site.old)
    site.await_status(majority[0], "bessemer cluster upgrade")
    # A backup of the converted data would replace the only one that the old version can restore.
    backup = cluster.dir / cluster.write("before.backup", "of the old version")
    repeated = cluster.run(
        "bessemer", "cluster", "upgrade", "--manual", "--timeout=1s", "--backup", backup, env=cluster.client_env
    )
    assert "no backup is taken" in repeated.stderr, "the output of a repeated upgrade"
    assert backup.read_bytes() == b"of the old version", "the backup was replaced"
    _write(site)
    site.restart(site.new, late)
    site.verify()
    cluster.cli("cluster", "transfer-leader", cluster.member_id(late))
    _write(site)
    site.verify()
    site.verify_stream()


def test_going_back(site, cluster):
    """The old version runs a member's data until the conversion, and refuses it afterwards."""
    with site.under_load() as clients:
        clients.await_progress()
        site.note_tip()
        member = cluster.leader()
        site.install()
        site.restart(site.new, member)
        site.await_status(member, FIRST_ADVICE)
        clients.await_progress()
        site.restart(site.old, member)
        clients.await_progress()
    site.verify()
    cluster.cli("cluster", "transfer-leader", cluster.member_id(member))
    _write(site)
    site.verify()

    site.upgrade(site.services)
    site.kill_together(*cluster.members)
    for member in cluster.members:
        result = cluster.run(site.old / "bessemer-api", "--config", f"{member}.toml")
        assert result.returncode > 0, f"the old version exited with {result.returncode} on the data of {member}"
        assert "upgrade" in result.stderr.replace(str(cluster.dir), ""), f"the old version's refusal of {member}"
    site.launch(site.new, *cluster.members)
    _write(site)
    site.verify()


def test_missing_voter(site, cluster):
    """After a crash, the conversion waits for a voter."""
    deployers = [Deployer(cluster), Deployer(cluster)]
    missing = _crash(site, deployers)
    _await_voter(site, missing)
    site.launch(site.new, missing)
    site.verify()
    _settle(site, deployers)
    site.verify()
    site.verify_stream(after_crash=True)


def test_lost_voter(site, cluster):
    """After a crash, `cluster recover` goes on without the voter."""
    deployers = [Deployer(cluster), Deployer(cluster)]
    # Only the last leader is sure to have every acknowledged write.
    survivor = _crash(site, deployers)
    lost = site.others(survivor)[0]
    _await_voter(site, lost)
    cluster.stop(*site.others(lost))
    cluster.cli("cluster", "recover", "--data-dir", survivor)
    site.launch(site.new, survivor)
    site.verify(survivor)
    _settle(site, deployers)
    site.verify(survivor)
    site.verify_stream(after_crash=True)


def test_killed_conversions(site, cluster, pytestconfig):
    """Converts the same crashed data several times, and kills members meanwhile."""
    if (seed := pytestconfig.getoption("seed")) is None:
        seed = random.randrange(1 << 32)
    print(f"--seed={seed}")
    random.seed(seed)
    load.add_active_nodes(cluster, 100)
    _crash(site, [])
    for member in cluster.members:
        shutil.copytree(cluster.dir / member, cluster.dir / "crashed" / member)
    kills = 0
    for number in range(CONVERSIONS):
        if number:
            site.kill_together(*cluster.members)
            for member in cluster.members:
                shutil.rmtree(cluster.dir / member)
                shutil.copytree(cluster.dir / "crashed" / member, cluster.dir / member)
        site.launch(site.new, *cluster.members)
        kills += _disturb_conversion(site)
        site.verify()
        raised = [it for it in site.history() if it["record"]["event"]["type"] == "cluster.feature_level_raised"]
        assert len(raised) == 1, f"the history has {len(raised)} conversions"
    assert kills, "no member was killed while it had a staged result"
    site.launch(site.new, CACHE, CONDUCTOR)
    _write(site)
    site.verify()
    site.verify_stream(after_crash=True)


def _disturb_conversion(site: UpgradedSite) -> int:
    """Kills members at random times, and shortly after a result is staged. Returns how many of them had one."""
    cluster = site.cluster

    def staged(members: Sequence[str]) -> set[Path]:
        return {file for member in members for file in (cluster.dir / member).glob("conversion/*")}

    kills = 0
    for _ in range(random.randint(3, 8)):
        known, wanted = staged(cluster.members), random.randint(1, len(cluster.members))
        deadline = time.monotonic() + random.choice([random.uniform(0, 2), 10, 10])
        while len(staged(cluster.members) - known) < wanted and time.monotonic() < deadline:
            time.sleep(0.001)
        time.sleep(random.choice([0, random.uniform(0, 0.02), random.uniform(0, 0.2)]))
        victims = random.sample(cluster.members, random.randint(1, len(cluster.members)))
        site.kill_together(*victims)
        kills += sum(bool(staged([it])) for it in victims)
        is_over = not staged(cluster.members) and not all(load.waits_for(cluster, it) for it in cluster.members)
        site.launch(site.new, *victims)
        if is_over:
            break
    return kills


@pytest.mark.parametrize("is_killed", [False, True], ids=["stopped", "killed"])
def test_retries(site, cluster, is_killed):
    """Commands from before the upgrade are repeated after it. The last one is a refused order."""
    ids = {name: str(uuid.uuid4()) for name in ("in-snapshot", "in-log", "rename", "refused")}
    _write(site)
    site.stop_conductor()
    nodes = {"in-snapshot": load.create(cluster, "in-snapshot", ids["in-snapshot"])}
    for member in cluster.members:
        cluster.cli("cluster", "snapshot", members=[member])
    site.note_tip()
    nodes["in-log"] = load.create(cluster, "in-log", ids["in-log"])
    node = load.create(cluster, "first-name")
    load.rename(cluster, node, "second-name", ids["rename"])
    load.rename(cluster, node, "third-name")
    before, leader = cluster.json("node", "show", node), cluster.leader()
    load.provide_in_vain(cluster, node, ids["refused"])
    (site.kill_together if is_killed else cluster.stop)(*cluster.members)
    *_, last = raft_log.commands(cluster.dir / leader)
    assert last["id"] == ids["refused"], f"the last command is not the refused order: {last}"

    site.install()
    site.launch(site.new, *cluster.members, CONDUCTOR)
    site.verify()
    cluster.wait_until(lambda: cluster.is_online(CONDUCTOR), "the conductor to come online")
    for name, first_id in nodes.items():
        assert load.create(cluster, name, ids[name]) == first_id, f"the retry of `{name}` has made another node"
    load.rename(cluster, node, "second-name", ids["rename"])
    after = cluster.json("node", "show", node)
    assert (after["metadata"], after["version"]) == (before["metadata"], before["version"])
    assert all(it["record"]["command_id"] != ids["refused"] for it in site.history()), "the refused order has run"


def test_retried_order(site, cluster):
    """The old command sends an order, and the new one repeats it with the same id."""
    cluster.cli("node", "create", "--name", "ordered", "--driver", "fake", "--automated-clean", "false")
    cluster.cli("node", "manage", "ordered", "--wait")
    order = ("node", "provide", "ordered", "--command-id", uuid.uuid4())
    cluster.cli(*order, "--wait")
    site.note_tip()
    site.install()
    site.upgrade(site.services)
    cluster.cli("node", "manage", "ordered", "--wait")
    cluster.cli(*order)
    assert cluster.state("ordered") == "manageable", "the retry has run the order again"


def _write(site: UpgradedSite) -> None:
    with site.under_load() as clients:
        clients.await_progress()


def _crash(site: UpgradedSite, deployers: Sequence[Deployer]) -> str:
    """Kills all services under load, so that acknowledged writes have no stored event. Returns the last leader."""
    _write(site)
    site.note_tip()
    for _ in range(CRASH_ATTEMPTS):
        with site.under_load(*deployers, pause=0) as clients:
            clients.await_progress(site.writers, steps=30)
            leader = site.cluster.leader()
            clients.await_progress(site.writers)
            site.kill_together(*site.services)
            clients.abandon()
        if site.writes_without_event():
            site.install()
            return leader
        site.launch(site.old, *site.services)
        _await_idle(site, deployers)
    raise Failure(f"none of {CRASH_ATTEMPTS} crashes has lost an event")


def _await_voter(site: UpgradedSite, missing: str) -> None:
    """Starts everything else with the new version, and checks that the leader names the missing member."""
    cluster = site.cluster
    present = site.others(missing)
    site.launch(site.new, *present, CACHE, CONDUCTOR)
    text = f"API service {cluster.member_id(missing)} to run version"
    cluster.wait_until(lambda: any(text in load.waits_for(cluster, it) for it in present), f"`{text}`")
    for member in present:
        site.await_status(member, "Waits for")
    site.await_status(cluster.leader(), "`bessemer cluster recover`")
    refusal = cluster.run("bessemer", "cluster", "upgrade", "--manual", env=cluster.client_env)
    assert refusal.returncode != 0, "`cluster upgrade` accepts a missing member"
    assert f"API service {cluster.member_id(missing)} at" in refusal.stderr, "the refusal of `cluster upgrade`"


def _settle(site: UpgradedSite, deployers: Sequence[Deployer]) -> None:
    """The interrupted operations end, and the machines can be deployed again."""
    if site.cluster.json("cluster", "holds"):
        site.cluster.cli("cluster", "release", "--all", "--resume", "--keep-available")
    _await_idle(site, deployers)
    with site.under_load(*deployers) as clients:
        clients.await_progress(steps=1)


def _await_idle(site: UpgradedSite, deployers: Sequence[Deployer]) -> None:
    cluster = site.cluster
    cluster.wait_until(lambda: {cluster.state(it.node) for it in deployers} <= {"active", "available"}, "idle machines")
