"""A row of the table of failures."""

from collections.abc import Callable
from dataclasses import dataclass

from .server import Server

Fault = Callable[[Server], object]


@dataclass(frozen=True)
class Row:
    name: str
    # Applied when the node is available.
    fault: Fault
    # The text of `last_error` that names the cause.
    expected: str
    # Whether it causes a failed handshake or a refused lookup. The cluster may report those for
    # any node without an owner, so these rows run one at a time, and all other nodes have an owner.
    is_exclusive: bool = False
