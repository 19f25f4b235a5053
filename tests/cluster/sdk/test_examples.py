"""Each example, and the README's first program, against a site that `bessemer init` made."""

import json
import re
import sys
import unittest

from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import output

from .init_site import ADDRESS, Site

SDK = REPOSITORY / "sdk/python"
HOOKS = "--drain", "echo drain {name}", "--uncordon", "echo uncordon {name}", "--state-dir", "drained"
# Arguments with which each example gets as far as its first call.
ARGUMENTS = {
    "controller.py": ("pool", "none", "1", "disk.raw"),
    "deploy.py": ("unused", "file:///disk.raw"),
    "orchestrator.py": ("absent", *HOOKS),
    "verify_history.py": ("unused-checkpoint",),
}


class Examples(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.site = cls.enterClassContext(Site())
        cls.site.launch()
        cls.site.image().rename(cls.site.dir / "disk.raw")
        cls.anna = cls.site.login("anna", "operator")

    def example(self, name, *words, env):
        return self.site.run(sys.executable, SDK / "examples" / name, *words, env=env)

    def add_node(self, name, *options):
        port = "52:54:" + name.encode().ljust(4)[:4].hex(":")
        self.site.cli("node", "create", f"--name={name}", "--driver=fake", f"--port={port}", *options)
        for verb in ("manage", "provide"):
            self.site.cli("node", verb, name, "--wait")

    def deployers(self, node):
        events = self.site.json("node", "history", node)
        return [event["actor"] for event in events if event["type"] == "node.deployment_requested"]

    def test_deploy_with_a_token(self):
        printed = output(self.example("deploy.py", "m1", "./disk.raw", env=self.anna))
        self.assertIn("node.deployment_requested", printed)
        self.assertEqual((self.site.state("m1"), self.deployers("m1")), ("active", ["anna"]))

    def test_controller_with_urls_and_a_token(self):
        self.add_node("web1", "--resource-class=web")
        env = {"BESSEMER_CA_FILE": str(self.site.ca_file), "BESSEMER_TOKEN": self.site.issue_token("pool", "operator")}
        command = [sys.executable, SDK / "examples/controller.py", self.site.api, "web", "web", "1", "disk.raw"]
        self.site.serve("controller", command, env)
        self.addCleanup(self.site.kill, "controller")
        self.site.wait_until(lambda: self.site.state("web1") == "active", "the controller to deploy")
        self.assertEqual(self.deployers("web1"), ["pool"])

    def test_orchestrator_with_a_named_context(self):
        settings = [{"name": "ProcTurboMode", "value": "Disabled"}]
        steps = [{"step": "bios.apply_configuration", "args": {"settings": settings}}]
        self.site.cli("runbook", "create", "CUSTOM_BIOS", "--steps", json.dumps(steps))
        self.add_node("bio1", "--trait=CUSTOM_BIOS")
        self.site.cli("rollout", "apply", "bio1", "--runbook=CUSTOM_BIOS", "--wait-for-release", "--name=bios")
        output(self.site.run("bessemer", "context", "save", "anna", env=self.anna))
        printed = output(self.example("orchestrator.py", "bios", "--context=anna", *HOOKS, env={}))
        self.assertEqual(printed.splitlines(), ["drain bio1", "uncordon bio1"])

    def test_verify_history_with_the_context_of_init_a_token_or_its_options(self):
        auditor = self.site.login("auditor", "auditor")
        nats = f"--nats=tls://{ADDRESS}:4222", "--nats-password-file", self.site.etc / "nats-subscriber-password"
        options = self.site.api, "--ca", self.site.ca_file, "tip-3", "--token-file", "auditor.token"
        for words, env in (["tip-1"], {}), (["tip-2"], auditor), (options, {}), (["tip-4", *nats], auditor):
            with self.subTest(words=words):
                printed = output(self.example("verify_history.py", *words, env=env))
                self.assertRegex(printed, r"verified [1-9]\d* events")

    def test_first_program_of_the_readme_with_the_context_of_init(self):
        self.add_node("gold", "--resource-class=gold")
        self.site.image().rename(self.site.dir / "debian.qcow2")
        program = re.search(r"```python\n(.*?)```", (SDK / "README.md").read_text(), re.DOTALL)[1]
        output(self.site.run(sys.executable, "-c", program))
        self.assertEqual(self.site.state("gold"), "active")

    def test_every_example_explains_a_mistake_without_a_traceback(self):
        self.assertEqual(set(ARGUMENTS), {path.name for path in (SDK / "examples").glob("*.py")})
        mistakes = (
            ({"BESSEMER_API": self.site.api}, "set BESSEMER_CA_FILE"),
            ({"BESSEMER_CONTEXTS_FILE": "absent.toml"}, "set BESSEMER_API"),
            (self.anna | {"BESSEMER_TOKEN_FILE": self.site.write("wrong.token", "wrong")}, "token"),
        )
        for name, words in ARGUMENTS.items():
            for env, advice in mistakes:
                with self.subTest(example=name, advice=advice):
                    result = self.example(name, *words, env=env)
                    self.assertEqual(result.returncode, 2 if name == "verify_history.py" else 1)
                    self.assertIn(advice, result.stderr)
                    self.assertNotIn("Traceback", result.stderr)
