"""Starts and stops the services, and detects unexpected exits and leaked processes."""

import ctypes
import os
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

from common import Failure

PR_SET_CHILD_SUBREAPER = 36
STOP_TIMEOUT = 60


class Processes:
    """The running services by name. Each has NAME.toml and NAME.log in `home`."""

    def __init__(self, home: Path) -> None:
        self._home = home
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        # Adopt orphans, such as agents that outlive their conductor, so that `kill_remaining` finds them.
        if ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
            raise Failure("prctl(PR_SET_CHILD_SUBREAPER) failed")

    def start(self, name: str, program: Path, config: str) -> None:
        config_file = self._home / f"{name}.toml"
        config_file.write_text(config)
        with (self._home / f"{name}.log").open("a") as log:
            print(f"--- starting {program}", file=log, flush=True)
            self._running[name] = subprocess.Popen(
                [program, "--config", config_file],
                env={"PATH": os.environ["PATH"]},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def stop(self, name: str) -> None:
        """Sends SIGTERM and requires a clean exit."""
        self.check()
        process = self._running.pop(name)
        process.terminate()
        try:
            status = process.wait(STOP_TIMEOUT)
        except subprocess.TimeoutExpired:
            raise Failure(f"{name} is still running {STOP_TIMEOUT} s after SIGTERM") from None
        if status != 0:
            raise Failure(f"{name} exited with status {status} after SIGTERM")

    def check(self) -> None:
        """Fails if a service has exited without being stopped."""
        for name, process in self._running.items():
            if process.poll() is not None:
                last_lines = (self._home / f"{name}.log").read_text(errors="replace").splitlines()[-3:]
                raise Failure("\n".join([f"{name} exited by itself with status {process.returncode}", *last_lines]))

    def kill_remaining(self) -> list[str]:
        """Kills and reaps all descendants of this process. Returns the command lines of those that were running."""
        self._running.clear()
        killed = []
        # Killing a child makes its children ours, hence the loop.
        while children := _children():
            for pid in children:
                # A client thread may reap its own child first.
                with suppress(FileNotFoundError, ProcessLookupError, ChildProcessError):
                    # A zombie has an empty command line.
                    if command_line := Path(f"/proc/{pid}/cmdline").read_text(errors="replace"):
                        killed.append(command_line.replace("\0", " ").strip())
                    os.kill(pid, signal.SIGKILL)
                    os.waitpid(pid, 0)
        return killed


def _children() -> list[int]:
    children: list[int] = []
    for thread in Path("/proc/self/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):
            children += map(int, (thread / "children").read_text().split())
    return children
