"""The released results that were wrong, each with its right value and the reason.

An entry is the only way to change what a test expects of a release. The changelog announces each.
"""

import copy
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .releases import FROZEN, read_json

# A key of an object, or a predicate that selects items of a list.
Step = str | Callable[[Any], bool]


@dataclass(frozen=True)
class Correction:
    releases: tuple[str, ...]
    # A JSON file in the release's directory, `PART: CASE` of the newest release's behaviour, or
    # `MODULE: CASE` of a test module with a function `released`.
    case: str
    # The path to the value within the case's result. It ends with a key, or selects the items to replace.
    field: tuple[Step, ...]
    frozen: object
    right: object
    reason: str

    def apply(self, result: Any) -> None:
        """Replaces the selected values. Fails if there is none, or one is not the frozen value."""
        *steps, key = self.field
        parents = [result]
        for step in steps:
            if isinstance(step, str):
                parents = [parent[step] for parent in parents]
            else:
                parents = [item for parent in parents for item in parent if step(item)]
        if isinstance(key, str):
            places: list[tuple[Any, str | int]] = [(parent, key) for parent in parents]
        else:
            places = [(parent, index) for parent in parents for index, item in enumerate(parent) if key(item)]
        found = [parent[place] for parent, place in places]
        if not found or any(value != self.frozen for value in found):
            raise ValueError(f"the correction of `{self.case}` expects {self.frozen!r}, and found {found}")
        for parent, place in places:
            parent[place] = self.right


def corrected(release: str, case: str, frozen: Any) -> Any:
    """Returns a copy of a case's frozen result, with its corrections."""
    result = copy.deepcopy(frozen)
    for correction in CORRECTIONS:
        if release in correction.releases and correction.case == case:
            correction.apply(result)
    return result


def read_corrected(file: Path) -> Any:
    """Reads a frozen output, with its corrections."""
    release, _, case = str(file.relative_to(FROZEN)).partition("/")
    return _with_changed_defaults(corrected(release, case, read_json(file)))


# The site settings whose released default was not safe, with that default and the right one.
CHANGED_DEFAULTS = {
    "deploy.erase_devices_priority": ("0", ""),
    "seal_config_drives": ("false", "true"),
    "backup.compress": ("false", "true"),
    "damp_flapping_bmcs": ("false", "true"),
    "allocations.exclude_critical_health": ("false", "true"),
    "firmware.read_interval_minutes": ("off", "1440"),
}


def _with_changed_defaults(frozen: Any) -> Any:
    """Replaces each released default in a listing of the settings. A value that the site has set stays."""
    if isinstance(frozen, dict):
        for key, entry in frozen.items():
            if key in CHANGED_DEFAULTS and entry == {"value": CHANGED_DEFAULTS[key][0], "source": "default"}:
                entry["value"] = CHANGED_DEFAULTS[key][1]
            _with_changed_defaults(entry)
    return frozen


def _named(*names: str | None) -> Step:
    return lambda node: node["name"] in names


FIRST = ("0695960",)
BEFORE_0_2 = ("0695960", "a985217")

FAKE_INTERFACES = "Ironic's default interfaces of a `fake-hardware` node are `fake`."
METAL3_REINSTALL = (
    "`apply` overwrote a running Metal3 host after any change of its deployment. As in Metal3, only a new image URL "
    "does that, unless `--reinstall` is given."
)

HELD = "the node is held since a restore; review `bessemer cluster holds`, then run `bessemer cluster release`"

