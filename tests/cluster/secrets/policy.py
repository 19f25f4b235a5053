"""The callers, and the table of who may see each kind of marker."""

from dataclasses import dataclass
from enum import Enum, auto


class Role(Enum):
    NOBODY = "nobody"
    STRANGER = "unrelated project"
    EARLIER = "earlier lessee"
    LESSEE_READER = "lessee's reader"
    LESSEE = "lessee"
    OWNER_READER = "owner's reader"
    OWNER = "owner"
    READER = "reader"
    OPERATOR = "operator"
    ADMIN = "admin"


class Surface(Enum):
    """The kind of output in which a marker was found."""

    API = auto()
    #: Events with masked secrets.
    EVENTS = auto()
    #: An admin's unmasked event records and backups.
    RAW = auto()
    #: A template as an admin reads it, with its secrets.
    TEMPLATE = auto()
    #: A dashboard page that only displays.
    PAGE = auto()
    #: A dashboard form, whose values the browser sends back.
    FORM = auto()
    #: Logs, metrics and the support bundle. Only the logs of operations have a caller.
    DIAGNOSTICS = auto()


@dataclass(frozen=True)
class Kind:
    """A marker may appear only on one of `surfaces`, and in a response only to one of `roles`."""

    roles: frozenset[Role]
    surfaces: frozenset[Surface]

    def allows(self, role: Role | None, surface: Surface) -> bool:
        return surface in self.surfaces and (role is None or role in self.roles)


OPERATORS = frozenset({Role.OPERATOR, Role.ADMIN})
STAFF = OPERATORS | {Role.READER}
OWNERS = frozenset({Role.OWNER, Role.OWNER_READER})
LESSEES = frozenset({Role.LESSEE, Role.LESSEE_READER})
PROJECTS = OWNERS | LESSEES | {Role.EARLIER, Role.STRANGER}


def redacted(*projects: Role) -> Kind:
    """A URL's login or query, or a config drive: for operators, admins and these projects' operators."""
    return Kind(OPERATORS | set(projects), frozenset({Surface.API, Surface.TEMPLATE, Surface.FORM}))


def unsealed(kind: Kind) -> Kind:
    """The same in free text, such as a description or `extra`, which is stored as it is given."""
    return Kind(kind.roles, kind.surfaces | {Surface.RAW})


def private(*projects: Role) -> Kind:
    """A value that is not secret, but is hidden from all projects except these."""
    return Kind(STAFF | set(projects), frozenset(Surface))


#: The value of a secret key that is sealed before it is stored, or a token.
SEALED = Kind(frozenset(), frozenset())
#: The value of a secret key in a template. It is sealed, and admins can read it back.
MASKED = Kind(frozenset({Role.ADMIN}), frozenset({Surface.TEMPLATE}))

SITE_REDACTED = redacted()
OWNER_REDACTED = redacted(Role.OWNER)
LESSEE_REDACTED = redacted(Role.OWNER, Role.LESSEE)
EARLIER_REDACTED = redacted(Role.OWNER, Role.EARLIER)
STRANGER_REDACTED = redacted(Role.STRANGER)
#: In the description of a machine, which each lessee sees during its lease.
LEASED_REDACTED = redacted(Role.OWNER, Role.LESSEE, Role.EARLIER)
#: What the sweep's own mutations send, which reaches the nodes of every project.
PROBE_REDACTED = unsealed(redacted(Role.OWNER, Role.LESSEE, Role.EARLIER, Role.STRANGER))

SITE_PRIVATE = private()
OWNER_PRIVATE = private(*OWNERS)
LESSEE_PRIVATE = private(*OWNERS, *LESSEES)
EARLIER_PRIVATE = private(*OWNERS, Role.EARLIER)
STRANGER_PRIVATE = private(Role.STRANGER)
LEASED_PRIVATE = private(*OWNERS, *LESSEES, Role.EARLIER)

#: Protobuf messages that no response to a lessee may contain.
HIDDEN_FROM_LESSEES = frozenset({"bessemer.v1.Inventory"})

#: The beginnings of the only event types that a lessee may read.
LESSEE_EVENTS = ("node.provision_state_changed", "node.power_", "node.maintenance_")
