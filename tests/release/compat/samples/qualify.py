"""Generates qualify.tar.gz: the archive of `bessemer qualify` for a simulated BMC."""

from pathlib import Path

from ..harness import web
from ..harness.cluster import FrozenCluster
from . import devices


def generate(cluster: FrozenCluster, output: Path) -> None:
    with devices.serve() as bmc:
        bmc.boards["one"] = 1
        login = ("--username=admin", "--password-file", cluster.write("password", "sample-password"))
        options = ("--address", web.HOST, "--ramdisk-dir=ramdisk", "--port=52:54:00:00:03:01")
        cluster.cli("qualify", devices.URL, *login, *options, "--archive", output / "qualify.tar.gz")
