"""Checks the GitHub workflows with actionlint, runs scripts/release, and uses what it has built."""

import filecmp
import os
import platform
import shutil
import subprocess
import sys

import pytest

from tests.testbed import tools
from tests.testbed.cluster import BIN, REPOSITORY
from tests.testbed.namespace import online
from tests.testbed.processes import output, run

pytestmark = pytest.mark.full(shard=2)

RELEASE = REPOSITORY / "scripts/release"
SDK, CHART = "sdk/python/pyproject.toml", "deploy/helm/bessemer/Chart.yaml"
PROGRAMS = ["bessemer", *(f"bessemer-{it}" for it in ("api", "conductor", "host", "image-cache", "agent"))]


def refusal(*command):
    result = subprocess.run(command, capture_output=True, text=True)
    return output(result, status=2) + result.stderr


def verified(directory):
    """Returns the lines with which sha256sum confirms the files in SHA256SUMS."""
    return sorted(
        run("env", "-C", directory, "LC_ALL=C", "sha256sum", "--check", "--strict", "SHA256SUMS").splitlines()
    )


@pytest.fixture(scope="module")
def version():
    return run(BIN / "bessemer", "--version").split()[1]


@pytest.fixture(scope="module")
def names(version):
    return {
        "package": f"bessemer_{version}_{run('dpkg', '--print-architecture').strip()}.deb",
        "archive": f"bessemer-{version}-linux-{platform.machine()}.tar.gz",
        "wheel": f"bessemer-{version}-py3-none-any.whl",
    }


@pytest.fixture(scope="module")
def dist(tmp_path_factory, pytestconfig):
    directory = tmp_path_factory.mktemp("dist") / "release files"
    ramdisk = ["--ramdisk", it] if (it := pytestconfig.getoption("release_ramdisk")) else []
    with online():
        run(RELEASE, "--debug", "--binaries", BIN, "--output", directory, *ramdisk, seconds=1800)
    return directory


@pytest.fixture(scope="module")
def usr(dist, names):
    """The directory /usr of the package."""
    run("dpkg-deb", "--extract", dist / names["package"], dist.with_name("package"))
    return dist.with_name("package") / "usr"


def test_workflows():
    # Without shellcheck, actionlint silently skips the commands of the steps.
    tools.packages("shellcheck:shellcheck")
    actionlint = shutil.which("actionlint") or tools.conda("actionlint==1.7.12") / "actionlint"
    run(actionlint, *REPOSITORY.glob(".github/workflows/*.yml"))


def test_the_tag_must_be_the_version(version):
    assert run(RELEASE, "--check", "--tag", version) == f"the versions agree: {version}\n"
    assert "the tag is 0.0.1" in refusal(RELEASE, "--check", "--tag", "0.0.1")


@pytest.mark.parametrize(
    ("file", "edit", "message"),
    [
        (SDK, 's/^version = .*/version = "0.0.1"/', f"version in {SDK} is 0.0.1"),
        (CHART, 's/^version:.*/version: "0.0.1"/', f"version in {CHART} is 0.0.1"),
        (CHART, "/^appVersion:/d", f"appVersion in {CHART} is missing"),
        ("Cargo.toml", 's/^version = .*/version = "1.0.0-rc.1"/', "MAJOR.MINOR.PATCH"),
    ],
    ids=["sdk", "chart", "app-version", "pre-release"],
)
def test_a_wrong_version_in_the_sources_is_refused(tmp_path, file, edit, message):
    sources = "scripts/release", "scripts/common.sh", "Cargo.toml", SDK, CHART
    run("env", "-C", REPOSITORY, "cp", "--parents", *sources, tmp_path)
    run("sed", "-i", edit, tmp_path / file)
    assert message in refusal(tmp_path / "scripts/release", "--check")


def test_a_missing_or_stale_program_is_refused(tmp_path):
    *others, agent = (tmp_path / name for name in PROGRAMS)
    for program in others:
        program.symlink_to(BIN / program.name)
    assert "has no program bessemer-agent" in refusal(RELEASE, "--check", "--binaries", tmp_path)
    agent.write_text("#!/bin/sh\necho bessemer-agent 0.0.1\n")
    agent.chmod(0o755)
    assert "bessemer-agent is 0.0.1" in refusal(RELEASE, "--check", "--binaries", tmp_path)


def test_a_used_output_directory_is_refused(dist):
    assert "is not empty" in refusal(RELEASE, "--debug", "--binaries", BIN, "--output", dist)


def test_checksums(dist, names):
    assert set(os.listdir(dist)) == {"SHA256SUMS", *names.values()}
    assert verified(dist) == sorted(f"{name}: OK" for name in names.values())


def test_package(dist, names, usr, version):
    assert run("dpkg-deb", "--field", dist / names["package"], "Version") == f"{version}\n"
    for name in PROGRAMS:
        assert run(usr / "bin" / name, "--version") == f"{name} {version}\n"
    run("diff", "-r", REPOSITORY / "deploy/debian/units", usr / "lib/systemd/system")
    for name in "bessemer/ramdisk/bessemer-ramdisk.iso", "doc/bessemer/LICENSE", "doc/bessemer/docs/README.md":
        assert (usr / "share" / name).stat().st_size
    assert verified(usr / "share/bessemer/ramdisk")


def test_archive(dist, names, usr, version, tmp_path):
    run("tar", "-C", tmp_path, "-xf", dist / names["archive"])
    top = tmp_path / names["archive"].removesuffix(".tar.gz")
    assert run("env", "-i", top / "bin/bessemer", "--version") == f"bessemer {version}\n"
    assert filecmp.cmp(top / "bin/bessemer", usr / "bin/bessemer", shallow=False)
    for name in "LICENSE", "share/man/man1/bessemer.1.gz", "share/bash-completion/completions/bessemer":
        assert (top / name).stat().st_size


def test_wheel(dist, names, version, tmp_path):
    """The environment is new, so it has only the dependencies that the wheel declares."""
    run(sys.executable, "-m", "venv", tmp_path)
    with online():
        run(tmp_path / "bin/pip", "install", "--quiet", "--no-compile", dist / names["wheel"], seconds=600)
    program = """
from importlib.metadata import version
from bessemer import Client
from bessemer.v1.node_pb2 import DeployNodeRequest
print(version("bessemer"), DeployNodeRequest(node="n01").node)"""
    assert run(tmp_path / "bin/python", "-I", "-c", program) == f"{version} n01\n"
