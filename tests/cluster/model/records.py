"""Orders that are recorded now and take effect later."""

from dataclasses import dataclass, field

from .oracle import Node, Source
from .steps import Step
from .terminal import Command


@dataclass(frozen=True)
class Request:
    """The options of a deployment, with the meaning that they had when they were given."""

    cli_options: tuple[str, ...] = ()
    image: str = ""
    builds: frozenset[int] | None = None
    hint: dict[str, str] | None = None
    drive: str | None = None
    source: Source | None = None


@dataclass
class Rollout:
    name: str
    verb: str
    request: Request
    # The nodes whose turn is to come, as they were when the rollout was created.
    waiting: dict[str, Node]
    # Whether `--select` has chosen the nodes.
    is_selected: bool = False


@dataclass(frozen=True)
class Preview:
    step: Step
    request: Request
    node: Node
    facts: str
    position: int


@dataclass(frozen=True)
class Prompt:
    """A run of `apply` that waits for an answer."""

    step: Step
    request: Request
    node: Node
    command: Command
    may_erase: bool
    position: int


@dataclass
class Records:
    """The part of the model that a backup holds."""

    nodes: dict[str, Node] = field(default_factory=dict)
    rollout: Rollout | None = None
