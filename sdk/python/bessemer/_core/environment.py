"""Chooses a site and credentials as the `bessemer` command does, with arguments in place of its options.

Follows `Global::session` in cli/src/command_line.rs and `Credentials` in cli/src/session.rs.
"""

import os
import re
import socket
import uuid
from dataclasses import dataclass
from pathlib import Path
from typing import TypedDict
from urllib.parse import urlsplit

import grpc

from ..errors import ConfigurationError
from ..options import EnvironmentOptions
from . import contexts, user_files
from .contexts import MEMBER_PORT, Context
from .headers import merge, with_actor
from .transport import Headers
from .user_files import File

DEFAULT_HOST = "127.0.0.1"
DEFAULT_URL = f"http://{DEFAULT_HOST}:{MEMBER_PORT}"
SITE_FILE = "/etc/bessemer/api.toml"
_NAME_THE_CA = "set BESSEMER_CA_FILE or `ca_file` to the site's CA certificate"
_NAME_THE_SITE = "set BESSEMER_API to the site's URLs, or save a context with `bessemer context save`"


class Arguments(TypedDict):
    """The arguments of either client."""

    urls: list[str]
    credentials: grpc.ChannelCredentials | None
    token: str | None
    limit_seconds: float
    timeout: float | None
    metadata: Headers
    actor: str | None


@dataclass(frozen=True, repr=False)
class Resolved:
    arguments: Arguments
    ca_file: Path | None


@dataclass(frozen=True, repr=False)
class _Setting:
    value: str
    origin: str


def resolve(context_name: str | None, options: EnvironmentOptions) -> Resolved:
    if unknown := options.keys() - EnvironmentOptions.__annotations__.keys():
        raise TypeError(f"from_environment() got an unexpected keyword argument {min(unknown)!r}")
    # URLs never come with a context, whose credentials must not go to another cluster.
    given = _given_urls(options) if context_name is None else None
    context = given or contexts.find(context_name) or Context()

    def setting(key: str) -> _Setting | None:
        return _given(key, options) or _saved(key, context)

    ca = _file(setting("ca_file"))
    own = _own_certificate(options, context)
    token = _token(options, context)
    advice = _NAME_THE_CA + (f". No context is used with {given.origin}" if given else "")
    if ca is None and own:
        raise ConfigurationError(f"the client certificate {own[0]} requires TLS; {advice}")
    if ca is None and token:
        raise ConfigurationError(f"the token from {token.origin} requires TLS; {advice}")
    for url in context.api:
        _check_url(url, context.origin, ca, advice)
    credentials = user_files.credentials(ca, own) if ca else None

    actor = setting("actor")
    headers = with_actor(_cluster_header(setting("cluster_id")), actor.value if actor else _user())
    if not context.api:
        _check_default(ca)
    arguments = Arguments(
        urls=context.api or [DEFAULT_URL],
        credentials=credentials,
        token=token.value if token else None,
        limit_seconds=options.get("limit_seconds", 30),
        timeout=options.get("timeout"),
        metadata=merge(headers, options.get("metadata") or ()),
        actor=options.get("actor"),
    )
    return Resolved(arguments, ca.path if ca else None)


def _given_urls(options: EnvironmentOptions) -> Context | None:
    """Returns the URLs of the argument or the variable, as a context without credentials."""
    urls, origin = options.get("urls"), "the argument `urls`"
    if urls is None:
        urls, origin = os.environ.get("BESSEMER_API"), "BESSEMER_API"
    if urls is None:
        return None
    if not urls:
        raise ConfigurationError(f"{origin} is empty; give the site's URLs, or leave it unset to use a context")
    return Context(origin, [url.strip() for url in (urls.split(",") if isinstance(urls, str) else urls)])


def _given(key: str, options: EnvironmentOptions) -> _Setting | None:
    """Returns an argument, or else its variable."""
    value, origin = options.get(key), f"the argument `{key}`"
    if value is None:
        origin = f"BESSEMER_{key.upper()}"
        value = os.environ.get(origin)
    if value is None:
        return None
    # Often a script's unset variable. Ignoring it could select a context's stronger credentials.
    if value == "" and key != "actor":
        raise ConfigurationError(f"{origin} is empty; give it a value, or leave it unset")
    return _Setting(os.fsdecode(value) if isinstance(value, os.PathLike) else str(value), origin)


