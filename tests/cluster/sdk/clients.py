"""Lets the same test use the blocking client and the asyncio client."""

import asyncio
import inspect
import threading
from collections.abc import Callable, Iterator
from functools import cache, partial
from typing import Any

# Bounds every wait that is expected to succeed.
SECONDS = 90


class Driven:
    """Gives an object of the asyncio API a blocking interface, by running it in an event loop."""

    def __init__(self, target: Any) -> None:
        self.target = target

    def __getattr__(self, name: str) -> Any:
        value = getattr(self.target, name)
        return partial(in_loop, value) if callable(value) else _wrap(value)

    def __iter__(self) -> Iterator[Any]:
        return self

    def __next__(self) -> Any:
        if (item := in_loop(anext, self.target, None)) is None:
            raise StopIteration
        return item

    def __enter__(self) -> Any:
        return in_loop(self.target.__aenter__)

    def __exit__(self, *error: object) -> None:
        in_loop(self.target.__aexit__, *error)


def in_loop(function: Callable[..., Any], *arguments: object, **options: object) -> Any:
    async def call() -> Any:
        result = function(*arguments, **options)
        return await result if inspect.isawaitable(result) else result

    return _wrap(asyncio.run_coroutine_threadsafe(call(), _loop()).result(2 * SECONDS))


def _wrap(value: object) -> object:
    return Driven(value) if type(value).__name__.startswith("Async") else value


@cache
def _loop() -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return loop
