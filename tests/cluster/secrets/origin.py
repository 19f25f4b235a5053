"""The one server that planted URLs name: it serves files, and is a Redfish BMC."""

import base64
import hashlib
import json
import threading
from collections import defaultdict
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.testbed.redfish import ROOT, Json, Reply, Service, System, collection, link
from tests.testbed.web import LOOPBACK

EVENTS = f"{ROOT}/EventService"
#: The system that refuses every virtual medium.
REFUSING = "refusing-bmc"


def disk(name: str) -> bytes:
    """Returns a 1 MiB raw image with a partition table. Each name gives other content."""
    partition = b"\x80\0\0\0\x83\0\0\0" + (64).to_bytes(4, "little") + (1984).to_bytes(4, "little")
    boot_record = (b"\xeb\x63\x90".ljust(446, b"\0") + partition).ljust(510, b"\0") + b"\x55\xaa"
    return (boot_record.ljust(64 * 512, b"\0") + hashlib.sha256(name.encode()).digest()).ljust(1 << 20, b"\0")


def checksum(name: str) -> str:
    return hashlib.sha256(disk(name)).hexdigest()


def system_with_two_drives() -> System:
    system = System()
    system.media["USBStick"] = None
    return system


def refusal(login: str, sent: bytes) -> Reply:
    """Returns an error that repeats the request's password and body."""
    message = f"the account with password {login.partition(':')[2]} may not send {sent.decode()}"
    return Reply(400, json.dumps({"error": {"message": message}}).encode(), {"Content-Type": "application/json"})


class Origin:
    """`/files/NAME` is a disk image and `/sums/NAME` its checksum file.

    `/drop/...` closes the connection, a path in `redirects` redirects, and all else goes to the
    Redfish service, which has a system of every name. Conductors serve boot media only to real
    BMCs, so simulated machines cannot test that.
    """

    def __init__(self, owner: ExitStack) -> None:
        self.redirects: dict[str, str] = {}
        #: The properties of the BMC's one event subscription.
        self.subscription: Json = {}
        self.redfish = Service(defaultdict(system_with_two_drives))
        self.redfish.extra = {
            ROOT: {"EventService": link(EVENTS)},
            EVENTS: {"Subscriptions": link(f"{EVENTS}/Subscriptions")},
            f"{EVENTS}/Subscriptions": collection(f"{EVENTS}/Subscriptions/1"),
            f"{EVENTS}/Subscriptions/1": self.subscription,
        }
        #: The `USER:PASSWORD` of every request.
        self.logins: set[str] = set()
        origin = self

        class Handler(BaseHTTPRequestHandler):
            def handle(self) -> None:
                with suppress(ConnectionError):
                    super().handle()

            def do_GET(self) -> None:
                sent = self.rfile.read(int(self.headers["Content-Length"] or 0))
                scheme, _, login = self.headers.get("Authorization", "").partition(" ")
                if scheme == "Basic":
                    login = base64.b64decode(login).decode()
                    origin.logins.add(login)
                path = self.path.partition("?")[0].rstrip("/")
                if path.startswith("/drop/"):
                    return
                if f"/{REFUSING}/" in path and path.endswith("InsertMedia"):
                    refusal(login, sent).send(self)
                    return
                file = origin.file(path) if self.command in ("GET", "HEAD") else None
                (file or origin.redfish.respond(self.command, path, self.headers, sent)).send(self)

            do_HEAD = do_POST = do_PATCH = do_DELETE = do_GET

            def log_message(self, *_: object) -> None:
                pass

        server = owner.enter_context(ThreadingHTTPServer((LOOPBACK, 0), Handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        owner.callback(server.shutdown)
        self.address = f"{LOOPBACK}:{server.server_port}"

    def url(self, path: str, query: str = "", password: str = "") -> str:
        login = f"user:{password}@" if password else ""
        return f"http://{login}{self.address}{path}" + (f"?expires=1&sig={query}" if query else "")

    def file(self, path: str) -> Reply | None:
        name = path.rpartition("/")[2]
        if location := self.redirects.get(path):
            return Reply(302, headers={"Location": location})
        if path.startswith("/files/"):
            return Reply(200, disk(name))
        if path.startswith("/sums/"):
            return Reply(200, f"{checksum(name)}  {name}\n".encode())
        return None
