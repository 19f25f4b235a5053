"""Serial consoles by SSH, on a BMC whose IPMI is switched off."""

import os
import subprocess
from contextlib import contextmanager

import pytest

from tests.testbed import tools
from tests.testbed.bmc_shell import Shell, new_host_key, public_line
from tests.testbed.checks import TIMEOUT
from tests.testbed.processes import kill, output
from tests.testbed.redfish import link

from .server import MANAGER, PASSWORD, USERNAME

pytestmark = [pytest.mark.full(shard=4), pytest.mark.parallel]

# The attach command in the profile for HPE.
VENDOR_COMMAND = "vsp"


@pytest.fixture
def shell(server, cluster):
    tools.packages("ssh:openssh-client")
    shell = Shell(cluster, server.address, (USERNAME, PASSWORD), VENDOR_COMMAND)
    protocols = f"{MANAGER}/NetworkProtocol"
    server.reported["Manufacturer"] = "HPE"
    supported = {"ServiceEnabled": True, "ConnectTypesSupported": ["SSH", "IPMI"]}
    server.bmc.extra[MANAGER] = {"SerialConsole": supported, "NetworkProtocol": link(protocols)}
    ssh = {"ProtocolEnabled": True, "Port": shell.port}
    server.bmc.extra[protocols] = {"IPMI": {"ProtocolEnabled": False}, "SSH": ssh}
    return shell


def pinned(shell):
    return f"--driver-info=console_ssh_hostkey={shell.host_key}"


@contextmanager
def open_console(server, shell):
    """Opens the console, checks both of its directions, and leaves it by `~.`."""
    cluster, name = server.cluster, f"console-{server.name}"
    with open(cluster.dir / f"{name}.log", "wb") as log:
        command = [str(cluster.programs / "bessemer"), "node", "console", server.name]
        env = cluster.env | cluster.client_env
        client = subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=log, stderr=log)
    cluster.callback(kill, client)
    assert client.stdin

    def wait_for(text):
        cluster.wait_until(lambda: text in cluster.log(name) or client.poll() is not None, f"`{text}` at the console")
        assert text in cluster.log(name)

    with client.stdin:
        wait_for("is open")
        os.write(client.stdin.fileno(), b"hello\r")
        wait_for("machine got hello")
        shell.print("login:")
        wait_for("login:")
        yield
        os.write(client.stdin.fileno(), b"~.")
        assert client.wait(TIMEOUT) == 0, f"the console exited with {client.returncode}:\n{cluster.log(name)}"


def check_refused(server, expected, **env):
    result = server.room.attempt("node", "console", server.name, env=env)
    output(result, status=1)
    assert expected in result.stderr


def test_probe_offers_ssh_and_not_ipmi(server, shell, cluster, room):
    login = f"--username={USERNAME}", f"--password-file={cluster.write('bmc-password', PASSWORD)}"
    report = room.attempt("bmc", "probe", server.bmc.url, *login).stdout
    row = "\n".join(line for line in report.splitlines() if line.strip().startswith("console"))
    assert "by SSH" in row, report
    assert "by IPMI" not in report, f"the probe offers IPMI:\n{report}"


def test_console_types_vendor_command(server, shell, cluster):
    with open_console(server.enroll(pinned(shell)), shell):
        assert shell.commands == [VENDOR_COMMAND], f"the BMC's shell got {shell.commands}"
    cluster.wait_until(lambda: not shell.attached, "the SSH session to end")


def test_console_uses_port_and_command_of_node(server, shell, cluster):
    usual, shell = shell, Shell(cluster, server.address, (USERNAME, PASSWORD), "attach host 2")
    server.enroll(pinned(shell)).set(console_ssh_port=shell.port, console_ssh_command="attach host 2")
    with open_console(server, shell):
        assert shell.commands == ["attach host 2"], f"the BMC's shell got {shell.commands}"
    assert not usual.passwords, "the port that the BMC reports got a login"


def test_console_refuses_missing_or_wrong_host_key(server, shell):
    check_refused(server.enroll(), "once driver_info.console_ssh_hostkey has the key")
    server.set(console_ssh_hostkey=public_line(new_host_key()))
    check_refused(server, "does not have the host key in driver_info.console_ssh_hostkey")
    assert not shell.passwords, "the password was sent to a server without the pinned key"


def test_console_names_wrong_password(server, shell):
    shell.password = "another"
    check_refused(server.enroll(pinned(shell)), "the BMC rejects the login by SSH")
    assert shell.passwords, "the login was not tried"


def test_console_refuses_user_of_project(server, shell, cluster, room):
    server.enroll(pinned(shell), "--owner=red")
    token = cluster.json("token", "issue", "anna", "--role=operator", "--project=red")["token"]
    output(room.attempt("node", "show", server.name, env={"BESSEMER_TOKEN": token}))
    check_refused(server, "for operators", BESSEMER_TOKEN=token)
    assert not shell.passwords, "a project's user has caused a login at the BMC's shell"


def test_console_is_recorded_during_boot(server, shell, cluster):
    server.provide(pinned(shell)).begin_stalled_deployment()

    def check_recorded(line):
        shell.print(line)
        cluster.wait_until(lambda: line in server.logs("--source=console"), f"`{line}` in the log")

    cluster.wait_until(lambda: shell.attached, "the recorder to attach")
    check_recorded("Loading the kernel")
    with open_console(server, shell):
        check_recorded("Loading the ramdisk")
        person = list(shell.attached)
    cluster.wait_until(lambda: any(it not in person for it in shell.attached), "the recorder to return")
    check_recorded("Starting the agent")
    server.proceed()
    server.wait_for_operation()
    # A tenant's own system is never recorded.
    cluster.wait_until(lambda: not shell.attached, "the recorder to leave")
