"""A TPM 2.0, emulated by swtpm, that keeps its state across power cycles."""

from .. import tools
from ..processes import Process, kill, run
from ..web import is_listening
from .lab import Lab

# The lab has its own network namespace, so fixed ports are free.
HOST = "127.0.0.1"
COMMAND_PORT = 2321
CONTROL_PORT = COMMAND_PORT + 1


class Tpm:
    """Serves either a machine or tpm2-tools, never both at once."""

    def __init__(self, lab: Lab) -> None:
        library = "/usr/lib/x86_64-linux-gnu/libtss2-tcti-swtpm.so.0:libtss2-tcti-swtpm0"
        tools.packages("swtpm:swtpm", "tpm2_nvdefine:tpm2-tools", library)
        self._lab = lab
        self._process: Process | None = None
        (lab.dir / "tpm").mkdir()

    def connect(self) -> list[str]:
        """Restarts the TPM for one boot of a machine, and returns QEMU's arguments."""
        socket = self._lab.dir / "tpm.sock"
        socket.unlink(missing_ok=True)
        # The path is relative to the lab's directory, because socket paths have a length limit.
        self._restart(f"--ctrl=type=unixio,path={socket.name}")
        self._lab.wait_until(lambda: socket.name in run("ss", "--unix", "state", "listening"), "swtpm to listen")
        backend = f"-chardev socket,id=swtpm,path={socket.name} -tpmdev emulator,id=tpm,chardev=swtpm"
        return [*backend.split(), "-device", "tpm-tis,tpmdev=tpm"]

    def tool(self, name: str, *arguments: str, stdin: str = "") -> str:
        """Runs tpm2_NAME and returns its output. The machine must be off."""
        self._restart(
            f"--server=type=tcp,bindaddr={HOST},port={COMMAND_PORT}",
            f"--ctrl=type=tcp,bindaddr={HOST},port={CONTROL_PORT}",
            "--flags=not-need-init,startup-clear",
        )
        self._lab.wait_until(lambda: all(is_listening(it, HOST) for it in (COMMAND_PORT, CONTROL_PORT)), "swtpm")
        tcti = f"--tcti=swtpm:host={HOST},port={COMMAND_PORT}"
        output = run(f"tpm2_{name}", tcti, *arguments, stdin=stdin)
        run("tpm2_shutdown", tcti, "--clear")
        return output

    def _restart(self, *options: str) -> None:
        if self._process:
            kill(self._process)
        state = f"--tpmstate=dir={self._lab.dir}/tpm"
        self._process = self._lab.spawn("swtpm", ["swtpm", "socket", "--tpm2", state, *options])
