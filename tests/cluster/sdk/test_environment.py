"""`from_environment` beside the real command: both must send the same credentials to the same member."""

import codecs
import os
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir
from pathlib import Path
from unittest.mock import patch

import grpc
import pytest

from bessemer import AsyncClient, Client, ConfigurationError, Refused
from bessemer.v1.node_pb2 import GetNodeRequest
from tests.testbed.cluster import Cluster

from .clients import SECONDS, Driven

pytestmark = pytest.mark.full(shard=4)

ONE, TWO, PLAIN = "https://127.0.0.2:6385", "https://127.0.0.3:6385", "http://127.0.0.4:6385"
DEFAULT = "http://127.0.0.1:6385"
# Nothing listens there.
DOWN = "https://127.0.0.5:6385"
ID, OTHER_ID = str(uuid.UUID(int=10)), str(uuid.UUID(int=11))
CA = {"BESSEMER_CA_FILE": "pki/ca.pem"}
BOB = {"BESSEMER_CERTIFICATE_FILE": "pki/admin-bob.pem", "BESSEMER_KEY_FILE": "pki/admin-bob-key.pem"}
CONTEXTS = f"""# format: bessemer-contexts 1
current = "one"
[contexts.one]
api = ["{DOWN}", "{ONE}"]
ca_file = "pki/ca.pem"
token_file = "one.token"
actor = "saved"
cluster_id = "{ID}"
confirm = true
[contexts.two]
api = ["{TWO}"]
ca_file = "pki/ca.pem"
certificate_file = "pki/admin-anna.pem"
key_file = "pki/admin-anna-key.pem"
[contexts.plain]
api = ["{PLAIN}"]
"""


def seen(url, token=None, certificate=None, actor="user", cluster_id=None):
    """What a member learns from a call."""
    return url, token and f"Bearer {token}", certificate, actor, cluster_id


def in_one(**changes):
    return seen(**{"url": ONE, "token": "one", "actor": "saved", "cluster_id": ID} | changes)


class Member(grpc.GenericRpcHandler):
    """Records who calls, and refuses."""

    def __init__(self, url, calls):
        self.url, self.calls = url, calls

    def service(self, handler_call_details):
        return grpc.unary_unary_rpc_method_handler(self.refuse)

    def refuse(self, request, context):
        headers = dict(context.invocation_metadata())
        names = context.auth_context().get("x509_subject_alternative_name", [])
        certificate = names[-1].decode().rpartition("/")[2] if names else None
        actor, cluster_id = headers.get("x-bessemer-actor"), headers.get("x-bessemer-cluster")
        self.calls.append((self.url, headers.get("authorization"), certificate, actor, cluster_id))
        context.abort(grpc.StatusCode.FAILED_PRECONDITION, "recorded")


@pytest.fixture(scope="module")
def cluster():
    """It starts no service, and only runs the command."""
    with Cluster(tls=False) as cluster, chdir(cluster.dir):
        cluster.cli("pki", "init", "--dir=pki")
        for name in ("anna", "bob"):
            cluster.cli("pki", "issue", "admin", name, "--dir=pki")
        cluster.cli("pki", "issue", "member", 1, "--dir=pki", "--host=127.0.0.2", "--host=127.0.0.3")
        for name in ("one", "file", "argument"):
            cluster.write(f"{name}.token", f"{name}\n")
        yield cluster


@pytest.fixture
def user(cluster, tmp_path, cleanup):
    return User(cluster, tmp_path, cleanup)


