"""The tables. `steps.py` defines their steps, and `media.py` the contents of a disk."""

from typing import NamedTuple


class Job(NamedTuple):
    name: str
    # The job runs once for each of these clients.
    clients: str
    # The steps that assemble the machine.
    machine: str
    steps: str
    # The content of every disk and volume at the end.
    result: str


PAIR = "plug root 8; plug disk 16"
TWINS = "plug root 8; plug twin 8"
CEPH = "plug root 8; plug osd1 16; plug osd2 16"
USED = "plug root 8 old; plug disk 16 data"
# The system's disk does not have the lowest WWN.
RUNNING = "plug root 8 old; plug disk 16 data wwn=0x5000c50000000001; power-on"
RUNNING_TWINS = "plug root 8 old; plug twin 8 wwn=0x5000c50000000001; power-on"
MIRROR = "controller hpe 8 8 8; volume os d0 d1; spare d2; plug disk 16"
VOLUMES = "controller perc 8 8 16 16; volume os d0 d1; volume osd1 d2; volume osd2 d3"
# Small enough to overwrite.
TINY = "plug root .03125; controller hpe .0625 .0625 .0625; volume vol d0 d1 content=data; spare d2"

NO_CLEANING = "set automated_clean=false"
TINY_ACTIVE = "available; hint serial={root.serial}; deploy old; use; set properties/erase_minimum_level=clear"

CLEAN = "root=blank disk=blank"
FRESH = "root=new disk=blank"
REBUILT = "root=new disk=data"
INTACT = "root=old disk=data"

