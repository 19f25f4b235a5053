"""The targets, and the verdict on each."""

from collections.abc import Iterator
from dataclasses import dataclass

from .results import TOLERANCE, Results
from .row import Row, Scope
from .table import ROWS

SMALL, LARGE, HUGE = 1000, 10_000, 100_000
EVENTS = 500_000


@dataclass(frozen=True)
class Target:
    text: str
    # The figure of each row that the target covers, or None if the run has none.
    figures: dict[Row, float | None]
    limit: float
    unit: str
    # What the run lacks to decide the target, such as a size.
    lacks: str = ""
    is_minimum: bool = False

    def worst_first(self) -> list[tuple[float, str]]:
        figures = [(figure, row.name) for row, figure in self.figures.items() if figure is not None]
        return sorted(figures, reverse=not self.is_minimum)

    def verdict(self) -> str:
        figures = self.worst_first()
        if not figures:
            return "not measured"
        misses = sum(it < self.limit if self.is_minimum else it > self.limit for it, _ in figures)
        worst = f"worst: {figures[0][1]}, {figures[0][0]:.2f}{self.unit}"
        outcome = f"{misses} of {len(figures)} rows beyond the limit; {worst}"
        if self.lacks:
            return f"undecided without {self.lacks} ({outcome})"
        if misses:
            return f"MISSED ({outcome})"
        if absent := len(self.figures) - len(figures):
            return f"undecided, because {absent} rows have no result ({outcome})"
        return f"met ({worst})"


def targets(results: Results) -> Iterator[Target]:
    first, last = results.sizes[0], results.sizes[-1]

    def needs(condition: bool, what: str) -> str:
        return "" if condition else what

    def excesses(*scopes: Scope) -> dict[Row, float | None]:
        return {it: results.excess(it) if it in results.timings else None for it in ROWS if it.feature.scope in scopes}

    def seconds(*names: str, events: int = 0) -> dict[Row, float | None]:
        """The times at the last size. Those of a history that is longer than `events` are scaled down to it."""
        timings = {row: results.timings.get(row, {}).get(last) for row in ROWS if row.feature.name in names}
        return {
            row: it.seconds * min(1, (events or it.events) / it.events) if it else None for row, it in timings.items()
        }

    def has_history(*names: str) -> bool:
        timings = [it.get(last) for row, it in results.timings.items() if row.feature.name in names]
        return all(it and it.events >= EVENTS for it in timings)

    realistic = needs(last == LARGE and not results.is_light, "a realistic fleet of 10,000 nodes")
    large = needs(last >= LARGE, "10,000 nodes")
    yield Target(
        "a request about one node or one page takes at most twice as long at 100,000 nodes as at 1,000",
        excesses(Scope.NODE, Scope.PAGE),
        TOLERANCE,
        "x",
        needs(first <= SMALL and last >= HUGE, "1,000 and 100,000 nodes"),
    )
    ratios = {row: peer / ours for row, (ours, peer) in results.pairs.items()}
    yield Target(
        "each REST call of Nova, Neutron or Metal3 for one node is 10 times as fast as Ironic's",
        {row: ratios.get(row) for row in ROWS if row.is_compared},
        10,
        "x",
        realistic,
        is_minimum=True,
    )
    yield Target(
        "a request about the fleet grows at most twice as fast as the fleet",
        excesses(Scope.FLEET),
        TOLERANCE,
        "x linear",
        large or needs(last >= 10 * first, "a tenfold growth"),
    )
    yield Target("`doctor` takes under 2 s with all nodes on switches", seconds("doctor"), 2, " s", realistic)
    waits = {row: (results.write_seconds(row) or 0) * 1000 if row in results.timings else None for row in ROWS}
    yield Target("no command keeps another write waiting for more than 250 ms", waits, 250, " ms", large)
    yield Target("`apply` of 10,000 unchanged manifests takes under 5 s", seconds("apply-unchanged"), 5, " s", large)
    for text, names, limit in ("a backup or export", ("backup", "event-export"), 5), ("a restore", ("restore",), 10):
        history = needs(has_history(*names), "500,000 events")
        yield Target(
            f"{text} of 500,000 events takes under {limit} s", seconds(*names, events=EVENTS), limit, " s", history
        )