class User:
    """Has three contexts, and calls their members with both clients and with the command."""

    def __init__(self, cluster, home, cleanup):
        self.cluster, self.home, self.cleanup, self.calls = cluster, home, cleanup, []
        self.contexts = home / ".config/bessemer/contexts.toml"
        self.contexts.parent.mkdir(parents=True)
        self.contexts.write_text(CONTEXTS)
        self.listen(ONE)
        self.listen(TWO, asks_for_certificate=True)
        self.listen(PLAIN)

    def listen(self, url, asks_for_certificate=False):
        server = grpc.server(ThreadPoolExecutor(2), [Member(url, self.calls)])
        scheme, address = url.split("://")
        if scheme == "https":
            ca, key, chain = (Path(f"pki/{name}.pem").read_bytes() for name in ("ca", "member-1-key", "member-1"))
            credentials = grpc.ssl_server_credentials([(key, chain)], ca, asks_for_certificate)
            server.add_secure_port(address, credentials)
        else:
            server.add_insecure_port(address)
        server.start()
        self.cleanup.callback(lambda: server.stop(0).wait(SECONDS))

    def variables(self, env):
        return {"HOME": str(self.home), "USER": "user"} | env

    def command(self, env, arguments):
        options = [f"--{'api' if key == 'urls' else key.replace('_', '-')}={it}" for key, it in arguments.items()]
        return self.cluster.run("bessemer", "node", "show", "m1", *options, env=self.variables(env))

    def create(self, kind, env, arguments):
        with patch.dict(os.environ, self.variables(env), clear=True):
            return kind.from_environment(**arguments)

    def sent_by_clients(self, env, arguments):
        self.calls.clear()
        for kind, wrap in (Client, lambda it: it), (AsyncClient, Driven):
            client = wrap(self.create(kind, env, arguments))
            self.cleanup.callback(client.close)
            with pytest.raises(Refused, match="recorded"):
                client.nodes.GetNode(GetNodeRequest(node="m1"), timeout=SECONDS)
        return set(self.calls)

    def sends(self, expected, env, **arguments):
        assert self.sent_by_clients(env, arguments) == {expected}
        self.calls.clear()
        result = self.command(env, arguments)
        assert set(self.calls) == {expected}, result.stderr

    def clients_refuse(self, message, env, **arguments):
        for kind in (Client, AsyncClient):
            with pytest.raises(ConfigurationError, match=message) as raised:
                self.create(kind, env, arguments)
            assert "s3cret" not in str(raised.value)

    def refuses(self, message, env, **arguments):
        self.calls.clear()
        self.clients_refuse(message, env, **arguments)
        result = self.command(env, arguments)
        assert (result.returncode, self.calls) == (2, []), result.stderr


def test_order_of_the_sources_of_the_site(user):
    user.sends(in_one(), {})
    user.sends(in_one(), {"BESSEMER_CONTEXT": ""})
    user.sends(seen(TWO, certificate="anna"), {"BESSEMER_CONTEXT": "two"})
    user.sends(seen(PLAIN), {"BESSEMER_CONTEXT": "two", "BESSEMER_API": f"http://127.0.0.5:6385,{PLAIN}"})
    user.sends(seen(PLAIN), {"BESSEMER_CONTEXT": "absent", "BESSEMER_API": ONE}, urls=PLAIN)
    user.sends(in_one(), {"BESSEMER_CONTEXT": "two", "BESSEMER_API": TWO}, context="one", urls=PLAIN)


def test_urls_never_get_the_credentials_of_a_context(user):
    user.sends(seen(ONE), CA | {"BESSEMER_API": ONE, "BESSEMER_CONTEXT": "one"})
    user.sends(seen(TWO, certificate="bob"), CA | BOB, urls=TWO)
    user.refuses("needs TLS; set BESSEMER_CA_FILE.*No context is used with BESSEMER_API", {"BESSEMER_API": ONE})
    user.contexts.write_text("not TOML")
    user.sends(seen(PLAIN), {}, urls=PLAIN)


def test_order_of_the_tokens(cluster, user):
    both = {"BESSEMER_TOKEN": " variable\n", "BESSEMER_TOKEN_FILE": "file.token"}
    user.sends(in_one(), {"BESSEMER_TOKEN": ""})
    user.sends(in_one(token=None), {"BESSEMER_TOKEN": " "})
    user.sends(in_one(token="variable"), {"BESSEMER_TOKEN": " variable\n"})
    user.sends(in_one(token="file"), both)
    user.sends(in_one(token="argument"), both, token_file=Path("argument.token"))
    user.sends(in_one(token=None), both, token_file=cluster.write("empty.token", "\n"))
    assert user.sent_by_clients(both, {"token": "given"}) == {in_one(token="given")}


