"""Each example, and the README's first program, against a site that `bessemer init` made."""

import json
import re

import pytest

from tests.testbed.cluster import REPOSITORY, SITE_ADDRESS, Cluster
from tests.testbed.processes import output

from . import PYTHON
from .fleet import new_image

pytestmark = pytest.mark.full(shard=4)

API = f"https://{SITE_ADDRESS}:6385"
SDK = REPOSITORY / "sdk/python"
HOOKS = "--drain", "echo drain {name}", "--uncordon", "echo uncordon {name}", "--state-dir", "drained"
# Arguments with which each example gets as far as its first call.
ARGUMENTS = {
    "controller.py": ("pool", "none", "1", "disk.raw"),
    "deploy.py": ("unused", "file:///disk.raw"),
    "orchestrator.py": ("absent", *HOOKS),
    "verify_history.py": ("unused-checkpoint",),
}


@pytest.fixture(scope="module")
def cluster():
    with Cluster() as cluster:
        cluster.start_site()
        # The examples find the context that `init` has saved.
        cluster.env |= cluster.client_env
        # A busy host must not cost the conductor its lease.
        cluster.cli("cluster", "settings", "conductor_lease_milliseconds=60000")
        new_image(cluster).rename(cluster.dir / "disk.raw")
        yield cluster


@pytest.fixture(scope="module")
def anna(cluster):
    return login(cluster, "anna", "operator")


def login(cluster, name, role):
    """Issues a token, and returns the variables that the manual gives its holder."""
    token_file = cluster.write(f"{name}.token", cluster.issue_token(name, role) + "\n")
    return {"BESSEMER_API": API, "BESSEMER_CA_FILE": str(cluster.ca_file), "BESSEMER_TOKEN_FILE": token_file}


def example(cluster, name, *words, env):
    return cluster.run(*PYTHON, SDK / "examples" / name, *words, env=env)


def add_node(cluster, name, *options):
    port = "52:54:" + name.encode().ljust(4)[:4].hex(":")
    cluster.cli("node", "create", f"--name={name}", "--driver=fake", f"--port={port}", *options)
    for verb in ("manage", "provide"):
        cluster.cli("node", verb, name, "--wait")


def deployers(cluster, node):
    events = cluster.json("node", "history", node)
    return [event["actor"] for event in events if event["type"] == "node.deployment_requested"]


def test_deploy_with_a_token(anna, cluster):
    printed = output(example(cluster, "deploy.py", "m1", "./disk.raw", env=anna))
    assert "node.deployment_requested" in printed
    assert (cluster.state("m1"), deployers(cluster, "m1")) == ("active", ["anna"])


def test_controller_with_urls_and_a_token(cleanup, cluster):
    add_node(cluster, "web1", "--resource-class=web")
    env = {"BESSEMER_CA_FILE": str(cluster.ca_file), "BESSEMER_TOKEN": cluster.issue_token("pool", "operator")}
    command = [*PYTHON, SDK / "examples/controller.py", API, "web", "web", "1", "disk.raw"]
    cluster.serve("controller", command, env)
    cleanup.callback(cluster.crash, "controller")
    cluster.wait_until(lambda: cluster.state("web1") == "active", "the controller to deploy")
    assert deployers(cluster, "web1") == ["pool"]


def test_orchestrator_with_a_named_context(anna, cluster):
    settings = [{"name": "ProcTurboMode", "value": "Disabled"}]
    steps = [{"step": "bios.apply_configuration", "args": {"settings": settings}}]
    cluster.cli("runbook", "create", "CUSTOM_BIOS", "--steps", json.dumps(steps))
    add_node(cluster, "bio1", "--trait=CUSTOM_BIOS")
    cluster.cli("rollout", "apply", "bio1", "--runbook=CUSTOM_BIOS", "--wait-for-release", "--name=bios")
    output(cluster.run("bessemer", "context", "save", "anna", env=anna))
    printed = output(example(cluster, "orchestrator.py", "bios", "--context=anna", *HOOKS, env={}))
    assert printed.splitlines() == ["drain bio1", "uncordon bio1"]


def test_verify_history_with_the_context_of_init_a_token_or_its_options(cluster):
    auditor = login(cluster, "auditor", "auditor")
    nats = f"--nats=tls://{SITE_ADDRESS}:4222", "--nats-password-file", "site/etc/nats-subscriber-password"
    options = API, "--ca", cluster.ca_file, "tip-3", "--token-file", "auditor.token"
    for words, env in (["tip-1"], {}), (["tip-2"], auditor), (options, {}), (["tip-4", *nats], auditor):
        printed = output(example(cluster, "verify_history.py", *words, env=env))
        assert re.search(r"verified [1-9]\d* events", printed)


def test_first_program_of_the_readme_with_the_context_of_init(cluster):
    add_node(cluster, "gold", "--resource-class=gold")
    new_image(cluster).rename(cluster.dir / "debian.qcow2")
    program = re.search(r"```python\n(.*?)```", (SDK / "README.md").read_text(), re.DOTALL)[1]
    output(cluster.run(*PYTHON, "-c", program))
    assert cluster.state("gold") == "active"


@pytest.mark.parametrize("name", ARGUMENTS)
def test_every_example_explains_a_mistake_without_a_traceback(anna, cluster, name):
    assert set(ARGUMENTS) == {path.name for path in (SDK / "examples").glob("*.py")}
    mistakes = (
        ({"BESSEMER_API": API}, "set BESSEMER_CA_FILE"),
        ({"BESSEMER_CONTEXTS_FILE": "absent.toml"}, "set BESSEMER_API"),
        (anna | {"BESSEMER_TOKEN_FILE": cluster.write("wrong.token", "wrong")}, "token"),
    )
    for env, advice in mistakes:
        result = example(cluster, name, *ARGUMENTS[name], env=env)
        assert result.returncode == (2 if name == "verify_history.py" else 1)
        assert advice in result.stderr
        assert "Traceback" not in result.stderr
