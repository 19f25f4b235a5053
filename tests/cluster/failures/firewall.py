"""A TCP relay in front of a listener, which closes the connections of chosen processes."""

import os
import socket
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from socketserver import BaseRequestHandler, ThreadingTCPServer

from tests.testbed.processes import Process
from tests.testbed.web import LOOPBACK


class Firewall:
    """All agents and services connect from one address, so a rule names a process."""

    def __init__(self, owner: ExitStack, port: int) -> None:
        self._blocked_pids: list[int] = []
        self._lock = threading.Lock()
        is_blocked = self._is_blocked

        class Handler(BaseRequestHandler):
            def handle(self) -> None:
                if not is_blocked(self.client_address[1]):
                    _relay(self.request, port)

        class Server(ThreadingTCPServer):
            daemon_threads = True
            request_queue_size = 128

        server = owner.enter_context(Server((LOOPBACK, 0), Handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        owner.callback(server.shutdown)
        self.address = f"{LOOPBACK}:{server.server_address[1]}"

    def spawn_blocked(self, spawn: Callable[[], Process]) -> Process:
        """New connections wait meanwhile, so that the process's first one is blocked too."""
        with self._lock:
            process = spawn()
            self._blocked_pids.append(process.pid)
        return process

    def _is_blocked(self, client_port: int) -> bool:
        with self._lock:
            pids = list(self._blocked_pids)
        files = set()
        for pid in pids:
            # The process may end or close a file at any time.
            with suppress(OSError):
                for descriptor in os.listdir(f"/proc/{pid}/fd"):
                    with suppress(OSError):
                        files.add(os.readlink(f"/proc/{pid}/fd/{descriptor}"))
        if not files:
            return False
        rows = map(str.split, Path("/proc/net/tcp").read_text().splitlines()[1:])
        return any(row[1].endswith(f":{client_port:04X}") and f"socket:[{row[9]}]" in files for row in rows)


def _relay(client: socket.socket, port: int) -> None:
    with suppress(OSError), socket.create_connection((LOOPBACK, port)) as server:
        responses = threading.Thread(target=_copy, args=[server, client], daemon=True)
        responses.start()
        _copy(client, server)
        responses.join()


def _copy(source: socket.socket, sink: socket.socket) -> None:
    with suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(1 << 16):
            sink.sendall(data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_WR)
