"""Glewlwyd with a new SQLite database, configured through its administration API."""

import json
import platform
import sqlite3
import ssl
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from tests.testbed import tools, web
from tests.testbed.checks import check
from tests.testbed.processes import Processes, run

from .browser import Browser, query
from .proxy import Proxy

# The package's schema creates the user `admin` with this password. The test's users share it.
PASSWORD = "password"


@dataclass(frozen=True)
class Client:
    id: str
    # Empty for a public client.
    secret: str = ""


def install() -> Path:
    """Returns the directory with Debian's package. Installing it would configure a database and start a service."""
    # These packages depend on Glewlwyd's other libraries.
    libraries = {"libcbor": "0.8", "libconfig": "9", "libhoel": "1.4", "libiddawc": "1.1", "liboath": "0"}
    directory = f"/usr/lib/{platform.machine()}-linux-gnu"
    tools.packages("openssl:openssl", *(f"{directory}/{name}.so.{abi}:{name}{abi}" for name, abi in libraries.items()))
    return tools.unpacked("glewlwyd")


class Provider:
    def __init__(self, owner: Processes, tls: Mapping[str, str]) -> None:
        port = web.reserve_port(owner)
        self.proxy = Proxy(owner, port, tls)
        self._api = f"{self.proxy.url}/api"
        self.issuer = f"{self._api}/oidc"
        self._start(owner, install(), port)
        self._admin = Browser(ssl.create_default_context(cafile=tls["ca_file"]))
        self._log_in(self._admin, "admin")
        self._create("mod/plugin", module="oidc", name="oidc", parameters=self._plugin_parameters())

    def add_group(self, name: str) -> None:
        """Glewlwyd has no groups, so the claim `groups` lists a user's scopes."""
        self._create("scope", name=name)

    def add_user(self, name: str, groups: list[str]) -> None:
        # A user needs `g_profile` to give consent.
        self._create("user", username=name, password=PASSWORD, scope=["openid", "g_profile", *groups])

    def add_client(self, client: Client, redirect_uri: str) -> None:
        fields: dict[str, object] = {"authorization_type": ["code"], "redirect_uri": [redirect_uri], "scope": []}
        if client.secret:
            fields |= {"password": client.secret, "token_endpoint_auth_method": ["client_secret_basic"]}
        self._create("client", client_id=client.id, confidential=bool(client.secret), **fields)

    def authorize(self, browser: Browser, url: str, user: str) -> str:
        """Logs in and consents as Glewlwyd's login page does. Returns the URL with the code."""
        check(url.startswith(self.issuer), f"the dashboard redirects to {url}")
        login_page = browser.get(url).redirect()
        request = query(login_page)
        check("callback_url" in request, f"the provider offers no login: {login_page}")
        self._log_in(browser, user)
        browser.send("PUT", f"{self._api}/auth/grant/{request['client_id']}", {"scope": request["scope"]}).expect(200)
        callback = browser.get(f"{request['callback_url']}&g_continue").redirect()
        check("code" in query(callback), f"the provider issues no code: {callback}")
        return callback

    def _start(self, owner: Processes, package: Path, port: int) -> None:
        database, modules = owner.dir / "glewlwyd.sqlite", package / "usr/lib/glewlwyd"
        schema = (package / "usr/share/dbconfig-common/data/glewlwyd/install/sqlite3").read_text()
        with closing(sqlite3.connect(database)) as connection:
            connection.executescript(f"PRAGMA synchronous = OFF;\n{schema}")
        settings = {
            "bind_address": web.LOOPBACK,
            "port": port,
            "external_url": self.proxy.url,
            "api_prefix": "api",
            "login_url": "login.html",
            "log_mode": "console",
            "log_level": "DEBUG",
            "user_module_path": f"{modules}/user",
            "client_module_path": f"{modules}/client",
            "user_auth_scheme_module_path": f"{modules}/scheme",
            "plugin_module_path": f"{modules}/plugin",
        }
        text = "".join(f"{key} = {json.dumps(value)};\n" for key, value in settings.items())
        config = owner.write("glewlwyd.conf", f'{text}database = {{ type = "sqlite3"; path = "{database}"; }};\n')
        owner.serve("glewlwyd", [package / "usr/bin/glewlwyd", f"--config-file={config}"])
        owner.wait_until(lambda: web.is_listening(port), "Glewlwyd to listen")

    def _plugin_parameters(self) -> dict[str, object]:
        key = run("openssl", "genrsa", "2048")
        claims = {"preferred_username": "username", "groups": "scope"}
        return {
            "iss": self.issuer,
            "jwt-type": "rsa",
            "jwt-key-size": "256",
            "key": key,
            "cert": run("openssl", "rsa", "-pubout", stdin=key),
            "jwks-show": True,
            "allowed-scope": ["openid"],
            "auth-type-code-enabled": True,
            "pkce-allowed": True,
            "pkce-required": True,
            "claims": [{"name": name, "user-property": it, "mandatory": True} for name, it in claims.items()],
            **{f"{kind}-duration": 3600 for kind in ("code", "access-token", "refresh-token")},
        }

    def _log_in(self, browser: Browser, user: str) -> None:
        browser.send("POST", f"{self._api}/auth/", {"username": user, "password": PASSWORD}).expect(200)

    def _create(self, collection: str, **fields: object) -> None:
        self._admin.send("POST", f"{self._api}/{collection}/", fields).expect(200)
