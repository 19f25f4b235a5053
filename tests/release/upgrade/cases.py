"""The upgrades. Each gets a running site of the old release."""

import random
import shutil
import time
import uuid
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import sdk.load as load
from cluster import CONDUCTOR, Site
from compat.harness import raft_log
from compat.harness.history import Backup
from sdk.load import Deployer, Load
from tests.testbed.checks import Failure, check, check_contains
from tests.testbed.cluster import CACHE

# Between a client's steps.
PAUSE_SECONDS = 0.05
CRASH_ATTEMPTS = 20
CONVERSIONS = 5
# From the status of a member that has the new version before the majority.
FIRST_ADVICE = "then converts the data; run `bessemer cluster upgrade`"


def together(site: Site) -> None:
    """`cluster upgrade` under load."""
    lingering = [Deployer(site, "linger") for _ in range(2)]
    site.enroll_with_password("sealed")
    with Load(site, [*site.writers, *lingering, Deployer(site), Deployer(site)], PAUSE_SECONDS).running() as clients:
        clients.await_progress(steps=1)
        # One member then has a snapshot and a log, and the others only a log.
        site.cli("cluster", "snapshot", members=site.members[:1])
        site.gate.mkdir()
        site.wait_until(lambda: len(list(site.gate.iterdir())) == len(lingering), "two deployments to linger")
        site.note_tip()
        site.install()
        backup = site.upgrade(site.services)
        shutil.rmtree(site.gate)
        clients.await_progress()
    site.cli("node", "manage", "sealed", "--wait")
    site.verify()
    site.verify_stream()
    check_contains(site.cli("cluster", "upgrade"), "already runs", "the output of a second upgrade")
    _restore(site, backup)


def _restore(site: Site, backup: Path) -> None:
    """Both versions restore the backup: the old one is the way back."""
    content = Backup.read(backup)
    tip = content.tip(max(content.events))
    site.tip("--against", tip)
    site.stop(CONDUCTOR, *site.members)
    member = site.members[0]
    for programs in site.old, site.new:
        site.programs = programs
        shutil.rmtree(site.dir / member)
        site.cli("cluster", "restore", backup, "--data-dir", member, "--member-id=1", "--address", site.address(member))
        site.launch(programs, member)
        site.await_service(member)
        site.tip("--against", tip, members=[member])
        check(site.json("node", "show", "sealed", members=[member]), "the restored site lacks a node")
        site.stop(member)


def host_by_host(site: Site, *, leader_first: bool) -> None:
    """Each host restarts in turn, under load. The old leader's host also has the conductor and the cache."""
    deployers = [Deployer(site), Deployer(site)]
    with Load(site, [*site.writers, *deployers], PAUSE_SECONDS).running() as clients:
        clients.await_progress(steps=1)
        leader = site.leading()
        first, second, last = [leader, *site.others(leader)] if leader_first else [*site.others(leader), leader]
        hosts = {member: [member] for member in site.members} | {leader: [leader, CACHE, CONDUCTOR]}
        site.install()

        site.restart(site.new, *hosts[first])
        site.await_status(first, FIRST_ADVICE)
        # Deployments need a conductor of the members' version.
        clients.await_progress(site.writers if leader_first else [])
        site.note_tip([second, last])

        site.restart(site.new, *hosts[second])
        # The conversion needs the last member only if commands follow the last stored event.
        site.wait_until(lambda: _names_last_step(site, [first, second], last), "the status to name the last step")

        site.restart(site.new, *hosts[last])
        clients.await_progress()
    site.verify()
    site.verify_stream()


def _names_last_step(site: Site, upgraded: Sequence[str], last: str) -> bool:
    status = "".join(site.cli("cluster", "status", members=[it]) for it in upgraded)
    advice = f"member {site.member_id(last)} to run version" if "Waits for" in status else "bessemer cluster upgrade"
    check_contains(status, advice, "the status")
    return True


def finished_by_command(site: Site) -> None:
    """`cluster upgrade` completes what a restart of one host has begun."""
    first = site.members[0]
    with Load(site, site.writers, PAUSE_SECONDS).running() as clients:
        clients.await_progress()
        site.note_tip()
        site.install()
        site.restart(site.new, first)
        site.await_status(first, FIRST_ADVICE)
        check(site.upgrade([it for it in site.services if it != first]).exists(), "no backup was taken")
        clients.await_progress()
    site.verify()
    site.verify_stream()