def _saved(key: str, context: Context) -> _Setting | None:
    return _Setting(context.settings[key], f"`{key}` of {context.origin}") if key in context.settings else None


def _file(setting: _Setting | None) -> File | None:
    return File(Path(setting.value), setting.origin) if setting else None


def _user() -> str:
    return os.environ.get("USER", "anonymous")


def _own_certificate(options: EnvironmentOptions, context: Context) -> tuple[File, File] | None:
    """A context's certificate and key are used as a pair, or not at all."""
    certificate, key = _file(_given("certificate_file", options)), _file(_given("key_file", options))
    if not certificate and not key:
        certificate, key = _file(_saved("certificate_file", context)), _file(_saved("key_file", context))
    if certificate and key:
        return certificate, key
    if certificate:
        raise ConfigurationError(f"{certificate} needs its private key; set BESSEMER_KEY_FILE or `key_file`")
    if key:
        raise ConfigurationError(f"{key} needs its certificate; set BESSEMER_CERTIFICATE_FILE or `certificate_file`")
    return None


def _token(options: EnvironmentOptions, context: Context) -> _Setting | None:
    if (text := options.get("token")) is not None:
        origin = "the argument `token`"
        if options.get("token_file") is not None:
            raise ConfigurationError("the arguments `token` and `token_file` exclude each other; give one")
        if not text.strip():
            raise ConfigurationError(f"{origin} is empty; give it a value, or leave it unset")
    else:
        text, origin = os.environ.get("BESSEMER_TOKEN", ""), "BESSEMER_TOKEN"
        if file := _file(_given("token_file", options) or (None if text else _saved("token_file", context))):
            text, origin = file.read("a token from `bessemer token issue`"), str(file)
    text = text.strip()
    if re.search("[^ -~]", text):
        raise ConfigurationError(
            f"the token from {origin} has several lines or invalid characters; "
            "keep only the token that `bessemer token issue` printed"
        )
    return _Setting(text, origin) if text else None


def _check_url(url: str, origin: str, ca: File | None, advice: str) -> None:
    try:
        parts = urlsplit(url)
        is_valid = bool(re.fullmatch(r"https?://[!-~]+", url) and parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ConfigurationError(f"{url!r} (from {origin}) is not an API URL; write it as https://10.0.0.1:6385")
    if parts.scheme == "https" and ca is None:
        raise ConfigurationError(f"{url} (from {origin}) needs TLS; {advice}")
    if parts.scheme == "http" and ca:
        raise ConfigurationError(
            f"{url} (from {origin}) is unencrypted, but {ca.origin} configures TLS; use https://, or unset that"
        )


def _cluster_header(cluster_id: _Setting | None) -> Headers:
    if cluster_id is None:
        return ()
    try:
        return (("x-bessemer-cluster", str(uuid.UUID(cluster_id.value))),)
    except ValueError:
        raise ConfigurationError(
            f"{cluster_id.origin} is not a UUID; `bessemer cluster status` shows the site's id"
        ) from None


def _check_default(ca: File | None) -> None:
    """With no site named, only `bessemer dev` can be meant. Without it, retries would hide the mistake."""
    file = contexts.location()
    problem = f"no site is selected by BESSEMER_API or by a context in {file or 'BESSEMER_CONTEXTS_FILE'}"
    if ca:
        raise ConfigurationError(f"{problem}, although {ca.origin} is set; {_NAME_THE_SITE}")
    try:
        socket.create_connection((DEFAULT_HOST, MEMBER_PORT), timeout=1).close()
    except TimeoutError:
        pass  # A busy listener.
    except OSError:
        other_way = "`bessemer dev` starts a site for trials"
        if os.path.exists(SITE_FILE):
            other_way = "This host runs a site, and `bessemer init` saved its context only for root"
        raise ConfigurationError(
            f"{problem}, and nothing listens at the default, {DEFAULT_URL}; {_NAME_THE_SITE}. {other_way}"
        ) from None
