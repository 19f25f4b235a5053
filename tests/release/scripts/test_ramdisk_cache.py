"""Tests share a ramdisk exactly if its inputs are equal."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.testbed.checks import Failure
from tests.testbed.vm.ramdisks import Ramdisks

pytestmark = [pytest.mark.gate, pytest.mark.parallel]

# Copies the agent, and counts its runs. It fails midway while the file `broken` exists.
BUILDER = """#!/bin/sh -e
home=$(dirname "$0")/..
echo build >>"$home/builds"
while [ $# -gt 0 ]; do
    case $1 in
    --agent) agent=$2 ;;
    --output) output=$2 ;;
    --slow) sleep 0.3 ;;
    esac
    shift
done
mkdir "$output"
[ ! -e "$home/broken" ]
cp "$agent" "$output/agent"
"""


@pytest.fixture
def home(tmp_path):
    (tmp_path / "agent").write_text("first")
    (tmp_path / "builder/root").mkdir(parents=True)
    (tmp_path / "builder/build").write_text(BUILDER)
    (tmp_path / "builder/build").chmod(0o755)
    return tmp_path


def cache(home):
    return Ramdisks(home / "packages", agent=home / "agent", builder=home / "builder", directory=home / "cache")


def get(home, *options):
    with cache(home) as ramdisks:
        return ramdisks.get(options)


def builds(home):
    return len((home / "builds").read_text().splitlines())


def test_each_set_of_options_is_built_once(home):
    plain, ansible = get(home), get(home, "--ansible")
    (home / "agent").write_text("first")
    assert (get(home), get(home, "--ansible")) == (plain, ansible)
    assert builds(home) == 2


def test_changed_content_causes_a_build(home):
    plugin, init = home / "plugin", home / "builder/root/init"
    for file in plugin, init:
        file.write_text("first")
    get(home, "--step-plugin", plugin)
    for count, file in enumerate([plugin, init, home / "agent"], start=2):
        file.write_text("other")
        get(home, "--step-plugin", plugin)
        assert builds(home) == count, file


def test_ramdisk_of_an_older_agent_is_dropped_after_its_use(home):
    with cache(home) as running:
        old = running.get([])
        (home / "agent").write_text("second")
        assert (get(home) / "agent").read_text() == "second"
        assert (old / "agent").read_text() == "first"
    get(home)
    assert not old.exists()


def test_concurrent_suites_wait_for_one_build(home):
    with ThreadPoolExecutor(3) as threads:
        agents = list(threads.map(lambda _: (get(home, "--slow") / "agent").read_text(), range(3)))
    assert (agents, builds(home)) == (["first"] * 3, 1)


def test_failed_build_is_not_reused(home):
    (home / "broken").touch()
    with pytest.raises(Failure):
        get(home)
    (home / "broken").unlink()
    assert (get(home) / "agent").read_text() == "first"
