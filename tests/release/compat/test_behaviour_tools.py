"""Each correction matches a frozen result, and the tools of the behaviour suite detect problems.

The frozen scripts themselves run in behaviour/test_releases.py.
"""

import importlib

import pytest

from .behaviour import extract, generate
from .behaviour.parts import parts
from .harness.corrections import CORRECTIONS, Correction
from .harness.releases import FROZEN, NEWEST, read_json, write_json

pytestmark = [pytest.mark.gate, pytest.mark.parallel]


def frozen_result(release, case):
    source, _, name = case.partition(": ")
    if not name:
        return read_json(FROZEN / release / source)
    if source.startswith("test_"):
        return importlib.import_module(f".{source}", __package__).released(release)[case]
    return read_json(FROZEN / release / f"behaviour/expected/{source}.json")[name]


def test_each_entry_matches_a_frozen_value(subtests):
    for entry in CORRECTIONS:
        assert entry.releases and entry.reason, entry.case
        assert entry.frozen != entry.right, entry.case
        for release in entry.releases:
            with subtests.test(release=release, case=entry.case):
                entry.apply(frozen_result(release, entry.case))


def test_apply_rejects_other_value_and_empty_selection():
    entry = Correction(("1.0",), "case", (lambda item: item["name"] == "a", "exit"), 0, 2, "reason")
    result = [{"name": "a", "exit": 0}, {"name": "b", "exit": 0}]
    entry.apply(result)
    assert [item["exit"] for item in result] == [2, 0]
    for result in ([{"name": "a", "exit": 1}], [{"name": "b", "exit": 0}]):
        with pytest.raises(ValueError):
            entry.apply(result)


def test_apply_replaces_selected_items():
    result = {"warnings": ["other", "old"]}
    Correction(("1.0",), "case", ("warnings", lambda text: text == "old"), "old", "new", "reason").apply(result)
    assert result == {"warnings": ["other", "new"]}


OK = {"exit": 0}


def behaviour(parent, script):
    directory = parent / "1.0/behaviour"
    write_json(directory / "expected/part.json", {"one": OK, "two": OK, "three": OK})
    (directory / "verbs.py").write_text(script)
    return directory


def test_differences_name_changed_and_missing_cases(tmp_path):
    (part,) = parts(behaviour(tmp_path, "PARTS = (part,)"))
    assert part.differences({"one": OK | {"added": 1}, "two": {"exit": 2, "log": "refused"}}) == [
        "two\n    exit was 0 and is 2\n    | refused",
        "three\n    did not run",
    ]


def test_release_without_parts_and_repeated_name_are_errors(tmp_path):
    with pytest.raises(FileNotFoundError, match="no frozen behaviour"):
        parts(behaviour(tmp_path, ""))
    with pytest.raises(ValueError, match="two parts are named"):
        parts(behaviour(tmp_path, "PARTS = (part, part)"))


def test_each_frozen_expectation_belongs_to_a_part_of_the_newest_release():
    listed = [(NEWEST, part.name) for part in parts(FROZEN / NEWEST / "behaviour")]
    files = FROZEN.glob("*/behaviour/expected/*")
    assert sorted(listed) == sorted((file.parents[2].name, file.name.partition(".")[0]) for file in files)


def test_generate_finds_command_without_case():
    commands = ["bessemer", "bessemer-api", "bessemer node", "bessemer node set", "bessemer node settle"]
    assert generate.uncovered(commands, ["node settle n"]) == ["bessemer node set"]


def test_extract_attaches_comments_and_skips_configuration():
    page = "<!-- first:\n    setup\n-->\n\n    one\n\n    two\n\nText\n\n    key = 1\n\n"
    page += "<!-- not run: needs a BMC -->\n\n    three\n"
    expected = {
        "page:5": {"first": "setup", "script": "one\n\ntwo\n"},
        "page:15": {"not run": "needs a BMC", "script": "three\n"},
    }
    assert extract.shell_blocks("page", page) == expected