def late_member(site: Site) -> None:
    """A member misses the conversion, and returns first with the old version and then with the new one."""
    *majority, late = site.members
    _write(site)
    site.stop(late)
    site.stop_conductor()
    # The last command has an event, so the conversion needs no other member.
    _write(site)
    site.note_tip()
    site.stop(*majority)
    site.install()
    site.launch(site.new, *majority, CONDUCTOR)
    site.restart(site.new, CACHE)
    site.await_service(*majority)
    _write(site)

    site.start_again(late, site.old)
    site.await_status(majority[0], "bessemer cluster upgrade")
    # A backup of the converted data would replace the only one that the old version can restore.
    backup = site.dir / site.write("before.backup", "of the old version")
    repeated = site.run(
        "bessemer", "cluster", "upgrade", "--manual", "--timeout=1s", "--backup", backup, env=site.client_env
    )
    check_contains(repeated.stderr, "no backup is taken", "the output of a repeated upgrade")
    check(backup.read_bytes() == b"of the old version", "the backup was replaced")
    _write(site)
    site.restart(site.new, late)
    site.verify()
    site.cli("cluster", "transfer-leader", site.member_id(late))
    _write(site)
    site.verify()
    site.verify_stream()


def going_back(site: Site) -> None:
    """The old version runs a member's data until the conversion, and refuses it afterwards."""
    with Load(site, site.writers, PAUSE_SECONDS).running() as clients:
        clients.await_progress()
        site.note_tip()
        member = site.leading()
        site.install()
        site.restart(site.new, member)
        site.await_status(member, FIRST_ADVICE)
        clients.await_progress()
        site.restart(site.old, member)
        clients.await_progress()
    site.verify()
    site.cli("cluster", "transfer-leader", site.member_id(member))
    _write(site)
    site.verify()

    site.upgrade(site.services)
    site.kill_together(*site.members)
    for member in site.members:
        result = site.run(site.old / "bessemer-api", "--config", f"{member}.toml")
        check(result.returncode > 0, f"the old version exited with {result.returncode} on the data of {member}")
        check_contains(result.stderr.replace(str(site.dir), ""), "upgrade", f"the old version's refusal of {member}")
    site.launch(site.new, *site.members)
    _write(site)
    site.verify()


def missing_voter(site: Site) -> None:
    """After a crash, the conversion waits for a voter."""
    deployers = [Deployer(site), Deployer(site)]
    missing = _crash(site, deployers)
    _await_voter(site, missing)
    site.launch(site.new, missing)
    site.verify()
    _settle(site, deployers)
    site.verify()
    site.verify_stream(after_crash=True)


def lost_voter(site: Site) -> None:
    """After a crash, `cluster recover` goes on without the voter."""
    deployers = [Deployer(site), Deployer(site)]
    # Only the last leader is sure to have every acknowledged write.
    survivor = _crash(site, deployers)
    lost = site.others(survivor)[0]
    _await_voter(site, lost)
    site.stop(*site.others(lost))
    site.cli("cluster", "recover", "--data-dir", survivor)
    site.launch(site.new, survivor)
    site.verify(survivor)
    _settle(site, deployers)
    site.verify(survivor)
    site.verify_stream(after_crash=True)


def killed_conversions(site: Site) -> None:
    """Converts the same crashed data several times, and kills members meanwhile."""
    load.add_active_nodes(site, 100)
    _crash(site, [])
    for member in site.members:
        shutil.copytree(site.dir / member, site.dir / "crashed" / member)
    kills = 0
    for number in range(CONVERSIONS):
        if number:
            site.kill_together(*site.members)
            for member in site.members:
                shutil.rmtree(site.dir / member)
                shutil.copytree(site.dir / "crashed" / member, site.dir / member)
        site.launch(site.new, *site.members)
        kills += _disturb_conversion(site)
        site.verify()
        raised = [it for it in site.history() if it["record"]["event"]["type"] == "cluster.feature_level_raised"]
        check(len(raised) == 1, f"the history has {len(raised)} conversions")
    check(kills, "no member was killed while it had a staged result")
    site.launch(site.new, CACHE, CONDUCTOR)
    _write(site)
    site.verify()
    site.verify_stream(after_crash=True)


def _disturb_conversion(site: Site) -> int:
    """Kills members at random times, and shortly after a result is staged. Returns how many of them had one."""

    def staged(members: Sequence[str]) -> set[Path]:
        return {file for member in members for file in (site.dir / member).glob("conversion/*")}

    kills = 0
    for _ in range(random.randint(3, 8)):
        known, wanted = staged(site.members), random.randint(1, len(site.members))
        deadline = time.monotonic() + random.choice([random.uniform(0, 2), 10, 10])
        while len(staged(site.members) - known) < wanted and time.monotonic() < deadline:
            time.sleep(0.001)
        time.sleep(random.choice([0, random.uniform(0, 0.02), random.uniform(0, 0.2)]))
        victims = random.sample(site.members, random.randint(1, len(site.members)))
        site.kill_together(*victims)
        kills += sum(bool(staged([it])) for it in victims)
        is_over = not staged(site.members) and not all(load.waits_for(site, it) for it in site.members)
        site.launch(site.new, *victims)
        if is_over:
            break
    return kills


