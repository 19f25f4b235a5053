"""Runs each fuzz target under libFuzzer, for a minute of processor time or for `--minutes`."""

import json
import os
import re
import resource
import signal
import subprocess
import time
import tomllib
from pathlib import Path

import pytest

from tests.testbed import tools
from tests.testbed.cluster import REPOSITORY, TARGET
from tests.testbed.namespace import online
from tests.testbed.processes import run

pytestmark = [pytest.mark.full(shard=18), pytest.mark.timeout(0)]

MEMORY_BYTES = 512 << 20
# Otherwise half of the time goes to handing memory back to the kernel after each input.
TUNABLES = f"glibc.malloc.trim_threshold={64 << 20}:glibc.malloc.mmap_threshold={16 << 20}"


def find_targets():
    """Returns the directory of each target's package, by the target's name."""
    found = run("git", "-C", REPOSITORY, "grep", "--untracked", "-oE", r"^\s*fn fuzz_\w+\(\)", "*.rs")
    matches = re.findall(r"^(.*?)/(?:src|tests)/.*fn fuzz_(\w+)", found, re.MULTILINE)
    targets = {name: REPOSITORY / package for package, name in matches}
    assert len(targets) == len(matches), "two fuzz targets have the same name"
    return targets


TARGETS = find_targets()


@pytest.fixture(scope="module")
def programs():
    """Builds the instrumented tests. Returns the program and the full name of each target."""
    tools.packages("g++:g++")
    manifests = [tomllib.loads((directory / "Cargo.toml").read_text()) for directory in set(TARGETS.values())]
    packages = [f"--package={manifest['package']['name']}" for manifest in manifests]
    build = ["cargo", "test", "--locked", "--no-run", "--message-format=json-render-diagnostics", *packages]
    build += ["--package=bessemer-fuzz", "--features=bessemer-fuzz/libfuzzer", "--lib", "--bin=bessemer"]
    env = os.environ | {"RUSTC_WORKSPACE_WRAPPER": str(Path(__file__).with_name("fuzz") / "instrument")}
    with online():
        lines = subprocess.check_output([*build, "--test=image"], cwd=REPOSITORY, env=env).splitlines()
    found = {}
    for program in filter(None, (json.loads(line).get("executable") for line in lines)):
        for test in re.findall(r"^(.*\bfuzz_\w+): test$", run(program, "--list"), re.MULTILINE):
            found[test.rpartition("fuzz_")[2]] = program, test
    return found


def processor_seconds(pid):
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


@pytest.mark.parametrize("name", sorted(TARGETS))
def test_parser_survives(name, programs, pytestconfig):
    seconds = 60 * (pytestconfig.getoption("minutes") or 1)
    directory = TARGET / "fuzz" / name
    directory.mkdir(parents=True, exist_ok=True)
    program, test = programs[name]
    with open(directory / "log", "w") as log:
        fuzzer = subprocess.Popen(
            [program, "--exact", test, "--nocapture"],
            cwd=TARGETS[name],
            env=os.environ | {"BESSEMER_FUZZ_DIR": str(directory), "GLIBC_TUNABLES": TUNABLES},
            stdout=log,
            stderr=log,
            # Without a sanitizer, libFuzzer misses an allocation that is never written to.
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES)),
        )
    while fuzzer.poll() is None:
        if processor_seconds(fuzzer.pid) >= seconds:
            fuzzer.send_signal(signal.SIGUSR1)
        time.sleep(1)
    end = (directory / "log").read_text(errors="replace")[-4000:]
    assert fuzzer.returncode == 0, end
    inputs = re.search(r"number_of_executed_units: (\d+)", end)
    assert inputs, f"libFuzzer has not run:\n{end}"
    print(f"{name}: {inputs[1]} inputs")
