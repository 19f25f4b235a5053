"""The console log of a deployed system, whose second serial port is the Serial-over-LAN of ipmi_sim."""

import os
import re
import socket
import subprocess

import pytest

from tests.testbed.checks import TIMEOUT, check_contains, wait_until
from tests.testbed.processes import kill, output
from tests.testbed.vm.server import NODE, Server

from .ipmi import start_ipmi
from .steps import SCRIPT_ARGUMENTS, SCRIPT_START, new_image

pytestmark = pytest.mark.full(shard=9)

LOG_BYTES_MAX = 256 * 1024
# The conductor saves and deletes logs every five seconds.
DELETE_SECONDS = 20
HIDDEN = f"no node `{NODE}`"

# The first serial port has a copy of the ticks, which the test reads without the BMC.
GUEST = f"""{SCRIPT_START}
    exec 3<>/dev/ttyS1
    echo "$system has booted" >&3
    i=0; while [ $((i += 1)) -le $flood ]; do printf 'flood %d %0200d\\n' $i 0; done >&3
    while read -r word; do echo "$system got $word"; done <&3 >&3 &
    i=0; while sleep 1; do i=$((i + 1)); echo "$system tick $i." >&3; echo "$system tick $i."; done
"""


class Tenant:
    """An operator of one project."""

    def __init__(self, server: Server, project: str) -> None:
        self.server, self.cluster = server, server.cluster
        token = self.cluster.json("token", "issue", project, "--role=operator", f"--project={project}")["token"]
        self.env = {key: self.cluster.client_env[key] for key in ("BESSEMER_API", "BESSEMER_CA_FILE")}
        self.env["BESSEMER_TOKEN"] = token

    def node(self, *words: str) -> str:
        return output(self.cluster.run("bessemer", "node", *words, env=self.env))

    def log(self) -> str:
        return self.node("logs", NODE, "--console")

    def expect_refusal(self, saying: str, words: tuple[str, ...] = ("logs", NODE, "--console")) -> None:
        result = self.cluster.run("bessemer", "node", *words, env=self.env)
        assert result.returncode != 0 and not result.stdout, f"{words} was not refused: {result}"
        check_contains(result.stderr, saying, "the refusal")

    def expect(self, text: str) -> None:
        self.cluster.wait_until(lambda: text in self.log(), f"`{text}` in the console log")

    def expect_recording(self, system: str) -> None:
        """Waits until the log has a line that the system has not printed yet."""
        last = max(ticks(self.server.machine.console(), system), default=0)
        self.cluster.wait_until(lambda: max(ticks(self.log(), system), default=0) > last + 1, f"new ticks of {system}")

    def type(self, word: str, answer: str) -> None:
        """Opens the console, types a line, and leaves when the system has answered."""
        command = [str(self.cluster.programs / "bessemer"), "node", "console", NODE]
        with open(self.cluster.dir / "person.log", "wb") as log:
            client = subprocess.Popen(command, env=self.env, stdin=subprocess.PIPE, stdout=log, stderr=log)
        self.cluster.callback(kill, client)
        assert client.stdin
        with client.stdin:
            self.cluster.wait_until(lambda: "is open" in self.cluster.log("person"), "the console to open")
            os.write(client.stdin.fileno(), f"{word}\r".encode())
            self.cluster.wait_until(lambda: answer in self.cluster.log("person"), f"`{answer}` at the console")
            os.write(client.stdin.fileno(), b"~.")
            assert client.wait(TIMEOUT) == 0, f"the console exited with {client.returncode}"


def ticks(text: str, system: str) -> list[int]:
    return [int(it) for it in re.findall(rf"{system} tick (\d+)\.", text)]


