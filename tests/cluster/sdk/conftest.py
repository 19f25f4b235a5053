"""A test that uses `connect` runs twice: with the blocking client, and with the asyncio client."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from typing import Any

import pytest

from bessemer import AsyncClient, Client

from .clients import SECONDS, Driven
from .mock_member import MockMember


@pytest.fixture
def cleanup() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.fixture(params=["blocking", "asyncio"])
def flavour(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def connect(flavour: str, cleanup: ExitStack) -> Callable[..., Any]:
    def connect(urls: Sequence[str], **options: Any) -> Any:
        options.setdefault("limit_seconds", SECONDS)
        client = Client(urls, **options) if flavour == "blocking" else Driven(AsyncClient(urls, **options))
        cleanup.callback(client.close)
        return client

    return connect


@pytest.fixture
def new_member(cleanup: ExitStack) -> Callable[[], MockMember]:
    return lambda: MockMember(cleanup)


@pytest.fixture
def member(cleanup: ExitStack) -> MockMember:
    return MockMember(cleanup)
