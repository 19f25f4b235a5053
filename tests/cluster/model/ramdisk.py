"""A deploy ramdisk that simulated machines fetch, but do not run."""

from tests.testbed.cluster import Cluster

from .disks import BLOCK


def boot_server(cluster: Cluster, conductor: str, iso_bytes: int = BLOCK) -> dict[str, object]:
    """Returns the conductor's setting `http`. Writes the directory `ramdisk` on first use."""
    directory = cluster.dir / "ramdisk"
    if not directory.exists():
        directory.mkdir()
        (directory / "cmdline").write_text("quiet")
        for name in "vmlinuz", "initramfs.zst":
            (directory / name).write_bytes(bytes(BLOCK))
        # The conductor replaces this placeholder with a machine's settings and boot token.
        placeholder = b"# bessemer: the network of this machine".ljust(8192, b"\n")
        (directory / "bessemer-ramdisk.iso").write_bytes(bytes(iso_bytes) + placeholder)
    return {"listen": cluster.address(f"{conductor}/http"), "ramdisk_dir": str(directory), "insecure": True}
