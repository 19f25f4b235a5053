"""The checks of the guides and the alert rules, which need no host."""

import re
from pathlib import Path

import pytest

from tests.testbed import tools
from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import run

from . import guide

pytestmark = pytest.mark.full(shard=13)

PAGES = (
    "guides/install.md",
    "guides/getting-started.md",
    "guides/site.md",
    "guides/network-boot.md",
    "guides/cluster-operations.md",
    "guides/site-failures.md",
    "guides/security.md",
    "guides/backup-and-restore.md",
    "guides/upgrading.md",
    "../CHANGELOG.md",
)


def test_the_guides_have_every_command():
    documented = set()
    for page in PAGES:
        text = (REPOSITORY / "docs" / page).read_text().replace("\\\n", " ")
        for code in text.splitlines() + re.findall(r"`([^`]+)`", text.replace("```", "")):
            documented.add(" ".join(code.partition(" # ")[0].split()))
    commands = [value.line() for value in vars(guide).values() if isinstance(value, guide.Command)]
    assert [command for command in commands if command not in documented] == []


def test_alerts():
    tools.packages("promtool:prometheus")
    run("promtool", "test", "rules", Path(__file__).with_name("alert-tests.yaml"))
