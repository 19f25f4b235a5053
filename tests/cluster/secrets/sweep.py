"""Calls every endpoint as every role."""

import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

from .audit import is_busy
from .client import Request, Response
from .endpoints import DASHBOARD, REST, Endpoint, Stage
from .fixtures import Fixtures, References, Resource
from .policy import PROJECTS, Role
from .requests import Requests

WORKERS = 6
PROJECT_OF = {Role.OWNER_READER: Role.OWNER, Role.LESSEE_READER: Role.LESSEE}
#: The nodes that each role's mutations act on.
MUTATED = {
    Role.LESSEE: ["handed-over", "handed-over-failed", "staged", "redfish"],
    Role.OWNER: ["parent"],
    Role.STRANGER: ["foreign"],
    Role.OPERATOR: ["remote-iso"],
    Role.ADMIN: ["leased-again"],
}
#: The reader and the lessee ask every endpoint about every node. Other roles ask about these, and list the rest.
SAMPLE = ("leased-again", "handed-over", "foreign", "parent", "served-iso")
#: Edits do not wait for these nodes, whose deployments take minutes to fail.
UNSETTLED = ("retrying",)


@dataclass(frozen=True)
class Pair:
    """The responses to one request about another project's resource, and about one that does not exist."""

    foreign: Response
    absent: Response
    foreign_reference: str
    absent_reference: str


