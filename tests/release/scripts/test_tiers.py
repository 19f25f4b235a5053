"""`scripts/test` runs whole tiers, and records their results for the commit that was tested."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import output, run

pytestmark = [pytest.mark.gate, pytest.mark.parallel]

COMMIT = "git add -A && git -c user.name=test -c user.email=test@example.org commit -q --allow-empty -m change"

# Replaces the builds and installations.
STUBS = "build_with_tools() { :; }\ncargo() { :; }\npython_environment() { :; }\n"

PRINT_SHARDS = """
import sys, pytest

def pytest_collection_finish(session):
    print(*{f"full-{mark.kwargs['shard']}" for item in session.items for mark in item.iter_markers("full")})

sys.exit(pytest.main(["--collect-only", "-qqq"], plugins=[sys.modules[__name__]]))
"""


def shell(directory, line):
    environment = {"PATH": os.environ["PATH"]}
    return subprocess.run(["bash", "-c", line], cwd=directory, env=environment, capture_output=True, text=True)


@pytest.fixture
def clone(tmp_path):
    """A repository with the real script. The command in TESTS takes the place of each run of nextest or pytest."""
    scripts = shutil.copytree(REPOSITORY / "scripts", tmp_path / "scripts")
    with open(scripts / "common.sh", "a") as common:
        common.write(STUBS)
    (scripts / "no-leftovers").write_text('#!/bin/bash\neval "${TESTS:-true}"\n')
    shutil.copy(REPOSITORY / ".gitignore", tmp_path)
    output(shell(tmp_path, f"git init -q && {COMMIT}"))
    return tmp_path


def status(clone, commit=""):
    result = shell(clone, f"scripts/test --status {commit}")
    return result.returncode, dict(line.split(maxsplit=1) for line in result.stdout.splitlines())


def test_unknown_tier_is_refused_before_any_tier_runs(clone):
    for name in "nightly", "full-0", f"full-{len(output(shell(clone, 'scripts/test --shards')).split()) + 1}":
        result = shell(clone, f"TESTS='touch ran' scripts/test gate {name}")
        assert (result.returncode, (clone / "ran").exists()) == (2, False)
        assert f"{name} is no tier" in result.stderr


def test_status_passes_only_when_every_tier_has_passed_on_the_commit(clone):
    output(shell(clone, "scripts/test default gate full-1"))
    code, tiers = status(clone)
    assert (code, tiers["full-2"]) == (1, "not run")
    assert [tier for tier, result in tiers.items() if result == "passed"] == ["default", "gate", "full-1"]
    output(shell(clone, "scripts/test full"))
    assert status(clone)[0] == 0
    shell(clone, COMMIT)
    assert status(clone)[1]["gate"] == "not run"
    assert status(clone, "HEAD~")[0] == 0
    assert status(clone, "no-such-commit")[0] != 0


def test_status_of_an_edited_tree_fails(clone):
    """freeze.py relies on this, because it freezes the working tree."""
    output(shell(clone, "scripts/test all"))
    (clone / "edit").touch()
    assert status(clone, "HEAD")[0] == 0
    assert shell(clone, "scripts/test --status").returncode == 1


@pytest.mark.parametrize(
    "tests",
    [
        "[[ $* != *nextest* ]]",
        "[[ $* != *and?parallel* ]]",
        "[[ $* != *not?parallel* ]]",
        "[[ $1 == cargo ]] || exit 5",
    ],
    ids=["rust", "parallel", "serial", "nothing-selected"],
)
def test_failed_run_fails_its_tier_and_replaces_a_pass(clone, tests):
    output(shell(clone, "scripts/test all"))
    output(shell(clone, f"TESTS='{tests}' scripts/test gate"), 1)
    assert status(clone)[1]["gate"] == "FAILED"


@pytest.mark.parametrize(
    "line",
    ["scripts/test python -m gate", "touch edit; scripts/test gate", "TESTS='touch edit' scripts/test gate"],
)
def test_partial_run_or_edited_tree_is_not_recorded(clone, line):
    output(shell(clone, line))
    assert status(clone)[1]["gate"] == "not run"


def test_shards_are_those_that_tests_have():
    collected = subprocess.run([sys.executable, "-c", PRINT_SHARDS], cwd=REPOSITORY, capture_output=True, text=True)
    of_python = re.findall(r"\bfull-\d+", output(collected))
    of_rust = re.findall(r"(full-\d+)\) rust_group", (REPOSITORY / "scripts/test").read_text())
    assert set(run(REPOSITORY / "scripts/test", "--shards").split()) == {*of_python, *of_rust}


def test_readme_links_to_every_folder():
    readme = (REPOSITORY / "tests/README.md").read_text()
    folders = [path.name for path in (REPOSITORY / "tests").iterdir() if path.is_dir() and path.name[0].isalpha()]
    assert [name for name in folders if not re.search(rf"\]\({name}[/)]", readme)] == []
