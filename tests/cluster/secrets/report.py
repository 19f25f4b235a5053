"""Collects the violations, and groups those that differ only in details."""

from collections import defaultdict
from dataclasses import dataclass, field

DETAILS_MAX = 8


@dataclass
class _Group:
    example: str
    details: dict[str, None] = field(default_factory=dict)


class Report:
    def __init__(self) -> None:
        self._groups: dict[str, dict[str, _Group]] = defaultdict(dict)

    def __len__(self) -> int:
        return sum(map(len, self._groups.values()))

    def add(self, section: str, problem: str, detail: str = "", example: str = "") -> None:
        group = self._groups[section].setdefault(problem, _Group(example))
        if detail:
            group.details[detail] = None

    def expect(self, section: str, condition: object, problem: str, example: object = "") -> None:
        if not condition:
            self.add(section, problem, example=str(example)[:400])

    def text(self, is_verbose: bool) -> str:
        lines = []
        for section, groups in self._groups.items():
            lines.append(f"\n## {section} ({len(groups)})")
            for problem, group in sorted(groups.items()):
                details = sorted(group.details)
                if not is_verbose and len(details) > DETAILS_MAX:
                    details[DETAILS_MAX:] = [f"and {len(details) - DETAILS_MAX} more"]
                lines.append("\n    ".join(filter(None, [f"- {problem}", "; ".join(details), group.example])))
        return "\n".join(lines)
