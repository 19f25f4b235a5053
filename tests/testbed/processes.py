"""Runs child processes and ensures that none outlives its test (Linux only)."""

import ctypes
import os
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from .checks import TIMEOUT, Failure, check, wait_until

PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
_prctl = ctypes.CDLL(None).prctl

Command = Sequence[str | Path]
Process = subprocess.Popen[bytes]

_open: list["Processes"] = []


def run(*command: str | Path, stdin: str = "", seconds: float = TIMEOUT) -> str:
    """Runs a tool that must succeed, and returns its standard output."""
    return output(subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=seconds))


def output(result: subprocess.CompletedProcess[str], status: int = 0) -> str:
    """Checks a command's exit status and returns its standard output."""
    command, tail = " ".join(map(str, result.args)), (result.stdout + result.stderr)[-3000:]
    check(result.returncode == status, f"`{command}` exited with {result.returncode}:\n{tail}")
    return result.stdout


class Processes(ExitStack):
    """Named background processes that run in `directory`, by default a temporary one.

    Leaving the context kills them. After an exception, it also prints the end of each log.
    """

    def __init__(self, directory: Path | None = None) -> None:
        super().__init__()
        self.dir = directory or Path(self.enter_context(tempfile.TemporaryDirectory(prefix="bessemer-test-")))
        self.dir.mkdir(parents=True, exist_ok=True)
        self.env = {"PATH": os.environ["PATH"] + ":/usr/sbin:/sbin", "HOME": str(self.dir), "NO_COLOR": "1"}
        # The threading of a large host, whatever the processors of this one.
        self.env["TOKIO_WORKER_THREADS"] = os.environ.get("TOKIO_WORKER_THREADS") or "4"
        self._servers: dict[str, Process] = {}
        self._log_offsets: dict[str, int] = {}
        self.push(self._print_logs)
        _open.append(self)
        self.callback(_open.remove, self)
        # Unwind with KeyboardInterrupt: unittest treats SystemExit as a test error and continues.
        for number in (signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, signal.default_int_handler)

    def write(self, name: str, text: str) -> str:
        """Writes a file that only its owner may read, and returns `name`."""
        (self.dir / name).touch(0o600)
        (self.dir / name).write_text(text, encoding="utf-8")
        return name

    def spawn(self, name: str, command: Command, env: Mapping[str, str] = {}, fds: Sequence[int] = ()) -> Process:
        """Starts a process that appends its output to NAME.log."""
        with open(self.dir / f"{name}.log", "ab") as log:
            self._log_offsets[name] = log.tell()
            process = subprocess.Popen(
                command,
                cwd=self.dir,
                env={**self.env, **env},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=fds,
                # The kernel sends the signal as soon as the calling thread ends.
                preexec_fn=die_with_parent if threading.current_thread() is threading.main_thread() else None,
            )
        self.callback(kill, process)
        return process

    def serve(self, name: str, command: Command, env: Mapping[str, str] = {}) -> None:
        """Spawns a server: a process that must not exit until it is stopped."""
        self._servers[name] = self.spawn(name, command, env)

    def stop(self, *names: str) -> None:
        """Sends SIGTERM to each server in turn, and requires a clean exit."""
        for name in names:
            self.check_servers()
            process = self._servers.pop(name)
            process.terminate()
            check(process.wait(60) == 0, f"{name} exited with {process.returncode} after SIGTERM")

    def crash(self, name: str) -> None:
        self.check_servers()
        kill(self._servers.pop(name))

    def check_servers(self) -> None:
        # Another thread may stop or start a server meanwhile.
        for name, process in list(self._servers.items()):
            if process.poll() is not None and self._servers.get(name) is process:
                raise Failure(f"{name} exited unexpectedly with {process.returncode}:\n{self.log(name)[-2000:]}")

    def wait_until(self, condition: Callable[[], object], what: str) -> None:
        """Polls `condition`, also while it raises `Failure`. Fails at once if a server exits."""
        last: Failure | None = None

        def poll() -> object:
            nonlocal last
            self.check_servers()
            try:
                return condition()
            except Failure as failure:
                last = failure
                return False

        try:
            wait_until(poll, what)
        except Failure as failure:
            raise Failure(f"{failure}\nlast error: {last}" if last else str(failure)) from None

    def log(self, name: str) -> str:
        """Returns the output of the latest process of this name."""
        return (self.dir / f"{name}.log").read_bytes()[self._log_offsets.get(name, 0) :].decode(errors="replace")

    def log_ends(self) -> list[tuple[str, str]]:
        """Returns the name and the last lines of each log."""
        logs = sorted(self.dir.glob("*.log"))
        return [(path.name, "\n".join(self.log(path.stem).splitlines()[-30:])) for path in logs]

    def _print_logs(self, error_type: type[BaseException] | None, *_: object) -> None:
        if error_type and issubclass(error_type, Exception):
            for name, text in self.log_ends():
                print(f"--- {name}", text, sep="\n", file=sys.stderr)


def open_logs() -> list[tuple[str, str]]:
    """Returns the ends of the logs of all groups of processes that are open."""
    return [log for processes in _open for log in processes.log_ends()]


def kill(process: Process) -> None:
    process.kill()
    process.wait()


def die_with_parent() -> None:
    _prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)


def adopt_orphans() -> None:
    check(_prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0, "cannot become a subreaper")


def kill_descendants() -> list[str]:
    """Kills all children and adopted orphans. Returns the command lines of those that still ran."""
    killed = []
    while children := _children():
        for pid in children:
            # Another thread may reap its own child first.
            with suppress(FileNotFoundError, ProcessLookupError, ChildProcessError):
                # A zombie has an empty command line.
                if command_line := Path(f"/proc/{pid}/cmdline").read_text(errors="replace"):
                    killed.append(command_line.replace("\0", " "))
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)
    return killed


def _children() -> list[int]:
    children = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if int((process / "stat").read_bytes().rpartition(b")")[2].split()[1]) == os.getpid():
                children.append(int(process.name))
    return children
