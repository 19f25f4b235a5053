"""Measures the time from the order to the deployed kernel's first line, and to an SSH login.

The agent is running (fast track) and the image is staged. The firmware waits in real time, except
during the set-up. Ironic is not run: the first line's peer is its one firmware boot alone, which is
a lower bound. The login's peer is that boot, and the time that the system took here from its first
line to the login after a firmware boot.

It needs root and Debian 12, and the programs in BESSEMER_BIN.
"""

import argparse
import os
import re
import shutil
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from tests.testbed.checks import check
from tests.testbed.vm.disks import image_options
from tests.testbed.vm.lab import Lab
from tests.testbed.vm.ramdisks import COMMON, Ramdisks, building
from tests.testbed.vm.server import Server

from .deployment import Deployment, deploy_options
from .images import image
from .recorder import KERNEL_LINE

BENCH = "time-to-active"
# The agent prints this just before the system call that starts the loaded kernel.
JUMP_LINE = "starting the loaded kernel"


@dataclass(frozen=True)
class Measured:
    """Seconds since the order."""

    first_line: float
    login: float
    firmware_boots: int


def measure(lab: Lab, ramdisk: Path, disk: Path, firmware_seconds: float, *, with_kexec: bool) -> Measured:
    deployment = Deployment(Server(lab, ramdisk))
    deployment.verb("stage", *image_options(disk), "--wait")
    check(deployment.server.status().get("staged_image"), "the image is not staged")
    deployment.recorder.firmware_seconds = firmware_seconds
    deployment.order("deploy", *deploy_options(disk), *(["--kexec"] if with_kexec else []))
    first_line, login = deployment.expect(KERNEL_LINE).at, deployment.log_in()
    deployment.wait_for_operation()
    deployment.wait_for_cloud_init()
    boots = sum(it >= deployment.ordered_at for it in deployment.recorder.firmware_starts)
    check(boots == (0 if with_kexec else 1), f"the firmware started {boots} times: {deployment.steps()}")
    if with_kexec:
        print_profile(deployment, first_line)
    return Measured(first_line - deployment.ordered_at, login - deployment.ordered_at, boots)


def print_profile(deployment: Deployment, first_line: float) -> None:
    start = deployment.ordered_at
    steps = [["step", "starts at", "takes"]]
    for step in deployment.steps():
        began, ended = (datetime.fromisoformat(step[it]).timestamp() for it in ("started_at", "finished_at"))
        steps.append([f"{step['interface']}.{step['name']}", f"{began - start:.2f} s", f"{ended - began:.2f} s"])
    print_table(steps)

    last = [it for it in deployment.recorder.lines("bessemer_agent", start) if it.at < first_line][-1]
    # The jump can overtake the process that copies the agent's log to the console.
    event = "The agent jumps" if JUMP_LINE in last.text else "The agent's line about its jump was lost. Its last one is"
    print(f"{event} at {last.at - start:.2f} s. The first line follows {first_line - last.at:.2f} s later.\n")

    requests = deployment.recorder.requests(start)
    rows = [["BMC request", "at", "takes"]]
    for it in requests:
        path = re.sub(r"^/redfish/v1/|/Actions/\w+", "", it.path)
        rows.append([f"{it.method} {path}", f"{it.at - start:.2f} s", f"{it.seconds * 1000:.1f} ms"])
    print_table(rows)
    early = [it for it in requests if it.at < first_line]
    milliseconds = 1000 * sum(it.seconds for it in early)
    print(f"{len(early)} of {len(requests)} BMC requests precede the first line, and take {milliseconds:.1f} ms.\n")


def print_table(rows: Sequence[Sequence[str]]) -> None:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        print("  ".join(cell.rjust(width) for cell, width in zip(row, widths, strict=True)))
    print()


def print_results(results: dict[str, Measured], firmware_seconds: float) -> None:
    """Follows tests/bench/src/report.rs: a ratio above 1 means that ours is better."""
    peer_login = firmware_seconds + results["firmware"].login - results["firmware"].first_line
    rows, ratios = [["case", "boots", "time", "Ironic's boots", "Ironic's time"]], []
    for name, it in results.items():
        for end, ours, peer in ("first-line", it.first_line, firmware_seconds), ("login", it.login, peer_login):
            case = f"vm-{name}-{end}"
            rows.append([case, str(it.firmware_boots), f"{ours:.1f} s", "1", f"{peer:.0f} s"])
            ratios.append(f"ratio {BENCH}.{case} {ours:.3f} {peer:.3f} {peer / ours:.2f}")
    print_table(rows)
    print(*ratios, sep="\n")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 -m tests.machines.kexec.benchmark", description=__doc__)
    parser.add_argument("--firmware-seconds", type=float, default=120, metavar="SECONDS", help="default: 120")
    parser.add_argument("--only", choices=["kexec", "firmware"], help="run one case, and print no ratios")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep logs and disks here")
    arguments = parser.parse_args()
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    # Test clusters would otherwise get the threads of a larger host.
    os.environ.setdefault("TOKIO_WORKER_THREADS", str(len(os.sched_getaffinity(0))))

    results = {}
    with Ramdisks() as ramdisks, tempfile.TemporaryDirectory(prefix="bessemer-kexec-") as temporary:
        directory = (arguments.keep or Path(temporary)).resolve()
        with building():
            ramdisk = ramdisks.get(COMMON)
        disk = image("grub")
        print(f"The image has {disk.stat().st_size >> 20} MiB of data.\n")
        for name in [arguments.only] if arguments.only else ["kexec", "firmware"]:
            print(f"vm-{name}", file=sys.stderr)
            shutil.rmtree(directory / name, ignore_errors=True)
            with Lab(directory / name) as lab:
                results[name] = measure(lab, ramdisk, disk, arguments.firmware_seconds, with_kexec=name == "kexec")
    if only := results.get(arguments.only):
        print(f"The first line is at {only.first_line:.1f} s, and the login at {only.login:.1f} s.")
    else:
        print_results(results, arguments.firmware_seconds)


if __name__ == "__main__":
    main()
