"""Runs the REST calls of Nova, Neutron and Metal3 against a real Ironic with the same fleet."""

import json
import sqlite3
import uuid
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path

from tests.testbed import web
from tests.testbed.cluster import REPOSITORY
from tests.testbed.redfish import Json

from .connection import LIMIT_SECONDS, REST_HEADERS, Connection
from .machines import SAMPLE, SERVICED, SPARE, Machine
from .measure import median, repetitions, run_once
from .row import Context, Row
from .table.common import provision, reaches
from .values import identifiers

PEER = REPOSITORY / "tests/peers/ironic"


@contextmanager
def started(python: Path, ours: Context) -> Iterator[Context]:
    """Starts and fills Ironic. It ends with the site."""
    host = ours.host
    with ExitStack() as owner:
        port = web.reserve_port(owner)
        host.cluster.serve("ironic", [python, PEER / "peer.py", str(port), "sleep", "infinity"])
        host.cluster.wait_until(lambda: web.is_listening(port), "Ironic to listen")
        client = HTTPConnection(web.LOOPBACK, port, timeout=LIMIT_SECONDS)
        peer = replace(
            ours, rest=owner.enter_context(closing(Connection(client, REST_HEADERS))), values=dict(ours.values)
        )
        host.cluster.wait_until(lambda: peer.rest.json("GET", "/v1/drivers")["drivers"], "Ironic's conductor")
        _fill(ours, peer)
        peer.values |= identifiers(ours.fleet, peer.rest)
        yield peer


def compare(row: Row, ours: Context, peer: Context) -> tuple[float, float]:
    """Returns both medians. The servers take turns, and neither has a concurrent writer."""
    pairs = [(run_once(row, ours), run_once(row, peer)) for _ in repetitions(row)]
    return median([it[0] for it in pairs]), median([it[1] for it in pairs])


def _fill(ours: Context, peer: Context) -> None:
    """Enrolls the nodes that the rows use by the API, and the others as copies of their database rows."""
    fleet = ours.fleet
    used = [fleet.sampled(it) for it in (SAMPLE, SERVICED, SPARE)]
    _enroll(peer, used[0])
    (file,) = ours.host.cluster.dir.glob("ironic-*/ironic.sqlite")
    with closing(sqlite3.connect(file, timeout=60)) as database, database:
        database.row_factory = sqlite3.Row
        _copy(database, [it for it in fleet.machines if it not in used])
        _add_readings(database, ours)
    for machine in used[1:]:
        _enroll(peer, machine)
    for machine in used:
        for target, state in [("manage", "manageable"), ("provide", "available"), ("active", "active")]:
            if target != "active" or machine.is_deployed:
                provision(machine.name, target)(peer)
                reaches(machine.name, state)(peer)


def _own_fields(machine: Machine) -> Json:
    lease = {"lessee": machine.tenant, "instance_uuid": machine.instance}
    return {"name": machine.name} | (lease if machine.is_leased else dict.fromkeys(lease))


def _enroll(peer: Context, machine: Machine) -> None:
    spec = machine.spec()
    fields = {key: spec[key] for key in ("resource_class", "extra", "driver_info")} | _own_fields(machine)
    node = peer.rest.json("POST", "/v1/nodes", {"driver": "fake-hardware"} | {k: it for k, it in fields.items() if it})
    peer.rest.json("PUT", f"/v1/nodes/{machine.name}/traits", {"traits": spec["traits"]})
    for port in machine.ports():
        peer.rest.json("POST", "/v1/ports", port | {"node_uuid": node["uuid"]})


def _insert(database: sqlite3.Connection, table: str, row: Json) -> int | None:
    cells = [json.dumps(it) if isinstance(it, dict) else it for it in row.values()]
    columns = ", ".join(f'"{it}"' for it in row)
    return database.execute(f"INSERT INTO {table} ({columns}) VALUES ({', '.join('?' * len(row))})", cells).lastrowid


def _copy(database: sqlite3.Connection, machines: Sequence[Machine]) -> None:
    """The copies stay in `enroll`, so Ironic does not poll their power while it is measured."""
    node, port, trait = (
        dict(database.execute(f"SELECT * FROM {it}").fetchone()) for it in ("nodes", "ports", "node_traits")
    )
    for machine in machines:
        own = _own_fields(machine) | {"id": None, "uuid": str(uuid.uuid4()), "extra": machine.extra()}
        parent = {"node_id": _insert(database, "nodes", node | own)}
        for each in machine.ports():
            _insert(database, "ports", port | each | parent | {"id": None, "uuid": str(uuid.uuid4())})
        for name in machine.spec()["traits"]:
            _insert(database, "node_traits", trait | parent | {"trait": name})


def _add_readings(database: sqlite3.Connection, ours: Context) -> None:
    """Gives the first node the settings, versions and inventory that it has in Bessemer. Fake hardware reports none."""
    path, node = ours.fill("/v1/nodes/$node"), {"node_id": 1, "created_at": "2020-01-01 00:00:00"}
    for setting in ours.rest.json("GET", f"{path}/bios")["bios"]:
        _insert(
            database, "bios_settings", node | {"name": setting["name"], "value": setting["value"], "version": "1.1"}
        )
    for part in ours.rest.json("GET", f"{path}/firmware")["firmware"]:
        versions = dict.fromkeys(("initial_version", "current_version"), part["current_version"])
        _insert(database, "firmware_information", node | versions | {"component": part["component"], "version": "1.0"})
    inventory = ours.rest.json("GET", f"{path}/inventory")["inventory"]
    _insert(database, "node_inventory", node | {"inventory_data": inventory, "plugin_data": {}, "version": "1.0"})
