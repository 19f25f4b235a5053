"""Markdown helpers."""

from collections.abc import Iterable, Sequence

TABLE_ROWS_MIN = 5


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    def line(cells: Sequence[str]) -> str:
        return "| " + " | ".join(" ".join(cell.split()).replace("|", r"\|") for cell in cells) + " |"

    return "\n".join([line(header), "|" + "---|" * len(header), *map(line, rows)])


def definitions(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Terms, optional details and descriptions: a table, or a list if a header would outweigh the few rows."""
    if len(rows) >= TABLE_ROWS_MIN:
        return table(header, rows)
    items = (term + "".join(f" ({it})" for it in details) + f": {text}" for term, *details, text in rows)
    return "\n".join(f"- {item}" for item in items)


def code(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def anchor(heading: str) -> str:
    """The anchor that GitHub gives a heading."""
    return "".join(it for it in heading.lower() if it.isalnum() or it in " -_").replace(" ", "-")