def test_order_of_the_other_settings(user):
    env = {"BESSEMER_ACTOR": "Zoë", "BESSEMER_CLUSTER_ID": OTHER_ID.upper()}
    user.sends(in_one(actor="Zo?", cluster_id=OTHER_ID), env)
    user.sends(in_one(actor="given"), env, actor="given", cluster_id=uuid.UUID(ID))
    user.sends(seen(TWO, certificate="bob"), BOB, context="two")
    user.sends(in_one(), {"BESSEMER_CA_FILE": "absent"}, ca_file="pki/ca.pem")
    user.refuses(r"absent \(from BESSEMER_CA_FILE\): No such file", {"BESSEMER_CA_FILE": "absent"})
    user.refuses("set BESSEMER_KEY_FILE", {}, context="two", certificate_file="pki/admin-anna.pem")
    user.refuses("set BESSEMER_CERTIFICATE_FILE", {}, context="two", key_file="pki/admin-anna-key.pem")


def test_arguments_of_the_client_are_passed_on(user):
    arguments = {"urls": [PLAIN], "ca_file": None, "metadata": {"X-Bessemer-Actor": "header"}, "limit_seconds": 1}
    assert user.sent_by_clients({}, arguments) == {seen(PLAIN, actor="header")}
    with user.create(Client, {}, {}) as client:
        assert client.ca_file == Path("pki/ca.pem")
    with pytest.raises(TypeError, match="tokn"):
        user.create(Client, {}, {"tokn": "a"})


def test_location_of_the_contexts(user):
    for directory, current in ("xdg", "two"), ("named", "plain"):
        (user.home / directory / "bessemer").mkdir(parents=True)
        text = CONTEXTS.replace('current = "one"', f'current = "{current}"')
        (user.home / directory / "bessemer/contexts.toml").write_text(text)
    xdg = {"XDG_CONFIG_HOME": f"{user.home}/xdg"}
    user.sends(seen(TWO, certificate="anna"), xdg)
    user.sends(seen(PLAIN), xdg | {"BESSEMER_CONTEXTS_FILE": f"{user.home}/named/bessemer/contexts.toml"})
    user.sends(in_one(), {"XDG_CONFIG_HOME": "", "BESSEMER_CONTEXTS_FILE": ""})
    user.refuses("set BESSEMER_CONTEXTS_FILE or HOME", {"HOME": ""}, context="one")


def test_default_address_only_if_something_listens_there(user):
    user.contexts.unlink()
    user.clients_refuse(f"no site is selected.*{user.contexts}.*nothing listens.*set BESSEMER_API", {})
    user.listen(DEFAULT)
    user.sends(seen(DEFAULT), {})
    user.sends(seen(DEFAULT), {"HOME": ""})
    user.refuses("no site is selected.*although BESSEMER_CA_FILE is set", CA | {"BESSEMER_TOKEN": "s3cret"})
    user.refuses("BESSEMER_TOKEN requires TLS", {"BESSEMER_TOKEN": "s3cret"})


def test_context_of_init_follows_the_hosts(cluster, user):
    etc = user.home / "site/etc"
    init = "init", "--address=127.0.0.5", "--dir", etc.parent, "--nats=off", "--no-start"
    assert cluster.run("bessemer", *init, env=user.variables({})).returncode == 0
    config = (etc / "api.toml").read_text().replace('6385" }]', '6385" }, { id = 2, address = "127.0.0.2:6385" }]')
    (etc / "api.toml").write_text(f'cluster_id = "{ID}"\n{config}')
    user.sends(seen(ONE, cluster_id=ID), CA)
    user.sends(seen(ONE, cluster_id=OTHER_ID), CA, cluster_id=OTHER_ID)

    # A context for other hosts stays as it is, as does any context beside an unusable file.
    user.contexts.write_text(user.contexts.read_text().replace(f'["{DOWN}"]', f'["{ONE}"]'))
    user.sends(seen(ONE), CA)
    (etc / "api.toml").write_text("members = 1")
    user.sends(seen(ONE), CA)


