"""The programs still parse every released command, flag and argument."""

import copy
import subprocess

from harness.cluster import Cluster
from harness.releases import NEWEST, ReleaseCase, read_json
from interfaces import cli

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


class CommandLines(ReleaseCase):
    releases = (NEWEST,)

    # Results by command line. The tests share most probes.
    probes = {}

    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.listing = read_json(self.frozen / "cli.json")

    def run_program(self, *words):
        if words not in self.probes:
            self.probes[words] = self.cluster.run(*words)
        return self.probes[words]

    def subset(self, command):
        return copy.deepcopy({name: self.listing[name] for name in ("bessemer", command)})

    def test_command_lines_parse(self):
        self.assertLessEqual(set(cli.PROGRAMS), set(self.listing))
        self.assert_compatible(cli.regressions(self.listing, self.run_program))

    def test_detects_planted_changes(self):
        for name, (command, plant) in PLANTED.items():
            with self.subTest(name):
                listing = self.subset(command)
                plant(listing[command])
                self.assertTrue(cli.regressions(listing, self.run_program))

    def test_detects_removed_command(self):
        listing = self.subset(POWER)
        listing["bessemer node removed"] = listing.pop(POWER)
        self.assertEqual(cli.regressions(listing, self.run_program), ["bessemer node removed is missing"])

    def test_allows_renamed_flag_with_hidden_alias(self):
        """Simulates a release that had `--old` for what is now `--filename`, which is required and has `-f`."""

        def run_with_alias(*words: str) -> subprocess.CompletedProcess[str]:
            return self.run_program(*(word.replace("--old", "--filename") for word in words))

        listing = self.subset("bessemer apply")
        apply = listing["bessemer apply"]
        apply["flags"]["--old"], apply["required"] = apply["flags"].pop("--filename"), [["--old"]]
        self.assertEqual(cli.regressions(listing, run_with_alias), [])
        self.assertTrue(cli.regressions(listing, self.run_program))
