"""A cluster whose image cache reads from the store by TLS."""

import hashlib
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from itertools import count
from pathlib import Path

from model.disks import image
from tests.testbed.checks import check
from tests.testbed.cluster import Cluster

from .store import HTTPS_URL, READER, Login, Store

WAIT = "--wait", "--timeout=200"


class Lab(Cluster):
    def __init__(self) -> None:
        # The output of every command, for the search for secrets.
        self.outputs: list[str] = []
        self._numbers = count(1)
        super().__init__()

    def launch(self) -> None:
        tls = self._certificate("image-cache", "store", "--host", self.host)
        self.store = Store(self, tls)
        self._write_login(READER)
        s3 = {"endpoint": HTTPS_URL, "access_key_id_file": "key-id", "secret_access_key_file": "secret"}
        self.start_all(
            # On a busy host, a conductor can miss a lease of the default length.
            api={"conductor_lease_milliseconds": 30_000},
            cache={"s3": s3, "http": {"ca_file": tls["ca_file"]}},
        )

    def run(self, program: str | Path, *words: object, env: Mapping[str, str] = {}) -> subprocess.CompletedProcess[str]:
        result = super().run(program, *words, env=env)
        self.outputs.append(result.stdout + result.stderr)
        return result

    @contextmanager
    def login(self, login: Login) -> Iterator[None]:
        """Temporarily replaces the credentials of the running image cache."""
        self._write_login(login)
        try:
            yield
        finally:
            self._write_login(READER)

    def new_image(self) -> bytes:
        """Returns unique content, which the cache cannot serve without the store."""
        return image(next(self._numbers))

    def upload(self, bucket: str, key: str) -> bytes:
        content = self.new_image()
        self.store.put(bucket, key, content)
        return content

    def new_node(self) -> str:
        number = next(self._numbers)
        name, port = f"node{number}", f"--port=52:54:00:00:00:{number:02x}"
        self.cli("node", "create", f"--name={name}", "--driver=fake", port, "--automated-clean=false")
        for verb in "manage", "provide":
            self.cli("node", verb, name, *WAIT)
        return name

    def deploy(self, source: str, content: bytes, checksum: str = "") -> None:
        """Deploys `source` to a new node, whose disk must then start with `content`."""
        node = self.new_node()
        checksum = checksum or sha256(content)
        self.cli("node", "deploy", node, f"--image={source}", f"--checksum={checksum}", *WAIT)
        with open(self.machine(self.json("node", "show", node)["metadata"]["id"]) / "disk.img", "rb") as disk:
            check(disk.read(len(content)) == content, f"the disk differs from {source}")

    def error(self, *words: object) -> str:
        """Runs a command that must fail, and returns its error output."""
        result = self.run("bessemer", *words, env=self.client_env)
        check(result.returncode in (1, 2), f"{words} exited with {result.returncode}: {result.stderr}")
        return result.stderr

    def _write_login(self, login: Login) -> None:
        self.write("key-id", f"{login.key_id}\n")
        self.write("secret", f"{login.secret}\n")


def sha256(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()
