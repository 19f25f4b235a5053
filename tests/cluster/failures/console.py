"""Serial consoles by SSH, on a BMC whose IPMI is switched off."""

import os
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from tests.testbed.bmc_shell import Shell, new_host_key, public_line
from tests.testbed.checks import TIMEOUT, check, check_contains
from tests.testbed.processes import kill, output
from tests.testbed.redfish import link

from .lab import Lab
from .server import MANAGER, PASSWORD, USERNAME, Server

# The attach command in the profile for HPE.
VENDOR_COMMAND = "vsp"


def server_with_shell(lab: Lab) -> tuple[Server, Shell]:
    server = Server(lab)
    shell = Shell(lab, server.address, (USERNAME, PASSWORD), VENDOR_COMMAND)
    protocols = f"{MANAGER}/NetworkProtocol"
    server.reported["Manufacturer"] = "HPE"
    supported = {"ServiceEnabled": True, "ConnectTypesSupported": ["SSH", "IPMI"]}
    server.bmc.extra[MANAGER] = {"SerialConsole": supported, "NetworkProtocol": link(protocols)}
    ssh = {"ProtocolEnabled": True, "Port": shell.port}
    server.bmc.extra[protocols] = {"IPMI": {"ProtocolEnabled": False}, "SSH": ssh}
    return server, shell


def pinned(shell: Shell) -> str:
    return f"--driver-info=console_ssh_hostkey={shell.host_key}"


@contextmanager
def open_console(server: Server, shell: Shell) -> Iterator[None]:
    """Opens the console, checks both of its directions, and leaves it by `~.`."""
    lab, name = server.lab, f"console-{server.name}"
    with open(lab.dir / f"{name}.log", "wb") as log:
        command = [str(lab.programs / "bessemer"), "node", "console", server.name]
        client = subprocess.Popen(command, env=lab.env | lab.client_env, stdin=subprocess.PIPE, stdout=log, stderr=log)
    lab.callback(kill, client)
    assert client.stdin

    def wait_for(text: str) -> None:
        lab.wait_until(lambda: text in lab.log(name) or client.poll() is not None, f"`{text}` at the console")
        check_contains(lab.log(name), text, "the console")

    with client.stdin:
        wait_for("is open")
        os.write(client.stdin.fileno(), b"hello\r")
        wait_for("machine got hello")
        shell.print("login:")
        wait_for("login:")
        yield
        os.write(client.stdin.fileno(), b"~.")
        check(client.wait(TIMEOUT) == 0, f"the console exited with {client.returncode}:\n{lab.log(name)}")


def check_refused(server: Server, expected: str, env: Mapping[str, str] = {}) -> None:
    result = server.lab.attempt("node", "console", server.name, env=env)
    output(result, status=1)
    check_contains(result.stderr, expected, "the refusal")


def probe_offers_ssh_and_not_ipmi(lab: Lab) -> None:
    server, _ = server_with_shell(lab)
    login = f"--username={USERNAME}", f"--password-file={lab.write('bmc-password', PASSWORD)}"
    report = lab.attempt("bmc", "probe", server.bmc.url, *login).stdout
    row = "\n".join(line for line in report.splitlines() if line.strip().startswith("console"))
    check_contains(row or report, "by SSH", "the probe's row for the console")
    check("by IPMI" not in report, f"the probe offers IPMI:\n{report}")


def console_types_vendor_command(lab: Lab) -> None:
    server, shell = server_with_shell(lab)
    with open_console(server.enroll(pinned(shell)), shell):
        check(shell.commands == [VENDOR_COMMAND], f"the BMC's shell got {shell.commands}")
    lab.wait_until(lambda: not shell.attached, "the SSH session to end")


def console_uses_port_and_command_of_node(lab: Lab) -> None:
    server, usual = server_with_shell(lab)
    shell = Shell(lab, server.address, (USERNAME, PASSWORD), "attach host 2")
    server.enroll(pinned(shell)).set(console_ssh_port=shell.port, console_ssh_command="attach host 2")
    with open_console(server, shell):
        check(shell.commands == ["attach host 2"], f"the BMC's shell got {shell.commands}")
    check(not usual.passwords, "the port that the BMC reports got a login")


def console_refuses_missing_or_wrong_host_key(lab: Lab) -> None:
    server, shell = server_with_shell(lab)
    check_refused(server.enroll(), "once driver_info.console_ssh_hostkey has the key")
    server.set(console_ssh_hostkey=public_line(new_host_key()))
    check_refused(server, "does not have the host key in driver_info.console_ssh_hostkey")
    check(not shell.passwords, "the password was sent to a server without the pinned key")


def console_names_wrong_password(lab: Lab) -> None:
    server, shell = server_with_shell(lab)
    shell.password = "another"
    check_refused(server.enroll(pinned(shell)), "the BMC rejects the login by SSH")
    check(shell.passwords, "the login was not tried")


def console_refuses_user_of_project(lab: Lab) -> None:
    server, shell = server_with_shell(lab)
    server.enroll(pinned(shell), "--owner=red")
    token = lab.json("token", "issue", "anna", "--role=operator", "--project=red")["token"]
    output(lab.attempt("node", "show", server.name, env={"BESSEMER_TOKEN": token}))
    check_refused(server, "for operators", {"BESSEMER_TOKEN": token})
    check(not shell.passwords, "a project's user has caused a login at the BMC's shell")


def console_is_recorded_during_boot(lab: Lab) -> None:
    server, shell = server_with_shell(lab)
    server.provide(pinned(shell)).begin_stalled_deployment()

    def check_recorded(line: str) -> None:
        shell.print(line)
        lab.wait_until(lambda: line in server.logs("--source=console"), f"`{line}` in the log")

    lab.wait_until(lambda: shell.attached, "the recorder to attach")
    check_recorded("Loading the kernel")
    with open_console(server, shell):
        check_recorded("Loading the ramdisk")
        person = list(shell.attached)
    lab.wait_until(lambda: any(it not in person for it in shell.attached), "the recorder to return")
    check_recorded("Starting the agent")
    server.proceed()
    server.wait_for_operation()
    # A tenant's own system is never recorded.
    lab.wait_until(lambda: not shell.attached, "the recorder to leave")


CASES = [
    console_is_recorded_during_boot,
    probe_offers_ssh_and_not_ipmi,
    console_types_vendor_command,
    console_uses_port_and_command_of_node,
    console_refuses_missing_or_wrong_host_key,
    console_names_wrong_password,
    console_refuses_user_of_project,
]
