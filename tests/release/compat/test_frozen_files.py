"""Frozen files never change, and freeze.py never overwrites one."""

import contextlib
import io
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import freeze
from harness import checksums
from harness.compare import regressions
from harness.releases import BIN, COMPAT, FROZEN, RELEASES, REPOSITORY, ReleaseCase, read_json, write_json


class Checksums(ReleaseCase):
    def setUp(self):
        self.text = "".join(file.read_text() for file in checksums.lists_of(self.frozen))
        self.sums = checksums.parse(self.text)

    def test_verify_checksums(self):
        self.assertEqual(len(self.sums), len(self.text.splitlines()), "a file is listed twice")
        self.assert_compatible(checksums.verify(self.sums, REPOSITORY))

    def test_checksums_cover_release_and_domain_fixtures(self):
        unlisted = [it for it in checksums.files_under(self.frozen) if str(it.relative_to(REPOSITORY)) not in self.sums]
        self.assertEqual(unlisted, checksums.lists_of(self.frozen))
        self.assertTrue(any(name.startswith(checksums.DOMAIN_FIXTURES) for name in self.sums))


class Tooling(unittest.TestCase):
    def setUp(self):
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_releases_match_frozen_directories(self):
        self.assertCountEqual([path.name for path in FROZEN.iterdir()], RELEASES)

    def test_frozen_rust_files_are_compiled(self):
        test = (REPOSITORY / "crates/client/tests/compat/main.rs").read_text()
        included = re.findall(r"/frozen/([\w.+-]+)/api\.rs", test)
        self.assertEqual(included, [file.parent.name for file in FROZEN.glob("*/api.rs")])

    def test_verify_detects_changed_and_missing_files(self):
        files = {name: self.dir / name for name in ("changed", "kept", "missing")}
        for path in files.values():
            path.write_text("frozen")
        sums = checksums.parse(checksums.render(files))
        files["changed"].write_text("thawed")
        files["missing"].unlink()
        self.assertEqual(checksums.verify(sums, self.dir), ["changed has changed", "missing is missing"])

    def test_compare_allows_only_added_fields(self):
        frozen = {"nodes": [{"name": "a", "cpus": 1}]}
        self.assertEqual(regressions(frozen, {"nodes": [{"name": "a", "cpus": 1, "new": 2}], "next": None}), [])
        for node in ({"name": "a"}, {"name": "b", "cpus": 1}, *({"name": "a", "cpus": it} for it in ("1", 1.0, True))):
            self.assertEqual(len(regressions(frozen, {"nodes": [node]})), 1, node)
        self.assertEqual(len(regressions(frozen, {"nodes": []})), 1)

    def test_freeze_refuses_to_overwrite(self):
        release = self.dir / "1.0"
        release.mkdir()
        (release / "sdk.json").write_text("frozen")
        command = [sys.executable, COMPAT / "freeze.py", BIN, "1.0", "--into", self.dir]
        result = subprocess.run(command, capture_output=True, text=True, timeout=60)
        self.assertEqual(result.returncode, 1)
        self.assertIn("refusing to overwrite", result.stderr)
        self.assertEqual({path.name: path.read_text() for path in release.iterdir()}, {"sdk.json": "frozen"})

    def test_freeze_of_working_tree_needs_passed_tiers(self):
        script = self.dir / "scripts/test"
        script.parent.mkdir()
        script.write_text(f'#!/bin/sh\n[ "$*" = --status ] && [ -e {self.dir}/passed ]\n')
        script.chmod(0o700)
        self.enterContext(mock.patch("freeze.REPOSITORY", self.dir.resolve()))
        generate = self.enterContext(mock.patch("freeze.freeze"))

        def run(*words):
            with mock.patch("sys.argv", ["freeze.py", str(BIN), *words]):
                freeze.main()

        for options in ([], [f"--source={self.dir}/scripts/.."]):
            with self.assertRaisesRegex(SystemExit, "refusing to freeze the working tree"):
                run("next", *options)
        generate.assert_not_called()
        run("--trial")
        run("next", f"--source={self.dir}/other")
        (self.dir / "passed").touch()
        run("next")
        self.assertEqual(generate.call_count, 3)

    def test_json_is_written_compressed_and_read_in_both_forms(self):
        write_json(self.dir / "new.json", {"größe": 1})
        self.assertEqual([path.name for path in self.dir.iterdir()], ["new.json.zst"])
        (self.dir / "old.json").write_text('{"größe": 1}', encoding="utf-8")
        for name in ("new.json", "old.json"):
            self.assertEqual(read_json(self.dir / name), {"größe": 1})
        self.assertRaises(FileNotFoundError, read_json, self.dir / "missing.json")
        self.assertRaises(FileExistsError, write_json, self.dir / "old.json", {})

    def test_freeze_adds_part_with_own_checksums(self):
        release = self.dir / FROZEN.relative_to(REPOSITORY) / "1.0"
        release.mkdir(parents=True)
        (release / checksums.NAME).write_text("frozen")
        with contextlib.redirect_stdout(io.StringIO()):
            freeze.freeze(BIN, REPOSITORY, release, ["sdk"])
        original, added = checksums.lists_of(release)
        self.assertEqual(original.read_text(), "frozen")
        sums = checksums.parse(added.read_text())
        self.assertEqual(list(sums), ["tests/release/compat/frozen/1.0/sdk.json.zst"])
        self.assertEqual(checksums.verify(sums, self.dir), [])

        (release / "sdk.json.zst").unlink()
        with self.assertRaisesRegex(SystemExit, "refusing to overwrite .*SHA256SUMS.sdk"):
            freeze.freeze(BIN, REPOSITORY, release, ["sdk"])
