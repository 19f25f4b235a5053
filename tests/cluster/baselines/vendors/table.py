"""The table of measured restarts."""

from collections.abc import Sequence

from .scenarios import VENDORS
from .sources import ASSUMED, BEHAVIOURS
from .trial import Trial


def restart_table(trials: Sequence[Trial]) -> str:
    """In Markdown, with a row for each scenario and a column for each vendor."""
    cells = {(trial.scenario.name, trial.vendor): _cell(trial) for trial in trials}
    rows = [["restarts of the server", *(vendor.name for vendor in VENDORS)], ["---"] * (len(VENDORS) + 1)]
    for scenario in dict.fromkeys(trial.scenario.name for trial in trials):
        rows.append([scenario, *(cells.get((scenario, vendor), "") for vendor in VENDORS)])
    assumed = [[source for _, source in BEHAVIOURS[vendor]] for vendor in VENDORS]
    rows.append(["assumed behaviours", *(f"{it.count(ASSUMED)} of {len(it)}" for it in assumed)])
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join(f"| {' | '.join(map(str.ljust, row, widths))} |" for row in rows)


def _cell(trial: Trial) -> str:
    """Shows the machine with the most restarts."""
    cost = max((model.host.cost for model in trial.machines.values()), key=lambda it: it.restarts)
    others = {"BMC": cost.bmc_restarts, "AC": cost.ac_cycles, "cut": cost.cuts}
    words = [str(cost.restarts), *(f"{count} {name}" for name, count in others.items() if count)]
    return ", ".join(words) + (" FAILED" if trial.problems else "")
