"""The dashboard and the APIs of a member that accepts the provider's tokens, and the provider's users and clients."""

from collections.abc import Iterator
from contextlib import contextmanager

from tests.testbed import web
from tests.testbed.checks import check
from tests.testbed.cluster import Cluster
from tests.testbed.processes import output

from .browser import Browser, Page
from .provider import Client, Provider

TOKEN_COOKIE = "__Host-bessemer-token"
# Glewlwyd does not decode the Basic header, so it refuses these if their punctuation is escaped.
CONFIDENTIAL = Client("bessemer-site_1.test", "Zq7planted-client_secret.1")
PUBLIC = Client("bessemer-public")

ROLES = {"root": "admin", "metal": "operator", "audit": "auditor", "staff": "reader"}
# The groups of each user. The highest role applies.
USERS = {
    "ada": ["root"],
    "otto": ["staff", "metal"],
    "audrey": ["audit", "staff"],
    "rita": ["staff"],
    "gus": ["guests"],
}


class RelyingParty:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.dashboard = cluster.url("api/dashboard")
        self._ca_file = str(cluster.ca_file)
        # It has no client certificate, so only a token can authenticate a request.
        self._trust = cluster.trust()
        self.provider = Provider(cluster, cluster.certificate("image-cache", "provider", "--host", cluster.host))
        for group in [*ROLES, "guests"]:
            self.provider.add_group(group)
        for user, groups in USERS.items():
            self.provider.add_user(user, groups)
        for client in CONFIDENTIAL, PUBLIC:
            self.provider.add_client(client, f"{self.dashboard}/sign-in/provider/back")
        self._start_as(CONFIDENTIAL)

    @contextmanager
    def client(self, client: Client) -> Iterator[None]:
        """Temporarily restarts the member as another client of the provider."""
        self.cluster.stop("api")
        self._start_as(client)
        try:
            yield
        finally:
            self.cluster.stop("api")
            self._start_as(CONFIDENTIAL)

    def browser(self) -> Browser:
        return Browser(self._trust)

    def cookies(self, browser: Browser) -> dict[str, str]:
        return browser.cookies[self.cluster.address("api/dashboard")]

    def begin_sign_in(self, browser: Browser) -> str:
        """Returns the URL of the authorization request."""
        return browser.get(f"{self.dashboard}/sign-in/provider").redirect()

    def finish_sign_in(self, browser: Browser, url: str, user: str) -> Page:
        """Returns the dashboard's response to the provider's code."""
        return browser.get(self.provider.authorize(browser, url, user))

    def sign_in(self, user: str) -> Browser:
        browser = self.browser()
        self.finish_sign_in(browser, self.begin_sign_in(browser), user).expect(200)
        return browser

    def token(self, browser: Browser) -> str:
        return self.cookies(browser)[TOKEN_COOKIE]

    def check_signed_out(self, browser: Browser) -> None:
        check(TOKEN_COOKIE not in self.cookies(browser), "the browser has a token")
        check(browser.get(f"{self.dashboard}/").redirect() == "/sign-in", "no redirect to the sign-in form")

    def cli_as(self, token: str, *words: str, status: int = 0) -> str:
        """Calls the gRPC API by `bessemer`. Returns its output, followed by its error output."""
        env = {"BESSEMER_API": self.cluster.url("api"), "BESSEMER_CA_FILE": self._ca_file, "BESSEMER_TOKEN": token}
        result = self.cluster.run("bessemer", *words, env=env)
        return output(result, status) + result.stderr

    def rest_as(self, token: str, method: str, path: str, body: object = None, *, status: int = 200) -> None:
        """Sends the request twice: once with each header that can carry a token."""
        for name, value in ("X-Auth-Token", token), ("Authorization", f"Bearer {token}"):
            response = web.request(method, self.cluster.rest_url + path, body, {name: value}, self._trust)
            check(response.status == status, f"{method} {path} with {name}: {response}, not {status}")

    def _start_as(self, client: Client) -> None:
        oidc: dict[str, object] = {"issuer": self.provider.issuer, "ca_file": self._ca_file, "audience": client.id}
        oidc |= {"scopes": ["openid"], "roles": ROLES}
        if client.secret:
            oidc["client_secret_file"] = self.cluster.write("client-secret", f"{client.secret}\n")
        self.cluster.start("api", oidc=oidc)
        self.cluster.wait_until(lambda: web.is_listening(self.cluster.port("api/dashboard")), "the dashboard to listen")
        self.cluster.wait_until(lambda: self.cluster.cli("node", "list", "-o", "json"), "a leader")
