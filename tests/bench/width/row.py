"""The types of the table: a feature has one call for each interface, and each such pair is a row."""

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from enum import StrEnum
from string import Template
from typing import Any

from tests.testbed.checks import check

from .connection import Connection
from .fleet import Fleet
from .host import Host, Login


class Scope(StrEnum):
    """How much a request covers. Only one about the fleet may grow with it."""

    NODE = "node"
    PAGE = "page"
    FLEET = "fleet"


@dataclass
class Context:
    """What the calls run against."""

    fleet: Fleet
    login: Login
    # The login's REST API, or Ironic's.
    rest: Connection
    # The text for each `$name` in the table.
    values: dict[str, Any]

    @property
    def host(self) -> Host:
        return self.fleet.host

    def fill(self, template: Any) -> Any:
        """Substitutes the values in all strings. A string that is just one name gets the value with its type."""
        match template:
            case str() if template.startswith("$") and template[1:] in self.values:
                return self.values[template[1:]]
            case str():
                return Template(template).substitute(self.values)
            case dict():
                return {key: self.fill(it) for key, it in template.items()}
            case list():
                return [self.fill(it) for it in template]
        return template


@dataclass(frozen=True)
class Has:
    """An answer's text must match this regular expression at least `count` times."""

    pattern: str
    count: int | str = 1

    def verify(self, context: Context, answer: object) -> None:
        pattern, count, text = str(context.fill(self.pattern)), int(context.fill(self.count)), str(answer)
        found = sum(1 for _ in re.finditer(pattern, text))
        check(found >= max(count, 1), f"`{pattern}` occurs {found} times instead of {count} in:\n{text[:1500]}")


Request = Callable[[], object]


@dataclass(frozen=True)
class Call:
    interface: str
    # Builds the request. Only the function that it returns is timed.
    prepare: Callable[[Context], Request]
    expected: Has

    def __call__(self, context: Context) -> None:
        self.expected.verify(context, self.prepare(context)())


# A call is a step too.
Step = Callable[[Context], None]


@dataclass(frozen=True)
class Feature:
    name: str
    scope: Scope
    calls: Iterable[Call]
    # These run around each call, and are not timed. They make it repeatable, and verify its effect.
    before: Iterable[Step] = field(default=(), kw_only=True)
    after: Iterable[Step] = field(default=(), kw_only=True)
    # Whether a project's operator calls, in place of an admin.
    as_tenant: bool = field(default=False, kw_only=True)
    # Whether Nova, Neutron or Metal3 makes the REST call. All steps must then work with Ironic too.
    in_ironic: bool = field(default=False, kw_only=True)
    # Whether each call gets a new restored copy of the site, to which the concurrent writes then go too.
    on_copy: bool = field(default=False, kw_only=True)
    # Whether it reads all events, so that the history is padded first.
    reads_history: bool = field(default=False, kw_only=True)


@dataclass(frozen=True, eq=False)
class Row:
    feature: Feature
    call: Call

    @property
    def name(self) -> str:
        return f"{self.feature.name}.{self.call.interface}"

    @property
    def is_compared(self) -> bool:
        return self.feature.in_ironic and self.call.interface == "rest"


def rows_of(features: Iterable[Feature]) -> Iterator[Row]:
    return (Row(feature, call) for feature in features for call in feature.calls)
