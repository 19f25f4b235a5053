"""The scheduled backups on the volume of the admin pod."""

import json

from tests.testbed.checks import check

from .release import Release

FIND = ["find", ".", "-name", "scheduled-*.backup"]


def scheduled_backups(site: Release) -> set[str]:
    return set(site.exec("admin-1", *FIND, "-printf", "%f\\n").split())


def await_backup(site: Release) -> str:
    """Backdates the backups by an interval, and returns the name of the one that is then made."""
    earlier = scheduled_backups(site)
    check(earlier, "there is no scheduled backup")
    site.exec("admin-1", "touch", "--date=13 hours ago", *earlier)
    site.wait(lambda: scheduled_backups(site) - earlier, "a scheduled backup")
    (name,) = scheduled_backups(site) - earlier
    return name


def format_version(site: Release, name: str) -> int:
    return int(json.loads(site.exec("admin-1", "head", "--lines=1", name))["version"])
