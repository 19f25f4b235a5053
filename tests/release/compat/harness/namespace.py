"""Runs a function in a network namespace of its own, where every loopback port is free."""

import multiprocessing
import traceback
from collections.abc import Callable

from . import processes  # noqa: F401 (extends the module search path)

# isort: split
from tests.testbed import namespace


def run_isolated(function: Callable[[], None]) -> None:
    """Calls `function` in a forked process. Its exception becomes an AssertionError here."""
    receiver, sender = multiprocessing.Pipe(duplex=False)

    def child() -> None:
        try:
            namespace.enter()
            function()
        except Exception:
            sender.send(traceback.format_exc())
        else:
            sender.send(None)

    process = multiprocessing.get_context("fork").Process(target=child, daemon=True)
    process.start()
    sender.close()
    with receiver:
        failure = receiver.recv()
    process.join()
    if failure:
        raise AssertionError(failure)
