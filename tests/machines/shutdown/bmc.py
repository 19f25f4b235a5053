"""A BMC that has a BIOS setting, and presses the power button for a graceful reset."""

import re
import threading
import time
from contextlib import suppress
from dataclasses import dataclass

from tests.testbed.checks import check, wait_until
from tests.testbed.redfish import SYSTEM, Bmc, Json, System, link
from tests.testbed.vm.lab import Lab
from tests.testbed.vm.qemu import Machine

BIOS = f"{SYSTEM}/Bios"
PENDING = f"{BIOS}/Settings"
SETTING, DEFAULT, WANTED = "ProcTurboMode", "Enabled", "Disabled"
READY = r"GUEST is ready as (\S+)\."
POLL_SECONDS = 0.05


@dataclass(frozen=True)
class Reset:
    at: float
    kind: str


class ButtonSystem(System):
    """It is on while QEMU runs. Pending BIOS settings take effect at each start."""

    def __init__(self, lab: Lab, machine: Machine) -> None:
        super().__init__("Legacy")
        self.bios: Json = {SETTING: DEFAULT}
        self.pending: Json = {}
        self.resets: list[Reset] = []
        self._machine = machine
        self._is_restarting = False
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._finish_restarts)
        self._thread.start()
        lab.callback(self._close)

    def is_on(self) -> bool:
        return self._is_restarting or self._machine.is_running()

    def power_on(self) -> None:
        if not self.is_on():
            self.bios, self.pending = self.bios | self.pending, {}
            self._machine.power_on()

    def power_off(self) -> None:
        self._is_restarting = False
        self._machine.power_off()

    def reset(self, kind: str) -> None:
        self.resets.append(Reset(time.monotonic(), kind))
        if kind in ("GracefulShutdown", "GracefulRestart"):
            self._is_restarting = kind == "GracefulRestart" and self.is_on()
            self._press_power_button()
        else:
            super().reset(kind)

    def properties(self) -> Json:
        return {"Bios": link(BIOS)}

    def wait_for_guest(self, after: str = "") -> str:
        """Waits for a boot other than `after`, and returns its id."""
        found: list[str] = []

        def is_ready() -> bool:
            check(self._thread.is_alive(), "the thread that restarts the machine has failed")
            found[:] = re.findall(READY, self._machine.console())
            return found not in ([], [after])

        wait_until(is_ready, "the guest to boot")
        return found[0]

    def files_of(self, boot: str) -> list[str]:
        """Waits for a later boot, and returns which files of `boot` it has found with their content."""
        self.wait_for_guest(after=boot)
        return sorted(re.findall(rf"GUEST found (\w+) {boot}", self._machine.console()))

    def _press_power_button(self) -> None:
        # A machine that is off, or has only just started, misses the press.
        with suppress(OSError):
            self._machine.monitor("system_powerdown")

    def _finish_restarts(self) -> None:
        while not self._closed.wait(POLL_SECONDS):
            with self.lock:
                if self._is_restarting and not self._machine.is_running():
                    self._is_restarting = False
                    self.power_on()

    def _close(self) -> None:
        self._closed.set()
        self._thread.join()
        self.power_off()


class BiosBmc(Bmc[ButtonSystem]):
    def _system_resources(self, name: str, system: System) -> dict[str, Json]:
        return super()._system_resources(name, system) | {
            BIOS: {"Attributes": self.system.bios, "@Redfish.Settings": {"SettingsObject": link(PENDING)}},
            PENDING: {"Attributes": self.system.pending},
        }

    def _change(self, method: str, path: str, body: Json) -> bool:
        if (method, path) != ("PATCH", PENDING):
            return super()._change(method, path, body)
        with self.system.lock:
            self.system.pending = self.system.pending | body["Attributes"]
        return True