class Sweep:
    def __init__(self, fixtures: Fixtures) -> None:
        self.pairs: list[Pair] = []
        self._fixtures, self._audit, self._client = fixtures, fixtures.audit, fixtures.client
        self._requests = Requests(self._audit)
        self._unimplemented: set[Endpoint] = set()

    def run(self, stage: Stage, roles: Iterable[Role] = Role, nodes: Sequence[str] = ()) -> None:
        """Calls the stage's endpoints. If `nodes` is given, reads ask about no other node."""
        endpoints = [it for it in self._audit.endpoints if it.stage is stage]
        # Nodes are undeployed and deleted last. REST deletes first, because it has the nested routes.
        last = ("/UndeployNode", "/DeleteNode", "DELETE /v1/nodes/{node}")
        endpoints.sort(key=lambda it: (it.name.endswith(last), stage is Stage.REMOVE and -it.name.count("/")))
        with ThreadPoolExecutor(WORKERS) as pool:
            if stage is Stage.READ:
                # Streams spend most of their time waiting, so they run among the other calls.
                calls = [(it, role) for role in roles for it in endpoints]
                list(pool.map(lambda call: self._call(call[0], call[1], nodes), calls))
                return
            for endpoint in endpoints:
                futures = [pool.submit(self._call, endpoint, role) for role in roles]
                responses = [response for future in futures for response in future.result()]
                if stage is Stage.EDIT and any(it.is_ok for it in responses):
                    self._finish_edits(endpoint)

    def compare(self) -> None:
        """Asks about other projects' resources, as roles that may not know of them."""
        nodes, resources = self._fixtures.nodes, self._fixtures.resources
        foreign = [it for it in resources if it.projects == {Role.STRANGER}]
        allocations = [it for it in resources if it.kind == "allocation"]
        cases = [(Role.OWNER, it, reference) for it in foreign for reference in it.references]
        cases += [(Role.LESSEE, it, it.references[0]) for it in foreign]
        cases += [(Role.OWNER_READER, it, it.references[-1]) for it in foreign]
        cases += [(Role.OWNER, it, it.references[0]) for it in allocations if it not in foreign]
        cases += [(Role.LESSEE, it, it.references[0]) for it in allocations if it.projects == {Role.EARLIER}]
        cases.append((Role.EARLIER, nodes["handed-over"], nodes["handed-over"].references[0]))
        with ThreadPoolExecutor(WORKERS) as pool:
            endpoints = [it for it in self._audit.endpoints if it.listener in ("api", REST)]
            for future in [pool.submit(self._compare, it, *case) for case in cases for it in endpoints]:
                future.result()

    @contextmanager
    def following(self, roles: Iterable[Role] = Role) -> Iterator[None]:
        """Keeps every stream that needs no reference open, as each of these roles."""
        done = threading.Event()
        requests = [
            request
            for endpoint in self._audit.endpoints
            if endpoint.is_stream and endpoint.is_read and endpoint.listener in ("api", DASHBOARD)
            if "{" not in endpoint.name
            for request in self._requests.build(endpoint, {"node": "", "allocation": ""}, self._requests.valid)
        ]
        # A page is the same for all who may see it, and is costly to keep current.
        calls = [(role, it) for it in requests for role in roles if it.endpoint.rpc or role is Role.ADMIN]
        with ThreadPoolExecutor(len(calls)) as pool:
            futures = [pool.submit(self._client.send, role, request, done) for role, request in calls]
            try:
                yield
            finally:
                done.set()
            for future in futures:
                future.result()

    def _call(self, endpoint: Endpoint, role: Role, nodes: Sequence[str] = ()) -> list[Response]:
        """Sends every request, unless the first shows that the role cannot use the endpoint."""
        if endpoint in self._unimplemented:
            return []
        requests = self._variants(endpoint, role, nodes)
        first = self._client.send(role, next(requests))
        if first.status == "UNIMPLEMENTED":
            self._unimplemented.add(endpoint)
        if first.status == "UNIMPLEMENTED" or first.is_refused:
            return [first]
        if not endpoint.is_stream:
            return [first, *(self._client.send(role, request) for request in requests)]
        with ThreadPoolExecutor(16) as pool:
            return [first, *pool.map(lambda request: self._client.send(role, request), requests)]

    def _variants(self, endpoint: Endpoint, role: Role, nodes: Sequence[str]) -> Iterator[Request]:
        base, valid = self._base(role), self._requests.valid
        if endpoint.is_read:
            targets = [{}, *self._read_targets(endpoint, role, nodes)]
        else:
            names = MUTATED.get(role, ["handed-over"])
            targets = [{"node": self._fixtures.nodes[name].references[0]} for name in names]
            targets += [it for it in self._fixtures.shared if "template" in it and "{template}" in endpoint.name]
        cases = [(targets[0], values) for values in self._requests.invalid] + [(it, valid) for it in targets]
        built, sent = set(), set()
        for target, values in cases:
            used = tuple(item for item in target.items() if self._requests.uses(endpoint, base, item[0]))
            if (used, id(values)) not in built:
                built.add((used, id(values)))
                for request in self._requests.build(endpoint, base | target, values):
                    if request not in sent:
                        sent.add(request)
                        yield request

    def _read_targets(self, endpoint: Endpoint, role: Role, names: Sequence[str]) -> Iterator[References]:
        yield {"unfiltered": "true"}
        yield from self._fixtures.shared
        nodes = self._fixtures.nodes
        for resource in self._fixtures.resources:
            if resource.kind != "node":
                yield {resource.kind: resource.references[0]}
        is_thorough = role in (Role.READER, Role.LESSEE)
        for name in names or (nodes if is_thorough else SAMPLE):
            node = nodes[name]
            # `compare` asks about other projects' nodes.
            if role in PROJECTS and PROJECT_OF.get(role, role) not in node.projects and name != "handed-over":
                continue
            target = {"node": node.references[0]}
            yield target
            yield from (target | {"entry": entry} for entry in node.entries)
            yield from (target | {"operation": operation} for operation in node.operations)
            # Each past revision costs the member a replay of the history.
            revisions = node.revisions if is_thorough and not endpoint.is_stream else node.revisions[2:3]
            yield from (target | {"at_revision": revision} for revision in revisions)

    def _base(self, role: Role) -> References:
        """Returns one reference of each kind, if possible to a resource of the role's project."""
        project = PROJECT_OF.get(role, role) if role in PROJECTS else Role.LESSEE
        ranked = sorted(self._fixtures.resources, key=lambda it: project in it.projects)
        base = {key: value for references in self._fixtures.shared for key, value in references.items()}
        base |= {it.kind: it.references[0] for it in ranked}
        node = "foreign" if role is Role.STRANGER else "leased-again"
        return base | {"node": self._fixtures.nodes[node].references[0]}

    def _compare(self, endpoint: Endpoint, role: Role, resource: Resource, reference: str) -> None:
        if endpoint in self._unimplemented:
            return
        absent, base = _absent(reference), self._base(role)
        if role is Role.OWNER:
            base["node"] = self._fixtures.nodes["spare"].references[0]
        sent = set()
        for key in [resource.kind, "other_node"] if resource.kind == "node" else [resource.kind]:
            if not self._requests.uses(endpoint, base, key):
                continue
            for values in self._requests.valid, *self._requests.invalid:
                requests = (self._requests.build(endpoint, base | {key: it}, values) for it in (reference, absent))
                for one, other in zip(*requests, strict=True):
                    if one != other and one not in sent:
                        sent.add(one)
                        pair = Pair(self._client.send(role, one), self._client.send(role, other), reference, absent)
                        self.pairs.append(pair)
                        if pair.foreign.is_refused and pair.absent.is_refused:
                            return

    def _finish_edits(self, endpoint: Endpoint) -> None:
        """Waits for the BMC orders of an edit, which would make the nodes refuse the next one."""
        if "Node" not in endpoint.name and "/nodes/" not in endpoint.name or endpoint.listener == DASHBOARD:
            return
        deadline = time.monotonic() + 2
        while time.monotonic() < deadline:
            nodes = self._client.must(Role.ADMIN, "ListNodes", page_size=1000)["nodes"]
            if not any(is_busy(it["status"]) for it in nodes if it["metadata"].get("name") not in UNSETTLED):
                return
            time.sleep(0.05)


def _absent(reference: str) -> str:
    """Returns a reference of the same form and length that names nothing."""
    if reference.count(":") == 5:
        return "52:54:00:00:ff:ff"
    if reference.count("-") == 4:
        # The neighbouring id has the same place in a sorted list, which matters for the marker of a page.
        return f"{reference[:-1]}{int(reference[-1], 16) ^ 1:x}"
    return "absent".ljust(len(reference), "x")