def retries(site: Site, *, is_killed: bool) -> None:
    """Commands from before the upgrade are repeated after it. The last one is a refused order."""
    ids = {name: str(uuid.uuid4()) for name in ("in-snapshot", "in-log", "rename", "refused")}
    _write(site)
    site.stop_conductor()
    nodes = {"in-snapshot": load.create(site, "in-snapshot", ids["in-snapshot"])}
    for member in site.members:
        site.cli("cluster", "snapshot", members=[member])
    site.note_tip()
    nodes["in-log"] = load.create(site, "in-log", ids["in-log"])
    node = load.create(site, "first-name")
    load.rename(site, node, "second-name", ids["rename"])
    load.rename(site, node, "third-name")
    before, leader = site.json("node", "show", node), site.leading()
    load.provide_in_vain(site, node, ids["refused"])
    (site.kill_together if is_killed else site.stop)(*site.members)
    *_, last = raft_log.commands(site.dir / leader)
    check(last["id"] == ids["refused"], f"the last command is not the refused order: {last}")

    site.install()
    site.launch(site.new, *site.members, CONDUCTOR)
    site.verify()
    site.wait_until(lambda: site.is_online(CONDUCTOR), "the conductor to come online")
    for name, first_id in nodes.items():
        check(load.create(site, name, ids[name]) == first_id, f"the retry of `{name}` has made another node")
    load.rename(site, node, "second-name", ids["rename"])
    after = site.json("node", "show", node)
    check(
        all(after[it] == before[it] for it in ("metadata", "version")), f"the node has changed from {before} to {after}"
    )
    check(all(it["record"]["command_id"] != ids["refused"] for it in site.history()), "the refused order has run")


def retried_order(site: Site) -> None:
    """The old command sends an order, and the new one repeats it with the same id."""
    site.cli("node", "create", "--name", "ordered", "--driver", "fake", "--automated-clean", "false")
    site.cli("node", "manage", "ordered", "--wait")
    order = ("node", "provide", "ordered", "--command-id", uuid.uuid4())
    site.cli(*order, "--wait")
    site.note_tip()
    site.install()
    site.upgrade(site.services)
    site.cli("node", "manage", "ordered", "--wait")
    site.cli(*order)
    check(site.state("ordered") == "manageable", "the retry has run the order again")


def _write(site: Site) -> None:
    with Load(site, site.writers, PAUSE_SECONDS).running() as clients:
        clients.await_progress()


def _crash(site: Site, deployers: Sequence[Deployer]) -> str:
    """Kills all services under load, so that acknowledged writes have no stored event. Returns the last leader."""
    _write(site)
    site.note_tip()
    for _ in range(CRASH_ATTEMPTS):
        with Load(site, [*site.writers, *deployers], pause_seconds=0).running() as clients:
            clients.await_progress(site.writers, steps=30)
            leader = site.leading()
            clients.await_progress(site.writers)
            site.kill_together(*site.services)
            clients.abandon()
        if site.writes_without_event():
            site.install()
            return leader
        site.launch(site.old, *site.services)
        _await_idle(site, deployers)
    raise Failure(f"none of {CRASH_ATTEMPTS} crashes has lost an event")


def _await_voter(site: Site, missing: str) -> None:
    """Starts everything else with the new version, and checks that the leader names the missing member."""
    present = site.others(missing)
    site.launch(site.new, *present, CACHE, CONDUCTOR)
    text = f"member {site.member_id(missing)} to run version"
    site.wait_until(lambda: any(text in load.waits_for(site, it) for it in present), f"the leader to name {missing}")
    for member in present:
        site.await_status(member, "Waits for")
    site.await_status(site.leading(), "`bessemer cluster recover`")
    refusal = site.run("bessemer", "cluster", "upgrade", "--manual", env=site.client_env)
    check(refusal.returncode != 0, "`cluster upgrade` accepts a missing member")
    check_contains(refusal.stderr, f"member {site.member_id(missing)} at", "the refusal of `cluster upgrade`")


def _settle(site: Site, deployers: Sequence[Deployer]) -> None:
    """The interrupted operations end, and the machines can be deployed again."""
    if site.json("cluster", "holds"):
        site.cli("cluster", "release", "--all", "--resume", "--keep-available")
    _await_idle(site, deployers)
    with Load(site, [*site.writers, *deployers], PAUSE_SECONDS).running() as clients:
        clients.await_progress(steps=1)


def _await_idle(site: Site, deployers: Sequence[Deployer]) -> None:
    site.wait_until(lambda: all(site.state(it.node) in ("active", "available") for it in deployers), "idle machines")


CASES: dict[str, Callable[[Site], None]] = {
    "together": together,
    "leader-first": partial(host_by_host, leader_first=True),
    "leader-last": partial(host_by_host, leader_first=False),
    "finished-by-command": finished_by_command,
    "late-member": late_member,
    "going-back": going_back,
    "missing-voter": missing_voter,
    "lost-voter": lost_voter,
    "killed-conversions": killed_conversions,
    "retries": partial(retries, is_killed=False),
    "retries-after-crash": partial(retries, is_killed=True),
    "retried-order": retried_order,
}
