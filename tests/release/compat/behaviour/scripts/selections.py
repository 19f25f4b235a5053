"""Runs lists, verbs and allocations with selectors, and records the nodes that each one affects."""

from behaviour.lab import Lab

NAMES = ["metadata.name"]
ALL = "a1 a2 b1 b2"


def start(lab: Lab) -> None:
    """Provides the nodes in turn, because an allocation prefers the one that has waited longest."""
    lab.start_all()
    for name, options in (
        ("a1", "--resource-class gold --trait CUSTOM_GPU --trait CUSTOM_NVME --extra row=7"),
        ("a2", """--resource-class gold --extra 'labels={"zone": "east"}'"""),
        ("b1", "--resource-class gold --trait CUSTOM_GPU"),
        ("b2", "--resource-class silver"),
    ):
        lab.add_nodes(name, options=f"--extra rack={name[0]} {options}")
    lab.name_nodes()


def selected_lists(lab: Lab) -> None:
    start(lab)
    lab.add_nodes("new", "enroll", "--owner red")
    lab.prepare("allocation create --name job --node b2")
    for selector in (
        *("state=available", "state=available,state=enroll", "name in (a1,b2)", "resource_class==silver"),
        *("trait=CUSTOM_GPU", "trait=CUSTOM_GPU,trait=CUSTOM_NVME", "trait!=CUSTOM_GPU", "owner=red", "!owner"),
        *("extra.rack!=a", "extra.rack,extra.rack!=a", "extra.rack notin (a,b)", "extra.rack=c", "extra.row=7"),
        *("extra.labels.zone=east", "allocated=true", "allocated=false", "allocated=any", "!maintenance"),
        *("", "unknown=1", "state=unknown", "extra.rack in (a"),
    ):
        lab.case(f"node list --select '{selector}'", output=NAMES, is_sorted=True)
    lab.case("node list --allocated false --select extra.rack=b", output=NAMES)
    lab.prepare("allocation delete job")
    allocate_groups(lab)


def allocate_groups(lab: Lab) -> None:
    def case(command: str) -> None:
        lab.case(f"allocation {command}")
        shown = [*NAMES, "status.node_id", "status.group.name", "status.ttl_seconds"]
        lab.case("allocation list", output=shown, is_sorted=True, note=f"after {command}")

    case("create --name large --count 3 --select trait=CUSTOM_GPU")
    case("create --name same --count 2 --resource-class gold --same extra.rack --ttl 1h")
    case("create --name spread --count 2 --select extra.rack --spread extra.rack")
    case("create --name uneven --count 2 --select extra.rack --spread extra.rack --max-per-value 2")
    lab.case("allocation list --group same", output=NAMES, is_sorted=True)
    case("renew --group same --ttl 2h")
    lab.case("allocation renew absent")
    case("delete same-1")
    case("delete --group same")
    case("delete --group uneven")
    case("create --name even --count 2 --resource-class gold --spread extra.rack")
    lab.case("allocation create --name brief --select resource_class=silver --ttl 1s")
    lab.wait_until(lambda: "brief" not in lab.prepare("allocation list"), "the allocation to expire")
    lab.case("allocation renew brief", "b2", note="expired")


def selected_verbs(lab: Lab) -> None:
    start(lab)
    a, b, case = lab.image("a.raw"), lab.image("b.raw"), lab.case
    power = ["status.power_state"]
    lab.prepare("allocation create --name job --node a1")
    case("node set --select state=available --extra row=8 --dry-run", ALL, fields=["spec.extra.row"])
    case("node set --select state=available,extra.rack=a --extra row=8", ALL, fields=["spec.extra.row"])
    for switch in ("on", "off"):
        case(f"node maintenance {switch} --select trait=CUSTOM_GPU", ALL, fields=["status.maintenance"])
        case(f"node power {switch} --select state=available --wait", ALL, fields=power)
    case("node power off --select extra.rack=a --wait", ALL, fields=power)
    case("node power on --select extra.rack=c")
    case("node power on a1 --select extra.rack=a")
    case("node manage --select state=available,trait=CUSTOM_GPU --wait", ALL)
    case("node provide --select extra.rack=b --wait", ALL, note="one is refused")

    case(f"node deploy --select extra.rack=a {a} --dry-run", ALL)
    case(f"node deploy --select extra.rack=a {a} --wait", ALL)
    case(f"node deploy --select name=a1 {a} --wait", "a1", note="all matches are allocated")
    case(f"node deploy b1 {a} --allocation job", "b1")
    case(f"rollout apply --select trait=CUSTOM_GPU {a} --wait", ALL)
    case(f"node deploy --select allocated=true {a} --wait", ALL)
    case(f"node rebuild --select state=active,extra.rack=a {b} --wait", ALL)
    case("node undeploy --select state=active --wait", ALL)
    case("node undeploy --select state=active --wait", "a1", note="all matches are allocated")
    case(f"node rebuild --select state=active,allocated=any {b} --wait", ALL)
    case("node undeploy --select extra.rack=a --dry-run", ALL, note="one would be refused")
    case("node undeploy --select trait=CUSTOM_NVME --wait", ALL)
    case("allocation list", output=NAMES)

    lab.prepare("allocation create --name next --node b1")
    case("node delete --select state=available,extra.rack=b", ALL)
    case(f"node deploy b1 {a} --wait", "b1", note="allocated")


PARTS = (selected_verbs, selected_lists)