def test_console_log(server):
    """A lessee records its system's console by IPMI. No other project reads the log, and it ends with the lease."""
    server.start(has_dhcp=False)
    lab, cluster = server.lab, server.cluster
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(TIMEOUT)
        bmc = start_ipmi(server, serial_port=listener.getsockname()[1])
        # Like a wire, the connection outlasts each power cycle. ipmi_sim would need ten seconds to reconnect.
        wire = lab.enter_context(listener.accept()[0]).fileno()
    serial = ["-chardev", f"socket,id=sol,fd={wire}", "-serial", "chardev:sol"]
    server.machine.fds = [wire]
    red, blue, green = (Tenant(server, it) for it in ("red", "blue", "green"))

    def install(system: str, flood: int = 0) -> None:
        words = *SCRIPT_ARGUMENTS, f"system={system}", f"flood={flood}"
        server.machine.hardware = serial + server.direct_boot(words, {"script": GUEST.encode()})

    def adopt(lessee: str, system: str) -> None:
        install(system)
        server.order("power on")
        cluster.cli("node", "set", NODE, f"--lessee={lessee}", "--automated-clean=false")
        server.order("adopt", new_image(server, system))
        server.machine.expect(f"{system} tick 3")

    def files() -> list[bytes]:
        """Returns the conductor's logs. It may delete or replace one meanwhile."""
        try:
            return [it.read_bytes() for it in (cluster.dir / "conductor/operation-logs").iterdir()]
        except FileNotFoundError:
            return files()

    def is_saved(text: str) -> bool:
        return any(text.encode() in it for it in files())

    server.enroll(bmc=bmc)
    adopt("red", "red-1")
    red.expect_refusal("has no console log")
    unasked = max(ticks(server.machine.console(), "red-1"))
    red.node("console", NODE, "--record=on")
    red.expect_recording("red-1")
    assert min(ticks(red.log(), "red-1")) > unasked, f"the log has lines from before the request:\n{red.log()}"
    install("red-2")
    red.node("power", "reboot", NODE, "--wait")
    red.expect("red-2 has booted")
    blue.expect_refusal(HIDDEN)
    blue.expect_refusal(HIDDEN, ("console", NODE, "--record=off"))

    cluster.stop("conductor")
    cluster.start_again("conductor", cluster.programs)
    red.expect_recording("red-2")
    check_contains(red.log(), "red-2 has booted", "the log after the restart")
    red.type("hello", "red-2 got hello")
    red.expect("red-2 got hello")
    red.expect_recording("red-2")
    cluster.wait_until(lambda: is_saved("red-2 got hello"), "the conductor to save the log")

    server.order("power off")
    server.order("undeploy")
    wait_until(lambda: not is_saved("red-"), "the conductor to delete red's lines", DELETE_SECONDS)
    server.order("manage")
    adopt("blue", "blue-1")
    red.expect_refusal(HIDDEN)
    blue.expect_refusal("has no console log")
    blue.node("console", NODE, "--record=on")
    blue.expect_recording("blue-1")
    assert "red-" not in blue.log() and not is_saved("red-"), f"red's lines are back:\n{blue.log()}"

    install("blue-2", flood=2000)
    blue.node("power", "reboot", NODE, "--wait")
    cluster.wait_until(lambda: is_saved("blue-2 tick"), "the end of the flood")
    log, size = blue.log(), max(map(len, files()))
    assert LOG_BYTES_MAX // 2 < size <= LOG_BYTES_MAX, f"the largest file has {size} bytes"
    assert "flood 2000 " in log and "flood 1 " not in log, "the log does not have just the end of the flood"
    check_contains(log, "earlier lines were dropped", "the log")

    # A hand-over keeps the system and the request, but not the log.
    cluster.cli("node", "set", NODE, "--lessee=green", "--keep-system")
    blue.expect_refusal(HIDDEN)
    green.expect_recording("blue-2")
    assert "flood" not in green.log(), "green reads what the system has printed for blue"
    wait_until(lambda: not is_saved("flood"), "the conductor to delete blue's lines", DELETE_SECONDS)
    cluster.check_servers()
