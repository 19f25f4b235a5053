"""Checks configuration files, named SERVICE.VARIANT.toml, with `--check-config`."""

import copy
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.testbed.toml import toml_document

from ..harness import compare
from ..harness.cluster import FrozenCluster

UNKNOWN_KEY = "no_such_key"

Table = dict[str, Any]


def service_of(file: Path) -> str:
    return file.name.partition(".")[0]


def regressions(cluster: FrozenCluster, service: str, text: str) -> list[str]:
    """Lists why the service rejects the file, or which of its values it reports differently."""
    file = cluster.write("checked.toml", text)
    result = cluster.run(f"bessemer-{service}", "--config", file, "--check-config")
    if result.returncode != 0:
        return [f"rejected: {result.stderr.strip()}"]
    return compare.regressions(tomllib.loads(text), tomllib.loads(result.stdout))


def unset_keys(cluster: FrozenCluster, files: list[Path]) -> list[str]:
    """Lists the keys that a service knows and none of its files sets.

    The error for an unknown key names all known keys of its table.
    """
    known, used = set(), set()
    for file in files:
        service, document = service_of(file), tomllib.loads(file.read_text())
        for index, (path, table) in enumerate(_tables(document, service)):
            used |= {f"{path}.{key}" for key in table}
            planted = copy.deepcopy(document)
            list(_tables(planted, service))[index][1][UNKNOWN_KEY] = "reader"
            error = "".join(regressions(cluster, service, toml_document(planted)))
            if match := re.search(f"unknown field `{UNKNOWN_KEY}`, expected (.*)", error):
                known |= {f"{path}.{key}" for key in re.findall(r"`(\w+)`", match[1])}
            elif error:  # Only a map, such as `oidc.roles`, accepts any key.
                raise RuntimeError(f"cannot list the keys of {path}: {error}")
    return sorted(known - used)


def _tables(table: Table, path: str) -> Iterator[tuple[str, Table]]:
    yield path, table
    for key, value in table.items():
        for item in value if isinstance(value, list) else [value]:
            if isinstance(item, dict):
                yield from _tables(item, f"{path}.{key}")
