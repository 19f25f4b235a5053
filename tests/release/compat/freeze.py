#!/usr/bin/env python3
"""Freezes the stored formats, interfaces and behaviour of a release in frozen/RELEASE.

Refuses to overwrite any file, and to freeze the working tree unless `scripts/test --status` passes.
A part added to a finished release gets its own checksum file.
Needs root and cargo, and installs its other tools. See docs/contributing/releases.md.
"""

import argparse
import itertools
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3]))

from tests.release.compat.behaviour import generate as behaviour
from tests.release.compat.harness import checksums, needs
from tests.release.compat.harness.cluster import FrozenCluster
from tests.release.compat.harness.releases import FROZEN, INPUTS, RELEASES, write_json
from tests.release.compat.interfaces import cli, config, proto, routes, rust, sdk, variables
from tests.release.compat.samples import (
    access,
    deployments,
    host_storage,
    killed,
    level_6,
    level_7,
    level_8,
    oracle,
    qualify,
    signed_url,
    site,
    stored_data,
    three_hosts,
    upgraded,
)
from tests.testbed import namespace, tools
from tests.testbed.cluster import REPOSITORY


@dataclass(frozen=True)
class Job:
    cluster: FrozenCluster
    # The source tree of the release.
    source: Path
    # The release's directory, with the parts that are already frozen.
    release: Path
    # An empty directory for the files of this part.
    output: Path
    # By earlier release, the oldest first: the directory with its programs.
    earlier: Mapping[str, Path]


def freeze_config(job: Job) -> None:
    job.cluster.unpack(job.release / "access.tar.zst")
    files = sorted(shutil.copytree(INPUTS / "config", job.output / "config").iterdir())
    for file in files:
        if problems := config.regressions(job.cluster, config.service_of(file), file.read_text()):
            sys.exit(f"inputs/config/{file.name}: {'; '.join(problems)}")
    if unset := config.unset_keys(job.cluster, files):
        sys.exit(f"add these keys to a file in inputs/config: {', '.join(unset)}")


def freeze_cli(job: Job) -> None:
    write_json(job.output / "cli.json", cli.describe(job.cluster.run))


def freeze_routes(job: Job) -> None:
    if unlisted := routes.unlisted_paths(job.source, routes.listed_paths()):
        sys.exit(f"add these paths to inputs/routes.toml: {', '.join(unlisted)}")
    routes.start_services(job.cluster)
    write_json(job.output / "routes.json", routes.describe())


def freeze_variables(job: Job) -> None:
    environment = tomllib.loads((INPUTS / "variables.toml").read_text())
    if problems := variables.missing_variables(environment, job.cluster.programs):
        sys.exit(f"inputs/variables.toml: {'; '.join(problems)}")
    kernel = variables.kernel_arguments((job.source / variables.RAMDISK_INIT).read_text())
    write_json(job.output / "variables.json", {"environment": environment, "kernel": kernel})


def freeze_proto(job: Job) -> None:
    write_json(job.output / "proto.json", proto.describe(job.source / "proto"))


def freeze_sdk(job: Job) -> None:
    write_json(job.output / "sdk.json", sdk.describe(job.source / "sdk/python/bessemer"))


def freeze_rust(job: Job) -> None:
    # cargo may have to download crates.
    with namespace.online():
        (job.output / "api.rs").write_text(rust.describe(job.source))


def freeze_behaviour(job: Job) -> None:
    behaviour.generate(job.cluster.programs, job.source, job.release, job.output)


def freeze_oracle(job: Job) -> None:
    earlier = itertools.takewhile(lambda name: name != job.release.name, RELEASES)
    oracle.generate(job.cluster, [*(FROZEN / name for name in earlier), job.release], job.output)


def freeze_upgraded(job: Job) -> None:
    if len(job.earlier) < 2:
        sys.exit("the part `upgraded` needs at least two earlier releases: name each with --earlier")
    upgraded.generate({**job.earlier, job.release.name: job.cluster.programs}, job.output)


def by_frozen_name(directory: Path, release: str) -> dict[str, Path]:
    """Returns the files of `directory` by the repository paths that they have once frozen."""
    prefix = (FROZEN / release).relative_to(REPOSITORY)
    return {str(prefix / path.relative_to(directory)): path for path in checksums.files_under(directory)}


def freeze_checksums(job: Job) -> None:
    files = by_frozen_name(job.release, job.release.name)
    for own in job.release.glob(f"{checksums.NAME}.*"):
        listed = checksums.parse(own.read_text())
        files = {name: path for name, path in files.items() if name not in listed and path != own}
    for path in checksums.files_under(job.source / checksums.DOMAIN_FIXTURES):
        files[str(path.relative_to(job.source))] = path
    (job.output / checksums.NAME).write_text(checksums.render(files))


