"""The installed wheel as a user's type checker and interpreter see it."""

import inspect
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from tests.testbed.checks import TIMEOUT
from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import run

from bessemer import AsyncClient, Client

# A comment names the error that mypy must report for its line.
PROGRAM = """
from bessemer import AsyncClient, Client
from bessemer.v1.image_pb2 import PrepareImageRequest
from bessemer.v1.node_pb2 import GetNodeRequest, NodeVerbRequest

def blocking(client: Client) -> str:
    client.nodes.GetNode(NodeVerbRequest(node="a"))  # arg-type
    client.nodes.GetNode(GetNodeRequest(nod="a"))  # call-arg
    client.nodes.GetNode(GetNodeRequest()).status.provison_state  # attr-defined
    client.nodes.GetNode(GetNodeRequest(), timeuot=1)  # call-arg
    Client.from_environment("prod", tokn_file="a")  # call-arg
    client.site.ListHost  # attr-defined
    next(client.nodes.iter_nodes()).verison  # attr-defined
    next(client.images.PrepareImage(PrepareImageRequest())).imag  # attr-defined
    return client.nodes.GetNode(GetNodeRequest(node="a"), timeout=1, actor="me").status.provision_state

async def asynchronous(client: AsyncClient) -> int:
    await client.nodes.GetNode(NodeVerbRequest(node="a"))  # arg-type
    client.nodes.GetNode(GetNodeRequest())  # unused-coroutine
    async for event in await client.watch():
        event.revison  # attr-defined
    return (await client.nodes.GetNode(GetNodeRequest())).version
"""


class Package(unittest.TestCase):
    def test_mypy_rejects_mistakes_and_accepts_the_readme(self):
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        samples = re.findall(r"```python\n(.*?)```", (REPOSITORY / "sdk/python/README.md").read_text(), re.DOTALL)
        self.assertTrue(samples)
        (directory / "readme.py").write_text("\n".join(samples))
        (directory / "user.py").write_text(PROGRAM)
        command = [sys.executable, "-m", "mypy", "--strict", "user.py", "readme.py"]
        result = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=TIMEOUT)
        lines = enumerate(PROGRAM.splitlines(), 1)
        expected = [(f"user.py:{number}", line.split("# ")[1]) for number, line in lines if "# " in line]
        reported = re.findall(r"^(\S+): error: .*\[([\w-]+)\]$", result.stdout, re.MULTILINE)
        self.assertEqual(reported, expected, result.stdout + result.stderr)

    def test_import_needs_no_optional_package(self):
        program = """
import sys
sys.modules["opentelemetry"] = sys.modules["nats"] = None
from bessemer.client import Client, NodeFailed
from bessemer.v1.node_pb2_grpc import NodeServiceStub
"""
        run(sys.executable, "-c", program)

    def test_both_clients_have_the_same_methods(self):
        def methods(client):
            names = ["__init__", *(name for name in vars(client) if not name.startswith("_"))]
            return {name: inspect.signature(getattr(client, name)).parameters for name in names}

        self.assertEqual(methods(Client), methods(AsyncClient))
