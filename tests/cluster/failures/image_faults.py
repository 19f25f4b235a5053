"""Images that cannot be fetched or used, and disks that cannot take them."""

import gzip
import json
import struct

from ..model.disks import GIB, MIB, image
from .row import Fault, Row
from .server import Server

WRONG_DIGEST = "0" * 64


def serves(content: bytes, status: int = 200) -> Fault:
    return lambda server: server.deploy_options.update(server.room.image_options(content, status))


def deploys_with(option: str, value: str) -> Fault:
    """The image has a URL of its own, because the cache remembers its findings about a source."""
    return lambda server: server.deploy_options.update(server.room.image_options(image(2)) | {option: value})


def qcow2_overlay() -> bytes:
    """Returns an empty image of version 2, with a backing file."""
    name, cluster = b"base", 1 << 16
    header = struct.pack(">4sIQIIQIIQQIIQ", b"QFI\xfb", 2, 512, len(name), 16, MIB, 0, 1, cluster, 2 * cluster, 1, 0, 0)
    return (header.ljust(512, b"\0") + name).ljust(3 * cluster, b"\0")


def list_other_files(server: Server) -> None:
    sums = f"{'1' * 64}  a.raw\n{'2' * 64}  b.raw\n"
    deploys_with("checksum", server.room.publish(sums.encode(), name="SHA256SUMS"))(server)


def shrink_disk(server: Server) -> None:
    server.install_disk("root", 2 * MIB)
    server.deploy_options["root-device"] = f"serial={server.disks['root'].serial}"


def protect_disk(server: Server) -> None:
    server.set(f"--property=skip_block_devices={json.dumps([{'serial': server.disks['root'].serial}])}")


def block_cache(server: Server) -> None:
    server.firewall = server.room.cache_firewall


def fail_writes(server: Server) -> None:
    """The kernel refuses the agent's writes beyond the first MiB of a file."""
    server.agent_wrapper = ["sh", "-c", f'trap "" XFSZ; exec prlimit --fsize={MIB} "$@"', "sh"]


ROWS = [
    Row("image-not-found", serves(image(3), 404), "404 Not Found"),
    Row("image-forbidden", serves(image(4), 403), "403 Forbidden"),
    Row("wrong-checksum", deploys_with("checksum", WRONG_DIGEST), f"expected {WRONG_DIGEST}"),
    Row("not-in-checksum-file", list_other_files, "the checksum file has no md5, sha256 or sha512 of"),
    Row("wrong-format", deploys_with("disk-format", "qcow2"), "`qcow2` was declared, the content is a raw disk"),
    Row("truncated-archive", serves(gzip.compress(image(5))[:1500]), "is truncated"),
    Row("backing-file", serves(qcow2_overlay()), "has a backing file"),
    Row("no-partition-table", serves(bytes(MIB) + image(6)), "the image has no partition table"),
    Row("wrong-boot-mode", lambda it: it.set("--property=capabilities=boot_mode:uefi"), "cannot boot in uefi mode"),
    Row("image-larger-than-disk", shrink_disk, "larger than the root disk"),
    Row("unmatched-hint", deploys_with("root-device", "serial=S4711"), "no disk matches root device hints serial"),
    Row("two-equal-disks", lambda it: it.install_disk("twin", 8 * GIB), "several disks match"),
    Row("only-disk-protected", protect_disk, "by properties.skip_block_devices"),
    Row("cache-blocked", block_cache, "the agent cannot get https://"),
    Row("disk-write-error", fail_writes, "cannot write"),
]
