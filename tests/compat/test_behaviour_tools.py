"""Each correction matches a frozen result, and the tools of the behaviour suite detect problems.

The frozen scripts themselves run in behaviour/run.
"""

import importlib
import tempfile
import unittest
from pathlib import Path

from behaviour import check, extract, generate
from behaviour.lab import Target
from behaviour.record import Recording
from harness.corrections import CORRECTIONS, Correction
from harness.releases import FROZEN, read_json, write_json


def frozen_result(release, case):
    source, _, name = case.partition(": ")
    if not name:
        return read_json(FROZEN / release / source)
    if source.startswith("test_"):
        return importlib.import_module(source).released(release)[case]
    return read_json(FROZEN / release / f"behaviour/expected/{source}.json")[name]


class Corrections(unittest.TestCase):
    def test_each_entry_matches_a_frozen_value(self):
        for entry in CORRECTIONS:
            self.assertTrue(entry.releases and entry.reason, entry.case)
            self.assertNotEqual(entry.frozen, entry.right, entry.case)
            for release in entry.releases:
                with self.subTest(release=release, case=entry.case):
                    entry.apply(frozen_result(release, entry.case))

    def test_apply_rejects_other_value_and_empty_selection(self):
        entry = Correction(("1.0",), "case", (lambda item: item["name"] == "a", "exit"), 0, 2, "reason")
        result = [{"name": "a", "exit": 0}, {"name": "b", "exit": 0}]
        entry.apply(result)
        self.assertEqual([item["exit"] for item in result], [2, 0])
        for result in ([{"name": "a", "exit": 1}], [{"name": "b", "exit": 0}]):
            with self.assertRaises(ValueError):
                entry.apply(result)


class Tools(unittest.TestCase):
    def test_check_reports_changed_and_missing_cases_and_errors(self):
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        write_json(directory / "expected/part.json", {name: {"exit": 0} for name in ("same", "changed", "missing")})
        target = Target("1.0", directory, directory, directory, directory)
        recording = Recording(target, "part", {"same": {"exit": 0}, "changed": {"exit": 2}}, "crashed")
        expected = ["changed\n    exit was 0 and is 2", "missing\n    did not run", "crashed"]
        self.assertEqual(check.differences(recording), expected)

    def test_generate_finds_command_without_case(self):
        commands = ["bessemer", "bessemer-api", "bessemer node", "bessemer node set", "bessemer node settle"]
        self.assertEqual(generate.uncovered(commands, ["node settle n"]), ["bessemer node set"])

    def test_extract_attaches_comments_and_skips_configuration(self):
        page = "<!-- first:\n    setup\n-->\n\n    one\n\n    two\n\nText\n\n    key = 1\n\n"
        page += "<!-- not run: needs a BMC -->\n\n    three\n"
        expected = {
            "page:5": {"first": "setup", "script": "one\n\ntwo\n"},
            "page:15": {"not run": "needs a BMC", "script": "three\n"},
        }
        self.assertEqual(extract.shell_blocks("page", page), expected)
