"""The programs still parse every released command, flag and argument."""

import functools

import pytest

from .checks import assert_compatible, for_releases
from .harness.cluster import FrozenCluster
from .harness.corrections import read_corrected
from .harness.releases import NEWEST
from .interfaces import cli, help_text

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases(NEWEST)]

POWER = "bessemer node power"

# Each change turns the frozen description of a command into one that the current program does not satisfy.
PLANTED = {
    "removed flag": (POWER, lambda it: it["flags"].update({"--removed": {}})),
    "removed short flag": (POWER, lambda it: it["flags"]["--dry-run"].update(short="-Z")),
    "removed variable": (POWER, lambda it: it["flags"]["--dry-run"].update(env="BESSEMER_REMOVED")),
    "removed value": (POWER, lambda it: it["flags"]["--boot-device"]["values"].append("floppy")),
    "text became a number": (POWER, lambda it: it["flags"]["--limit-seconds"].update(sample="word")),
    "switch takes a value": (POWER, lambda it: it["flags"]["--limit-seconds"].pop("sample")),
    "value became a switch": (POWER, lambda it: it["flags"]["--dry-run"].update(sample="word")),
    "no longer repeatable": (POWER, lambda it: it["flags"]["--limit-seconds"].update(repeatable=True)),
    "removed argument value": (POWER, lambda it: it["arguments"][0]["values"].append("hibernate")),
    "argument changed type": (POWER, lambda it: it["arguments"][0].update(sample="7")),
    "argument became required": (POWER, lambda it: it["arguments"][0].update(name="[TARGET]")),
    "removed argument": ("bessemer completion", lambda it: it["arguments"].append(it["arguments"][0])),
    "flag became required": ("bessemer apply", lambda it: it["required"].clear()),
}


@pytest.fixture(scope="module")
def run():
    """Keeps the results, because the tests share most probes."""
    with FrozenCluster() as cluster:
        yield functools.cache(cluster.run)


@pytest.fixture
def listing(frozen):
    return read_corrected(frozen / "cli.json")


def subset(listing, command):
    return {name: listing[name] for name in ("bessemer", command)}


def test_help_lists_only_and_all_commands(run, listing):
    """freeze.py finds the commands in this way."""
    for group in "bessemer", "bessemer node", "bessemer port":
        shown = help_text.parse(run(*group.split(), "--help").stdout).commands
        assert [name for name in shown if not cli.Parser(run, f"{group} {name}").accepts()] == []
        assert {it.rpartition(" ")[2] for it in listing if it.rpartition(" ")[0] == group} <= set(shown)


def test_command_lines_parse(run, listing):
    assert set(cli.PROGRAMS) <= set(listing)
    assert_compatible(cli.regressions(listing, run))


@pytest.mark.parametrize("change", PLANTED)
def test_detects_planted_changes(run, listing, change):
    command, plant = PLANTED[change]
    listing = subset(listing, command)
    plant(listing[command])
    assert cli.regressions(listing, run)


def test_detects_removed_command(run, listing):
    listing = subset(listing, POWER)
    listing["bessemer node removed"] = listing.pop(POWER)
    assert cli.regressions(listing, run) == ["bessemer node removed is missing"]


def test_allows_renamed_flag_with_hidden_alias(run, listing):
    """Simulates a release that had `--old` for what is now `--filename`, which is required and has `-f`."""

    def run_with_alias(*words):
        return run(*(word.replace("--old", "--filename") for word in words))

    listing = subset(listing, "bessemer apply")
    apply = listing["bessemer apply"]
    apply["flags"]["--old"], apply["required"] = apply["flags"].pop("--filename"), [["--old"]]
    assert cli.regressions(listing, run_with_alias) == []
    assert cli.regressions(listing, run)
