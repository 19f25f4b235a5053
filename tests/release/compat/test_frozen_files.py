"""Frozen files never change, and freeze.py never overwrites one."""

import re
import shutil
import subprocess
import sys
from unittest import mock

import pytest

from tests.testbed.cluster import BIN, REPOSITORY

from . import freeze
from .checks import assert_compatible, for_releases
from .harness import checksums
from .harness.compare import regressions
from .harness.releases import COMPAT, FROZEN, RELEASES, read_json, write_json

pytestmark = [pytest.mark.gate, pytest.mark.parallel]


def listed(frozen):
    return "".join(file.read_text() for file in checksums.lists_of(frozen))


@for_releases(*RELEASES)
def test_verify_checksums(frozen):
    sums = checksums.parse(listed(frozen))
    assert len(sums) == len(listed(frozen).splitlines()), "a file is listed twice"
    assert_compatible(checksums.verify(sums, REPOSITORY))


@for_releases(*RELEASES)
def test_checksums_cover_release_and_domain_fixtures(frozen):
    sums = checksums.parse(listed(frozen))
    unlisted = [it for it in checksums.files_under(frozen) if str(it.relative_to(REPOSITORY)) not in sums]
    assert unlisted == checksums.lists_of(frozen)
    assert any(name.startswith(checksums.DOMAIN_FIXTURES) for name in sums)


def test_releases_match_frozen_directories():
    assert sorted(path.name for path in FROZEN.iterdir()) == sorted(RELEASES)


def test_frozen_rust_files_are_compiled():
    test = (REPOSITORY / "crates/client/tests/compat/main.rs").read_text()
    included = re.findall(r"/frozen/([\w.+-]+)/api\.rs", test)
    assert included == [file.parent.name for file in FROZEN.glob("*/api.rs")]


def test_verify_detects_changed_and_missing_files(tmp_path):
    files = {name: tmp_path / name for name in ("changed", "kept", "missing")}
    for path in files.values():
        path.write_text("frozen")
    sums = checksums.parse(checksums.render(files))
    files["changed"].write_text("thawed")
    files["missing"].unlink()
    assert checksums.verify(sums, tmp_path) == ["changed has changed", "missing is missing"]


@for_releases(RELEASES[0])
def test_verify_follows_the_listed_paths_to_the_frozen_files(frozen, tmp_path):
    copy = shutil.copytree(frozen, tmp_path / frozen.relative_to(REPOSITORY))
    (tmp_path / "crates").symlink_to(REPOSITORY / "crates")
    (copy / "data.tar.zst").write_text("thawed")
    (problem,) = checksums.verify(checksums.parse(listed(copy)), tmp_path)
    assert problem == f"tests/release/compat/frozen/{frozen.name}/data.tar.zst has changed"


def test_compare_allows_only_added_fields():
    frozen = {"nodes": [{"name": "a", "cpus": 1}]}
    assert regressions(frozen, {"nodes": [{"name": "a", "cpus": 1, "new": 2}], "next": None}) == []
    for node in ({"name": "a"}, {"name": "b", "cpus": 1}, *({"name": "a", "cpus": it} for it in ("1", 1.0, True))):
        assert len(regressions(frozen, {"nodes": [node]})) == 1, node
    assert len(regressions(frozen, {"nodes": []})) == 1


def test_freeze_refuses_to_overwrite(tmp_path):
    release = tmp_path / "1.0"
    release.mkdir()
    (release / "sdk.json").write_text("frozen")
    command = [sys.executable, COMPAT / "freeze.py", BIN, "1.0", "--into", tmp_path]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert result.returncode == 1
    assert "refusing to overwrite" in result.stderr
    assert {path.name: path.read_text() for path in release.iterdir()} == {"sdk.json": "frozen"}


def test_freeze_of_working_tree_needs_passed_tiers(tmp_path, monkeypatch):
    script = tmp_path / "scripts/test"
    script.parent.mkdir()
    script.write_text(f'#!/bin/sh\n[ "$*" = --status ] && [ -e {tmp_path}/passed ]\n')
    script.chmod(0o700)
    monkeypatch.setattr(freeze, "REPOSITORY", tmp_path.resolve())
    monkeypatch.setattr(freeze, "freeze", generate := mock.Mock())

    def run(*words):
        with mock.patch("sys.argv", ["freeze.py", str(BIN), *words]):
            freeze.main()

    for options in ([], [f"--source={tmp_path}/scripts/.."]):
        with pytest.raises(SystemExit, match="refusing to freeze the working tree"):
            run("next", *options)
    generate.assert_not_called()
    run("--trial")
    run("next", f"--source={tmp_path}/other")
    (tmp_path / "passed").touch()
    run("next")
    assert generate.call_count == 3


def test_json_is_written_compressed_and_read_in_both_forms(tmp_path):
    write_json(tmp_path / "new.json", {"größe": 1})
    assert [path.name for path in tmp_path.iterdir()] == ["new.json.zst"]
    (tmp_path / "old.json").write_text('{"größe": 1}', encoding="utf-8")
    for name in ("new.json", "old.json"):
        assert read_json(tmp_path / name) == {"größe": 1}
    with pytest.raises(FileNotFoundError):
        read_json(tmp_path / "missing.json")
    with pytest.raises(FileExistsError):
        write_json(tmp_path / "old.json", {})


def test_freeze_adds_part_with_own_checksums(tmp_path):
    release = tmp_path / FROZEN.relative_to(REPOSITORY) / "1.0"
    release.mkdir(parents=True)
    (release / checksums.NAME).write_text("frozen")
    freeze.freeze(BIN, REPOSITORY, release, ["sdk"])
    original, added = checksums.lists_of(release)
    assert original.read_text() == "frozen"
    sums = checksums.parse(added.read_text())
    assert list(sums) == ["tests/release/compat/frozen/1.0/sdk.json.zst"]
    assert checksums.verify(sums, tmp_path) == []

    (release / "sdk.json.zst").unlink()
    with pytest.raises(SystemExit, match="refusing to overwrite .*SHA256SUMS.sdk"):
        freeze.freeze(BIN, REPOSITORY, release, ["sdk"])
