"""Prints the results."""

from collections.abc import Iterable

from .results import Results
from .row import Row
from .targets import targets

WORST = 15


def milliseconds(seconds: float | None) -> str:
    return "-" if seconds is None else f"{seconds * 1000:,.2f} ms"


def _multiple(value: float | None) -> str:
    return "-" if value is None else f"{value:.2f}x"


def _print_table(title: str, results: Results, rows: Iterable[Row]) -> None:
    lines = [["row", "scope", *(f"{it:,} nodes" for it in results.sizes), "growth", "excess", "longest write"]]
    for row in rows:
        timings = [results.timings[row].get(size) for size in results.sizes]
        times = [milliseconds(it.seconds if it else None) for it in timings]
        growth = [_multiple(results.growth(row)), _multiple(results.excess(row))]
        lines.append([row.name, row.feature.scope, *times, *growth, milliseconds(results.write_seconds(row))])
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    print(f"\n{title}")
    for name, *cells in lines:
        print(name.ljust(widths[0]), *map(str.rjust, cells, widths[1:]), sep="  ")


def report(results: Results) -> None:
    rows = list(results.timings)
    _print_table("All rows. The excess is the growth beyond what the row's scope explains.", results, rows)
    if results.pairs:
        print(f"\nMilliseconds of Bessemer and of Ironic, at {results.sizes[-1]:,} nodes")
    for row, (ours, peer) in results.pairs.items():
        print(f"ratio width.{row.feature.name} {ours * 1000:.3f} {peer * 1000:.3f} {peer / ours:.2f}")
    if len(results.sizes) > 1:
        _print_table("Worst growth", results, sorted(rows, key=lambda it: -(results.excess(it) or 0))[:WORST])
    _print_table("Longest writes", results, sorted(rows, key=lambda it: -(results.write_seconds(it) or 0))[:WORST])
    print("\nTargets")
    for target in targets(results):
        print(f"- {target.text}: {target.verdict()}")
    if results.failed:
        print(f"\nFAILED: {', '.join(results.failed)}")