# Each order works at the first attempt, unless the row breaks it. Only a new board and an emptied bay need consent.
# fmt: off
JOBS = [
    # New servers.
    Job("used-server", "cli metal3", USED, "available; deploy new", FRESH),
    Job("unknown-server", "apply", USED, "deploy new", FRESH),
    Job("equal-blank-disks", "cli nova", f"{TWINS}; plug third 8",
        "available; deploy new", "root=new twin=blank third=blank"),
    Job("equal-blank-disks-with-hint", "apply", TWINS, "available; hint model=SSD8; deploy new", "root=new twin=blank"),

    # Data disks.
    Job("data-disk-in-manageable", "metal3", USED, "manageable; replace disk data; provide", CLEAN),
    Job("data-disk-in-available", "nova", PAIR, "available; replace disk; deploy old; use; undeploy", CLEAN),
    Job("data-disk-in-active", "cli metal3 nova", PAIR, "active; replace disk; use; undeploy; reported disk", CLEAN),
    Job("data-disk-in-deploy-failed", "nova", PAIR, "available; abort-after-write old; replace disk; undeploy", CLEAN),
    Job("data-disk-in-clean-failed", "metal3", PAIR,
        "active; interrupt undeploy; replace disk data; manage; provide; reported disk", CLEAN),
    Job("data-disk-in-rescue", "nova", PAIR, "active; rescue; replace disk; unrescue; undeploy; reported disk", CLEAN),
    Job("data-disk-larger", "metal3", PAIR, "active; replace disk data size=32; undeploy; deploy new", FRESH),
    Job("data-disk-with-foreign-system", "cli", PAIR, "active; replace disk old; rebuild new", "root=new disk=old"),
    Job("data-disk-then-rebuild", "apply nova", PAIR, "active; replace disk data; rebuild new", REBUILT),
    Job("data-disk-dead-in-rebuild", "nova", PAIR, "active; kill disk; rebuild new", REBUILT),
    Job("data-disk-inspected-by-bmc", "cli", PAIR,
        "enroll; set inspect_interface=redfish; inspect; provide; replace disk data; manage; inspect; provide", CLEAN),
    Job("namespace-shrunk", "cli", PAIR, "active; resize disk 14; undeploy", CLEAN),
    Job("all-disks-replaced", "metal3", PAIR,
        "active; replace root; replace disk data; undeploy; reported root; reported disk; deploy new", FRESH),

    # Root disks.
    Job("root-disk-in-manageable", "apply", USED, "manageable; replace root; deploy new", FRESH),
    Job("root-disk-in-available", "metal3 nova", PAIR, "available; replace root; deploy new", FRESH),
    Job("root-disk-in-active", "cli nova", PAIR, "active; replace root; rebuild new", REBUILT),
    Job("root-disk-in-deploy-failed", "cli metal3", PAIR,
        "available; abort-after-write old; replace root; deploy new", FRESH),
    Job("root-disk-in-clean-failed", "nova", PAIR,
        "active; interrupt undeploy; replace root; manage; provide; deploy new", FRESH),
    Job("root-disk-in-rescue", "cli", PAIR, "active; rescue; replace root; undeploy; deploy new", FRESH),
    Job("root-disk-larger", "nova", PAIR, "active; replace root size=32; rebuild new", REBUILT),
    Job("root-disk-by-model", "apply", PAIR,
        "available; hint model=SSD8; deploy old; use; replace root; rebuild new", REBUILT),
    Job("root-disk-by-corrected-hint", "apply nova", PAIR,
        "available; hint wwn={root.wwn}; deploy old; use; replace root; hint wwn={root.wwn}; rebuild new", REBUILT),
    Job("root-disk-named-in-rebuild", "cli", PAIR,
        "active; replace root; rebuild new reset=root-disk root_device=serial={root.serial}; undeploy", CLEAN),
    Job("root-disk-used-and-named", "cli", PAIR,
        "active; replace root data; rebuild new root_device=serial={root.serial}", REBUILT),
    Job("root-disk-then-inspection", "cli", PAIR,
        "active; replace root old; undeploy; reported root; manage; inspect; provide", CLEAN),
    Job("root-disk-with-python-agent", "cli", PAIR,
        "enroll; use-python-agent; inspect; provide; replace root; deploy old; use; rebuild new", REBUILT),

    # Added disks, sticks and emptied bays.
    Job("added-disk-is-cleaned", "metal3", PAIR, "active; plug extra 16 data; undeploy", f"{CLEAN} extra=blank"),
    Job("added-disk-is-smallest", "apply nova", PAIR, "active; plug extra 6; rebuild new", f"{REBUILT} extra=blank"),
    Job("stick-in-available", "nova", PAIR, "available; plug stick 6 data bus=usb; deploy new", f"{FRESH} stick=data"),
    Job("stick-in-rescue", "cli", PAIR, "active; plug stick 2 bus=usb; rescue; unrescue; pull stick; undeploy", CLEAN),
    Job("bay-emptied-while-clean", "metal3 nova", PAIR, "available; pull disk; deploy old; undeploy", "root=blank"),
    Job("bay-emptied-with-consent", "nova", PAIR,
        "active; pull disk; set properties/expected_disks=1; undeploy; reported disk", "root=blank"),

    # Network cards.
    Job("card-in-manageable", "metal3", USED, "manageable; replace-card; update-port; provide", CLEAN),
    Job("card-in-available", "apply", PAIR, "available; replace-card; deploy new", FRESH),
    Job("card-in-active", "nova", PAIR, "active; replace-card; update-port; rebuild new", REBUILT),
    Job("card-in-deploy-failed", "cli", PAIR,
        "available; interrupt deploy old; replace-card; update-port; deploy new", FRESH),
    Job("card-in-clean-failed", "metal3", USED,
        "manageable; interrupt provide; replace-card; update-port; manage; provide", CLEAN),
    Job("card-in-rescue", "nova", PAIR, "active; rescue; replace-card; update-port; unrescue", INTACT),

    # Boards.
    Job("board-in-manageable", "metal3", USED, "manageable; replace-board; accept-machine; provide", CLEAN),
    Job("board-in-available", "apply", PAIR, "available; replace-board; accept-machine; deploy new", FRESH),
    Job("board-in-active", "cli nova", PAIR, "active; replace-board; reorder; accept-machine; rebuild new", REBUILT),
    Job("board-in-deploy-failed", "nova", PAIR,
        "available; interrupt deploy old; replace-board; accept-machine; deploy new", FRESH),
    Job("board-in-clean-failed", "cli", USED,
        "manageable; interrupt provide; replace-board; accept-machine; manage; provide", CLEAN),
    Job("board-in-rescue", "cli", PAIR, "active; rescue; replace-board; accept-machine; unrescue", INTACT),

    # New volumes.
    Job("root-volume-with-wwn", "cli metal3", "controller hpe 16 16; plug disk 8",
        "manageable; raid os; provide; deploy new", "os=new disk=blank"),
    Job("root-volume-without-wwn", "apply nova", "controller perc 16 16; plug disk 8",
        "manageable; raid os; provide; deploy new", "os=new disk=blank"),
    Job("root-volume-beside-spare", "cli", "controller ilo5 8.5 8.5 8.5; spare d2; plug disk 32",
        "enroll; raid os; members os d0 d1; provide; deploy new", "os=new disk=blank"),
    Job("root-volume-beside-equal-disk", "cli", "controller boss 8.5 8.5; plug disk 8.5",
        "manageable; raid os; provide; deploy new", "os=new disk=blank"),
    Job("root-volume-in-deployment", "cli", "controller hpe 16 16; plug disk 8",
        "available; deploy old raid=os; use; rebuild new", "os=new disk=data"),
    Job("equal-mirrors-with-wwn", "nova", "controller hpe 8 8 8 8; plug disk 32",
        "enroll; raid vol os; provide; deploy new", "os=new vol=blank disk=blank"),
    Job("equal-mirrors-without-wwn", "metal3", "controller perc 8 8 8 8; plug disk 32",
        "manageable; raid os vol; provide; deploy new", "os=new vol=blank disk=blank"),
    Job("equal-mirrors-reordered", "cli", "controller perc 8 8 8 8; plug disk 32",
        "enroll; raid os vol; reorder; provide; deploy new", "os=new vol=blank disk=blank"),
    Job("deferred-controller", "cli metal3", "controller perc 8 8 16 16; volume stale d0; defer-changes; plug disk 6",
        "manageable; raid os vol; provide; deploy new", "os=new vol=blank disk=blank"),
    Job("drives-of-two-sizes", "cli", "controller hpe 8 8 32 32 32; plug disk 64",
        "enroll; raid vol:5 os; members vol d2 d3 d4; members os d0 d1", "os=blank vol=blank disk=blank"),
    Job("volume-added-in-service", "nova", "controller hpe 16 16; plug root 8",
        "active; service-raid vol; use; undeploy", "root=blank vol=blank"),

    # Existing volumes.
    Job("mirror-degraded", "nova", MIRROR, "active; kill d1; rebuild new", "os=new disk=data"),
    Job("mirror-degraded-in-cleaning", "metal3", MIRROR, "active; kill d1; undeploy", "os=blank disk=blank"),
    Job("mirror-repaired", "cli", MIRROR, "active; replace d1; undeploy; deploy new", "os=new disk=blank"),
    Job("spare-takes-over", "metal3", MIRROR, "active; fail-over d1; undeploy", "os=blank disk=blank"),
    Job("spare-with-minimum-level", "cli", TINY, f"{TINY_ACTIVE}; undeploy; zeroed root vol", "root=blank vol=blank"),
    Job("root-volume-grown", "cli", "controller perc 8 8; plug disk 32",
        "enroll; raid os; provide; resize os 12; deploy new", "os=new disk=blank"),
    Job("root-volume-remade", "nova", "controller hpe 8 8; plug disk 32",
        "enroll; raid os; provide; delete-volume os; volume os d0 d1; deploy new", "os=new disk=blank"),
    Job("data-volume-remade", "cli metal3", "controller hpe 8 8 16; volume os d0 d1; volume osd d2",
        "active; delete-volume osd; volume osd d2; use; undeploy", "os=blank osd=blank"),
    Job("volume-deleted-under-agent", "cli", "controller hpe 8 8; volume stale d0; plug disk 32 data",
        "manageable; delete-volume stale; raid os; provide", "os=blank disk=blank"),
    Job("volume-deleted-by-failed-step", "cli", "controller hpe 8 8 16 16; volume stale d0; plug disk 32",
        "available; reject-volumes vol; fails rejects deploy new raid=os,vol; use; undeploy", "os=blank disk=blank"),

    # Storage nodes that keep their data.
    Job("cleaning-off", "metal3 nova", PAIR, f"active; {NO_CLEANING}; undeploy; deploy new", REBUILT),
    Job("cleaning-off-reordered", "cli metal3", PAIR, f"active; {NO_CLEANING}; undeploy; reorder; deploy new", REBUILT),
    Job("cleaning-off-new-root-disk", "metal3 nova", PAIR,
        f"active; {NO_CLEANING}; undeploy; replace root; deploy new", REBUILT),
    Job("cleaning-off-small-data-disk", "nova", PAIR,
        f"active; plug log 6 data; {NO_CLEANING}; undeploy; deploy new", f"{REBUILT} log=data"),
    Job("rebuild-reordered", "cli nova", TWINS,
        "available; hint name={dev}/sda; deploy old; use; reorder; rebuild new", "root=new twin=data"),
    Job("protected-disks-reordered", "apply nova", CEPH,
        "active; protect wwn {osd1.wwn} {osd2.wwn}; reorder; undeploy; deploy new", "root=new osd1=data osd2=data"),
    Job("protected-disk-pulled", "cli nova", CEPH,
        "active; protect serial {osd1.serial} {osd2.serial}; pull osd2; rebuild new", "root=new osd1=data"),
    Job("protected-serial-replaced", "cli", "plug root 8; plug disk 4 data",
        "manageable; protect serial {disk.serial}; provide; deploy old; replace disk old; rebuild new",
        "root=new disk=old"),
    Job("protected-name-replaced", "cli", USED,
        "enroll; protect name {dev}/sdb; inspect; provide; deploy old; replace disk data; rebuild new", REBUILT),
    Job("protected-model-replaced", "cli metal3", CEPH,
        "active; protect model SSD16; replace osd1 data; undeploy", "root=blank osd1=data osd2=data"),
    Job("protected-equal-volumes", "cli", VOLUMES,
        "active; protect volume_name osd1 osd2; undeploy", "os=blank osd1=data osd2=data"),
    Job("protected-volume-of-drive-size", "cli", "controller perc 8 8 8 8; plug disk 4",
        "manageable; raid os vol; use; protect volume_name vol; inspect; raid os vol", "os=blank vol=data disk=data"),
    Job("protected-disk-of-volume-size", "cli", "controller hpe 8 8; volume stale d0 d1; plug disk 8 data",
        "enroll; protect serial {disk.serial}; inspect; raid os", "os=blank disk=data"),
    Job("protected-drive-of-volume", "cli", "controller hpe 16 16; volume vol d0 d1 content=data; plug root 8",
        "manageable; protect serial {d0.serial}; provide; deploy old; previews undeploy protected erased; undeploy",
        "root=blank vol=data"),

    # Retries and aborts.
    Job("mistyped-image", "apply metal3", PAIR, "available; fails typo.raw deploy typo; deploy new", FRESH),
    Job("mistyped-hint", "metal3 nova", PAIR,
        "available; hint serial=TYPO; fails NO_ROOT_DEVICE deploy new; hint serial={root.serial}; deploy new", FRESH),
    Job("aborted-inspection", "cli", USED, "enroll; interrupt inspect; inspect; provide", CLEAN),
    Job("aborted-write", "cli", PAIR, "available; abort-after-write old; reorder; deploy new", FRESH),
    Job("aborted-rebuild", "cli nova", PAIR, "active; interrupt rebuild new; abort", INTACT),
    Job("aborted-rebuild-repeated", "nova", PAIR, "active; interrupt rebuild new; rebuild new", REBUILT),
    Job("reseated-root-disk", "nova", PAIR,
        "active; hide root; fails ROOT_D rebuild new; reseat root; adopt-again", INTACT),

    # Adoption.
    Job("adopted-and-rebuilt", "apply nova", RUNNING, "enroll; adopt; rebuild new", REBUILT),
    Job("adopted-and-cleaned", "metal3", RUNNING, "enroll; adopt; replace disk data; undeploy", CLEAN),
    Job("adopted-and-reordered", "cli", RUNNING, "enroll; hint name={dev}/sda; adopt; reorder; rebuild new", REBUILT),
    Job("adopted-beside-twin", "apply cli", RUNNING_TWINS, "enroll; adopt; rebuild new", "root=new twin=blank"),
    Job("adopted-by-size", "cli", RUNNING_TWINS, "enroll; hint size=8; adopt; rebuild new", "root=new twin=blank"),
    Job("adopted-by-minimum-size", "metal3", RUNNING,
        f"enroll; {NO_CLEANING}; hint size='>= 6'; adopt; undeploy; deploy new", REBUILT),

    # Retirement.
    Job("retired-with-volume", "cli metal3", TINY,
        "use; manageable; clean erase_devices delete_configuration; zeroed root vol; delete-node", "root=blank"),
    Job("retired-in-two-cleanings", "nova", TINY,
        "use; enroll; clean erase_devices; clean delete_configuration; zeroed root vol; delete-node", "root=blank"),
    Job("enrolled-again", "cli", USED, "manageable; delete-node; replace disk data; available; deploy new", FRESH),
]