# Each part, in the order of generation, with the names that it creates in the release's directory.
PARTS: dict[str, tuple[Callable[[Job], None], tuple[str, ...]]] = {
    "data": (lambda job: stored_data.generate(job.cluster, job.output), ("data.tar.zst", "expected")),
    "deployments": (lambda job: deployments.generate(job.cluster, job.output), ("deployments",)),
    "ambiguous-yaml": (lambda job: deployments.generate_ambiguous(job.cluster, job.output), ("ambiguous-yaml",)),
    "level-6": (lambda job: level_6.generate(job.cluster, job.output), ("level-6",)),
    "level-7": (lambda job: level_7.generate(job.cluster, job.output), ("level-7",)),
    "level-8": (lambda job: level_8.generate(job.cluster, job.output), ("level-8",)),
    "site": (lambda job: site.generate(job.cluster, job.output), ("site",)),
    "three-hosts": (lambda job: three_hosts.generate(job.cluster, job.output), ("three-hosts",)),
    "host-storage": (lambda job: host_storage.generate(job.cluster, job.output), ("host-storage",)),
    "killed": (lambda job: killed.generate(job.cluster, job.output), ("killed",)),
    "qualify": (lambda job: qualify.generate(job.cluster, job.output), ("qualify.tar.gz",)),
    "access": (lambda job: access.generate(job.cluster, job.output), ("access.tar.zst",)),
    "signed-url": (lambda job: signed_url.generate(job.cluster, job.output), ("signed-url.tar.zst",)),
    "config": (freeze_config, ("config",)),
    "cli": (freeze_cli, ("cli.json.zst",)),
    "routes": (freeze_routes, ("routes.json.zst",)),
    "variables": (freeze_variables, ("variables.json.zst",)),
    "proto": (freeze_proto, ("proto.json.zst",)),
    "sdk": (freeze_sdk, ("sdk.json.zst",)),
    "rust": (freeze_rust, ("api.rs",)),
    "behaviour": (freeze_behaviour, ("behaviour",)),
    "checksums": (freeze_checksums, (checksums.NAME,)),
    "oracle": (freeze_oracle, ("oracle",)),
    "upgraded": (freeze_upgraded, ("upgraded",)),
}
# The other parts are the proof of a later conversion, and are frozen only on request.
DEFAULT_PARTS = [part for part in PARTS if part not in ("oracle", "upgraded")]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bin", type=Path, help="directory with the programs of the release")
    target = parser.add_mutually_exclusive_group(required=True)
    target.add_argument("release", nargs="?", help="name of the release, such as 1.2.0")
    target.add_argument("--trial", action="store_true", help="check this tool and its inputs, and keep nothing")
    parser.add_argument("--source", type=Path, default=REPOSITORY, help="the release's source tree (default: this one)")
    parser.add_argument("--into", type=Path, default=FROZEN, help="parent of the release's directory")
    parser.add_argument(
        "--only",
        nargs="+",
        choices=PARTS,
        default=DEFAULT_PARTS,
        help="parts to generate (default: all but oracle and upgraded)",
    )
    parser.add_argument(
        "--earlier",
        nargs=2,
        action="append",
        default=[],
        metavar=("RELEASE", "BIN"),
        help="an earlier release and its programs, for the part upgraded; repeat it, the oldest first",
    )
    arguments = parser.parse_args()
    programs, source = arguments.bin.resolve(), arguments.source.resolve()
    earlier = {name: Path(directory).resolve() for name, directory in arguments.earlier}
    if arguments.trial:
        with tempfile.TemporaryDirectory() as parent:
            freeze(programs, source, Path(parent, "trial"), arguments.only, earlier)
    elif re.fullmatch(r"\w[\w.+-]*", arguments.release):
        release = arguments.into.resolve() / arguments.release
        refuse_to_overwrite(release, arguments.only)
        if source == REPOSITORY and subprocess.run([REPOSITORY / "scripts/test", "--status"]).returncode != 0:
            sys.exit("refusing to freeze the working tree: not every tier of tests has passed on this commit")
        freeze(programs, source, release, arguments.only, earlier)
    else:
        parser.error("the release name must be usable as a directory name")


def refuse_to_overwrite(release: Path, parts: Collection[str]) -> None:
    targets = [name for part in parts for name in (*PARTS[part][1], f"{checksums.NAME}.{part}")]
    # Releases before 0.3.0 have plain JSON files.
    targets += [name.removesuffix(".zst") for name in targets if name.endswith(".json.zst")]
    if existing := [name for name in targets if (release / name).exists()]:
        sys.exit(f"refusing to overwrite frozen files in {release}: {', '.join(existing)}")


def freeze(
    programs: Path, source: Path, release: Path, only: Collection[str], earlier: Mapping[str, Path] = {}
) -> None:
    refuse_to_overwrite(release, only)
    tools.packages(*needs.PACKAGES)
    parts = {name: part for name, part in PARTS.items() if name in only}
    is_finished = (release / checksums.NAME).exists()

    for part, (generate, names) in parts.items():
        print(f"freezing {part}", flush=True)
        # A part that fails leaves nothing behind.
        with FrozenCluster(programs) as cluster, tempfile.TemporaryDirectory() as scratch:
            output = Path(scratch)
            generate(Job(cluster, source, release, output, earlier))
            if is_finished:
                sums = f"{checksums.NAME}.{part}"
                (output / sums).write_text(checksums.render(by_frozen_name(output, release.name)))
                names = (*names, sums)
            for name in names:
                install(output / name, release / name)


def install(source: Path, target: Path) -> None:
    """Copies a file or directory, and fails if the target exists."""
    target.parent.mkdir(parents=True, exist_ok=True)
    if source.is_dir():
        shutil.copytree(source, target)
    else:
        with open(target, "xb") as file:
            file.write(source.read_bytes())


if __name__ == "__main__":
    # The samples have fixed ports.
    namespace.enter()
    main()