STORED_OUTPUTS = [
    Correction(
        ("2ab018ff",),
        "cli.json",
        ("bessemer cluster restore", "required"),
        frozen=[["--data-dir"], ["--member-id"]],
        right=[["--data-dir"], ["--member-id"], ["--address"]],
        reason="The release required `--address`, as its manual says. The listing missed the end of a long usage line.",
    ),
    Correction(
        ("2ab018ff",),
        "three-hosts/expected.json",
        ("outputs", "settings", "fast_track.enabled"),
        frozen={"value": "", "source": "default"},
        right={"value": "true", "source": "file of conductor host-1"},
        reason="The listing showed the default although the conductors' files set the value.",
    ),
    Correction(
        ("93a28b3b", "37c133d1", "2ab018ff"),
        "level-6/restored/node-list.json",
        (lambda node: HELD in node["status"].get("warnings", []), "status", "warnings", lambda text: text == HELD),
        frozen=HELD,
        right=HELD.replace("a restore", "a restore or an upgrade"),
        reason="An upgrade after a crash can also hold a node.",
    ),
    Correction(
        FIRST,
        "expected/node-list.json",
        (
            lambda node: node["metadata"].get("name") in ("clean-hold-1", "deploy-hold-1"),
            "status",
            "waiting_on",
            "what",
        ),
        frozen="a conductor of group `` with hardware type `fake` to be online and not draining",
        right="a conductor of the default group with hardware type `fake` to be online and not draining",
        reason="The message showed the default group as an empty name.",
    ),
    *(
        Correction(
            FIRST,
            "expected/rest-nodes.json",
            ("nodes", _named(name), "provision_updated_at"),
            frozen=created_at,
            right=None,
            reason="In Ironic, the field is null until the provision state first changes.",
        )
        for name, created_at in (
            ("enroll-1", "2026-12-26T07:07:07.741622+00:00"),
            (None, "2026-12-26T07:11:26.352283+00:00"),
        )
    ),
    *(
        Correction(
            FIRST,
            file,
            ("nodes", lambda node: node["driver"] == "fake-hardware", f"{kind}_interface"),
            frozen=interface,
            right="fake",
            reason=FAKE_INTERFACES,
        )
        for file in ("expected/rest-nodes.json", "deployments/expected/rest-nodes.json")
        for kind, interface in (
            ("console", "no-console"),
            ("inspect", "agent"),
            ("raid", "agent"),
            ("rescue", "agent"),
            ("vendor", "no-vendor"),
        )
    ),
    Correction(
        FIRST,
        "expected/rest-nodes.json",
        (
            "nodes",
            _named(
                *("inspected-1", "available-1", "available-2", "allocated-1", "clean-hold-1", "clean-failed-1"),
                *("maintenance-1", "retired-1", "stopped-2", None),
            ),
            "deploy_interface",
        ),
        frozen="direct",
        right="fake",
        reason=f"{FAKE_INTERFACES} Only one with a deployment or an image uses `direct`.",
    ),
]

STORED_MANIFESTS = [
    Correction(
        BEFORE_0_2,
        "test_deployments: changed root device hints of a Metal3 host",
        ("metal3-host",),
        frozen="rebuild",
        right="update",
        reason=METAL3_REINSTALL,
    ),
    Correction(
        BEFORE_0_2,
        "test_ambiguous_yaml: changed Metal3 Secrets",
        ("rebuilds",),
        frozen=True,
        right=False,
        reason=METAL3_REINSTALL,
    ),
]

COMPRESSED = "Backups are compressed by default, so the first event is no line of text. `--compress=false` writes one."
READ_BACKUP = "manual: docs/guides/backup-and-restore.md:54"

BEHAVIOUR = [
    Correction(
        ("2ab018ff",),
        "checked_manifests: apply -f paused.yaml --dry-run (in maintenance)",
        ("exit",),
        frozen=0,
        right=2,
        reason="A dry run exited with 0 although the run would be refused.",
    ),
    Correction(
        ("2ab018ff",),
        "provide_and_stage: node deploy large --image file://<dir>/large.qcow2 "
        "--checksum <sha256 of large.qcow2> --wait",
        ("output",),
        frozen={
            "status.deployment.image.raw_hash_algo": "sha256",
            "status.deployment.image.raw_hash_value": "<sha256 of a.raw, padded to 4 GiB>",
        },
        right={"status.deployment.image.raw_hash_algo": "sha256"},
        reason="`--wait` ends at `active`, so the digest may come later. The part's next case checks it.",
    ),
    Correction(("2ab018ff",), READ_BACKUP, ("exit",), frozen=0, right=4, reason=COMPRESSED),
    Correction(("2ab018ff",), READ_BACKUP, ("failures",), frozen=[], right=["exit 4: jq ."], reason=COMPRESSED),
]

CORRECTIONS = STORED_OUTPUTS + STORED_MANIFESTS + BEHAVIOUR
