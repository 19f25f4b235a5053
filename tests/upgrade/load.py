"""Runs client loops in background threads and tracks their progress."""

import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence

from testbed.checks import Failure

# The loops stop at these limits even if the main thread hangs.
MAX_ITERATIONS = 10_000
MAX_SECONDS = 900
PAUSE_SECONDS = 0.2


class Client(ABC):
    """One client loop. It ends at its first error, which fails the test."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.completed = 0
        self.error: str | None = None

    @abstractmethod
    def step(self, iteration: int) -> None:
        """Performs one operation, raising an exception if it fails."""


class Load:
    """One thread per client."""

    def __init__(self, clients: Sequence[Client]) -> None:
        self.clients = clients
        self._stopping = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=[client], daemon=True) for client in clients]

    def start(self) -> None:
        for thread in self._threads:
            thread.start()

    def cancel(self) -> None:
        """Starts no further operations."""
        self._stopping.set()

    def finish(self) -> None:
        """Starts no further operations and waits for those in progress."""
        self.cancel()
        for thread in self._threads:
            thread.join()

    def errors(self) -> list[str]:
        return [f"{client.name}: {client.error}" for client in self.clients if client.error]

    def _run(self, client: Client) -> None:
        deadline = time.monotonic() + MAX_SECONDS
        while not self._stopping.wait(PAUSE_SECONDS):
            if client.completed >= MAX_ITERATIONS or time.monotonic() > deadline:
                client.error = "reached its iteration or time limit before the upgrade finished"
                return
            try:
                client.step(client.completed)
            except Exception as error:
                client.error = str(error) if isinstance(error, Failure) else repr(error)
                return
            client.completed += 1
