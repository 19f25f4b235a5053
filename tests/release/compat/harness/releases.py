"""Locates the frozen releases, and reads and writes their files."""

import json
import subprocess
from pathlib import Path
from typing import Any

COMPAT = Path(__file__).resolve().parents[1]
FROZEN = COMPAT / "frozen"
INPUTS = COMPAT / "inputs"

# Listed explicitly, so that deleting a directory fails the tests instead of skipping them.
RELEASES = ("0695960", "a985217", "93a28b3b", "37c133d1", "2ab018ff")
# Only this release has frozen interfaces and behaviour. All keep their data and configuration files.
NEWEST = RELEASES[-1]


def since(release: str) -> tuple[str, ...]:
    return RELEASES[RELEASES.index(release) :]


def before(release: str) -> tuple[str, ...]:
    return RELEASES[: RELEASES.index(release)]


def compressed(path: Path) -> Path:
    return path.with_name(f"{path.name}.zst")


def read_json(path: Path) -> Any:
    """Reads NAME.json, or NAME.json.zst if only that exists."""
    if path.exists() or not compressed(path).exists():
        return json.loads(path.read_bytes())
    return json.loads(decompress(compressed(path).read_bytes()))


def write_json(path: Path, value: object) -> None:
    """Writes NAME.json.zst, given NAME.json."""
    if path.exists():
        raise FileExistsError(f"{path} would hide {compressed(path).name}")
    write_compressed(compressed(path), (json.dumps(value, indent=1, ensure_ascii=False) + "\n").encode())


def write_compressed(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(_zstd("-12", content))


def decompress(content: bytes) -> bytes:
    return _zstd("--decompress", content)


def _zstd(option: str, content: bytes) -> bytes:
    return subprocess.run(["zstd", "--quiet", option], input=content, stdout=subprocess.PIPE, check=True).stdout
