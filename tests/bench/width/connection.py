"""One HTTP connection that stays open, so that no measurement includes a handshake."""

import json
import select
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPSConnection
from typing import Any, Self

from tests.testbed.checks import check
from tests.testbed.web import HEADERS

# A slow request is a result, so this only ends one that hangs.
LIMIT_SECONDS = 1800
# The newest version that Ironic 39 serves too.
REST_HEADERS = HEADERS | {"X-OpenStack-Ironic-API-Version": "1.109"}


@dataclass(frozen=True)
class Answer:
    status: int
    body: bytes

    def __str__(self) -> str:
        return f"status {self.status}\n{self.body.decode()}"


class Connection:
    def __init__(self, client: HTTPConnection, headers: Mapping[str, str]) -> None:
        self._client, self._headers = client, dict(headers)

    @classmethod
    def secure(cls, address: str, ca_file: str, headers: Mapping[str, str]) -> Self:
        tls = ssl.create_default_context(cafile=ca_file)
        return cls(HTTPSConnection(address, timeout=LIMIT_SECONDS, context=tls), headers)

    @classmethod
    def rest(cls, host: str, ca_file: str, token: str) -> Self:
        return cls.secure(f"{host}:6380", ca_file, REST_HEADERS | {"Authorization": f"Bearer {token}"})

    def open(self) -> None:
        """Connects, also after the server has closed an idle connection."""
        if self._client.sock and select.select([self._client.sock], [], [], 0)[0]:
            self._client.close()
        if not self._client.sock:
            self._client.connect()

    def close(self) -> None:
        self._client.close()

    def send(self, method: str, path: str, body: bytes | None = None) -> Answer:
        self._client.request(method, path, body, self._headers)
        response = self._client.getresponse()
        answer = Answer(response.status, response.read())
        if answer.status >= 400:
            check(False, f"{method} {path}: {str(answer)[:3000]}")
        return answer

    def json(self, method: str, path: str, body: object = None) -> Any:
        self.open()
        return json.loads(self.send(method, path, None if body is None else json.dumps(body).encode()).body or "null")
