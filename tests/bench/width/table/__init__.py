"""The rows, in the order in which they run. `width.values` defines each `$name`."""

from ..row import rows_of
from . import allocations, bmcs, bulk, history, lists, nodes, rollouts

ROWS = list(rows_of(it for part in (nodes, lists, bmcs, allocations, rollouts, bulk, history) for it in part.FEATURES))
