"""`scripts/test` runs whole tiers, and records their results for the commit that was tested."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]

SUITES = """
suite fast default nothing "" true
suite linter gate nothing "" true
suite peer full-1 nothing "" 'source scripts/common.sh; eval "${PEER:-true}"'
suite long full-2 nothing "" true
suite excerpt part nothing "" false
"""
COMMIT = "git add -A && git -c user.name=test -c user.email=test@example.org commit -q --allow-empty -m change"


def shell(directory, line):
    environment = {"PATH": os.environ["PATH"]}
    return subprocess.run(["bash", "-c", line], cwd=directory, env=environment, capture_output=True, text=True)


@pytest.fixture
def clone(tmp_path):
    """A repository with the real scripts, and a small table of suites."""
    table = shutil.copytree(ROOT / "scripts", tmp_path / "scripts") / "suites.sh"
    table.write_text(re.sub(r"(?m)^suite .*$", "", table.read_text()) + SUITES)
    shutil.copy(ROOT / ".gitignore", tmp_path)
    shell(tmp_path, f"git init -q && {COMMIT}").check_returncode()
    return tmp_path


def status(clone, commit=""):
    result = shell(clone, f"scripts/test --status {commit}")
    return result.returncode, dict(line.split(maxsplit=1) for line in result.stdout.splitlines()[1:5])


def test_status_passes_only_when_every_tier_has_passed_on_the_commit(clone):
    assert shell(clone, "scripts/test --suite gate --suite full-1").returncode == 0
    assert status(clone) == (1, {"default": "passed", "gate": "passed", "full-1": "passed", "full-2": "not run: long"})
    assert shell(clone, "scripts/test --suite full").returncode == 0
    assert status(clone)[0] == 0
    (clone / "edit").touch()
    assert status(clone)[0] == 1
    shell(clone, COMMIT)
    assert status(clone)[1]["gate"] == "not run: fast linter"
    assert status(clone, "HEAD~")[0] == 0
    assert status(clone, "no-such-commit")[0] == 2


@pytest.mark.parametrize("body", ["false", "skip absent"])
def test_failed_or_skipped_suite_fails_the_run_and_replaces_a_pass(clone, body):
    assert shell(clone, "scripts/test --suite all").returncode == 0
    assert shell(clone, f"PEER='{body}' scripts/test --suite full-1").returncode == 1
    assert status(clone)[1]["full-1"] == "FAILED: peer"


@pytest.mark.parametrize(
    "line",
    [
        "scripts/test --suite peer one-case",
        "touch edit; scripts/test --suite peer",
        "PEER='touch edit' scripts/test --suite peer",
    ],
)
def test_partial_run_or_edited_tree_is_not_recorded(clone, line):
    assert shell(clone, line).returncode == 0
    assert status(clone)[1]["full-1"] == "not run: peer"


def test_readme_names_every_folder_and_suite():
    readme = (ROOT / "tests/README.md").read_text()
    folders = [path.name for path in (ROOT / "tests").iterdir() if path.is_dir() and path.name[0].isalpha()]
    suites = [line.split()[0] for line in shell(ROOT, "scripts/test --list").stdout.splitlines()[1:]]
    assert len(suites) > 50
    assert [name for name in folders if f"[{name}]({name})" not in readme] == []
    assert [name for name in suites if f"`{name}`" not in readme] == []