def test_files_as_editors_save_them(user):
    saved = user.home / "saved"
    encodings = (b"", "utf-8"), (codecs.BOM_UTF8, "utf-8"), (b"\xff\xfe", "utf-16-le"), (b"\xfe\xff", "utf-16-be")
    for mark, encoding in encodings:
        saved.write_bytes(mark + "saved \r\n\r\n".encode(encoding))
        user.contexts.write_bytes(mark + CONTEXTS.replace("\n", "\r\n").encode(encoding))
        user.sends(in_one(token="saved"), {"BESSEMER_TOKEN_FILE": str(saved)})
        files = {}
        for key, name in ("ca_file", "ca"), ("certificate_file", "admin-bob"), ("key_file", "admin-bob-key"):
            files[key], pem = user.home / name, Path(f"pki/{name}.pem").read_text()
            files[key].write_bytes(mark + pem.replace("\n", "\r\n").encode(encoding))
        if mark:
            # The command takes no PEM file with a byte-order mark.
            assert user.sent_by_clients({}, {"context": "two", **files}) == {seen(TWO, certificate="bob")}
        else:
            user.sends(seen(TWO, certificate="bob"), {}, context="two", **files)


def test_credentials_never_travel_unencrypted(user):
    user.refuses("token from BESSEMER_TOKEN requires TLS", {"BESSEMER_TOKEN": "s3cret"}, context="plain")
    user.refuses("BESSEMER_CERTIFICATE_FILE.* requires TLS", BOB, urls=PLAIN)
    user.refuses(f"{PLAIN} .* is unencrypted", CA | {"BESSEMER_TOKEN": "s3cret"}, urls=f"{ONE},{PLAIN}")


def test_unusable_variables(user):
    for name in ("API", "CA_FILE", "CERTIFICATE_FILE", "KEY_FILE", "TOKEN_FILE", "CLUSTER_ID"):
        user.refuses(f"BESSEMER_{name} is empty", {f"BESSEMER_{name}": ""})
    for url in ("127.0.0.4:6385", "http://", f"{PLAIN},", "http://a b", "http://[::1"):
        user.refuses(r"\(from BESSEMER_API\) is not an API URL", {"BESSEMER_API": url})
    user.refuses("BESSEMER_CLUSTER_ID is not a UUID", {"BESSEMER_CLUSTER_ID": "7"})
    user.refuses(r"`x` \(from BESSEMER_CONTEXT\); .* has one, plain, two", {"BESSEMER_CONTEXT": "x"})
    user.refuses("no context ``", {}, context="")
    user.clients_refuse("`urls` is empty", {}, urls=[])
    user.clients_refuse("`token` is empty", {}, token="")
    user.clients_refuse("exclude each other", {}, token="s3cret", token_file="file.token")


def test_unusable_files(user):
    file = user.home / "file"
    for content, message in (b"s3cret\nb", "several lines"), (b"s3cret\xe9", "UTF-8"), (bytes(2 << 20), "larger"):
        file.write_bytes(content)
        user.refuses(f"from BESSEMER_TOKEN_FILE.*{message}", {"BESSEMER_TOKEN_FILE": str(file)})
    user.refuses("from the argument `token_file`.*directory", {}, token_file="pki")
    user.refuses("no valid PEM certificate", {}, ca_file="file.token")
    user.refuses("no unencrypted PEM private key", BOB, key_file="pki/ca.pem")
    user.refuses("is not the key of", BOB, key_file="pki/admin-anna-key.pem")


def test_unusable_contexts(user):
    for old, new, message in (
        ("contexts 1", "contexts 2", "format version 2.*upgrade"),
        ('current = "one"', 'current = "gone"', "no context `gone`"),
        ('current = "one"', "current = s3cret", "line 2"),
        ('current = "one"', "contexts.three = 3", "`three` must be a table"),
        ('actor = "saved"', 'token = "s3cret"', "unknown key `token`"),
        (f'["{PLAIN}"]', '"s3cret"', "`api` of the context `plain` must be a list"),
        (f'["{PLAIN}"]', "[1]", "`api` of the context `plain` must be a list"),
        (ID, "7", "`cluster_id` of the context `one` in .* is not a UUID"),
        ("one.token", "absent", "from `token_file` of the context `one` in .*contexts.toml"),
    ):
        user.contexts.write_text(CONTEXTS.replace(old, new))
        user.refuses(message, {})
