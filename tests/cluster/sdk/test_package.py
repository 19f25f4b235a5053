"""The installed wheel as a user's type checker and interpreter see it."""

import inspect
import re
import subprocess
from importlib.metadata import distributions
from pathlib import Path

import pytest

from bessemer import AsyncClient, Client
from tests.testbed import tools
from tests.testbed.checks import TIMEOUT
from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import run

from . import PYTHON, WHEEL

pytestmark = pytest.mark.full(shard=4)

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


@pytest.fixture(scope="module")
def python():
    """The command for an interpreter that has only the wheel, the dependencies that it declares, and mypy."""
    (package,) = distributions(path=[str(WHEEL)])
    return *PYTHON[:-1], tools.python("mypy==2.5.0", *package.requires) / "python"


def test_sdk_is_imported_from_the_wheel():
    assert Path(inspect.getfile(Client)).is_relative_to(WHEEL)


def test_mypy_rejects_mistakes_and_accepts_the_readme(python, tmp_path):
    samples = re.findall(r"```python\n(.*?)```", (REPOSITORY / "sdk/python/README.md").read_text(), re.DOTALL)
    assert samples
    (tmp_path / "readme.py").write_text("\n".join(samples))
    (tmp_path / "user.py").write_text(PROGRAM)
    command = [*python, "-m", "mypy", "--strict", "user.py", "readme.py"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT)
    lines = enumerate(PROGRAM.splitlines(), 1)
    expected = [(f"user.py:{number}", line.split("# ")[1]) for number, line in lines if "# " in line]
    reported = re.findall(r"^(\S+): error: .*\[([\w-]+)\]$", result.stdout, re.MULTILINE)
    assert reported == expected, result.stdout + result.stderr


def test_import_needs_no_optional_package(python):
    program = """
import sys
sys.modules["opentelemetry"] = sys.modules["nats"] = None
from bessemer.client import Client, NodeFailed
from bessemer.v1.node_pb2_grpc import NodeServiceStub
"""
    run(*python, "-c", program)


def test_both_clients_have_the_same_methods():
    def methods(client):
        names = ["__init__", *(name for name in vars(client) if not name.startswith("_"))]
        return {name: inspect.signature(getattr(client, name)).parameters for name in names}

    assert methods(Client) == methods(AsyncClient)
