"""Generates oracle/: the state that a release reaches from each frozen data directory and backup.

A later conversion of the same data must give that state, once it has folded the events that the
release appended. Only API services run, and the clock continues from the freeze of the data.
"""

import io
import json
import re
import tarfile
import tomllib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePath
from typing import Any

from tests.testbed.toml import toml_document

from ..harness import clock, sealed
from ..harness.cluster import FrozenCluster
from ..harness.history import Backup, stored_events
from ..harness.releases import decompress, write_compressed
from ..harness.site import PLACEHOLDER
from ..harness.three_hosts import ROOT

# These samples have an oracle of their own.
OWN_ORACLE = ("killed", "upgraded")

# The copies of a host that has left its site, which no quorum would accept.
STRAY_HOSTS = ("outdated", "retired")

# How a member got its data, and the variables with which a client calls it.
Started = tuple[str, dict[str, str]]


@dataclass(frozen=True)
class Fixture:
    release: Path
    # Relative to the release's directory.
    archive: PurePath
    # A backup, or the data directories of one cluster, in the archive.
    paths: tuple[str, ...]
    # The Unix time of the newest file in the archive.
    time: float

    @property
    def is_backup(self) -> bool:
        return self.paths[0].endswith(".backup")

    def stem(self, path: str) -> str:
        archive = str(self.archive).removesuffix(".tar.zst").removesuffix("/data")
        name = re.sub(r"/var/(api|backups)", "", path).replace("/", "-")
        return f"{self.release.name}/{archive.replace('/', '-')}/{name}"


def fixtures(release: Path) -> Iterator[Fixture]:
    """Finds each backup, and each data directory that has events, in a release's archives."""
    for file in sorted(release.rglob("*.tar.zst")):
        archive = file.relative_to(release)
        if archive.parts[0] in OWN_ORACLE:
            continue
        with tarfile.open(fileobj=io.BytesIO(decompress(file.read_bytes()))) as tar:
            entries = {it.name: it.mtime for it in tar if it.isfile()}
        found = sorted({match[1] for name in entries if (match := re.fullmatch(r"(.*)/events/\w{16}", name))})
        site = tuple(it for it in found if it.endswith("/var/api") and not it.startswith(STRAY_HOSTS))
        alone = [it for it in found if it not in site] + sorted(it for it in entries if it.endswith(".backup"))
        for paths in filter(None, [site, *((it,) for it in alone)]):
            yield Fixture(release, archive, paths, max(entries.values()))


def generate(cluster: FrozenCluster, releases: Sequence[Path], output: Path) -> None:
    target = output / "oracle"
    cluster.start("api")
    cluster.wait_until(lambda: feature_level(cluster), "the level of a new site")
    level = feature_level(cluster)
    cluster.stop("api")
    found = [fixture for release in releases for fixture in fixtures(release)]
    write_index(target, [entry for it in found for entry in record(cluster.programs, level, target, it)])


def feature_level(cluster: FrozenCluster) -> int:
    return int(cluster.json("cluster", "status")["versions"]["feature_level"])


def write_index(target: Path, entries: Sequence[object]) -> None:
    (target / "index.json").write_text(json.dumps(entries, indent=1) + "\n")


def save(reached: Backup, revision: int, target: Path, stem: str) -> dict[str, object]:
    """Writes the state of `reached` and its events after `revision`. Returns their part of an index entry."""
    records = [record for number, (_, record) in reached.events.items() if number > revision]
    files = {"state": f"{stem}.state.json.zst", "events": f"{stem}.events.jsonl.zst"}
    write_compressed(target / files["state"], reached.state + b"\n")
    write_compressed(target / files["events"], b"".join(record + b"\n" for record in records))
    return {"tip": reached.tip(revision), "reached": reached.tip(reached.header["revision"]), **files}


def record(programs: Path, level: int, target: Path, fixture: Fixture) -> list[Any]:
    print(f"  opening {fixture.stem(fixture.paths[0])}", flush=True)
    sample = fixture.archive.parts[0]
    with FrozenCluster(programs, is_sealed=sample in ("level-7", "level-8"), is_level_5=sample == "level-5") as cluster:
        cluster.unpack(fixture.release / fixture.archive)
        cluster.env |= clock.starting_at(fixture.time)
        if fixture.is_backup:
            revisions = [Backup.read(cluster.dir / fixture.paths[0]).header["revision"]]
        else:
            revisions = [stored_events(cluster.dir / path)[-1]["revision"] for path in fixture.paths]
        start = _start_host if "/var/" in fixture.paths[0] else _start_member
        started = [start(cluster, path) for path in fixture.paths]

        entries: list[object] = []
        for path, revision, (opened_by, client_env) in zip(fixture.paths, revisions, started, strict=True):
            cluster.client_env = client_env
            cluster.wait_until(lambda: feature_level(cluster) == level, f"feature level {level}")
            # A backup has a state with exactly its events, whatever is committed meanwhile.
            file = f"reached-{len(entries)}"
            cluster.cli("cluster", "backup", file)
            source = {"release": fixture.release.name, "archive": str(fixture.archive), "path": path}
            saved = save(Backup.read(cluster.dir / file), revision, target, fixture.stem(path))
            entries.append(source | {"opened_by": opened_by} | saved)
        return entries


def _start_member(cluster: FrozenCluster, path: str) -> Started:
    if cluster.is_sealed:
        sealed.log_in(cluster)
    if not path.endswith(".backup"):
        cluster.start("api", data_dir=path)
        return "start", cluster.client_env
    ((_, member),) = Backup.read(cluster.dir / path).header["members"]
    cluster.cli("cluster", "restore", path, "--data-dir=new", "--member-id=1", "--address", member["address"])
    cluster.start("api", data_dir="new")
    return "restore", cluster.client_env


def _start_host(cluster: FrozenCluster, path: str) -> Started:
    """Starts only the API service of a host, with the settings and tokens of the host's files."""
    host = path.partition("/")[0]
    text = (cluster.dir / host / "etc/api.toml").read_text().replace(PLACEHOLDER, ROOT)
    config = tomllib.loads(re.sub(f"{ROOT}/\\w+/", f"{ROOT}/{host}/", text))
    member, listen, opened_by = config["member_id"], config["listen"], "start"
    if path.endswith(".backup"):
        config["data_dir"], opened_by = "new", "restore"
        cluster.cli("cluster", "restore", path, "--data-dir=new", "--member-id", member, "--address", listen)
    elif host in STRAY_HOSTS:
        opened_by = "recover"
        cluster.cli("cluster", "recover", "--data-dir", path)
    if opened_by != "start":
        config["members"] = [{"id": member, "address": listen}]
    file = cluster.write(f"{host}.toml", toml_document(config))
    cluster.serve(host, [cluster.programs / "bessemer-api", "--config", file])
    files = {"CA": "ca.pem", "CERTIFICATE": "admin.pem", "KEY": "admin-key.pem"}
    login = {f"BESSEMER_{kind}_FILE": f"{host}/etc/{name}" for kind, name in files.items()}
    return opened_by, login | {"BESSEMER_API": f"https://{listen}"}
