"""An HTTPS client that keeps cookies, and leaves redirects to its caller."""

import json
import ssl
from collections import defaultdict
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPSConnection
from http.cookies import SimpleCookie
from urllib.parse import parse_qsl, urlencode, urlsplit

from tests.testbed.checks import check


@dataclass(frozen=True)
class Page:
    url: str
    status: int
    location: str
    text: str

    def expect(self, *statuses: int) -> "Page":
        check(self.status in statuses, f"{self.url}: status {self.status}, not in {statuses}: {self.text[-1500:]}")
        return self

    def redirect(self) -> str:
        return self.expect(302, 303).location


class Browser:
    def __init__(self, trust: ssl.SSLContext) -> None:
        self._trust = trust
        # By host and port, so that the dashboard and the provider share none.
        self.cookies: dict[str, dict[str, str]] = defaultdict(dict)

    def get(self, url: str) -> Page:
        return self.send("GET", url)

    def send(self, method: str, url: str, body: object = None) -> Page:
        address = urlsplit(url).netloc
        jar = self.cookies[address]
        headers = {"Cookie": "; ".join(map("=".join, jar.items()))} if jar else {}
        if body is not None:
            headers["Content-Type"] = "application/json"
        with closing(HTTPSConnection(address, timeout=60, context=self._trust)) as client:
            client.request(method, url.partition(address)[2], None if body is None else json.dumps(body), headers)
            response = client.getresponse()
            for header in response.headers.get_all("Set-Cookie", []):
                for name, cookie in SimpleCookie(header).items():
                    jar[name] = cookie.value
                    if cookie["max-age"] == "0":
                        del jar[name]
            return Page(url, response.status, response.getheader("Location", ""), response.read().decode())


def query(url: str) -> dict[str, str]:
    return dict(parse_qsl(urlsplit(url).query))


def with_query(url: str, **changes: str) -> str:
    return urlsplit(url)._replace(query=urlencode(query(url) | changes)).geturl()
