"""The measurements of a run."""

from dataclasses import dataclass, field

from .measure import Timing
from .row import Row, Scope

# A row may grow by this multiple of what its scope explains.
TOLERANCE = 2


@dataclass
class Results:
    sizes: list[int]
    is_light: bool
    timings: dict[Row, dict[int, Timing]] = field(default_factory=dict)
    # The medians of Bessemer and of Ironic, at the last size.
    pairs: dict[Row, tuple[float, float]] = field(default_factory=dict)
    failed: list[str] = field(default_factory=list)

    def growth(self, row: Row) -> float | None:
        """The time at the last size, as a multiple of that at the first."""
        first, last = (self.timings[row].get(self.sizes[it]) for it in (0, -1))
        return last.seconds / first.seconds if first and last and first is not last else None

    def excess(self, row: Row) -> float | None:
        """The growth beyond what the scope explains: 1 is constant for a node or a page, and linear for the fleet."""
        if (growth := self.growth(row)) is None or row.feature.scope != Scope.FLEET:
            return growth
        if row.feature.reads_history:
            return growth * self.timings[row][self.sizes[0]].events / self.timings[row][self.sizes[-1]].events
        return growth * self.sizes[0] / self.sizes[-1]

    def write_seconds(self, row: Row) -> float | None:
        return max((it.write_seconds for it in self.timings[row].values() if it.write_seconds), default=None)
