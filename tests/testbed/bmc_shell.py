"""An SSH server with a BMC's shell, from which one command attaches to the serial console."""

import asyncio
import threading
from contextlib import suppress
from typing import Any

import asyncssh

from .processes import Processes

PROMPT = "</>bmc-> "


def new_host_key() -> Any:
    return asyncssh.generate_private_key("ssh-ed25519")


def public_line(key: Any) -> str:
    return str(key.export_public_key().decode().strip())


class Shell:
    """The machine responds to each line at its console with `machine got LINE`."""

    def __init__(self, lab: Processes, host: str, login: tuple[str, str], attach_command: str) -> None:
        self.username, self.password = login
        # The passwords that clients have sent, and the lines that they have typed at the prompt.
        self.passwords: list[str] = []
        self.commands: list[str] = []
        self.attached: list[Any] = []
        self._attach_command = attach_command
        key = new_host_key()
        self.host_key = public_line(key)
        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, daemon=True).start()
        listener = asyncio.run_coroutine_threadsafe(self._listen(host, key), self._loop).result()
        lab.callback(self._loop.call_soon_threadsafe, listener.close)
        self.port: int = listener.get_port()

    def print(self, line: str) -> None:
        """Prints a line of the machine. Like a serial line, it is lost if nobody is attached."""
        for session in list(self.attached):
            self._loop.call_soon_threadsafe(session.stdout.write, f"{line}\n")

    async def _listen(self, host: str, key: Any) -> Any:
        shell = self

        class Login(asyncssh.SSHServer):  # type: ignore[misc, unused-ignore]
            def password_auth_supported(self) -> bool:
                return True

            def validate_password(self, username: str, password: str) -> bool:
                shell.passwords.append(password)
                return (username, password) == (shell.username, shell.password)

        return await asyncssh.listen(host, 0, server_factory=Login, server_host_keys=[key], process_factory=self._serve)

    async def _serve(self, session: Any) -> None:
        with suppress(asyncssh.Error, OSError):
            session.stdout.write(PROMPT)
            while line := await session.stdin.readline():
                if session in self.attached:
                    session.stdout.write(f"machine got {line}")
                    continue
                self.commands.append(line.strip())
                if line.strip() == self._attach_command:
                    self.attached.append(session)
                else:
                    session.stdout.write(f"unknown command\n{PROMPT}")
        if session in self.attached:
            self.attached.remove(session)
        session.exit(0)
