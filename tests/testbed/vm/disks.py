"""Disk files: what earlier owners leave on them, and what a test finds there afterwards."""

import errno
import hashlib
import json
import os
import subprocess
import tempfile
import uuid
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from ..checks import check
from ..processes import run

MIB = 1 << 20
GIB = 1 << 30
FALLBACK = "EFI/BOOT/BOOTX64.EFI"
DEBIAN = "EFI/debian/shimx64.efi"
SOURCE = Path(__file__).resolve().with_name("announce.s")
ESP_START, ESP_SIZE = MIB, 4 * MIB
# The layout that `Disk.partition` makes.
PARTITION_SIZE = 64 * MIB
PARTITIONS = [MIB, MIB + PARTITION_SIZE]


@dataclass
class Disk:
    path: Path
    serial: str = ""

    def create(self, size: int) -> "Disk":
        self.path.write_bytes(b"")
        os.truncate(self.path, size)
        return self

    def write(self, data: bytes, offset: int = 0) -> "Disk":
        with open(self.path, "r+b") as file:
            os.pwrite(file.fileno(), data, offset)
        return self

    def partition(self) -> "Disk":
        """Makes two partitions. The second has a file system."""
        run("sfdisk", "--quiet", self.path, stdin="label: gpt\n" + f",{PARTITION_SIZE // MIB}M\n" * 2)
        run("mke2fs", "-qFt", "ext4", "-E", f"offset={PARTITIONS[1]}", self.path, f"{PARTITION_SIZE // MIB}M")
        return self

    def install(self, name: str, loaders: Sequence[str] = (FALLBACK,)) -> "Disk":
        """Writes a system that boots by BIOS and by UEFI, and prints its name."""
        run("sfdisk", "--quiet", self.path, stdin=f"label: gpt\n{ESP_START // 512},{ESP_SIZE // 512},U\n")
        with tempfile.TemporaryDirectory() as directory:
            tree, esp = Path(directory), Path(directory, "esp")
            _put_loaders(tree, name, loaders)
            run("mkfs.vfat", "-C", esp, str(ESP_SIZE // 1024))
            run("mcopy", "-si", esp, tree / "EFI", "::/")
            self.write(esp.read_bytes(), ESP_START)
        return self.write(_loader(name, is_bios=True))

    def esp_guid(self) -> uuid.UUID:
        return uuid.UUID(json.loads(run("sfdisk", "--json", self.path))["partitiontable"]["partitions"][0]["uuid"])

    def signatures(self) -> list[str]:
        """Returns what blkid recognizes on the whole disk, and where the partitions were."""
        areas = [[], *([f"--offset={it}", f"--size={PARTITION_SIZE}"] for it in PARTITIONS)]
        command = [*"blkid --probe --output=value --match-tag=TYPE --match-tag=PTTYPE".split(), str(self.path)]
        results = [subprocess.run([*command, *area], capture_output=True, text=True) for area in areas]
        # 2 means that nothing was found.
        check(all(it.returncode in (0, 2) for it in results), f"blkid failed: {results}")
        return [word for it in results for word in it.stdout.split()]

    def holds(self, data: bytes) -> bool:
        return any(data in block for _, block in self._blocks())

    def digest(self) -> str:
        digest = hashlib.sha256()
        for offset, block in self._blocks():
            if any(block):
                digest.update(offset.to_bytes(8, "little") + block)
        return digest.hexdigest()

    def _blocks(self) -> Iterator[tuple[int, bytes]]:
        """Yields each MiB that is not a hole."""
        with open(self.path, "rb") as file:
            offset = 0
            while True:
                try:
                    offset = os.lseek(file.fileno(), offset, os.SEEK_DATA) // MIB * MIB
                except OSError as error:
                    if error.errno == errno.ENXIO:
                        return
                    raise
                yield offset, os.pread(file.fileno(), MIB, offset)
                offset += MIB


class Unchanged:
    """Remembers the contents of disks that must survive."""

    def __init__(self, *disks: Disk) -> None:
        self._digests = [(disk, disk.digest()) for disk in disks]

    def check(self) -> None:
        for disk, digest in self._digests:
            check(disk.digest() == digest, f"{disk.path.name} was written to")


def sha256(path: Path) -> str:
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def image_options(image: Path, base_url: str = "") -> list[str]:
    """Returns the options that deploy a file, by default from a file root of the image cache."""
    return [f"--image={base_url or image.parent.as_uri()}/{image.name}", f"--checksum={sha256(image)}"]


def announcement(name: str) -> bytes:
    return f"SYSTEM {name} HAS BOOTED".encode()


def partition_image(path: Path, name: str) -> Path:
    """Makes a root file system with a loader in /boot/efi."""
    with tempfile.TemporaryDirectory() as tree:
        _put_loaders(Path(tree, "boot/efi"), name, [DEBIAN])
        run("mke2fs", "-qFt", "ext4", "-d", tree, path, "16M")
    return path


def _put_loaders(tree: Path, name: str, loaders: Sequence[str]) -> None:
    for loader in loaders:
        (tree / loader).parent.mkdir(parents=True, exist_ok=True)
        (tree / loader).write_bytes(_loader(name, is_bios=False))


def _loader(name: str, is_bios: bool) -> bytes:
    with tempfile.TemporaryDirectory() as directory:
        code, program = Path(directory, "code.o"), Path(directory, "program")
        Path(directory, "message").write_bytes(b"\r\n" + announcement(name) + b"\r\n")
        run("as", "--64", "-I", directory, *(["--defsym", "BIOS=1"] if is_bios else []), "-o", code, SOURCE)
        if is_bios:
            run("objcopy", "--output-target=binary", "--only-section=.text", code, program)
        else:
            run("ld", "-mi386pep", "--subsystem=10", "--image-base=0x400000", "-s", "-estart", "-o", program, code)
        return program.read_bytes()
