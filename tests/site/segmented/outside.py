"""Mocks of a proxy, of the image server and identity provider behind it, and of an S3 store.

The S3 store checks the key id, but no signature.
"""

import base64
import hashlib
import json
import ssl
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import unquote, urlsplit

from tests.testbed.processes import Processes, run
from tests.testbed.redfish import Reply

from .network import OWN_ADDRESS

# No namespace has a route to this address. The proxy responds in its place.
REMOTE = "192.0.2.10"
ORIGIN, ISSUER, AUDIENCE = f"http://{REMOTE}", f"https://{REMOTE}", "bessemer"
PROXY_LOGIN = "marker-proxy-user:marker-proxy-password"
IMAGE_KEY_ID, BACKUP_KEY_ID = "IMAGEREADER", "MARKERBACKUPWRITER"


class Outside:
    """One port serves as the proxy and, for direct requests, as the store."""

    def __init__(self, owner: Processes, certificate_stem: Path) -> None:
        # The content of each image, by its URL at the origin or its path in the store.
        self.images: dict[str, bytes] = {}
        # The addresses that have downloaded each image.
        self.clients: dict[str, set[str]] = {}
        self.backups: list[bytes] = []
        self._dir = owner.dir
        self._key = owner.dir / "provider-signing-key.pem"
        run("openssl", "genpkey", "-algorithm", "ed25519", "-out", self._key)
        # The key is the last 32 bytes of its DER encoding.
        public = base64.b64decode(run("openssl", "pkey", "-pubout", "-in", self._key).splitlines()[1])[-32:]
        key = {"kty": "OKP", "crv": "Ed25519", "alg": "EdDSA", "use": "sig", "kid": "1", "x": _base64(public)}
        documents = {"/.well-known/openid-configuration": {"issuer": ISSUER, "jwks_uri": f"{ISSUER}/keys"}}
        provider = documents | {"/keys": {"keys": [key]}}
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{certificate_stem}.pem", f"{certificate_stem}-key.pem")
        respond = self._respond

        class Handler(BaseHTTPRequestHandler):
            def handle(self) -> None:
                # The test stops clients.
                with suppress(OSError):
                    super().handle()

            def do_GET(self) -> None:
                respond(self).send(self)

            do_HEAD = do_PUT = do_GET

            def do_CONNECT(self) -> None:
                if refusal := _proxy_refusal(self, self.path.removesuffix(":443")):
                    return refusal.send(self)
                self.send_response(200)
                self.end_headers()
                with context.wrap_socket(self.connection, server_side=True) as tunnel:
                    Provider(tunnel, self.client_address, self.server)

            def log_message(self, *_: object) -> None:
                pass

        class Provider(Handler):
            def do_GET(self) -> None:
                Reply(200, json.dumps(provider[self.path]).encode()).send(self)

        server = owner.enter_context(ThreadingHTTPServer((OWN_ADDRESS, 0), Handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        owner.callback(server.shutdown)
        self.address = f"{OWN_ADDRESS}:{server.server_port}"

    def token(self, group: str) -> str:
        claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": "1", "exp": int(time.time()) + 3600}
        claims |= {"preferred_username": "ada", "groups": [group]}
        signed = ".".join(_base64(json.dumps(it).encode()) for it in ({"alg": "EdDSA", "kid": "1"}, claims))
        text, signature = self._dir / "token-text", self._dir / "token-signature"
        text.write_text(signed)
        run("openssl", "pkeyutl", "-sign", "-rawin", "-inkey", self._key, "-in", text, "-out", signature)
        return f"{signed}.{_base64(signature.read_bytes())}"

    def _respond(self, request: BaseHTTPRequestHandler) -> Reply:
        body = request.rfile.read(int(request.headers["Content-Length"] or 0))
        url = urlsplit(request.path)
        if url.netloc:
            return _proxy_refusal(request, url.netloc) or self._download(request, request.path)
        key_id = BACKUP_KEY_ID if request.command == "PUT" else IMAGE_KEY_ID
        if f"Credential={key_id}/" not in unquote(url.query) + request.headers.get("Authorization", ""):
            return Reply(403, b"<Error><Code>InvalidAccessKeyId</Code></Error>")
        if request.command != "PUT":
            return self._download(request, url.path)
        self.backups.append(body)
        return Reply(200, headers={"ETag": f'"{hashlib.md5(body).hexdigest()}"'})

    def _download(self, request: BaseHTTPRequestHandler, name: str) -> Reply:
        if name not in self.images:
            return Reply(404)
        if request.command == "GET":
            self.clients.setdefault(name, set()).add(request.client_address[0])
        return Reply(200, self.images[name])


def _proxy_refusal(request: BaseHTTPRequestHandler, host: str) -> Reply | None:
    """The proxy needs its login, and does not forward to the site's own networks."""
    if request.headers["Proxy-Authorization"] != f"Basic {base64.b64encode(PROXY_LOGIN.encode()).decode()}":
        return Reply(407, headers={"Proxy-Authenticate": "Basic"})
    return None if host == REMOTE else Reply(403)


def _base64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")
