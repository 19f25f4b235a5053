"""The ramdisks that the tests build."""

from pathlib import Path

from tests.testbed.cluster import REPOSITORY
from tests.testbed.vm.ramdisks import Options

BUILDER = REPOSITORY / "deploy/ramdisk"
ISO = "bessemer-ramdisk.iso"
BUILT_IN_URL = "http://10.77.0.9:6385"

GENERIC: Options = "--step-plugin", Path(__file__).resolve().with_name("report")
BACKPORTS: Options = *GENERIC, "--backports"
SITE: Options = *GENERIC, "--kernel-package", "linux-image-cloud-amd64", "--no-nic-firmware", "--api-url", BUILT_IN_URL
