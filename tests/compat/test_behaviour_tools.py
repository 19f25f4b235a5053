"""Each correction matches a frozen result, and the tools of the behaviour suite detect problems.

The frozen scripts themselves run in behaviour/run.
"""

import importlib
import tempfile
import unittest
from collections.abc import Mapping
from itertools import combinations
from pathlib import Path

from behaviour import extract, generate
from behaviour.plan import plan
from harness.corrections import CORRECTIONS, Correction
from harness.releases import FROZEN, RELEASES, read_json, write_json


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


SCRIPT = """
from origin import URL
OPTIONS = ["--wait"]
def helper(lab):
    lab.case(URL, OPTIONS, "used.json")
def part(lab):
    helper(lab)
PARTS = (part,)
"""
OK = {"exit": 0}


class SharedRuns(unittest.TestCase):
    def release(
        self,
        name: str,
        script: str = SCRIPT,
        cases: Mapping[str, object] = {"one": OK, "two": OK},
        examples: Mapping[str, str] = {"used.json": "1"},
    ) -> Path:
        release = Path(self.enterContext(tempfile.TemporaryDirectory()), name)
        write_json(release / "behaviour/expected/part.json", cases)
        (release / "behaviour/verbs.py").write_text(script)
        (release / "behaviour/examples").mkdir()
        for file, text in examples.items():
            (release / "behaviour/examples" / file).write_text(text)
        return release

    def test_newer_release_runs_for_both_if_it_does_the_same_work(self) -> None:
        for change in (
            {},
            {"script": f'"""A docstring."""\nimport json\n{SCRIPT}# A comment.\ndef unused(): ...'},
            {"examples": {"used.json": "1", "unused.json": "2"}},
            {"cases": {"one": OK | {"added": 1}, "between": OK, "two": OK}},
        ):
            with self.subTest(change=repr(change)):
                runs = plan([self.release("old"), self.release("new", **change)])
                self.assertEqual([run.name for run in runs], ["part-new-old"])

    def test_other_code_examples_or_cases_need_their_own_run(self) -> None:
        for change in (
            {"script": SCRIPT.replace("    helper(lab)", "    helper(None)")},
            {"script": SCRIPT.replace("lab.case", "lab.prepare")},
            {"script": SCRIPT.replace("--wait", "--dry-run")},
            {"script": SCRIPT.replace("origin", "other")},
            {"script": SCRIPT + "OPTIONS.clear()"},
            {"examples": {"used.json": "2"}},
            {"examples": {}},
            {"cases": {"one": OK}},
            {"cases": {"two": OK, "one": OK}},
            {"cases": {"one": OK, "two": {}}},
            {"cases": {"one": OK, "between": OK, "two": {"exit": 2}}},
        ):
            with self.subTest(change=repr(change)):
                runs = plan([self.release("old"), self.release("new", **change)])
                self.assertEqual([run.name for run in runs], ["part-new", "part-old"])

    def test_differences_name_the_releases_of_changed_and_missing_cases(self) -> None:
        (run,) = plan([self.release("old"), self.release("new", cases={"one": OK, "two": OK, "three": OK})])
        self.assertEqual(
            run.differences({"one": OK, "two": {"exit": 2, "log": "refused"}}),
            ["new, old: two\n    exit was 0 and is 2\n    | refused", "new: three\n    did not run"],
        )

    def test_release_without_parts_and_repeated_name_are_errors(self) -> None:
        with self.assertRaisesRegex(FileNotFoundError, "no frozen behaviour"):
            plan([self.release("empty", script="")])
        with self.assertRaisesRegex(ValueError, "two parts are named"):
            plan([self.release("repeated", script=SCRIPT.replace("(part,)", "(part, part)"))])

    def test_each_frozen_expectation_belongs_to_one_run(self) -> None:
        runs = plan(FROZEN / release for release in RELEASES)
        planned = [(it.release, it.part.name) for run in runs for it in run.expectations]
        files = FROZEN.glob("*/behaviour/expected/*")
        self.assertCountEqual(planned, [(file.parents[2], file.name.partition(".")[0]) for file in files])

    def test_releases_agree_on_the_corrected_results_of_an_unchanged_part(self) -> None:
        """A disagreement is a missing correction, or a timeout that was frozen on a busy host."""
        for newer, older in combinations(plan(FROZEN / release for release in RELEASES), 2):
            new, old = newer.expectations[0], older.expectations[0]
            if (new.part.code, new.part.files) == (old.part.code, old.part.files):
                self.assertEqual(older.differences(old.results | new.results), [], newer.name)


class Tools(unittest.TestCase):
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
