"""The firmware and the BMC of a virtual server, which record what happens to it."""

import re
import threading
import time
from dataclasses import dataclass
from email.message import Message

from tests.testbed.checks import check
from tests.testbed.processes import run
from tests.testbed.redfish import Bmc, Reply, System
from tests.testbed.vm.lab import Lab
from tests.testbed.vm.server import Server

LINK = "lan"
# The deploy ramdisk boots with `quiet`, so only a deployed kernel prints this line.
KERNEL_LINE = r"\] Linux version "
FIRMWARE_LINE = "BdsDxe: starting"
POLL_SECONDS = 0.02


@dataclass(frozen=True)
class Line:
    at: float
    text: str


@dataclass(frozen=True)
class Exchange:
    """A request to the BMC, and the time that its response took."""

    at: float
    seconds: float
    method: str
    path: str
    body: str


class RecordingBmc(Bmc["Recorder"]):
    def __init__(self, lab: Lab, recorder: "Recorder") -> None:
        self.exchanges: list[Exchange] = []
        super().__init__(lab, recorder)

    def respond(self, method: str, target: str, headers: Message, body: bytes) -> Reply:
        start = time.time()
        reply = super().respond(method, target, headers, body)
        self.exchanges.append(Exchange(start, time.time() - start, method, target, body.decode()))
        return reply


class Recorder(System):
    """Each start of the firmware, also after a reboot, follows the BMC's boot override and media.

    Times are those of `time.time`, as in the cluster's records. The whole console is kept in
    `serial.log`.
    """

    def __init__(self, server: Server) -> None:
        super().__init__("UEFI")
        self._server, self._machine = server, server.machine
        self._lab = lab = server.lab
        self._machine.hardware.append("-no-reboot")
        # The time that the firmware waits at each start, before OVMF runs.
        self.firmware_seconds = 0.0
        # Takes the link down from a deployed kernel's first line to the firmware's next start.
        self.loses_network = False
        # Resets the machine once, at a deployed kernel's first line.
        self.resets_itself = False
        self.firmware_starts: list[float] = []
        self._lines: list[Line] = []
        self._lines_read = 0
        self._launch_at: float | None = None
        self._history = lab.enter_context(open(lab.dir / "serial.log", "w", buffering=1))
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()
        # Closing the cluster kills QEMU, which must not look like a reboot.
        lab.callback(self._close)
        self.bmc = RecordingBmc(lab, self)

    def power_on(self) -> None:
        if not self.is_on():
            super().power_on()
            self._start_firmware()

    def power_off(self) -> None:
        self._machine.power_off()
        self._read_console()
        self._launch_at = None
        super().power_off()

    def lines(self, pattern: str, since: float) -> list[Line]:
        """Returns the console's lines that match a regular expression."""
        check(self._thread.is_alive(), "the thread that runs the machine has failed")
        return [it for it in list(self._lines) if it.at >= since and re.search(pattern, it.text)]

    def requests(self, since: float) -> list[Exchange]:
        return [it for it in list(self.bmc.exchanges) if it.at >= since]

    def _close(self) -> None:
        self._closed.set()
        self._thread.join()
        self._machine.power_off()

    def _run(self) -> None:
        while not self._closed.wait(POLL_SECONDS):
            with self.lock:
                self._read_console()
                if self._launch_at is None:
                    # QEMU exits when the machine resets itself.
                    if self.is_on() and not self._machine.is_running():
                        self._start_firmware()
                elif time.time() >= self._launch_at:
                    self._launch()

    def _start_firmware(self) -> None:
        self.firmware_starts.append(time.time())
        self._launch_at = time.time() + self.firmware_seconds
        self.loses_network = False
        self._lab.configure(LINK)

    def _launch(self) -> None:
        self._launch_at, self._lines_read = None, 0
        self._server.boot(self.take_boot_target(), self.media["CD"] or "")

    def _read_console(self) -> None:
        if not self.firmware_starts:
            return
        # The last element is an incomplete line.
        complete = self._machine.console().split("\n")[:-1]
        for raw in complete[self._lines_read :]:
            if text := re.sub(r"\x1b\[[0-9;=?]*[A-Za-z]", "", raw).strip():
                self._record(Line(time.time(), text))
        self._lines_read = max(self._lines_read, len(complete))

    def _record(self, line: Line) -> None:
        self._lines.append(line)
        print(f"{line.at - self.firmware_starts[0]:7.2f} {line.text}", file=self._history)
        if self.loses_network and re.search(KERNEL_LINE, line.text):
            run("ip", "link", "set", "dev", LINK, "down")
        if self.resets_itself and re.search(KERNEL_LINE, line.text):
            self.resets_itself = False
            self._machine.power_off()
