"""The members of a cluster, and the choice of the one that receives calls."""

from collections.abc import Sequence
from urllib.parse import urlsplit

from ..errors import ClientClosed
from .transport import Endpoint, Transport


class Members:
    """The state that all calls of one client share."""

    def __init__(self, urls: Sequence[str], transport: Transport, limit_seconds: float) -> None:
        if not urls:
            raise ValueError("urls is empty: name at least one API service, such as http://10.0.0.1:6385")
        # A string is a Sequence[str] too. It is read like BESSEMER_API.
        self.endpoints = [_parse(url.strip()) for url in (urls.split(",") if isinstance(urls, str) else urls)]
        self.transport = transport
        self.limit_seconds = limit_seconds
        self._position = 0
        self._is_closed = False

    def current(self) -> Endpoint:
        self.check_open()
        return self.endpoints[self._position]

    def leave(self, failed: Endpoint) -> None:
        """Selects the next member, unless a concurrent call has done so already."""
        position = self._position
        if self.endpoints[position] is failed:
            self._position = (position + 1) % len(self.endpoints)

    def check_open(self) -> None:
        if self._is_closed:
            raise ClientClosed("the client is closed")

    async def close(self) -> None:
        self._is_closed = True
        await self.transport.close()


def _parse(url: str) -> Endpoint:
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.netloc:
        raise ValueError(f"{url!r} is not an API URL, such as http://10.0.0.1:6385")
    return Endpoint(url, parts.netloc, parts.scheme == "https")