# Orders that must not succeed in silence, or must keep data.
GUARDS = [
    # Cleaning erases the disks that are present, and then fails.
    Job("unseen-disk", "cli metal3", PAIR,
        "active; hide disk; fails DISKS_MISSING undeploy; holds root=blank disk=data; reseat disk; manage; provide",
        CLEAN),
    Job("unseen-disk-in-retry", "metal3", PAIR,
        "active; hide disk; fails DISKS_MISSING undeploy; manage; fails DISKS_MISSING provide", "root=blank disk=data"),
    Job("unseen-disk-after-adoption", "cli", RUNNING,
        "enroll; adopt; hide disk; fails DISKS_MISSING undeploy", "root=blank disk=data"),
    Job("unseen-disk-with-stale-consent", "cli", PAIR,
        "available; set properties/expected_disks=2; plug extra 16; manage; inspect; provide; deploy old; use; "
        "hide disk; fails DISKS_MISSING undeploy", "root=blank disk=data extra=blank"),
    Job("unseen-disk-of-volume-size", "cli", "controller boss 8 8; volume stale d0 d1; plug disk 8; plug big 32; use",
        "manageable; raid os; hide disk; fails DISKS_MISSING provide", "os=blank disk=data big=blank"),
    Job("unseen-volume", "nova", "controller hpe 16 16; plug root 8",
        "active; service-raid vol; use; hide vol; fails DISKS_MISSING undeploy", "root=blank vol=data"),
    Job("emptied-bay-until-inspection", "cli", PAIR,
        "active; pull disk; fails DISKS_MISSING undeploy; holds root=blank; manage; inspect; provide", "root=blank"),
    Job("emptied-bay-until-count", "metal3", PAIR,
        "active; pull disk; fails DISKS_MISSING undeploy; holds root=blank; manage; fails DISKS_MISSING provide; "
        "set properties/expected_disks=1; manage; provide", "root=blank"),

    # A protection that was meant for a spare must not hand a tenant's volume to the next one unnoticed.
    Job("protected-spare-takes-over", "cli", TINY,
        TINY_ACTIVE + "; protect serial {d2.serial}; fail-over d1; never-silent vol undeploy",
        "root=blank vol=blank|data"),

    Job("replaced-disk-among-protected-ids", "cli", CEPH,
        "active; protect serial '<or> {osd1.serial} <or> {osd2.serial}'; replace osd2 data; "
        "fails PROTECTED_DISK_MISSING undeploy", "root=old osd1=data osd2=data"),

    # No image goes to another disk or machine.
    Job("dead-root-disk", "metal3 nova", PAIR,
        f"active; {NO_CLEANING}; kill root; undeploy; fails ROOT_D deploy new", INTACT),
    Job("unseen-root-disk", "cli", PAIR,
        f"active; {NO_CLEANING}; hide root; undeploy; fails ROOT_D deploy new", INTACT),
    Job("unseen-root-beside-blank-disk", "apply nova", PAIR,
        "available; deploy old; hide root; fails ROOT_D rebuild new", "root=old disk=blank"),
    Job("used-root-replacement", "nova", PAIR,
        "active; replace root data; fails ROOT_D rebuild new", "root=data disk=data"),
    Job("abort-without-root-disk", "cli nova", PAIR,
        "active; pull root; fails ROOT_D rebuild new; fails . abort; state 'deploy failed'", "disk=data"),
    Job("board-without-consent", "cli", PAIR, "active; replace-board; fails MACHINE_CHANGED rebuild new", INTACT),
]
# fmt: on
