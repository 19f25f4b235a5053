"""The suites share a ramdisk exactly if its inputs are equal."""

import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.testbed.checks import Failure
from tests.testbed.vm.ramdisks import Ramdisks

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


class RamdiskCache(unittest.TestCase):
    def setUp(self) -> None:
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.agent, self.builder = self.home / "agent", self.home / "builder"
        self.agent.write_text("first")
        (self.builder / "root").mkdir(parents=True)
        (self.builder / "build").write_text(BUILDER)
        (self.builder / "build").chmod(0o755)

    def cache(self) -> Ramdisks:
        return Ramdisks(self.home / "packages", agent=self.agent, builder=self.builder, directory=self.home / "cache")

    def get(self, *options: str | Path) -> Path:
        with self.cache() as ramdisks:
            return ramdisks.get(options)

    def builds(self) -> int:
        return len((self.home / "builds").read_text().splitlines())

    def test_each_set_of_options_is_built_once(self) -> None:
        plain, ansible = self.get(), self.get("--ansible")
        self.agent.write_text("first")
        self.assertEqual((self.get(), self.get("--ansible")), (plain, ansible))
        self.assertEqual(self.builds(), 2)

    def test_changed_content_causes_a_build(self) -> None:
        plugin, init = self.home / "plugin", self.builder / "root/init"
        for file in plugin, init:
            file.write_text("first")
        self.get("--step-plugin", plugin)
        for builds, file in enumerate([plugin, init, self.agent], start=2):
            file.write_text("other")
            self.get("--step-plugin", plugin)
            self.assertEqual(self.builds(), builds, file)

    def test_ramdisk_of_an_older_agent_is_dropped_after_its_use(self) -> None:
        with self.cache() as running:
            old = running.get([])
            self.agent.write_text("second")
            self.assertEqual((self.get() / "agent").read_text(), "second")
            self.assertEqual((old / "agent").read_text(), "first")
        self.get()
        self.assertFalse(old.exists())

    def test_concurrent_suites_wait_for_one_build(self) -> None:
        with ThreadPoolExecutor(3) as threads:
            agents = list(threads.map(lambda _: (self.get("--slow") / "agent").read_text(), range(3)))
        self.assertEqual((agents, self.builds()), (["first"] * 3, 1))

    def test_failed_build_is_not_reused(self) -> None:
        (self.home / "broken").touch()
        self.assertRaises(Failure, self.get)
        (self.home / "broken").unlink()
        self.assertEqual((self.get() / "agent").read_text(), "first")
