"""Assembles the pods' images, in the archive format of `docker save`."""

import hashlib
import json
import os
import shutil
import tomllib
from functools import cache
from pathlib import Path

from tests.testbed import cluster
from tests.testbed.processes import run

from ..systemd import rerun
from .isolation import WORK
from .released import PREVIOUS_VERSION

REPOSITORY = "registry.example.org/bessemer"
PAUSE = "registry.example.org/pause:1"
VERSION: str = tomllib.loads((cluster.REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]
# A second tag of the working tree's image. Changing the tag replaces every pod.
OTHER_TAG = "next"
PROGRAMS = ("bessemer", "bessemer-api", "bessemer-conductor", "bessemer-image-cache", "bessemer-agent")
# As in deploy/container/Dockerfile.
CONFIG = {
    "User": "6385:6385",
    "WorkingDir": "/var/lib/bessemer",
    "Env": ["PATH=/usr/sbin:/usr/bin:/sbin:/bin"],
    "Entrypoint": ["tini", "-s", "--"],
}
IMAGES = WORK / "images"
# Unoptimised programs take hundreds of megabytes, and the host may be busy.
SLOW_SECONDS = 1800


def program(name: str, version: str = VERSION) -> Path:
    """Returns an image's program, for the machine and the workstation to run."""
    return IMAGES / version / "usr/bin" / name


def has_ramdisk() -> bool:
    """Only the image of the option --helm-image has a real one."""
    return "programs" not in rerun.inputs()


def assemble(base: Path, programs: Path | None = None, old_programs: Path | None = None) -> Path:
    """Without `programs`, the archive `base` has them."""
    contents, archive = IMAGES / "contents", IMAGES / "images.tar"
    contents.mkdir(parents=True)
    base = Path(shutil.copy(base, contents / "base.tar"))
    layers = [base]
    if not programs:
        (IMAGES / VERSION).mkdir()
        run("tar", "-xf", base, "-C", IMAGES / VERSION, *(f"usr/bin/{name}" for name in PROGRAMS))
    else:
        layers.append(_add_programs(programs, VERSION, contents))

    manifest = [
        _describe([PAUSE], [base], ["sleep", "infinity"]),
        _describe([f"{REPOSITORY}:{tag}" for tag in (VERSION, OTHER_TAG)], layers, ["bessemer", "--help"]),
    ]
    if old_programs:
        layers = [base, _add_programs(old_programs, PREVIOUS_VERSION, contents)]
        manifest.append(_describe([f"{REPOSITORY}:{PREVIOUS_VERSION}"], layers, ["bessemer", "--help"]))
    (contents / "manifest.json").write_text(json.dumps(manifest))
    run("tar", "-cf", archive, "-C", contents, *os.listdir(contents))
    shutil.rmtree(contents)
    return archive


def _add_programs(source: Path, version: str, contents: Path) -> Path:
    """Writes a layer with the programs in `source`."""
    tree, layer = IMAGES / version, contents / f"{version}.tar"
    (tree / "usr/bin").mkdir(parents=True)
    for name in PROGRAMS:
        run("strip", "-o", program(name, version), source / name, seconds=SLOW_SECONDS)
    # The simulated machine downloads these files, but runs the agent as a process.
    ramdisk = tree / "usr/share/bessemer/ramdisk"
    ramdisk.mkdir(parents=True)
    for name in ("vmlinuz", "initramfs.zst", "inputs", "cmdline"):
        (ramdisk / name).write_text("quiet\n")
    run("tar", "-cf", layer, "--mode=u=rwX,go=rX", "-C", tree, "usr")
    return layer


def _describe(tags: list[str], layers: list[Path], command: list[str]) -> dict[str, object]:
    """Writes an image's configuration beside its layers, and returns its entry of the manifest."""
    config = {
        "architecture": run("dpkg", "--print-architecture").strip(),
        "os": "linux",
        "rootfs": {"type": "layers", "diff_ids": [_digest(layer) for layer in layers]},
        "config": CONFIG | {"Cmd": command},
    }
    file = layers[-1].with_name(f"{tags[0].rpartition(':')[2]}.json")
    file.write_text(json.dumps(config))
    return {"Config": file.name, "RepoTags": tags, "Layers": [layer.name for layer in layers]}


@cache
def _digest(path: Path) -> str:
    with path.open("rb") as file:
        return f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}"
